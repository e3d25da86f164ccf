"""Clock arithmetic for code that receives the time as an argument.

`Now` is the worker's clock; `Moment` is the time of an observation. Durations use monotonic boot
time. Wall clock times, which may come from different hosts, are subtracted only if the observations
have no common boot clock.
"""

from datetime import UTC, datetime, timedelta

from msgspec import Struct

from evictd_schemas import Moment, Observation

EARLIEST_TIME = datetime.min.replace(tzinfo=UTC)
LATEST_TIME = datetime.max.replace(microsecond=0, tzinfo=UTC)
"""Upper bound for clamping, since received timestamps may be at the limits of `datetime`."""


class Now(Struct, frozen=True, kw_only=True):
    """The worker's current time: `boot_seconds` for durations and `utc` for timestamps."""

    boot_seconds: float
    utc: datetime


def observation_moment(observation: Observation) -> Moment:
    """Return when the observation was taken, with its wall clock time converted to UTC."""
    return Moment(
        time=in_utc(observation.time),
        boot_id=observation.boot_id,
        uptime_seconds=observation.uptime_seconds,
    )


def is_same_boot(earlier: Moment, later: Moment) -> bool:
    """Whether both moments have an uptime from the same boot."""
    return (
        earlier.boot_id is not None
        and earlier.boot_id == later.boot_id
        and earlier.uptime_seconds is not None
        and later.uptime_seconds is not None
    )


def has_rebooted(earlier: Moment, later: Moment) -> bool:
    """Whether both moments have a boot ID and the IDs differ."""
    return (
        earlier.boot_id is not None
        and later.boot_id is not None
        and earlier.boot_id != later.boot_id
    )


def is_later_in_boot(earlier: Moment, later: Moment) -> bool | None:
    """Whether `later` has the greater uptime. None if the uptimes are not comparable."""
    if not is_same_boot(earlier, later):
        return None
    return (later.uptime_seconds or 0.0) > (earlier.uptime_seconds or 0.0)


def truncate_to_second(time: datetime) -> datetime:
    """Drop the microseconds, since eviction protocol timestamps have one-second resolution."""
    return time.replace(microsecond=0)


def add_seconds(time: datetime, seconds: float) -> datetime:
    """Add seconds, which may be negative, clamping to the `datetime` range on overflow."""
    try:
        return time + timedelta(seconds=seconds)
    except OverflowError:
        return LATEST_TIME if seconds > 0 else EARLIEST_TIME


def boot_seconds_of(time: datetime, now: Now) -> float:
    """Convert a wall clock time to the worker's boot clock. Negative if before the boot."""
    return now.boot_seconds + (time - now.utc).total_seconds()


def past_boot_seconds(time: datetime, now: Now) -> float:
    """Convert a past time to the boot clock, capped at now in case the wall clock was set back."""
    return min(now.boot_seconds, boot_seconds_of(time, now))


def in_utc(time: datetime) -> datetime:
    """Convert to UTC, clamping to the `datetime` range on overflow."""
    try:
        return time.astimezone(UTC)
    except OverflowError:
        return EARLIEST_TIME if time.year == EARLIEST_TIME.year else LATEST_TIME


def format_time(time: datetime) -> str:
    """Format a time as RFC 3339 in UTC, in whole seconds."""
    return in_utc(time).isoformat(timespec="seconds").replace("+00:00", "Z")


def elapsed_seconds(earlier: Moment, later: Moment) -> float:
    """Return the seconds between two moments, using uptime if possible. Never negative."""
    if is_same_boot(earlier, later):
        assert earlier.uptime_seconds is not None  # noqa: S101 - checked by is_same_boot
        assert later.uptime_seconds is not None  # noqa: S101 - checked by is_same_boot
        seconds = later.uptime_seconds - earlier.uptime_seconds
    else:
        seconds = (later.time - earlier.time).total_seconds()
    return seconds if seconds > 0 else 0.0
