"""The image's health check and its bytecode without docstrings."""

import subprocess
import sys
from pathlib import Path

import pytest

from evictd.cli.health import HEARTBEAT_TIMEOUT_SECONDS

SCRIPTS = Path(__file__).parents[2] / "deploy/container"
LIBRARY = '''"""Module."""
from __future__ import annotations
def check(value):
    """Function."""
    assert value, "assertion"
'''


def run_health_check(directory: Path, *arguments: str) -> str:
    """Return the arguments with which the script ran `evictd`, or "" if it did not."""
    (directory / "evictd").write_text('#!/bin/sh\necho "$@"\nexit 1\n')
    (directory / "evictd").chmod(0o755)
    result = subprocess.run(
        ["/bin/sh", SCRIPTS / "health.sh", *arguments],
        env={"PATH": directory, "RUNTIME_DIRECTORY": directory},
        capture_output=True,
        text=True,
        check=False,
    )
    assert (result.returncode, result.stderr) == (1 if result.stdout else 0, "")
    return result.stdout.strip()


def write_heartbeat(directory: Path, worker: str, age_seconds: float) -> None:
    now = float(Path("/proc/uptime").read_text().split()[0])
    (directory / f"{worker}.alive").write_text(f"{now - age_seconds:.3f}\n")


def test_health_check_starts_python_only_for_a_doubtful_worker(tmp_path: Path) -> None:
    assert run_health_check(tmp_path) == "health"
    write_heartbeat(tmp_path, "evictor", 0)
    assert run_health_check(tmp_path) == run_health_check(tmp_path, "evictor") == ""
    assert run_health_check(tmp_path, "responder") == "health responder"
    for age_seconds in (HEARTBEAT_TIMEOUT_SECONDS, -3600):
        write_heartbeat(tmp_path, "responder", age_seconds)
        assert run_health_check(tmp_path, "responder") == "health responder"
        assert run_health_check(tmp_path) == "health"


@pytest.mark.parametrize("content", ["", "\n", "nan\n", "1 + 1\n"])
def test_health_check_doubts_a_damaged_file(tmp_path: Path, content: str) -> None:
    (tmp_path / "evictor.alive").write_text(content)
    assert run_health_check(tmp_path, "evictor") == "health evictor"


@pytest.mark.parametrize(
    ("package", "docstrings"), [("library", ""), ("evictd", "Module.Function.")]
)
def test_only_libraries_lose_their_docstrings(
    tmp_path: Path, package: str, docstrings: str
) -> None:
    (tmp_path / package).mkdir()
    (tmp_path / package / "module.py").write_text(LIBRARY)
    subprocess.run([sys.executable, SCRIPTS / "compile_libraries.py", tmp_path], check=True)
    program = "import module; print(module.__doc__ + module.check.__doc__); module.check(False)"
    result = subprocess.run(
        [sys.executable, "-E", "-c", program],
        cwd=tmp_path / package,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.stdout.strip() == docstrings
    assert "AssertionError: assertion" in result.stderr
