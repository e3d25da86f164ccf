"""Run one eviction pass. Start reading at `synchronize`.

It follows the second half of its namesake in the kubelet, but performs no I/O: it returns the new
state and the messages to publish. `evaluation` has already compared signals with thresholds and
applied the soft grace periods. Where the kubelet kills a pod, this publishes an EvictionRequest.

A threshold is *met* while its signal is too low, and *due* once its grace period has passed.
`context.fresh` has the due thresholds whose statistics no earlier pass has used. A *unit* is a
victim together with the dependents and group members that must stop with it. A `PassPolicy` makes
the choices in which a standalone host differs from the kubelet.
"""

from collections.abc import Sequence
from functools import cache, partial

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.effects import BusEffect, WakeAt
from evictd.core.protocol.annotations import add_annotations
from evictd.core.signals.names import RESTART_SIGNAL, resource_of
from evictd.core.text.formatting import describe_breach
from evictd.core.workload_rules.processes import list_targets
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import pod_reference, priority
from evictd.messages.observations import active_conditions
from evictd.rules.eviction_manager import decision as decision_message
from evictd.rules.eviction_manager import events, reclaim
from evictd.rules.eviction_manager.candidates import next_victim
from evictd.rules.eviction_manager.eligibility import is_evictable
from evictd.rules.eviction_manager.inputs import (
    PassContext,
    acting_threshold,
    is_hard_threshold,
    sort_by_urgency,
)
from evictd.rules.eviction_manager.policy import (
    NoVictimFound,
    PassPolicy,
    ReclaimOrdered,
    Select,
    VictimRequested,
)
from evictd.rules.eviction_manager.requests.builder import (
    build_limit_request,
    build_pressure_request,
    pressure_reason,
    publish_request,
)
from evictd.rules.eviction_manager.selection import NoVictim, VictimChoice
from evictd.rules.eviction_manager.state import ENTRIES_MAX, ManagerState, Step
from evictd.rules.eviction_manager.state.evictions import TrackedRequest
from evictd.rules.eviction_manager.state.failures import clear_failures, find_failure
from evictd.rules.eviction_manager.state.reclaims import PendingReclaim
from evictd.rules.eviction_manager.storage_limits import LimitViolation, find_violations
from evictd_schemas import Pod, RankedPod, ThresholdStatus
from evictd_schemas.values.decision import Action, Mode, Verdict


def synchronize[State: ManagerState](
    policy: PassPolicy[State], context: PassContext, state: State
) -> Step[State]:
    """Run one eviction pass: enforce storage limits, or else reclaim or evict one victim."""
    rules = context.rules
    select = cache(partial(policy.select_victim, context, state))
    context = policy.defer_thresholds(context, state, select)
    threshold = acting_threshold(context.fresh)

    # 1. Evict all pods that exceed their own storage limits. In observe mode they keep running, so
    # a due threshold takes precedence. It would otherwise never be reported.
    violations = _find_limit_violations(context, state)
    if violations and (threshold is None or rules.mode is not Mode.OBSERVE):
        return _evict_limit_violators(context, state, violations)

    # 2. Stop unless a threshold is due on statistics that no earlier pass has used.
    if threshold is None:
        return _report_idle(context, state, select)

    # 3. Pick the most urgent threshold that is not waiting for an eviction to take effect.
    if context.rankable:
        threshold, reason = policy.pick_threshold(context, state, select)
        if reason is not None:
            return _wait(context, state, threshold, reason, select(threshold))

    # 4. Report the breach.
    state, breach_events = events.threshold_met(
        rules, state, context.update, threshold, context.now
    )

    if (reason := _find_postponement(context, state, threshold)) is not None:
        # 5. Wait if pods cannot be ranked, or if act mode has only just begun.
        choice = select(threshold) if context.rankable else VictimChoice()
        state, effects = _wait(context, state, threshold, reason, choice)
    elif steps := list_due_reclaim_steps(policy, context, state, threshold, select):
        # 6. Reclaim disk space first. `reclaim_recheck` runs step 7 if that is not enough.
        state, effects = _start_reclaim(
            policy, context, state, threshold, select(threshold), steps=steps
        )
    else:
        # 7. Select one victim, and request its eviction.
        state, effects = evict(policy, context, state, threshold, select(threshold))
    return state, (*breach_events, *effects)


