"""Distinguish a unit's failure from an operator's stop, and from the end of a job."""

from contextlib import suppress
from itertools import pairwise

from evictd.core.errors import EvictdError
from evictd.core.workload_rules.outages import ExitKind, ExitStatus
from evictd.runtimes.systemd.systemctl_client import Manager
from evictd.runtimes.systemd.units import Unit

# The IDs of systemd's own journal entries about a unit, from `sd-messages.h`.
UNIT_STARTED = "39f53479d3a045ac8e11786248231fbf"
UNIT_SUCCEEDED = "7ad2d189f7e94e70a38c781354912448"
UNIT_FAILED = "d9b373ed55a64feb8242e02dbe79a49c"
RESTART_SCHEDULED = "5eb03494b6584870a536b337290809b3"


async def read_unit_exit(manager: Manager, name: str) -> ExitStatus | None:
    """Return what has become of a unit, or None if systemd does not answer."""
    with suppress(EvictdError):
        for unit in await manager.show([name]):
            return describe_exit(unit, was_normal=await _was_exit_normal(manager, unit))
    return None


async def _was_exit_normal(manager: Manager, unit: Unit) -> bool:
    """Whether the last run that has ended is known to have ended without a failure.

    A start resets the unit's `Result`, and a transient unit vanishes. Only the journal then tells.
    """
    if not unit.id.endswith(".service"):
        # Scopes and slices have no exit status, but only a request stops a slice.
        return unit.is_slice and unit.is_stopped
    if unit.result != "success" or classify_exit(unit) is ExitKind.ENDED:
        return unit.result == "success"

    with suppress(EvictdError):
        entries = await manager.systemctl.read_journal(
            unit.id, (UNIT_STARTED, UNIT_SUCCEEDED, UNIT_FAILED, RESTART_SCHEDULED)
        )
        return _find_last_outcome(unit, entries) in (UNIT_STARTED, UNIT_SUCCEEDED)
    return False


def _find_last_outcome(unit: Unit, entries: list[str]) -> str | None:
    """Return the last journal entry before the present run. A user's manager logs no success."""
    if unit.follows_crash or (unit.is_up and unit.active_state != "activating"):
        beginning = RESTART_SCHEDULED if unit.follows_crash else UNIT_STARTED
        # Keep the entries that directly precede the beginning of a run.
        entries = [first for first, second in pairwise(entries) if second == beginning]
    return entries[-1] if entries else None


def describe_exit(unit: Unit, *, was_normal: bool = False) -> ExitStatus:
    kind = classify_exit(unit)
    return ExitStatus(
        kind=kind,
        follows_clean_exit=was_normal and unit.runs and unit.follows_crash,
        exited_normally=was_normal and kind is not ExitKind.RUNNING,
        follows_normal_exit=was_normal and kind is ExitKind.RUNNING,
        was_oom_killed=kind is ExitKind.FAILED and unit.result == "oom-kill",
    )


def classify_exit(unit: Unit) -> ExitKind:
    """Follow systemd's verdict, except that a stop which needed SIGKILL is no failure."""
    if unit.load_state == "not-found":
        return ExitKind.REMOVED
    if unit.active_state == "failed" or unit.sub_state.startswith("auto-restart"):
        return ExitKind.ENDED if unit.result in ("success", "timeout") else ExitKind.FAILED
    return ExitKind.RUNNING if unit.is_up else ExitKind.ENDED
