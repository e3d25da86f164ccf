"""Keep a target's deadlines unaffected by wall clock jumps.

Timestamps are stored as wall clock times, so that they are readable and survive a restart. A jump
is detected by comparison with the boot clock, and all of the controller's timestamps for the target
move with it. No deadline then expires early or late, and published times agree with the clock.

The controller stores one state per *target*, the pod that is being evicted. An *era* is one boot of
the host, within which boot clock readings are comparable.
"""

from collections.abc import Iterator
from datetime import UTC, datetime
from math import floor
from typing import Any

from msgspec import Struct

from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.time import Now, add_seconds
from evictd.rules.eviction_requests.state import (
    ClockState,
    ControllerInput,
    EvictionsRecovered,
    TargetState,
)
from evictd_schemas import Eviction

JUMP_SECONDS = 1.0
"""Smaller wall clock differences between two steps are treated as slewing, not as jumps."""
PLAUSIBLE_TIME_MAX = datetime(9000, 1, 1, tzinfo=UTC)
"""The latest plausible timestamp. Adding any deadline to it cannot overflow `datetime`."""
FOREIGN_FIELDS = frozenset({"pod", "departed", "reports", "spec", "expiration_time"})
"""The parts of a target's state whose timestamps come from other clients, and do not move."""


def compensate_clock_jumps(
    rules: ControllerRules, state: TargetState, update: ControllerInput, now: Now
) -> tuple[TargetState, ControllerInput]:
    """Record the clock readings, and move the stored and recovered timestamps after a jump."""
    if jump_seconds := round(_jump_seconds(rules, state.clock, now)):
        state = _shift_times(state, jump_seconds)
    if state.clock is not None and state.clock.era != rules.era:
        state = _reset_boot_times(state)

    if isinstance(update, EvictionsRecovered) and (lag_seconds := _lag_seconds(update, now)):
        update = _shift_times(update, lag_seconds)

    clock = ClockState(era=rules.era, boot_seconds=now.boot_seconds, utc=now.utc)
    return structs.replace(state, clock=clock), update


def has_plausible_times(eviction: Eviction) -> bool:
    """Return whether a recovered Eviction's timestamps could have come from a real clock."""
    return all(time <= PLAUSIBLE_TIME_MAX for time in _past_times(eviction))


def _jump_seconds(rules: ControllerRules, clock: ClockState | None, now: Now) -> float:
    """Return how far the wall clock has jumped away from the stored timestamps."""
    if clock is None:
        return 0.0

    wall_seconds = (now.utc - clock.utc).total_seconds()
    if clock.era != rules.era:  # The downtime is unknown, but it cannot be negative.
        return clock.skew_seconds + min(0.0, wall_seconds)

    jump_seconds = wall_seconds - (now.boot_seconds - clock.boot_seconds)
    is_slewing = abs(jump_seconds) <= JUMP_SECONDS
    return clock.skew_seconds if is_slewing else clock.skew_seconds + jump_seconds


def _lag_seconds(update: EvictionsRecovered, now: Now) -> int:
    """Return how far the wall clock is behind the recovered Evictions, as a negative number or 0.

    Without this correction, setting the clock back and losing the journal would postpone published
    deadlines by the size of the jump.
    """
    latest = max((time for item in update.evictions for time in _past_times(item)), default=now.utc)
    lag_seconds = (now.utc - latest).total_seconds()
    return floor(lag_seconds) if lag_seconds < -JUMP_SECONDS else 0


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


def _shift_times(value: Any, seconds: int) -> Any:
    """Return a copy of a struct or container with its timestamps moved, except foreign ones."""
    match value:
        case datetime():
            return add_seconds(value, seconds)
        case Struct():
            fields = {name: getattr(value, name) for name in value.__struct_fields__}
            own = {name: item for name, item in fields.items() if name not in FOREIGN_FIELDS}
            return type(value)(**fields | _shift_times(own, seconds))
        case dict():
            return {key: _shift_times(item, seconds) for key, item in value.items()}
        case tuple():
            return tuple(_shift_times(item, seconds) for item in value)
    return value
