"""Time arithmetic at the limits of the `datetime` range."""

from datetime import UTC, datetime, timedelta, timezone

import pytest
from hypothesis import given
from hypothesis import strategies as st

from evictd.core.time import EARLIEST_TIME, LATEST_TIME, add_seconds, in_utc


@pytest.mark.parametrize("hours", [-14, 0, 14])
def test_add_seconds_clamps_to_latest_time(hours: int) -> None:
    last = LATEST_TIME.replace(tzinfo=timezone(timedelta(hours=hours)))
    assert add_seconds(last, 60) == LATEST_TIME


@pytest.mark.parametrize(
    ("end", "hours", "nearest"),
    [(LATEST_TIME, -14, LATEST_TIME), (EARLIEST_TIME, 14, EARLIEST_TIME)],
)
def test_utc_conversion_clamps_on_overflow(end: datetime, hours: int, nearest: datetime) -> None:
    assert in_utc(end.replace(tzinfo=timezone(timedelta(hours=hours)))) == nearest


@given(st.datetimes(timezones=st.just(UTC)), st.floats(0, 1e9))
def test_add_seconds_is_exact_unless_clamped(time: datetime, seconds: float) -> None:
    moment = add_seconds(time, seconds)
    assert time <= moment
    assert moment == LATEST_TIME or moment - time == timedelta(seconds=seconds)
