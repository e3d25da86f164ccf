"""Tell a unit's failure from an operator's stop, and from the end of a job."""

from contextlib import suppress
from itertools import pairwise

from evictd.core.errors import EvictdError
from evictd.core.workloads.outages import ExitKind, ExitStatus
from evictd.runtimes.systemd.systemctl_client import Manager
from evictd.runtimes.systemd.units import Unit

# The IDs of systemd's own journal entries about a unit, from `sd-messages.h`.
UNIT_STARTED = "39f53479d3a045ac8e11786248231fbf"
UNIT_FAILED = "d9b373ed55a64feb8242e02dbe79a49c"
RESTART_SCHEDULED = "5eb03494b6584870a536b337290809b3"


async def read_unit_exit(manager: Manager, name: str) -> ExitStatus | None:
    """Return what has become of a unit, or None if systemd does not answer."""
    with suppress(EvictdError):
        for unit in await manager.show([name]):
            is_clean = unit.runs and unit.follows_crash and await _was_exit_clean(manager, unit)
            return describe_exit(unit, follows_clean_exit=is_clean)
    return None


async def _was_exit_clean(manager: Manager, unit: Unit) -> bool:
    """Whether the journal shows a start, and no failure, before the latest automatic restart.

    A restart resets the unit's `Result`, so only the journal still tells how the last run ended.
    """
    try:
        entries = await manager.systemctl.read_journal(
            unit.id, (UNIT_STARTED, UNIT_FAILED, RESTART_SCHEDULED)
        )
    except EvictdError:
        return False
    before_restarts = [first for first, second in pairwise(entries) if second == RESTART_SCHEDULED]
    return before_restarts[-1:] == [UNIT_STARTED]


def describe_exit(unit: Unit, *, follows_clean_exit: bool = False) -> ExitStatus:
    kind = classify_exit(unit)
    was_oom_killed = kind is ExitKind.FAILED and unit.result == "oom-kill"
    return ExitStatus(
        kind=kind, was_oom_killed=was_oom_killed, follows_clean_exit=follows_clean_exit
    )


def classify_exit(unit: Unit) -> ExitKind:
    """Follow systemd's verdict, except that a stop which needed SIGKILL is no failure."""
    if unit.load_state == "not-found":
        return ExitKind.REMOVED
    if unit.active_state == "failed" or unit.sub_state.startswith("auto-restart"):
        return ExitKind.ENDED if unit.result in ("success", "timeout") else ExitKind.FAILED
    return ExitKind.RUNNING if unit.is_up else ExitKind.ENDED
