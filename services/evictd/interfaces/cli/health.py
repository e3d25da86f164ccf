"""`evictd health`: check the workers' liveness files.

Runs every minute as a health check, even on small hosts, so it must import nothing heavy.
"""

import time
from pathlib import Path

import click

from evictd.app.liveness_files import has_exited, liveness_files, read_reason
from evictd.core.errors import HostError
from evictd.system.runtime_directory import runtime_directory

HEARTBEAT_TIMEOUT_SECONDS = 30.0
"""Workers write a heartbeat every few seconds; memory pressure can slow that tenfold."""


@click.command("health")
@click.argument("worker", required=False)
@click.option(
    "--ready",
    is_flag=True,
    help="Also require broker connections and, on Kubernetes, recent statistics and pods.",
)
def health_command(worker: str | None, *, ready: bool) -> None:
    """Exit 0 if WORKER is healthy. Default: all workers on this host."""
    files = liveness_files((worker or "*").lower())
    if not files:
        missing = "no worker is running" if worker is None else f"{worker} is not running"
        raise HostError(f"{missing}: no liveness file in {runtime_directory()}")
    for file in files:
        if has_exited(file):
            raise HostError(f"{file.stem} is not running: its process has exited")
        age_seconds = time.clock_gettime(time.CLOCK_BOOTTIME) - read_heartbeat(file)
        if not is_alive(age_seconds):
            raise HostError(f"{file.stem} has written no heartbeat for {age_seconds:.0f} s")
        if (reason := read_reason(file, "unhealthy")) is not None:
            raise HostError(f"{file.stem} {reason}")
        if ready and (reason := read_reason(file, "unready")) is not None:
            raise HostError(f"{file.stem} is not ready: {reason}")
        click.echo(f"{file.stem}: alive {age_seconds:.1f} s ago")


def is_alive(age_seconds: float) -> bool:
    """Return whether a heartbeat is recent. A negative age means that it predates a reboot."""
    return 0 <= age_seconds <= HEARTBEAT_TIMEOUT_SECONDS


def read_heartbeat(file: Path) -> float:
    """Read a worker's last heartbeat from its liveness file, in `CLOCK_BOOTTIME` seconds."""
    try:
        return float(file.read_text(encoding="ascii"))
    except (OSError, ValueError) as error:
        raise HostError(f"{file}: cannot be read: {error}") from error
