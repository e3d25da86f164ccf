"""A restarted cause that only returns to a level which it had held is not blamed again."""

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

from evictd.core.protocol.annotations import read_annotations

START, MODEL, HEADROOM = 200, 6_000, 500
LOADED_AT = DAY


def stop_model(held_seconds=4 * HOUR, *, fields=None, leaker="leaker"):
    """Return a host on which `model` was stopped, because its step outweighed a small leak."""
    onset = LOADED_AT + held_seconds
    curves = {"model": ramp(START, MODEL, LOADED_AT, MINUTE), "idle": flat(MODEL / 2)}
    curves[leaker] = ramp(100, HEADROOM + 20, onset, 10 * MINUTE)
    host = DefaultHost(HARD + MODEL + HEADROOM, curves, fields)
    host.run(LOADED_AT, step=HOUR)
    assert host.run(onset, step=2 * MINUTE) == []
    assert host.run(onset + HOUR, step=30) == ["model"]
    return host


def restart(host, name, amount, seconds):
    """Start a workload that gains `amount` in `seconds`, and return the next victim."""
    host.run(host.harness.seconds + 1, step=1)
    host.harness.state = host.harness.state.with_victims(recent={})
    now, count = host.harness.seconds, len(host.victims)
    host.redeploy(name, ramp(START, amount, now, seconds))
    [victim] = host.run(now + 2 * seconds, step=seconds / 40)[count:]
    return victim


@pytest.mark.parametrize("load_seconds", [20, 20 * MINUTE])
def test_leaker_is_preferred_to_a_service_that_has_regained_its_level(load_seconds):
    assert restart(stop_model(), "model", MODEL, load_seconds) == "leaker"


def test_level_outlasts_a_restart_of_evictd():
    host = stop_model()
    host.run(host.harness.seconds + 1, step=1)
    host.restart_evictor()
    assert restart(host, "model", MODEL, 20) == "leaker"


def test_level_must_have_been_held_for_an_hour():
    assert restart(stop_model(30 * MINUTE), "model", MODEL, 20) == "model"


def test_growth_well_beyond_the_level_is_blamed():
    host = stop_model()
    del host.curves["idle"]
    assert restart(host, "model", 2 * MODEL, 40) == "model"


def test_without_another_growing_candidate_it_stays_the_cause_but_gets_no_lower_limit():
    host = stop_model(leaker="db", fields={"db": {"protected": True}})
    for _ in range(3):
        assert restart(host, "model", MODEL, 20) == "model"
        assert host.harness.state.decision.shortfall.cause.before == START * MIB
        offender = read_annotations(host.requests[-1].spec.reason).offender
        assert offender.normal == pytest.approx((START + MODEL) * MIB, rel=0.01)


@pytest.mark.parametrize("hours", [1.5, 4, 20])
def test_slow_leak_stays_the_cause_beside_a_neighbor_that_has_grown(hours):
    seconds = hours * HOUR
    curves = {"app": leak(START, MODEL, DAY, seconds), "neighbor": leak(100, 400, DAY, seconds)}
    host = DefaultHost(HARD + MODEL + 400, curves)
    host.run(DAY, step=HOUR)
    assert host.run(DAY + 2 * seconds, step=seconds / 40) == ["app"]
    assert restart(host, "app", MODEL, seconds) == "app"
