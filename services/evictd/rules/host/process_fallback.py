"""Act on a failed eviction of a single process.

If the process still runs, nothing has changed, and the usual selection follows. If it has ended,
the service may be broken, so its workload is evicted and restored whatever the pressure is now.

An *attempt* is the eviction of one process inside a workload. `pressure.process_attempts`
determines its outcome.
"""

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect
from evictd.core.time import Now
from evictd.core.workload_rules.processes import describe_process
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager import eviction_pass
from evictd.rules.eviction_manager.inputs import (
    EvictionUpdate,
    PassContext,
    build_context,
    is_hard_threshold,
)
from evictd.rules.eviction_manager.requests.builder import mark_withdrawn, publish_request
from evictd.rules.eviction_manager.requests.grace import pressure_grace_seconds
from evictd.rules.host import events
from evictd.rules.host.policy import HOST_POLICY
from evictd.rules.host.pressure.process_attempts import advance_attempt, store_attempt
from evictd.rules.host.selection.cause.policy import select_workload
from evictd.rules.host.selection.policy_helpers import Subject
from evictd.rules.host.state import EvictorState, Step
from evictd_schemas import Pod
from evictd_schemas.decision import RestorePlan
from evictd_schemas.relief import ProcessEviction
from evictd_schemas.values.decision import Mode, ProcessOutcome
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

FAILURES: dict[str, str] = {
    ProcessOutcome.REFUSED: "was not ended",
    ProcessOutcome.STILL_RUNNING: "did not exit in time",
    ProcessOutcome.STILL_GROWING: "was ended, but memory kept falling",
    ProcessOutcome.NOT_REPLACED: "was ended, but not replaced",
    ProcessOutcome.WORKLOAD_EXITED: "was ended, and the workload then exited",
}
USUAL_RULES = "evictd now looks for a whole workload to evict"


def check_attempts(context: PassContext, state: EvictorState) -> Step:
    """Update each attempt from the pass's sample. There are effects only if one has failed."""
    effects: list[BusEffect] = []
    for before in state.victims.processes:
        attempt = advance_attempt(context, state, before)
        state = store_attempt(state, before.process.uid, attempt)
        if attempt is not None and attempt.outcome != before.outcome:
            state, more = _fall_back(context, state, attempt)
            effects += more
    return state, tuple(effects)


def handle_refusal(rules: Rules, state: EvictorState, update: EvictionUpdate, now: Now) -> Step:
    """Select again if the responder cannot signal a process, without waiting for a sample."""
    eviction = update.eviction
    latest = state.restores.latest
    layout = state.last_pass.layout
    if not (eviction and latest and layout and (target := eviction.spec.target.pod)):
        return state, ()

    attempt = next((a for a in state.victims.processes if a.process.uid == target.uid), None)
    if attempt is None or attempt.outcome != ProcessOutcome.PENDING:
        return state, ()
    entry = next((e for e in eviction.status.responders if e.name == DEFAULT_RESPONDER), None)
    if entry is None or entry.retryable_failure is None:
        return state, ()

    attempt = structs.replace(attempt, outcome=ProcessOutcome.REFUSED)
    state = store_attempt(state, target.uid, attempt)
    context = build_context(rules, latest, layout, {}, now)
    refusal = entry.retryable_failure.cause_detail or entry.message
    state, effects = _fall_back(context, state, attempt, refusal)

    if state.reclaims.pending is not None:  # The next sample decides whether to interrupt it.
        return state, effects
    state, evictions = eviction_pass.synchronize(HOST_POLICY, context, state)
    return state, (*evictions, *effects)


def _fall_back(
    context: PassContext, state: EvictorState, attempt: ProcessEviction, detail: str = ""
) -> Step:
    """Report a failed attempt, and deal with its workload as far as the failure requires."""
    name = qualified_name(attempt.pod)
    failure = f"{describe_process(name, attempt.process)} {FAILURES[attempt.outcome]}"
    if detail:
        failure += f" ({detail})"

    effects: tuple[BusEffect, ...] = ()
    sequel = USUAL_RULES
    needs_operator = False
    if attempt.ended is None:
        state, effects = _withdraw(state, attempt.process.uid)
    elif attempt.outcome == ProcessOutcome.WORKLOAD_EXITED:
        state = _plan_restore(context, state, attempt)
        sequel = "it will be restored like an evicted workload"
    else:
        state, effects = _evict_workload(context, _stop_waiting(state, attempt), attempt, failure)
        if effects:
            sequel = f"evicting {name}"
        elif attempt.outcome == ProcessOutcome.NOT_REPLACED:
            needs_operator = True
            sequel = f"evictd may not stop {name}, so restart it if it no longer works"

    event = events.process_eviction_failed(
        context.rules, attempt, f"{failure}; {sequel}", context.now, needs_operator=needs_operator
    )
    return state, (event, *effects)


def _withdraw(state: EvictorState, uid: str) -> Step:
    for request in state.evictions.requests:
        if request.pod.uid == uid and not request.withdrawn:
            withdrawal = mark_withdrawn(request)
            return state.with_request(withdrawal), (publish_request(withdrawal),)
    return state, ()


def _stop_waiting(state: EvictorState, attempt: ProcessEviction) -> EvictorState:
    """Let the next eviction start at once if memory kept falling after the process had ended."""
    if attempt.outcome != ProcessOutcome.STILL_GROWING:
        return state
    reliefs = (item for item in state.victims.reliefs if item.pod.uid != attempt.process.uid)
    return state.with_victims(reliefs=tuple(reliefs)).with_evictions(last_victim_exit=None)


def _plan_restore(
    context: PassContext, state: EvictorState, attempt: ProcessEviction
) -> EvictorState:
    """Plan the restore of a workload that exited, as if it had been evicted for its growth.

    The responder publishes its `Stopped` record.
    """
    plan = RestorePlan(
        pod=attempt.pod,
        leader=attempt.pod,
        is_cause=True,
        usage_before=attempt.cause.before,
        last_down_time=context.now.utc,
    )
    restores = state.restores.with_parts(qualified_name(attempt.pod), plan=plan)
    return structs.replace(state, restores=restores)


def _evict_workload(
    context: PassContext, state: EvictorState, attempt: ProcessEviction, note: str
) -> Step:
    """Request the eviction of the whole workload. There are no effects if it is not allowed."""
    subject = Subject(context=context, state=state, threshold=attempt.threshold)
    choice = select_workload(subject, attempt.pod.uid, attempt.cause)
    if not choice.unit or context.rules.mode is not Mode.ACT:
        return state, ()

    choice = structs.replace(
        choice,
        unit=tuple(_limit_grace_period(context.rules, pod, attempt) for pod in choice.unit),
        cause=f"{choice.cause}; {note}",
        annotations=structs.replace(choice.annotations, note=note, process_failure=note),
    )
    return eviction_pass.evict(HOST_POLICY, context, state, attempt.threshold, choice)


def _limit_grace_period(rules: Rules, pod: Pod, attempt: ProcessEviction) -> Pod:
    """Keep a broken service from waiting longer for SIGKILL than it would have under pressure."""
    usual = pressure_grace_seconds(rules, pod, hard=is_hard_threshold(attempt.threshold))
    if usual is None or (limit := attempt.fallback_grace_seconds) is None:
        return pod
    return structs.replace(pod, termination_grace_period_seconds=min(usual, limit))
