"""A workload's memory trend since its last start."""

from datetime import UTC, datetime

import pytest

from evictd.interfaces.views.resources.usage_trend import find_usage_trend


def find_trend(mebibytes: tuple[int | None, ...], started_seconds: int | None = None) -> str:
    """Return the trend of steps of a minute that begin at the Unix time 6000."""
    values = [value and value << 20 for value in mebibytes]
    started = None if started_seconds is None else datetime.fromtimestamp(started_seconds, UTC)
    return find_usage_trend(
        values, values[-1], start_seconds=6000, step_seconds=60, started=started
    )


@pytest.mark.parametrize(
    ("mebibytes", "trend"),
    [
        ((100, 100, 100, 200), "rising"),
        ((500, 500, None, 100), "falling"),
        ((500, 700, 900, 0, 100, 100), "steady"),
        ((500, 700, 900, 0, 100, 100, 200), "rising"),
        ((500, 700, 900, 0), "steady"),
    ],
)
def test_usage_before_a_stop_is_ignored(mebibytes: tuple[int | None, ...], trend: str) -> None:
    assert find_trend(mebibytes) == trend


@pytest.mark.parametrize(
    ("median", "latest", "trend"),
    [(20, 27, "steady"), (20, 28, "rising"), (1000, 951, "steady"), (1000, 950, "falling")],
)
def test_small_changes_are_noise(median: int, latest: int, trend: str) -> None:
    assert find_trend((median, median, latest)) == trend


@pytest.mark.parametrize(
    ("started_seconds", "trend"), [(0, "falling"), (6225, "rising"), (6226, "started")]
)
def test_start_time_reveals_a_quick_restart(started_seconds: int, trend: str) -> None:
    assert find_trend((900, 900, 900, 900, 100, 100, 200), started_seconds) == trend
