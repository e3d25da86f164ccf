"""Which workloads a drain evicts, in which order, and on which nodes."""

from datetime import UTC, datetime
from typing import Any

import pytest
from tests.unit.interfaces.views.bus import NODE, FakeBus

from evictd.config import load, rules_of
from evictd.interfaces.operations.drain import explain_undrainable
from evictd.interfaces.operations.drain_plan import DrainRisk, block_unaccepted_losses, plan_drain
from evictd.workers.responder.policy.disruption_budgets import NodeWorkloads
from evictd_schemas import OperatorCommand, Pod, Volume


def pod(name: str, *needs: str, labelled: bool = True, **fields: Any) -> Pod:
    needed = tuple(f"shop/{need}" for need in needs)
    return Pod(
        namespace="shop", name=name, uid=name, labelled=labelled, depends_on=needed, **fields
    )


def plan(*pods: Pod, held: str = "") -> dict[str, str]:
    rules, hold = (
        rules_of(load(None).configuration, NODE),
        OperatorCommand(verb="Hold", target=f"shop/{held}"),
    )
    steps = plan_drain(rules, NodeWorkloads(pods=pods), [hold], datetime.now(UTC))
    return {
        step.pod.name: " ".join([step.state, *(other.pod.name for other in step.after)])
        for step in steps
    }


def test_dependents_precede_priority() -> None:
    steps = plan(pod("db", priority=-9), pod("api", "db", priority=5), pod("job"))
    assert list(steps.items()) == [("job", "Planned"), ("api", "Planned"), ("db", "Planned api")]


def test_cycle_does_not_wait_for_itself() -> None:
    assert plan(pod("a", "b", "a"), pod("b", "a")) == {"a": "Planned", "b": "Planned a"}


def test_protected_workload_keeps_its_dependencies_and_their_groups() -> None:
    steps = plan(pod("web", "db", protected=True), pod("db", group="g"), pod("log", group="g"))
    assert steps == {"web": "Skipped", "db": "Skipped web", "log": "Skipped"}


def test_unlabelled_and_critical_workloads_are_skipped() -> None:
    steps = plan(pod("a", labelled=False), pod("b", critical=True), pod("c", phase="Succeeded"))
    assert steps == {"a": "Skipped", "b": "Skipped"}


def test_critical_priority_exempts_only_host_workloads() -> None:
    mirror = {"kubernetes.io/config.mirror": "hash"}
    steps = plan(
        pod("dns", runtime="kubernetes", priority=2_000_000_000),
        pod("agent", runtime="kubernetes", priority=2_000_000_000, protected=True),
        pod("etcd", runtime="kubernetes", priority=2_000_000_000, annotations=mirror),
        pod("proxy", runtime="docker", priority=2_000_000_000),
    )
    assert steps == {"dns": "Planned", "agent": "Skipped", "etcd": "Skipped", "proxy": "Skipped"}


@pytest.mark.parametrize(
    ("accepted", "blocked"),
    [
        ((), ["bare", "both", "cache"]),
        ((DrainRisk.POD,), ["both", "cache"]),
        ((DrainRisk.EMPTY_DIR,), ["bare", "both"]),
        (tuple(DrainRisk), []),
    ],
)
def test_each_loss_needs_its_flag(accepted: tuple[DrainRisk, ...], blocked: list[str]) -> None:
    scratch = (Volume(kind="emptyDir", medium="Memory"),)
    pods = (
        pod("bare", runtime="kubernetes"),
        pod("both", runtime="kubernetes", volumes=scratch),
        pod("cache", runtime="kubernetes", owner="Job/a", volumes=scratch),
        pod("web", runtime="kubernetes", owner="Job/a", volumes=(Volume(kind="hostPath"),)),
        pod("finished", runtime="kubernetes", phase="Succeeded"),
        pod("skipped", runtime="kubernetes", protected=True),
        pod("container", runtime="docker", volumes=scratch),
    )
    rules = rules_of(load(None).configuration, NODE)
    steps = plan_drain(rules, NodeWorkloads(pods=pods), [], datetime.now(UTC))
    refusal = block_unaccepted_losses(steps, accepted)
    assert [step.pod.name for step in steps if step.state == "Blocked"] == blocked
    assert {loss for loss in DrainRisk if loss in refusal} == {*DrainRisk} - {*accepted}


def test_hold_blocks_dependencies_too() -> None:
    assert plan(pod("web", "db"), pod("db"), held="web") == {"web": "Blocked", "db": "Blocked web"}


def test_node_in_observe_mode_cannot_be_drained() -> None:
    bus = FakeBus()
    bus.decide(mode="observe")
    assert "mode is observe" in explain_undrainable(bus.cache, NODE)


def test_node_in_act_mode_without_candidates_can_be_drained() -> None:
    bus = FakeBus()
    bus.decide(mode="observe", configuredMode="act")
    assert explain_undrainable(bus.cache, NODE) == ""
