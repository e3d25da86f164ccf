"""Which workload is evicted if swap or the stall average delays the threshold past the rise."""

import pytest
from tests.unit.workers.evictor.harnesses.default_host import (
    HARD,
    HOUR,
    MINUTE,
    StallingHost,
    flat,
    leak,
    ramp,
)

RISE_START = HOUR
DRIFT = leak(300, 250, 0, HOUR)
"""Steady, and large enough to be a cause by the time of the rise."""
DRIFTERS = {
    "nothing": {},
    "host process": {"processes": {"agent": DRIFT}},
    "kernel": {"outside": DRIFT},
    "protected": {"curves": {"agent": DRIFT}, "fields": {"agent": {"protected": True}}},
    "candidate": {"curves": {"agent": DRIFT}},
}


def run_until_rise(free, curves, drifter="nothing", **options):
    options |= DRIFTERS[drifter]
    curves = {"db": flat(6000), **curves, **options.pop("curves", {})}
    host = StallingHost(free, curves, **options)
    assert host.run(RISE_START, step=MINUTE) == []
    return host


@pytest.mark.parametrize("drifter", DRIFTERS)
@pytest.mark.parametrize("delay", [15, MINUTE, 4 * MINUTE])
def test_rise_into_swap_is_the_cause_of_the_stalls_that_follow(drifter, delay):
    curves = {"app": ramp(100, 4000, RISE_START, 10)}
    stall_start = RISE_START + 10 + delay
    host = run_until_rise(HARD + 1200, curves, drifter, swap=8192, stall_start=stall_start)
    assert host.run(stall_start, step=2) == []
    assert host.run(stall_start + MINUTE, step=2) == ["app"]
    assert "Cause: shop/app grew" in host.requests[0].spec.reason.message


@pytest.mark.parametrize("drifter", DRIFTERS)
@pytest.mark.parametrize("percent", [45, 90])
def test_rise_that_displaces_the_page_cache_is_the_cause_of_the_stalls(drifter, percent):
    curves = {"app": ramp(100, 3000, RISE_START, 3)}
    host = run_until_rise(5500, curves, drifter, stall_start=RISE_START + 3, percent=percent)
    assert host.run(RISE_START + MINUTE, step=1) == ["app"]
    assert "Cause: shop/app grew" in host.requests[0].spec.reason.message


def test_rise_into_swap_stays_steered_beside_a_drifting_process():
    curves = {"app": ramp(100, 4000, RISE_START, 10)}
    host = run_until_rise(HARD + 1200, curves, "host process", swap=8192, stall_start=2 * HOUR)
    assert host.run(RISE_START + 2 * MINUTE, step=2) == []
    assert [cause.pod.name for cause in host.harness.state.decision.steered] == ["app"]


def test_rise_into_swap_that_caused_no_stalls_is_not_blamed_for_a_later_leak():
    start = RISE_START + 10 * MINUTE
    curves = {"cache": ramp(100, 4000, RISE_START, 10), "app": leak(100, 1000, start, MINUTE)}
    host = run_until_rise(HARD + 1200, curves, swap=8192, stall_start=start + MINUTE)
    assert host.run(start + 2 * MINUTE, step=5) == ["app"]


def test_rise_that_left_memory_above_the_hard_level_is_not_blamed_for_a_leak_into_swap():
    start = RISE_START + MINUTE
    curves = {"cache": ramp(100, 4000, RISE_START, 10), "app": leak(100, 500, start, MINUTE)}
    host = run_until_rise(HARD + 4100, curves, swap=8192, stall_start=start + 2 * MINUTE)
    assert host.run(start + 3 * MINUTE, step=2) == ["app"]


@pytest.mark.parametrize("swap", [0, 8192])
def test_jump_of_a_protected_workload_does_not_hide_a_leaking_candidate(swap):
    curves = {
        "jumper": ramp(100, 3000, RISE_START, 1),
        "app": leak(100, 900, RISE_START - 5 * MINUTE, 5 * MINUTE),
    }
    host = run_until_rise(
        HARD + (1600 if swap else 3700),
        curves,
        fields={"jumper": {"protected": True}},
        swap=swap,
        stall_start=RISE_START + MINUTE,
    )
    assert host.run(RISE_START + 2 * MINUTE, step=2) == ["app"]


@pytest.mark.parametrize(
    ("curve", "expected"), [(leak(50, 900, RISE_START + 20, MINUTE), ["script-100"]), (DRIFT, [])]
)
def test_jump_of_a_protected_workload_hides_a_drift_but_no_leak_from_steering(curve, expected):
    host = run_until_rise(
        HARD + 1200,
        {"jumper": ramp(100, 4000, RISE_START, 1)},
        fields={"jumper": {"protected": True}},
        processes={"script": curve},
        swap=8192,
        stall_start=2 * HOUR,
    )
    assert host.run(RISE_START + 2 * MINUTE, step=2) == []
    assert [cause.pod.name for cause in host.harness.state.decision.steered] == expected