def _find_limit_violations(context: PassContext, state: ManagerState) -> tuple[LimitViolation, ...]:
    """Find evictable pods that exceed a storage limit and have no eviction request for it yet."""
    if not context.rules.local_storage_capacity_isolation:
        return ()
    rules = context.rules
    now = context.now
    requested = {
        request.pod.uid for request in state.evictions.requests if request.resource is None
    }

    def is_eligible(pod: Pod) -> bool:
        skipped = find_failure(state.evictions.failures, pod, now, hard=True) is not None
        held = state.hold(pod, hard=True, now=now) is not None
        return is_evictable(rules, pod) and pod.uid not in requested and not (skipped or held)

    return find_violations(context.active_pods, context.layout, is_eligible)


def _evict_limit_violators[State: ManagerState](
    context: PassContext, state: State, violations: Sequence[LimitViolation]
) -> Step[State]:
    """Request a hard eviction of every pod that exceeds one of its local storage limits."""
    # Unlike node pressure, limits evict any number of pods in one pass.
    effects: list[BusEffect] = []
    if context.rules.mode is not Mode.OBSERVE:
        for violation in violations:
            request = build_limit_request(context.rules, violation, context.now)
            state = state.with_request(request)
            effects.append(publish_request(request))

    state, publish = decision_message.publish_decision(
        context.rules,
        state,
        context.update,
        context.now,
        action=Action.EVICT,
        reason="; ".join(sorted({violation.message.strip() for violation in violations})),
        signal=violations[0].signal,
        is_hard=True,
        ranking=[_violation_row(violation) for violation in violations],
    )
    return state, (*effects, publish)


def _violation_row(violation: LimitViolation) -> RankedPod:
    return RankedPod(
        pod=pod_reference(violation.pod),
        verdict=Verdict.VICTIM,
        why=violation.message.strip(),
        priority=priority(violation.pod),
    )


def _report_idle[State: ManagerState](
    context: PassContext, state: State, select: Select
) -> Step[State]:
    """Publish a Decision message that explains why nothing needs to be evicted right now."""
    pressure = context.update.pressure
    requests = [request for request in state.evictions.requests if not request.withdrawn]
    is_busy = active_conditions(pressure) or requests

    # A threshold that is met but not due already shows the victim that it would have.
    met = acting_threshold(sort_by_urgency(item for item in pressure.thresholds if item.met))
    choice = select(met) if met is not None and context.rankable else VictimChoice()

    reason = decision_message.describe_idle_reason(pressure)
    if met is not None and met.lead_seconds is not None:
        cause = choice.cause or "usage is growing"
        reason = f"{describe_breach(met)}: {cause}; waiting, since the growth may still fit"
    restarted = sorted(
        qualified_name(item.pod) for item in requests if item.signal == RESTART_SIGNAL
    )
    if restarted:
        reason += f"; restartAbove is exceeded by {', '.join(restarted[: events.CONSUMERS_MAX])}"

    state, publish = decision_message.publish_decision(
        context.rules,
        state,
        context.update,
        context.now,
        action=Action.WAIT if is_busy else Action.NONE,
        reason=reason,
        signal=None if met is None else met.signal,
        is_hard=None if met is None else is_hard_threshold(met),
        ranking=choice.ranking,
        shortfall=choice.shortfall,
    )
    return state, (publish,)


def evict[State: ManagerState](
    policy: PassPolicy[State],
    context: PassContext,
    state: State,
    threshold: ThresholdStatus,
    choice: VictimChoice,
) -> Step[State]:
    """Request the eviction of the selected victim, or report why there is none."""
    row = next_victim(choice.ranking)
    if row is None and not choice.process:
        return _report_no_victim(policy, context, state, threshold, choice)

    name = qualified_name(choice.unit[0])
    clauses = (f"{name} {row.why}" if row else "", choice.skipped, choice.cause)
    reason = f"{describe_breach(threshold)}: {'; '.join(filter(None, clauses))}"
    without_victim = _without_signal(state.breaches.no_victim_boot_seconds, threshold.signal)
    state = state.with_breaches(no_victim_boot_seconds=without_victim)
    if context.rules.mode is Mode.OBSERVE:
        return _report_would_evict(policy, context, state, threshold, choice, reason=reason)

    # A soft request for the same pod is published again only to make it hard.
    state, request = build_request(policy, context, state, threshold, choice)
    existing = state.request(request.topic)
    if existing is not None and _is_covered(existing, request):
        return _wait(context, state, threshold, f"eviction of {name} is already requested", choice)
    request = structs.replace(request, tightened=existing is not None and not existing.hard)

    failures = clear_failures(state.evictions.failures, choice.unit)
    state = state.with_request(request).with_evictions(failures=failures)
    requested = VictimRequested(context, threshold, choice, request)
    state, _ = policy.record(context.rules, state, requested, context.now)

    state, effects = _publish_decision(
        context, state, threshold, Action.EVICT, reason=reason, choice=choice
    )
    return state, (publish_request(request), *effects)


