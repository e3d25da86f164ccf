"""Fixtures that run the CLI in this process or as a subprocess."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner, Result
from tests.unit.interfaces.views.bus import NODE

from evictd.interfaces.cli import evictd

STATE = "EVICTD_STATEFOLDER"


@pytest.fixture
def run(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Callable[..., Result]:
    """Invoke a command, isolated from the host's evictd settings and state.

    An `EvictdError` is returned as `result.exception`.
    """
    for name in [name for name in os.environ if name.startswith("EVICTD_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv(STATE, str(tmp_path / "no-state"))
    runner = CliRunner()

    def call(*arguments: str | Path) -> Result:
        return runner.invoke(evictd, [str(argument) for argument in arguments])

    return call


@pytest.fixture
def evictd_process(tmp_path: Path) -> Callable[..., subprocess.CompletedProcess[str]]:
    """Run a command as a subprocess, to check its exit code and output."""

    def call(*arguments: str | Path, **variables: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [sys.executable, "-m", "evictd", *map(str, arguments)],
            capture_output=True,
            text=True,
            check=False,
            timeout=40,
            cwd=tmp_path,
            env={
                "PATH": os.environ["PATH"],
                "HOME": str(tmp_path),
                STATE: str(tmp_path / "no-state"),
                **variables,
            },
        )

    return call


@pytest.fixture
def host_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Create empty configuration, runtime and state directories."""
    for name in ("config", "run", "state"):
        (tmp_path / name).mkdir()
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("RUNTIME_DIRECTORY", str(tmp_path / "run"))
    return tmp_path


@pytest.fixture
def offline_run(
    run: Callable[..., Result], host_root: Path, monkeypatch: pytest.MonkeyPatch
) -> Callable[..., Result]:
    """Invoke a command that has a state directory but no broker."""
    monkeypatch.setenv(STATE, str(host_root / "state"))
    monkeypatch.setenv("EVICTD_NODE", NODE)
    return run
