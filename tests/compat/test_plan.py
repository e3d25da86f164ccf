"""The released `Plan` and `decide` work on top of the evictor's grouped state."""

from importlib import import_module

import pytest
from msgspec import structs
from tests.evictor.harness import EvictorHarness, StepResult, rules_of

from evictd._deprecated.plan import PATHS
from evictd.evictor.state import EvictorState
from evictd_schemas import OperatorCommand, Stopped

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")


def test_plan_carries_every_field_of_the_state():
    state, paths = EvictorState(), set(PATHS.values())
    groups = {path.partition(".")[0] for path in paths if "." in path}
    members = {
        f"{group}.{name}" for group in groups for name in getattr(state, group).__struct_fields__
    }
    assert paths == members | (set(state.__struct_fields__) - groups)


def test_released_decide_reads_and_writes_the_flat_fields():
    released = import_module("evictd.core.decision")
    node = EvictorHarness(rules_of("memory.available<1Gi"))
    node.pod("web", uses="2Gi")

    def decide(plan):
        update = node.evaluate("500Mi")
        plan, effects = released.decide(node.rules, plan=plan, given=update, now=node.now)
        return plan, StepResult(effects).victims

    plan, victims = decide(released.Plan())
    assert victims == [request.pod.name for request in plan.own] == ["web"]
    assert plan.request(plan.own[0].topic) == plan.own[0]
    wishes = {"wishes/one": OperatorCommand(verb="Hold", include_hard=True)}
    assert decide(released.Plan(wishes=wishes))[1] == []
    assert decide(structs.replace(released.Plan(), wishes=wishes))[1] == []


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