def _report_would_evict[State: ManagerState](
    policy: PassPolicy[State],
    context: PassContext,
    state: State,
    threshold: ThresholdStatus,
    choice: VictimChoice,
    *,
    reason: str,
) -> Step[State]:
    """Name the victim that `observe` mode leaves running."""
    processes = (*context.host_processes, *list_targets(context.update.observation))
    state, announcements = events.would_evict(
        context.rules,
        state,
        threshold,
        choice.unit,
        running=(*context.active_pods, *processes),
        annotations=choice.annotations,
        offender=policy.find_offender(context, state, threshold.signal, choice, writer=""),
        now=context.now,
    )

    state, effects = _publish_decision(
        context, state, threshold, Action.EVICT, reason=f"{reason}; mode is observe", choice=choice
    )
    return state, (*announcements, *effects)


def _find_postponement(
    context: PassContext, state: ManagerState, threshold: ThresholdStatus
) -> str | None:
    """Return why a reported threshold breach cannot be acted on yet, or None if it can.

    A breach that predates `act` mode is reported first and acted on after a short delay.
    """
    if not context.rankable:
        return "cannot rank pods: a split image file system requires its feature gate"

    postponed_until = state.breaches.postponed_until_boot_seconds.get(threshold.signal, 0.0)
    delay_seconds = postponed_until - context.now.boot_seconds
    if delay_seconds > 0:
        return f"{describe_breach(threshold)} when act mode began: acting in {delay_seconds:.0f} s"
    return None


def _start_reclaim[State: ManagerState](
    policy: PassPolicy[State],
    context: PassContext,
    state: State,
    threshold: ThresholdStatus,
    choice: VictimChoice,
    *,
    steps: tuple[str, ...],
) -> Step[State]:
    """Ask the responder to clean up disk space, and postpone eviction until the result is known.

    Outside `act` mode the cleanup is a dry run that only lists what would be removed.
    """
    order = reclaim.build_order(context.rules, threshold.signal, steps, context.update)
    deadline = context.now.boot_seconds + reclaim.RECLAIM_SECONDS
    reclaiming = PendingReclaim(
        order_uid=order.uid,
        signal=threshold.signal,
        dry_run=order.dry_run,
        sequence=context.update.pressure.sequence,
        deadline_boot_seconds=deadline,
        suspended=context.update,
        fresh=context.fresh,
    )
    state = state.with_reclaims(pending=reclaiming)
    ordered = ReclaimOrdered(context, threshold.signal, order)
    state, _ = policy.record(context.rules, state, ordered, context.now)

    summary = reclaim.describe_steps(steps, context.rules)
    state, effects = _publish_decision(
        context,
        state,
        threshold,
        Action.RECLAIM,
        reason=f"{describe_breach(threshold)}: {summary}",
        choice=choice,
        order=order.uid,
    )
    order_effects = (reclaim.publish_order(context.rules, order), WakeAt(boot_seconds=deadline))
    return state, (*order_effects, *effects)


def list_due_reclaim_steps[State: ManagerState](
    policy: PassPolicy[State],
    context: PassContext,
    state: State,
    threshold: ThresholdStatus,
    select: Select,
) -> tuple[str, ...]:
    """Return the disk cleanup steps, such as image pruning, to try before evicting a pod.

    A dry run is ordered only once per threshold breach, because it changes nothing.
    """
    rules = context.rules
    signal = threshold.signal
    if rules.mode is not Mode.ACT and reclaim.has_dry_run_result(state.reclaims.outcomes, signal):
        return ()

    # The kubelet reclaims in every pass, so its profile records no attempts.
    attempt = state.reclaims.attempts.get(signal)
    if attempt is not None:
        choice = select(threshold)
        # A reclaim is more urgent if the alternative is a stop, or a report that nothing helps.
        is_final = bool(choice.unit) or is_unreported(
            state, signal, policy.explain_no_victim(context, state, threshold, choice)
        )
        available = threshold.available or 0
        if not reclaim.is_repeat_due(rules, attempt, available, context.now, is_final=is_final):
            return ()
    return policy.list_reclaim_steps(context, signal)


def _wait[State: ManagerState](
    context: PassContext,
    state: State,
    threshold: ThresholdStatus,
    reason: str,
    choice: VictimChoice,
) -> Step[State]:
    return _publish_decision(context, state, threshold, Action.WAIT, reason=reason, choice=choice)


