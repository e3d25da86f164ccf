"""The responder chain's state machine."""

from datetime import UTC, datetime, timedelta

from hypothesis import given
from hypothesis import strategies as st

from evictd.core.protocol.constants import FINAL_STATES
from evictd.rules.eviction_requests.responders import (
    TRANSITIONS,
    Chain,
    ResponderActivity,
    ResponderDeadlines,
    TargetPhase,
    heartbeat_deadline,
    progress_chain,
    skip_to_builtin,
    sort_chain,
)
from evictd_schemas import ResponderStatus, TargetResponder
from evictd_schemas.values.eviction import InterruptionReason, ResponderState

NOW = datetime(2026, 1, 1, tzinfo=UTC)
NAMES = ("acme.io/a", "acme.io/b", "imperative-eviction.k8s.io/evictor")


def chain_of(*states: ResponderState) -> Chain:
    priorities = (10_000, 5_000, 100)
    return tuple(
        TargetResponder(name=name, priority=priority, state=state)
        for name, priority, state in zip(NAMES, priorities, states, strict=True)
    )


@st.composite
def chains(draw: st.DrawFn) -> Chain:
    """Generate finished responders, then at most one Active one, then Inactive ones."""
    past = draw(st.integers(0, 3))
    active = draw(st.booleans())
    states = [draw(st.sampled_from(sorted(FINAL_STATES))) for _ in range(past)]
    states += [ResponderState.ACTIVE] * (active and past < 3)
    states += [ResponderState.INACTIVE] * (3 - len(states))
    return chain_of(*states)


entries = st.tuples(
    *(
        st.builds(
            ResponderStatus,
            name=st.just(name),
            start_time=st.just(NOW - timedelta(seconds=2000)),
            heartbeat_time=st.none() | st.just(NOW - timedelta(seconds=100)),
            completion_time=st.none() | st.just(NOW),
        )
        for name in NAMES
    )
)


def test_transition_table_is_complete() -> None:
    assert TRANSITIONS.keys() == {
        (target, activity) for target in TargetPhase for activity in ResponderActivity
    }


@given(chains(), entries, st.sampled_from(TargetPhase), st.booleans())
def test_step_ends_at_most_one_responder_and_activates_at_most_one(
    chain: Chain,
    status: tuple[ResponderStatus, ...],
    target: TargetPhase,
    activates_next: bool,
) -> None:
    step = progress_chain(chain, status, target, NOW, activates_next=activates_next)
    changes = [
        (before.state, after.state)
        for before, after in zip(chain, step.chain, strict=True)
        if before.state != after.state
    ]
    assert [after for before, after in changes if before in FINAL_STATES] == []
    assert len([change for change in changes if change[0] == ResponderState.ACTIVE]) <= 1
    assert len([change for change in changes if change[1] == ResponderState.ACTIVE]) <= 1
    assert [item.state for item in step.chain].count(ResponderState.ACTIVE) <= 1


@given(chains(), entries)
def test_no_responder_starts_after_termination_or_withdrawal(
    chain: Chain, status: tuple[ResponderStatus, ...]
) -> None:
    for target in (TargetPhase.ENDED, TargetPhase.UNWANTED):
        step = progress_chain(chain, status, target, NOW)
        started = [
            after
            for before, after in zip(chain, step.chain, strict=True)
            if before.state == ResponderState.INACTIVE != after.state
        ]
        assert started == []


@given(chains(), entries)
def test_skip_to_builtin_ends_all_custom_responders(
    chain: Chain, status: tuple[ResponderStatus, ...]
) -> None:
    step = skip_to_builtin(chain, status)
    if chain[-1].state != ResponderState.INACTIVE:
        assert step is None
        return
    assert step is not None
    assert step.chain[-1].state == ResponderState.ACTIVE
    assert {item.state for item in step.chain[:-1]} <= FINAL_STATES
    assert step.interruption is InterruptionReason.HARD


def test_ineligible_responder_is_skipped() -> None:
    chain = chain_of(ResponderState.INACTIVE, ResponderState.INACTIVE, ResponderState.INACTIVE)
    step = progress_chain(
        chain, (), TargetPhase.WANTED, NOW, is_eligible=lambda item: item.name != NAMES[0]
    )
    assert [item.state for item in step.chain] == [
        ResponderState.INACTIVE,
        ResponderState.ACTIVE,
        ResponderState.INACTIVE,
    ]


def test_start_deadline_applies_until_first_heartbeat() -> None:
    terms = ResponderDeadlines(start_seconds=60, heartbeat_seconds=600)
    begun = ResponderStatus(name=NAMES[0], start_time=NOW)
    beating = ResponderStatus(name=NAMES[0], start_time=NOW, heartbeat_time=NOW)
    assert heartbeat_deadline(begun, terms).time == NOW + timedelta(seconds=60)
    assert heartbeat_deadline(begun, terms).cause is InterruptionReason.START_DEADLINE
    assert heartbeat_deadline(beating, terms).time == NOW + timedelta(seconds=600)
    assert heartbeat_deadline(beating, terms).cause is InterruptionReason.HEARTBEAT_DEADLINE


@given(
    st.permutations(
        chain_of(ResponderState.INACTIVE, ResponderState.INACTIVE, ResponderState.INACTIVE)
    )
)
def test_activation_order_ignores_stored_order(chain: list[TargetResponder]) -> None:
    assert [item.name for item in sort_chain(chain)] == list(NAMES)
