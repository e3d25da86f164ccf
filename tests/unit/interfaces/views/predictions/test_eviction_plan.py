"""The responder chain and disruption budget preview of `evictd plan`."""

from tests.unit.interfaces.views.bus import DRAIN, NODE, FakeBus, ago, pod

from evictd.core.compiled_config import Budget, Portion
from evictd.interfaces.operations.name_lookup import find_running_pod
from evictd.interfaces.views.predictions import eviction_plan
from evictd_schemas import topics

OTHER = "5b0e3a56-9a51-4c7e-8f2b-0f3f6f7d2b10"


def test_plan_lists_responders_and_worst_case() -> None:
    bus = FakeBus()
    named = [{"name": DRAIN, "priority": 10000, "startDeadlineSeconds": 60}]
    bus.observe(pod("web", evictionResponders=named, terminationGracePeriodSeconds=30))
    registration = {"status": "ready", "namespaces": ["shop"], "heartbeatDeadlineSeconds": 300}
    bus.publish(topics.REGISTRATION, registration, domain="acme.io", key="copy")
    plan = eviction_plan.build_plan(bus.cache, *find_running_pod(bus.cache, "web"), ())
    text = "\n".join(eviction_plan.format_plan(plan))
    assert "1.  acme.io/copy                        10000     registration (ready)" in text
    assert "2.  acme.io/drain                       10000     the workload" in text
    assert (
        "begins after 21m.\n"
        "If each responder starts late and then hangs, the stop begins after 46m." in text
    )
    assert "The stop takes at most 30s." in text
    assert "A hard eviction skips these responders" in text
    assert "udget" not in text
    document = eviction_plan.build_plan_document(plan)
    assert document["handoverSecondsMax"] == (1200 + 300) + (60 + 1200)
    assert [responder["registration"] for responder in document["chain"]] == ["ready", None, None]


def test_native_responders_come_after_the_own_chain() -> None:
    bus = FakeBus()
    named = [{"name": DRAIN, "priority": 20000}, {"name": "acme.io/copy", "priority": 2000}]
    bus.observe(pod("web", evictionResponders=named, nativeResponders=[DRAIN, "acme.io/copy"]))
    bus.publish(topics.REGISTRATION, {"status": "ready"}, domain="acme.io", key="copy")
    plan = eviction_plan.build_plan(bus.cache, *find_running_pod(bus.cache, "web"), ())
    text = "\n".join(eviction_plan.format_plan(plan))
    assert "1.  acme.io/copy " in text
    assert "2.  acme.io/drain                       20000     a native request" in text
    assert "If no responder starts, the stop begins after 40m." in text


def test_stop_is_immediate_without_responders() -> None:
    bus = FakeBus()
    bus.observe(pod("web"))
    text = "\n".join(
        eviction_plan.format_plan(
            eviction_plan.build_plan(bus.cache, *find_running_pod(bus.cache, "web"), ())
        )
    )
    assert "No custom responders: the stop begins immediately." in text
    assert "The stop takes the default grace period." in text


def min_available(needed: int, name: str = "web", **labels: str) -> Budget:
    """Build a `minAvailable` budget for workloads with these labels."""
    return Budget(name=name, match_labels=labels, minimum_available=Portion(amount=needed))


def test_plan_checks_each_matching_budget() -> None:
    bus = FakeBus()
    bus.observe(pod("web", labels={"app": "web"}), pod("web-2", uid=OTHER, labels={"app": "web"}))
    budgets = (
        min_available(2, app="web"),
        min_available(1, name="some", app="web"),
        min_available(9, app="db"),
    )
    plan = eviction_plan.build_plan(bus.cache, *find_running_pod(bus.cache, "web"), budgets)
    text = list(eviction_plan.format_plan(plan))
    refusal = "budget web (minAvailable 2) needs 2 healthy of 2, and 1 would be left"
    again = "The stop is retried after 5s, doubling to 10m."
    assert text[-3:] == [
        f"The eviction would be blocked: {refusal}. {again}",
        "Budget some (minAvailable 1) allows the eviction.",
        "Node pressure ignores budgets.",
    ]
    assert eviction_plan.build_plan_document(plan)["budgets"] == [
        {"name": "web", "refusal": refusal},
        {"name": "some", "refusal": None},
    ]


def test_stopped_workloads_count_against_the_budget() -> None:
    bus = FakeBus()
    bus.observe(pod("web", labels={"app": "web"}))
    budget = Budget(name="web", maximum_unavailable=Portion(amount=1))
    (allowed,) = eviction_plan.build_plan(
        bus.cache, *find_running_pod(bus.cache, "web"), [budget]
    ).budgets
    assert allowed[1] is None
    stopped = {"uid": OTHER, "time": ago(60), "labels": {"app": "web"}}
    bus.publish(topics.STOPPED, stopped, namespace="shop", name="web-2")
    (blocked,) = eviction_plan.build_plan(
        bus.cache, *find_running_pod(bus.cache, "web"), [budget]
    ).budgets
    assert blocked[1] == "budget web (maxUnavailable 1) needs 1 healthy of 2, and 0 would be left"


def test_incomplete_observation_blocks_the_budget() -> None:
    bus = FakeBus()
    bus.publish(
        topics.OBSERVATION,
        {"node": NODE, "time": ago(1), "signals": {}, "pods": [pod("web")], "podsComplete": False},
    )
    (blocked,) = eviction_plan.build_plan(
        bus.cache, *find_running_pod(bus.cache, "web"), [min_available(1)]
    ).budgets
    assert blocked[1] is not None
    assert (
        "cannot be evaluated: the latest observation has an incomplete workload list" in blocked[1]
    )


def test_plan_names_the_responders_beyond_the_limit() -> None:
    bus = FakeBus()
    bus.observe(pod("web", evictionResponders=[{"name": DRAIN, "priority": 1000}]))
    for key in "abcdefghijk":
        bus.publish(topics.REGISTRATION, {"status": "ready"}, domain="acme.io", key=key)

    plan = eviction_plan.build_plan(bus.cache, *find_running_pod(bus.cache, "web"), ())
    text = "\n".join(eviction_plan.format_plan(plan))
    assert "acme.io/j, acme.io/k will not run for shop/web" in text
    assert eviction_plan.build_plan_document(plan)["omitted"] == ["acme.io/j", "acme.io/k"]