def _publish_decision[State: ManagerState](
    context: PassContext,
    state: State,
    threshold: ThresholdStatus,
    action: Action,
    *,
    reason: str,
    choice: VictimChoice,
    order: str | None = None,
) -> Step[State]:
    """Record and publish what the evictor does about a breached threshold, and why."""
    state, publish = decision_message.publish_decision(
        context.rules,
        state,
        context.update,
        context.now,
        action=action,
        reason=reason,
        signal=threshold.signal,
        is_hard=is_hard_threshold(threshold),
        ranking=choice.ranking,
        shortfall=choice.shortfall,
        order=order,
    )
    return state, (publish,)


def is_unreported(state: ManagerState, signal: str, result: NoVictim) -> bool:
    """Return whether the lack of a victim calls for a `NothingLeftToEvict` event."""
    has_new_cause = any(key not in state.breaches.announced for key in _list_causes(signal, result))
    is_first = signal not in state.breaches.no_victim_boot_seconds
    return not result.is_waiting and (is_first or has_new_cause)


def _list_causes(signal: str, result: NoVictim) -> tuple[str, ...]:
    """Return the keys under which `announced` records that this cause has been reported.

    One key stands for any cause of the signal's pressure, and one for the named workload.
    """
    if culprit := result.details.culprit:
        return f"{signal}/cause", f"{signal}/cause/{culprit}"
    return (f"{signal}/cause",) if result.is_cause_known else ()


def _report_no_victim[State: ManagerState](
    policy: PassPolicy[State],
    context: PassContext,
    state: State,
    threshold: ThresholdStatus,
    choice: VictimChoice,
) -> Step[State]:
    """Report that no pod can be evicted, or that no eviction would help.

    While the condition lasts, the event is repeated once for each cause that becomes known: host
    processes are measured, disk growth is confirmed, or another workload grows.
    """
    signal = threshold.signal
    result = policy.explain_no_victim(context, state, threshold, choice)
    if result.is_waiting:
        reason = f"{describe_breach(threshold)}: {result.why}"
        return _wait(context, state, threshold, reason, choice)

    needs_event = is_unreported(state, signal, result)
    announced = state.breaches.announced | dict.fromkeys(_list_causes(signal, result), "")
    without_victim = {**state.breaches.no_victim_boot_seconds, signal: context.now.boot_seconds}
    state = state.with_breaches(
        announced=keep_newest(announced, ENTRIES_MAX), no_victim_boot_seconds=without_victim
    )
    found = NoVictimFound(context, threshold, choice, result)
    state, _ = policy.record(context.rules, state, found, context.now)

    reason = f"{describe_breach(threshold)}, and {result.why}"
    state, effects = _wait(context, state, threshold, reason, choice)
    if not needs_event:
        return state, effects

    offender = policy.find_offender(context, state, signal, choice, result.details.writer)
    event = events.nothing_left_to_evict(
        context.rules,
        context.update,
        threshold,
        choice.ranking,
        why=result.why,
        shortfall=choice.shortfall,
        details=structs.replace(result.details, offender=offender),
        now=context.now,
    )
    return state, (event, *effects)


def build_request[State: ManagerState](
    policy: PassPolicy[State],
    context: PassContext,
    state: State,
    threshold: ThresholdStatus,
    choice: VictimChoice,
) -> tuple[State, TrackedRequest]:
    """Build the request to evict the first pod of a unit, listing the others to evict after it."""
    pod, *followers = choice.unit
    resource = resource_of(threshold.signal)
    assert resource is not None  # noqa: S101 - an acting threshold has a resource

    state, annotations = policy.prepare_request(context, state, threshold, choice)
    reason = pressure_reason(threshold.signal, resource, context.fresh, pod)
    reason = structs.replace(reason, message=reason.message + choice.message)

    request = build_pressure_request(
        context.rules,
        pod,
        add_annotations(reason, annotations),
        hard=is_hard_threshold(threshold),
        grace_seconds=policy.choose_grace_seconds(context, state, pod, threshold),
        now=context.now,
        following=tuple(map(pod_reference, followers)),
    )
    return state, request


def _is_covered(existing: TrackedRequest, new: TrackedRequest) -> bool:
    """Return whether the existing request is active and at least as urgent as the new one."""
    return not existing.withdrawn and (existing.hard or not new.hard)


def _without_signal(times: dict[str, float], signal: str) -> dict[str, float]:
    return {name: when for name, when in times.items() if name != signal}
