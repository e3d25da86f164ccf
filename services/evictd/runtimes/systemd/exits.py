"""Tell a unit's failure from an operator's stop, and from the end of a job."""

from evictd.core.errors import EvictdError
from evictd.core.workloads.outages import ExitKind, ExitStatus
from evictd.runtimes.systemd.systemctl_client import Manager
from evictd.runtimes.systemd.units import Unit


async def read_unit_exit(manager: Manager, name: str) -> ExitStatus | None:
    """Return what has become of a unit, or None if systemd does not answer."""
    try:
        units = await manager.show([name])
    except EvictdError:
        return None
    return next(map(describe_exit, units), None)


def describe_exit(unit: Unit) -> ExitStatus:
    kind = classify_exit(unit)
    was_oom_killed = kind is ExitKind.FAILED and unit.result == "oom-kill"
    return ExitStatus(kind=kind, was_oom_killed=was_oom_killed)


def classify_exit(unit: Unit) -> ExitKind:
    """Follow systemd's verdict, except that a stop which needed SIGKILL is no failure."""
    if unit.load_state == "not-found":
        return ExitKind.REMOVED
    if unit.active_state == "failed" or unit.sub_state.startswith("auto-restart"):
        return ExitKind.ENDED if unit.result in ("success", "timeout") else ExitKind.FAILED
    return ExitKind.RUNNING if unit.is_up else ExitKind.ENDED
