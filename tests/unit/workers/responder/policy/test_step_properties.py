"""Invariants of the built-in responder's state machine for arbitrary input sequences."""

from hypothesis import given as examples
from hypothesis import strategies as st
from msgspec import structs
from tests.unit.workers.responder.policy.driver import POD, UID, StepDriver, eviction, only

from evictd.core.compiled_config import Rules
from evictd.core.effects import (
    Assigned,
    StartOutcome,
    StartResult,
    Stop,
    StopOutcome,
    StopResult,
    Tick,
)
from evictd.workers.responder.policy.state import (
    LookupResult,
    Phase,
    ResponderInput,
    Start,
    StartEnded,
    StopEnded,
)
from evictd_schemas.values.decision import Mode

outcomes = st.sampled_from(list(StopResult)).map(lambda result: StopOutcome(result=result, why="x"))
inputs = st.one_of(
    st.builds(
        Assigned,
        eviction=st.one_of(
            st.none(),
            st.builds(
                eviction,
                state=st.sampled_from(["Active", "Inactive", "Canceled", "Interrupted"]),
                grace=st.sampled_from([None, 0, 10, 600]),
                kind=st.sampled_from(["Soft", "Hard"]),
                dry_run=st.booleans(),
            ),
        ),
    ),
    st.sampled_from([LookupResult(uid=UID, pod=POD), LookupResult(uid=UID, pod=None), Tick()]),
    st.sampled_from([LookupResult(uid=UID, pod=structs.replace(POD, protected=True))]),
    st.sampled_from(["restart", "webhook"]).map(
        lambda action: LookupResult(uid=UID, pod=structs.replace(POD, action=action))
    ),
    outcomes.map(lambda outcome: StopEnded(uid=UID, outcome=outcome)),
    st.sampled_from(list(StartResult)).map(
        lambda result: StartEnded(uid=UID, outcome=StartOutcome(result=result, why="x"))
    ),
)


@examples(
    st.sampled_from(list(Mode)), st.lists(st.tuples(inputs, st.sampled_from([0, 1, 200, 900])))
)
def test_safety_invariants_hold_for_any_input_order(
    mode: Mode, steps: list[tuple[ResponderInput, float]]
) -> None:
    """A stop requires `act` mode, a listed pod and a reported point of no return."""
    responder = StepDriver(Rules(node="edge-7", mode=mode))
    for update, after in steps:
        before = responder.state
        effects = responder(update, after)
        if only(effects, Stop):
            assert mode is Mode.ACT
            assert responder.state.phase is Phase.STOPPING
            assert responder.state.pod is not None
            assert not responder.state.pod.protected
            assert responder.state.report is not None
            assert responder.state.report.point_of_no_return
            if responder.state.pod.action == "webhook" and before.phase is not Phase.STOPPING:
                assert responder.state.eviction is not None
                assert responder.state.eviction.status.type == "Hard"
        if only(effects, Start):
            assert mode is Mode.ACT
            assert responder.state.phase is Phase.STARTING
            assert responder.state.pod is not None
            assert responder.state.pod.action == "restart"
            assert responder.state.report is not None
            assert responder.state.report.target_gone
        if before.phase is Phase.DONE and not isinstance(update, Assigned):
            assert responder.state.phase in (Phase.DONE, Phase.STARTING)  # late stop result
