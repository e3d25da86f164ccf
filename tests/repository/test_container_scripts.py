"""The image's wrapper, its health check and its bytecode without docstrings."""

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from evictd.interfaces.cli.health import HEARTBEAT_TIMEOUT_SECONDS

SCRIPTS = Path(__file__).parents[2] / "deploy/container"
MODULE = '''
"""Module."""
from functools import singledispatch

class Message:
    """Class."""
    size: int

def check(value: bool) -> None:
    """Function."""
    assert value, "assertion"

@singledispatch
def name(value): ...

@name.register
def _(value: int): return "integer"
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


def read_sources(root: Path, directories: list[str], **environment: str) -> Any:
    """Return the `sources` that the wrapper passes to `evictd up`, if `root` has these mounts."""
    for directory in directories:
        (root / directory).mkdir(parents=True)
    program = root / "evictd"
    program.write_text('#!/bin/sh\necho "$EVICTD_SOURCES"\n')
    program.chmod(0o755)
    script = (SCRIPTS / "evictd.sh").read_text().replace("/opt/evictd/bin/evictd", str(program))
    environment = {
        name: text.replace("/host", f"{root}/host") for name, text in environment.items()
    }

    result = subprocess.run(
        ["/bin/sh", "-c", script.replace("/host", f"{root}/host"), "evictd", "up"],
        env={"PATH": root, **environment},  # The OOM guard cannot be started.
        capture_output=True,
        text=True,
        check=True,
    )
    return yaml.safe_load(result.stdout.replace(str(root), ""))


@pytest.mark.parametrize(
    ("content", "nodefs"), [("var/lib", "/host/root/var/lib"), ("Users", "/host/nodefs")]
)
def test_stack_measures_a_directory_that_exists(tmp_path: Path, content: str, nodefs: str) -> None:
    stack = yaml.safe_load((SCRIPTS.parents[1] / "docker-compose.yml").read_text())
    configured = stack["services"]["collector"]["environment"]["EVICTD_SOURCES"]
    sources = read_sources(
        tmp_path, ["host/nodefs", f"host/root/{content}"], EVICTD_SOURCES=configured
    )
    assert sources["fileSystems"]["nodefs"] == nodefs


@pytest.mark.parametrize(
    ("contents", "cgroup", "nodefs"),
    [
        (["etc", "sys/fs/cgroup", "var/lib"], "/host/sys/fs/cgroup", "/host/var/lib"),
        (["Users", "var/folders"], "/engine/cgroup", "/var/lib/evictd"),
    ],
)
def test_single_container_accepts_a_root_of_shared_folders(
    tmp_path: Path, contents: list[str], cgroup: str, nodefs: str
) -> None:
    directories = [f"host/{name}" for name in contents]
    sources = read_sources(tmp_path, directories, EVICTD_SINGLE_CONTAINER="true")
    assert (sources["cgroupPath"], sources["fileSystems"]["nodefs"]) == (cgroup, nodefs)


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
    ("package", "docstrings"),
    [("library", ""), ("evictd/core", "Class."), ("evictd/interfaces/cli", "Class.Function.")],
)
def test_bytecode_keeps_only_what_a_program_reads(tmp_path, package, docstrings):
    (tmp_path / package).mkdir(parents=True)
    (tmp_path / package / "module.py").write_text(MODULE)
    subprocess.run([sys.executable, SCRIPTS / "compile_bytecode.py", tmp_path], check=True)
    program = """
from module import Message, check, name
print(Message.__doc__ + check.__doc__)
assert (Message.__annotations__, check.__annotate__, name(1)) == ({"size": int}, None, "integer")
check(False)
"""
    result = subprocess.run(
        [sys.executable, "-E", "-c", program],
        cwd=tmp_path / package,
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.stdout.strip() == docstrings
    assert "AssertionError: assertion" in result.stderr
