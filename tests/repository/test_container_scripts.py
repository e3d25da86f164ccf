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
    """Return the problem that the script prints, or "" if it passes. It can start no program."""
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


def test_health_check_needs_a_liveness_file(tmp_path: Path) -> None:
    assert "no liveness file" in run_health_check(tmp_path)
    write_heartbeat(tmp_path, "evictor", 0)
    assert run_health_check(tmp_path) == run_health_check(tmp_path, "evictor") == ""
    assert "responder.alive" in run_health_check(tmp_path, "responder")


@pytest.mark.parametrize("age_seconds", [HEARTBEAT_TIMEOUT_SECONDS, -3600])
def test_health_check_names_one_stuck_worker_among_others(
    tmp_path: Path, age_seconds: float
) -> None:
    write_heartbeat(tmp_path, "collector", 0)
    write_heartbeat(tmp_path, "evictor", age_seconds)
    write_heartbeat(tmp_path, "responder", 0)
    for arguments in ((), ("evictor",)):
        assert run_health_check(tmp_path, *arguments).startswith("evictor has written no heartbeat")
    assert run_health_check(tmp_path, "responder") == ""


@pytest.mark.parametrize("content", ["", "\n", "nan\n", "1 + 1\n"])
def test_health_check_fails_for_a_damaged_file(tmp_path: Path, content: str) -> None:
    (tmp_path / "evictor.alive").write_text(content)
    assert "evictor.alive is damaged" in run_health_check(tmp_path, "evictor")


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
