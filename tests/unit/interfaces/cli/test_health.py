"""`evictd health` checks the workers' liveness files."""

import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest

Process = Callable[..., subprocess.CompletedProcess[str]]


def write_heartbeat(directory: Path, worker: str, seconds_ago: float) -> None:
    now_seconds = time.clock_gettime(time.CLOCK_BOOTTIME)
    (directory / f"{worker}.alive").write_text(f"{now_seconds - seconds_ago:.3f}")


@pytest.mark.parametrize("arguments", [(), ("collector",)])
def test_recent_heartbeat_is_healthy(
    evictd_process: Process, tmp_path: Path, arguments: tuple[str, ...]
) -> None:
    write_heartbeat(tmp_path, "collector", 0)
    result = evictd_process("health", *arguments, RUNTIME_DIRECTORY=str(tmp_path))
    assert (result.returncode, result.stderr) == (0, "")
    assert result.stdout.startswith("collector: alive ")


def test_stale_heartbeat_is_unhealthy(evictd_process: Process, tmp_path: Path) -> None:
    write_heartbeat(tmp_path, "collector", 0)
    write_heartbeat(tmp_path, "evictor", 100)
    result = evictd_process("health", RUNTIME_DIRECTORY=str(tmp_path))
    assert result.returncode == 1
    assert result.stderr.startswith("evictd: evictor has written no heartbeat for 10")


def test_unready_worker_is_still_alive(evictd_process: Process, tmp_path: Path) -> None:
    write_heartbeat(tmp_path, "collector", 0)
    assert evictd_process("health", "--ready", RUNTIME_DIRECTORY=str(tmp_path)).returncode == 0
    (tmp_path / "collector.unready").write_text("no pod list yet")
    assert evictd_process("health", RUNTIME_DIRECTORY=str(tmp_path)).returncode == 0
    result = evictd_process("health", "--ready", RUNTIME_DIRECTORY=str(tmp_path))
    assert result.returncode == 1
    assert result.stderr == "evictd: collector is not ready: no pod list yet\n"


def test_missing_worker_is_reported(evictd_process: Process, tmp_path: Path) -> None:
    result = evictd_process("health", "evictor", RUNTIME_DIRECTORY=str(tmp_path))
    assert result.returncode == 1
    assert result.stderr == f"evictd: evictor is not running: no liveness file in {tmp_path}\n"


def test_heartbeat_from_a_previous_boot_is_unhealthy(
    evictd_process: Process, tmp_path: Path
) -> None:
    write_heartbeat(tmp_path, "collector", -1000)
    assert evictd_process("health", RUNTIME_DIRECTORY=str(tmp_path)).returncode == 1


def test_corrupt_heartbeat_is_unhealthy(evictd_process: Process, tmp_path: Path) -> None:
    (tmp_path / "collector.alive").write_text("soon")
    assert evictd_process("health", RUNTIME_DIRECTORY=str(tmp_path)).returncode == 1


def test_health_imports_nothing_heavy() -> None:
    probe = (
        "import sys; from evictd.interfaces.cli import evictd; evictd.get_command(None, 'health'); "
        "heavy = {'msgspec', 'yaml', 'anyio', 'asyncio', 'aiomqtt', 'aiohttp', 'aiodocker', "
        "'structlog', 'sqlite3'}; print(sorted(heavy & set(sys.modules)))"
    )
    result = subprocess.run(
        [sys.executable, "-c", probe], capture_output=True, text=True, check=True
    )
    assert result.stdout.strip() == "[]"
