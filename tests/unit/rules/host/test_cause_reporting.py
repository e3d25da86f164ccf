"""How requests and events name the cause of the pressure."""

from msgspec import structs
from tests.unit.workers.evictor.harnesses.default_host import HARD, DefaultHost, flat, leak, ramp

from evictd_schemas.values.decision import Mode


def leaking_host(dependent):
    curves = {"db": flat(6000), "server": flat(100), "ml": leak(84, 10, 20, 1)}
    return DefaultHost(HARD + 695, curves, {"server": dependent})


def test_explicit_dependent_and_its_dependency_both_name_the_cause():
    host = leaking_host({"depends_on": ("shop/ml",)})
    host.run(100, step=1)
    assert host.run(100, step=1) == ["server", "ml"]
    first, second = (request.spec.reason for request in host.requests)
    growth = "shop/ml grew from 84Mi to 784Mi in 70 s"
    assert f"Cause: {growth}; shop/server stops first because it depends on it." in first.message
    assert f"Cause: {growth}." in second.message
    assert first.annotations["cause"] == second.annotations["cause"] == "shop/ml"


def test_drift_before_a_leak_does_not_count_toward_its_duration():
    drift, rise = ramp(84, 3, 300, 110), leak(0, 10, 410, 1)
    host = DefaultHost(HARD + 698, {"ml": lambda seconds: drift(seconds) + rise(seconds)})
    assert host.run(600, step=1) == ["ml"]
    assert "shop/ml grew from 84Mi to 787Mi in 70 s" in host.requests[0].spec.reason.message


def test_observe_mode_publishes_once_what_it_would_have_evicted():
    host = leaking_host({})
    host.harness.rules = structs.replace(host.harness.rules, mode=Mode.OBSERVE)
    host.curves["ml"] = ramp(84, 900, 20, 90)
    host.fields["server"] = {"priority": -1}
    assert host.run(400, step=1) == []
    (event,) = (data for _, data in host.events if data["reason"] == "WouldEvict")
    assert event["message"] == (
        "shop/ml grew from 84Mi to 784Mi in 70 s, and available memory fell to 814Mi, below the"
        " hard threshold of 819.2Mi; shop/ml would be evicted"
    )
