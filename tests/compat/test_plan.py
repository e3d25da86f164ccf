"""The released `Plan` and `decide` work on top of the evictor's grouped state."""

import json
from importlib import import_module
from pathlib import Path

import pytest
from msgspec import structs
from tests.unit.evictor.harnesses.evictor import EvictorHarness, StepResult, rules_of

from evictd.evictor.step import decide
from evictd.host.state import EvictorState
from evictd_schemas import OperatorCommand, Stopped

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")

API = Path(__file__).parents[1] / "fixtures/release-0.1.0/api.json"


def test_plan_carries_later_state_without_gaining_its_fields():
    released = import_module("evictd.core.decision")
    node = EvictorHarness(rules_of("memory.available<1Gi"))
    node.pod("web", uses="2Gi")
    plan, state = released.Plan(), EvictorState()
    for _ in range(2):
        update = node.evaluate("500Mi")
        plan, effects = released.decide(node.rules, plan, update, node.now)
        state, expected = decide(node.rules, state, update, node.now)
        assert effects == expected
    assert plan.later.usage == state.usage != EvictorState().usage
    arguments = json.loads(API.read_text())["evictd.core.decision:Plan"]["()"]
    assert set(plan.__struct_fields__) == {"later", *(name.strip("*=") for name in arguments)}


def test_released_decide_reads_and_writes_the_flat_fields():
    released = import_module("evictd.core.decision")
    node = EvictorHarness(rules_of("memory.available<1Gi"))
    node.pod("web", uses="2Gi")

    def run(plan):
        update = node.evaluate("500Mi")
        plan, effects = released.decide(node.rules, plan=plan, given=update, now=node.now)
        return plan, StepResult(effects).victims

    plan, victims = run(released.Plan())
    assert victims == [request.pod.name for request in plan.own] == ["web"]
    assert plan.request(plan.own[0].topic) == plan.own[0]
    wishes = {"wishes/one": OperatorCommand(verb="Hold", include_hard=True)}
    assert run(released.Plan(wishes=wishes))[1] == []
    assert run(structs.replace(released.Plan(), wishes=wishes))[1] == []


def test_released_plan_counts_stops_in_its_own_map():
    released = import_module("evictd.core.decision")
    node = EvictorHarness(rules_of("memory.available<1Gi"))

    def stop(plan, uid):
        given = released.Fallen(
            namespace="shop", name="web", stopped=Stopped(uid=uid, time=node.now.utc)
        )
        return released.decide(node.rules, plan, given, node.now)[0]

    first = stop(released.Plan(), "one").returns
    returns = import_module("evictd.core.decision.returns").Returns()
    returns = returns.with_fall("shop/web", first.absent["shop/web"], first.falls["shop/web"])
    second = stop(released.Plan(returns=returns), "two").returns
    assert (second.falls["shop/web"].published.count, second.is_forgotten("shop/web")) == (2, False)
