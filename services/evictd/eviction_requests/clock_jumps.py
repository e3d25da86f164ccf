"""Keep a target's deadlines unaffected by wall clock jumps.

Timestamps are stored as wall clock times, so that they are readable and survive a restart. A jump
is detected by comparison with the boot clock and subtracted from all later readings for that
target. Its timestamps stay comparable, and no deadline expires early or late.
"""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from math import inf

from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.time import Now, add_seconds
from evictd.eviction_requests.state import (
    ClockState,
    ControllerInput,
    EvictionsRecovered,
    ReportUpdate,
    TargetState,
)
from evictd_schemas import Eviction

JUMP_SECONDS = 1.0
"""Smaller wall clock differences between two steps are treated as slewing, not as jumps."""
PLAUSIBLE_TIME_MAX = datetime(9000, 1, 1, tzinfo=UTC)
"""The latest plausible timestamp. Adding any deadline to it cannot overflow `datetime`."""


def compensate_clock_jumps(
    rules: ControllerRules, state: TargetState, update: ControllerInput, now: Now
) -> tuple[TargetState, Now]:
    """Record the clock readings, and return the current time with wall clock jumps removed."""
    if state.clock is not None and state.clock.era != rules.era:
        state = _reset_boot_times(state)

    skew_seconds = min(_skew_seconds(rules, state.clock, now), _lag_seconds(update, now))
    clock = ClockState(
        era=rules.era, boot_seconds=now.boot_seconds, utc=now.utc, skew_seconds=skew_seconds
    )

    compensated = structs.replace(now, utc=now.utc - timedelta(seconds=skew_seconds))
    return structs.replace(state, clock=clock), compensated


def adjust_report_times(state: TargetState, update: ControllerInput) -> ControllerInput:
    """Remove wall clock jumps from a report's timestamps. Other inputs are returned unchanged."""
    if not isinstance(update, ReportUpdate) or state.clock is None or not state.clock.skew_seconds:
        return update

    back_seconds = -state.clock.skew_seconds
    report = structs.replace(
        update.report,
        heartbeat_time=_shift_time(update.report.heartbeat_time, back_seconds),
        expected_completion_time=_shift_time(update.report.expected_completion_time, back_seconds),
        completion_time=_shift_time(update.report.completion_time, back_seconds),
    )
    return structs.replace(update, report=report)


def has_plausible_times(eviction: Eviction) -> bool:
    """Return whether a recovered Eviction's timestamps could have come from a real clock."""
    return all(time <= PLAUSIBLE_TIME_MAX for time in _past_times(eviction))


def _skew_seconds(rules: ControllerRules, clock: ClockState | None, now: Now) -> float:
    """Return the sum of the wall clock's jumps, including any since the previous step."""
    if clock is None:
        return 0.0

    wall_seconds = (now.utc - clock.utc).total_seconds()
    if clock.era != rules.era:  # The downtime is unknown, but it cannot be negative.
        return clock.skew_seconds + min(0.0, wall_seconds)

    jump_seconds = wall_seconds - (now.boot_seconds - clock.boot_seconds)
    is_slewing = abs(jump_seconds) <= JUMP_SECONDS
    return clock.skew_seconds if is_slewing else clock.skew_seconds + jump_seconds


def _lag_seconds(update: ControllerInput, now: Now) -> float:
    """Return how far the wall clock is behind the Evictions recovered from the broker.

    The result is in negative seconds, or `inf` if the clock is not behind. Without this correction,
    setting the clock back and losing the journal would postpone published deadlines by the size of
    the jump.
    """
    if not isinstance(update, EvictionsRecovered):
        return inf
    latest = max((time for item in update.evictions for time in _past_times(item)), default=now.utc)
    lag_seconds = (now.utc - latest).total_seconds()
    return lag_seconds if lag_seconds < -JUMP_SECONDS else inf


def _past_times(eviction: Eviction) -> Iterator[datetime]:
    """Return the Eviction's timestamps that record past events, as opposed to deadlines."""
    times = [condition.last_transition_time for condition in eviction.status.conditions]
    for entry in eviction.status.responders:
        times += (entry.start_time, entry.heartbeat_time)
    return (time for time in times if time is not None)


def _reset_boot_times(state: TargetState) -> TargetState:
    """Zero the boot times stored before a reboot, so that every new observation counts as later."""
    requests = tuple(
        structs.replace(tracked, received_boot_seconds=0.0) for tracked in state.requests
    )
    run = state.run
    if run.finish is not None:
        run = structs.replace(run, finish=structs.replace(run.finish, boot_seconds=0.0))
    return structs.replace(state, requests=requests, run=run)


def _shift_time(time: datetime | None, seconds: float) -> datetime | None:
    return None if time is None else add_seconds(time, seconds)
