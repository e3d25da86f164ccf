"""Exponential back-off."""

import pytest

from evictd.core.backoff import BackOff, back_off_seconds, doubled_seconds


def test_delay_doubles_up_to_the_maximum():
    back_off = BackOff()
    assert [back_off.pause_seconds(30) for _ in range(8)] == [0.5, 1, 2, 4, 8, 16, 30, 30]


def test_delay_resets_after_an_uptime_above_the_maximum():
    back_off = BackOff(1, 10)
    assert [back_off.pause_seconds(uptime) for uptime in (0, 0, 10, 11, 0)] == [1, 2, 4, 1, 2]


@pytest.mark.parametrize(("doublings", "expected"), [(-1, 5), (0, 5), (3, 40), (10**30, 600)])
def test_any_count_gives_a_delay_within_the_limits(doublings, expected):
    assert doubled_seconds(5, 600, doublings) == expected


def test_workload_waits_from_a_minute_to_an_hour():
    assert [back_off_seconds(tries) for tries in (0, 1, 2, 7, 1000)] == [0, 60, 120, 3600, 3600]
