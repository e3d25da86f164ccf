"""A workload that leaks again after each eviction remains the cause, with the same baseline."""

from itertools import cycle, islice

import pytest
from tests.unit.workers.evictor.harnesses.default_host import (
    DAY,
    HARD,
    HOUR,
    MIB,
    MINUTE,
    DefaultHost,
    flat,
    leak,
    ramp,
)

MEMORY = "memory.available"
NORMAL, HEADROOM = 400, 1000
SAMPLES = 6
"""A leak meets the hard threshold at this sample."""


def build_host(past, normal=NORMAL):
    """Return a host with a healthy past. Without a cause, `batch` would be its victim."""
    curves = {"app": flat(normal), "batch": flat(300)}
    host = DefaultHost(HARD + HEADROOM, curves, {"batch": {"priority": -1}})
    assert host.run(past, step=past / 20) == []
    return host


def leak_until_evicted(host, seconds, normal=NORMAL):
    """Let `app` leak from now on, and return the baseline in Mi that its eviction reports."""
    start, count = host.harness.seconds, len(host.victims)
    host.curves["app"] = leak(normal, HEADROOM + 20, start, seconds)
    assert host.run(start + seconds, step=seconds / SAMPLES)[count:] == ["app"]
    shortfall = host.harness.state.decision.shortfall
    assert (shortfall.rule, shortfall.cause.pod.name) == ("Cause", "app")
    return shortfall.cause.before / MIB


def start_again(host, absent_seconds=1, normal=NORMAL):
    """Start a new instance after one sample without it, or none if `absent_seconds` is 0."""
    host.run(host.harness.seconds + absent_seconds, step=absent_seconds)
    # As after a restore, the new instance must not count as restarted by a supervisor.
    host.harness.state = host.harness.state.with_victims(recent={})
    host.redeploy("app", flat(normal))


@pytest.mark.parametrize("absent_seconds", [0, 1])
@pytest.mark.parametrize("past", [20, HOUR, 4 * DAY])
@pytest.mark.parametrize(
    "lifetimes", [(3,), (MINUTE,), (3 * HOUR,), (3, 6 * HOUR, 30, 10 * MINUTE)], ids=str
)
@pytest.mark.slow
def test_baseline_is_the_same_in_every_round(past, lifetimes, absent_seconds):
    host = build_host(past)
    assert leak_until_evicted(host, MINUTE) == NORMAL
    for seconds in islice(cycle(lifetimes), 60):
        start_again(host, absent_seconds)
        assert leak_until_evicted(host, seconds) == NORMAL


def test_leak_that_is_small_for_its_workload_stays_out_of_the_baseline():
    normal = 12 * HEADROOM
    host = build_host(MINUTE, normal)
    for _ in range(24):
        assert leak_until_evicted(host, MINUTE, normal) == normal
        start_again(host, normal=normal)


def test_leak_without_a_healthy_past_keeps_its_first_baseline():
    host = build_host(1)
    first = leak_until_evicted(host, HOUR)
    assert NORMAL <= first <= NORMAL + HEADROOM / 5
    for seconds in (3, 6 * HOUR, MINUTE):
        start_again(host)
        assert leak_until_evicted(host, seconds) == first


def test_instance_that_jumps_at_its_start_and_then_creeps_is_the_cause():
    host = build_host(HOUR)
    leak_until_evicted(host, MINUTE)
    start_again(host)
    start = host.harness.seconds
    host.curves["app"] = leak(NORMAL + HEADROOM - 50, 60, start, HOUR)
    assert host.run(start + HOUR, step=MINUTE) == ["app", "app"]
    assert host.harness.state.decision.shortfall.cause.before == NORMAL * MIB


def test_samples_during_a_warm_up_do_not_lower_the_baseline():
    host = build_host(HOUR)
    for _ in range(3):
        assert leak_until_evicted(host, 3) == NORMAL
        start_again(host)
        host.curves["app"] = ramp(1, NORMAL - 1, host.harness.seconds, 10)
        host.run(host.harness.seconds + 10, step=1)


@pytest.mark.parametrize("absent_seconds", [0, 1, 5 * DAY])
def test_baseline_outlasts_an_absence_and_a_restart_of_evictd(absent_seconds):
    host = build_host(20)
    for seconds in (MINUTE, HOUR, HOUR):
        assert leak_until_evicted(host, seconds) == NORMAL
        start_again(host, absent_seconds)
        host.restart_evictor()


@pytest.mark.parametrize("level", [200, 900])
def test_daily_peaks_replace_the_inherited_baseline(level):
    host = build_host(HOUR)
    leak_until_evicted(host, MINUTE)
    start_again(host, normal=level)
    for hours, baseline in ((59, NORMAL), (2, level)):
        host.run(host.harness.seconds + hours * HOUR, step=HOUR)
        assert (
            host.harness.state.usage.growth[MEMORY].timeline_of("shop/app").baseline
            == baseline * MIB
        )
