"""Helpers that start and inspect systemd units in the guest."""

import signal
import subprocess
from collections.abc import Callable
from functools import partial
from pathlib import Path

from anyio import to_thread

from lab.worker_processes import until

CALL_SECONDS = 100


async def off_loop[T](function: Callable[..., T], *arguments: object, **named: object) -> T:
    """Run a blocking function in a worker thread."""
    return await to_thread.run_sync(partial(function, *arguments, **named))


def systemctl(*arguments: str) -> str:
    """Run `systemctl`, assert that it succeeds, and return its stdout."""
    finished = subprocess.run(
        ["systemctl", *arguments], capture_output=True, text=True, timeout=CALL_SECONDS, check=False
    )
    assert finished.returncode == 0, (arguments, finished.stderr)
    return finished.stdout


def start(name: str, *, deaf: bool = False) -> None:
    """Start a unit and, if it is meant to ignore SIGTERM, wait until its trap is set."""
    systemctl("start", name)
    if deaf:
        process_id = unit_property(name, "MainPID")
        until(f"{name} ignores SIGTERM", lambda: is_ignoring_sigterm(process_id))


def is_ignoring_sigterm(process_id: str) -> bool:
    status = Path(f"/proc/{process_id}/status").read_text()
    ignored = next(line for line in status.splitlines() if line.startswith("SigIgn:"))
    return bool(int(ignored.split()[1], 16) & 1 << signal.SIGTERM - 1)


def unit_property(name: str, key: str = "ActiveState") -> str:
    return systemctl("show", f"--property={key}", "--value", name).strip()


def list_broker_users() -> list[str]:
    """Return the user of each Mosquitto process that evictd's unit has started."""
    command = ("ps", "--ppid", unit_property("evictd", "MainPID"), "-o", "comm=,user:32=")
    rows = subprocess.run(command, capture_output=True, text=True, check=False).stdout.splitlines()
    return [user for name, user in map(str.split, rows) if name == "mosquitto"]
