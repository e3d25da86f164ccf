"""When the default forecast thresholds evict, depending on the time that the victim needs."""

import pytest
from tests.unit.workers.evictor.harnesses.default_host import (
    HARD,
    SOFT,
    DefaultHost,
    flat,
    leak,
    ramp,
)
from tests.unit.workers.evictor.harnesses.evictor import pod_of

from evictd.workers.evictor.inputs import RegistrationUpdate
from evictd_schemas import DeclaredResponder, LabelSelector, Registration

DRAIN = {"eviction_responders": (DeclaredResponder(name="acme.io/drain", priority=100),)}
RATE = 5


def leaking_host(fields):
    curves = {"db": flat(6000), "app": leak(100, RATE, 0, 1)}
    return DefaultHost(SOFT + 200, curves, {"app": fields})


@pytest.mark.parametrize(
    ("fields", "kind", "seconds_left"),
    [
        ({}, "Hard", 0),
        ({"termination_grace_period_seconds": 10}, "Hard", 0),
        ({"termination_grace_period_seconds": 90, "runtime": "systemd"}, "Hard", 0),
        ({"termination_grace_period_seconds": 40}, "Soft", 43),
        (DRAIN, "Soft", 80),
        ({"action": "webhook"}, "Soft", 80),
    ],
)
def test_eviction_starts_as_late_as_the_victim_allows(fields, kind, seconds_left):
    host = leaking_host(fields)
    assert host.run(300, step=1) == ["app"]
    assert host.requests[0].spec.type == kind
    assert (host.free - HARD) / RATE == pytest.approx(seconds_left, abs=2)


@pytest.mark.parametrize(
    ("registration", "kind"),
    [
        (Registration(status="ready"), "Soft"),
        (Registration(status="lost"), "Hard"),
        (Registration(status="ready", selector=LabelSelector(match_labels={"a": "b"})), "Hard"),
        (None, "Hard"),
    ],
)
def test_registered_responder_gets_time_if_it_handles_the_victim(registration, kind):
    host = leaking_host({})
    for update in (Registration(status="ready"), registration):
        host.harness.deliver(RegistrationUpdate(name="acme.io/drain", registration=update))
    host.run(300, step=1)
    assert host.requests[0].spec.type == kind


def test_warm_up_that_fits_stops_nothing_and_the_decision_says_why():
    host = DefaultHost(SOFT + 500, {"app": ramp(100, SOFT + 490 - HARD, 0, 100)})
    assert host.run(95, step=1) == []
    assert "the growth may still fit" in host.harness.state.decision.reason
    assert host.run(400, step=1) == []
    assert "EvictionThresholdMet" not in [data["reason"] for _, data in host.events]


@pytest.mark.parametrize("creep", [0, 0.01])
def test_decline_that_ends_in_the_grace_period_spares_even_a_victim_with_responders(creep):
    warm_up = ramp(100, 750, 0, 150)
    curves = {"app": lambda seconds: warm_up(seconds) + creep * seconds}
    assert DefaultHost(HARD + 1180, curves, {"app": DRAIN}).run(400, step=1) == []


@pytest.mark.parametrize(("seconds", "is_evicted"), [(60, False), (200, True)])
def test_swapping_is_left_alone_until_swap_is_about_to_run_low(seconds, is_evicted):
    harness = DefaultHost(0, {}).harness
    for second in range(200):
        swapped = 100 * min(second, seconds)
        harness.pods = [pod_of("app", uses=f"{1000 + swapped}Mi")]
        signals = {"swap.available": f"{16384 - swapped}Mi", "psi.memory.full.avg10": "16Gi"}
        if harness.observe("1000Mi", after=1, signals=signals).victims:
            break
    assert bool(harness.retained) is is_evicted
    assert not is_evicted or 1638 + 1000 <= 16384 - swapped <= 1638 + 1500


def test_grace_period_takes_at_most_half_of_the_time_left_for_responders():
    rate = (SOFT - HARD) / 12
    host = DefaultHost(SOFT + 30 * rate, {"app": leak(100, rate, 0, 1)}, {"app": DRAIN})
    assert host.run(60, step=1) == ["app"]
    assert (host.free - HARD) / rate == pytest.approx(6, abs=1.1)
