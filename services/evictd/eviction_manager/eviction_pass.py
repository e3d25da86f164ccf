"""Select the victim of node pressure, which is the main step of a pass (see `phases`).

`synchronize` follows its namesake in the kubelet's eviction manager, but performs no I/O: it
returns the new state and the messages to publish. The evaluator has already compared signals with
thresholds and applied soft grace periods. The controller and the responders carry out the
EvictionRequests published here.
"""

from collections.abc import Callable, Sequence
from functools import cache, partial
from itertools import chain, filterfalse

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.compiled_config import Mode
from evictd.core.effects import BusEffect, WakeAt
from evictd.core.observations import active_conditions
from evictd.core.protocol.annotations import (
    RequestAnnotations,
    add_annotations,
)
from evictd.core.signals.names import PSI_STARVED, Resource, resource_of
from evictd.core.text.formatting import describe_breach
from evictd.core.text.plain_words import threshold_annotations
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import pod_reference, priority
from evictd.core.workloads.processes import list_targets
from evictd.core.workloads.restart_level import RESTART_SIGNAL
from evictd.eviction_manager import decision as decision_message
from evictd.eviction_manager import reclaim
from evictd.eviction_manager.candidates import next_victim
from evictd.eviction_manager.decision import Action
from evictd.eviction_manager.eligibility import Verdict, is_evictable
from evictd.eviction_manager.inputs import (
    PassContext,
    acting_threshold,
    is_hard_threshold,
    sort_by_urgency,
)
from evictd.eviction_manager.requests.builder import (
    build_limit_request,
    build_pressure_request,
    pressure_reason,
    publish_request,
)
from evictd.eviction_manager.requests.progress import wait_reason
from evictd.eviction_manager.state.evictions import TrackedRequest
from evictd.eviction_manager.state.failures import clear_failures, find_failure
from evictd.eviction_manager.storage_limits import LimitViolation, find_violations
from evictd.host import events
from evictd.host.disk import selection as disk_selection
from evictd.host.pressure.futility import record_beneficiary
from evictd.host.pressure.offenders import find_offender
from evictd.host.pressure.process_attempts import record_attempt
from evictd.host.pressure.unrelieved import record_unrelieved
from evictd.host.requests.annotations import restore_annotations
from evictd.host.restore.plans import plan_restores
from evictd.host.selection import timing
from evictd.host.selection.policies.common import NoVictim, VictimChoice
from evictd.host.selection.victim import explain_no_victim, select_victim
from evictd.host.state import ENTRIES_MAX, EvictorState, Step
from evictd.host.state.disk import PendingReclaim
from evictd.host.usage import verification
from evictd_schemas import Pod, RankedPod, ThresholdStatus

Select = Callable[[ThresholdStatus], VictimChoice]


def synchronize(context: PassContext, state: EvictorState) -> Step:
    """Run one eviction pass: enforce storage limits, or else reclaim or evict one victim."""
    rules, update, now = context.rules, context.update, context.now
    select = cache(partial(select_victim, context, state))
    # A forecast acts only if its victim needs the time.
    context = _defer_forecasts(context, state, select)
    threshold = acting_threshold(context.fresh)

    # 1. Evict all pods that exceed their own storage limits. In observe mode they never go away,
    # so they must not hide node pressure.
    violations = _find_limit_violations(context, state)
    if violations and (threshold is None or rules.mode is not Mode.OBSERVE):
        return _evict_limit_violators(context, state, violations)

    # 2. Stop unless a threshold is due on statistics that no earlier pass has used.
    if threshold is None:
        return _report_idle(context, state, select)

    # 3. Pick the most urgent threshold that is not waiting for an eviction to take effect.
    if context.rankable:
        threshold, reason = _pick_threshold(context, state, select)
        if reason is not None:
            return _wait(context, state, threshold, reason, select(threshold))

    # 4. Report the breach.
    state, breach_events = events.threshold_met(rules, state, update, threshold, now)

    if (reason := _find_postponement(context, state, threshold)) is not None:
        # 5. Wait if pods cannot be ranked, or if act mode has only just begun.
        choice = select(threshold) if context.rankable else VictimChoice()
        state, effects = _wait(context, state, threshold, reason, choice)
    elif steps := _available_reclaim_steps(context, state, threshold, select):
        # 6. Reclaim disk space first. `reclaim_recheck` runs step 7 if that is not enough.
        state, effects = _start_reclaim(context, state, threshold, steps, select(threshold))
    else:
        # 7. Select one victim with the resource's policy, and request its eviction.
        state, effects = evict(context, state, threshold, select(threshold))
    return state, (*breach_events, *effects)


def _defer_forecasts(context: PassContext, state: EvictorState, select: Select) -> PassContext:
    """Leave out the due forecast thresholds whose victim does not need to be evicted yet."""
    is_urgent = any(
        item.lead_seconds is None and resource_of(item.signal) is Resource.MEMORY
        for item in context.fresh
        if item.signal != PSI_STARVED
    )

    def is_deferred(threshold: ThresholdStatus) -> bool:
        if threshold.lead_seconds is None or is_urgent:
            return threshold.lead_seconds is not None
        if not context.rankable or wait_reason(context, state, threshold) is not None:
            return False
        return timing.is_premature(context.rules, state, threshold, select(threshold))

    fresh = tuple(filterfalse(is_deferred, context.fresh))
    return context if fresh == context.fresh else structs.replace(context, fresh=fresh)


def _find_limit_violations(context: PassContext, state: EvictorState) -> tuple[LimitViolation, ...]:
    """Find evictable pods that exceed a storage limit and have no eviction request for it yet."""
    if not context.rules.local_storage_capacity_isolation:
        return ()
    rules, now = context.rules, context.now
    requested = {
        request.pod.uid for request in state.evictions.requests if request.resource is None
    }

    def is_eligible(pod: Pod) -> bool:
        skipped = find_failure(state.evictions.failures, pod, now, hard=True) is not None
        held = state.hold(pod, hard=True, now=now) is not None
        return is_evictable(rules, pod) and pod.uid not in requested and not (skipped or held)

    return find_violations(context.active_pods, context.layout, is_eligible)


def _evict_limit_violators(
    context: PassContext, state: EvictorState, violations: Sequence[LimitViolation]
) -> Step:
    """Request a hard eviction of every pod that exceeds one of its local storage limits."""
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


def _pick_threshold(
    context: PassContext, state: EvictorState, select: Select
) -> tuple[ThresholdStatus, str | None]:
    """Choose the most urgent breached threshold to act on; return it and any reason to wait.

    Thresholds waiting for an earlier eviction are skipped; the reason is None unless all are
    waiting. A soft eviction never blocks a hard threshold. If the profile allows it, a threshold
    that no cleanup or eviction can help yields to the next, or to a disk that is not reported yet.
    """
    waits = [
        (
            threshold,
            wait_reason(context, state, threshold)
            or verification.release_wait_reason(state, threshold),
        )
        for threshold in disk_selection.deduplicate_by_disk(
            context.rules, context.layout, context.fresh
        )
        if resource_of(threshold.signal) is not None
    ]
    unblocked = [threshold for threshold, reason in waits if reason is None]
    if not unblocked:
        return waits[0]
    if len(unblocked) == 1 or not context.rules.profile.goes_on_to_next_shortage:
        return unblocked[0], None
    relievable = (item for item in unblocked if _can_be_relieved(context, state, item, select))
    unreported_disks = (
        item
        for item in unblocked
        if disk_selection.stops_only_writer(context.rules, item.signal)
        and _is_unreported(
            state, item.signal, explain_no_victim(context, state, item, select(item))
        )
    )
    is_reported = unblocked[0].signal in state.breaches.no_victim_boot_seconds
    is_disk = disk_selection.stops_only_writer(context.rules, unblocked[0].signal)
    others = unreported_disks if is_reported or is_disk else ()
    return next(chain(relievable, others, unblocked)), None


def _can_be_relieved(
    context: PassContext, state: EvictorState, threshold: ThresholdStatus, select: Select
) -> bool:
    """Return whether a disk cleanup or an eviction could act on this breached threshold now."""
    if (
        state.breaches.postponed_until_boot_seconds.get(threshold.signal, 0.0)
        > context.now.boot_seconds
    ):
        return False
    return bool(
        _available_reclaim_steps(context, state, threshold, select) or select(threshold).unit
    )


def _report_idle(context: PassContext, state: EvictorState, select: Select) -> Step:
    """Publish a Decision message that explains why nothing needs to be evicted right now."""
    pressure = context.update.pressure
    busy = active_conditions(pressure) or any(
        not request.withdrawn for request in state.evictions.requests
    )
    choice = VictimChoice()
    met = acting_threshold(sort_by_urgency(item for item in pressure.thresholds if item.met))
    if met is not None and context.rankable:
        choice = select(met)
    reason = decision_message.describe_idle_reason(pressure)
    if met is not None and met.lead_seconds is not None:
        cause = choice.cause or "usage is growing"
        reason = f"{describe_breach(met)}: {cause}; waiting, since the growth may still fit"
    restarts = (
        item
        for item in state.evictions.requests
        if item.signal == RESTART_SIGNAL and not item.withdrawn
    )
    if names := sorted(qualified_name(item.pod) for item in restarts):
        reason += f"; restartAbove is exceeded by {', '.join(names[: events.CONSUMERS_MAX])}"
    state, publish = decision_message.publish_decision(
        context.rules,
        state,
        context.update,
        context.now,
        action=Action.WAIT if busy else Action.NONE,
        reason=reason,
        signal=None if met is None else met.signal,
        is_hard=None if met is None else is_hard_threshold(met),
        ranking=choice.ranking,
        shortfall=choice.shortfall,
    )
    return state, (publish,)


def evict(
    context: PassContext, state: EvictorState, threshold: ThresholdStatus, choice: VictimChoice
) -> Step:
    """Request the eviction of the selected victim, or report why there is none."""
    if (row := next_victim(choice.ranking)) is None and not choice.process:
        result = explain_no_victim(context, state, threshold, choice)
        if result.is_waiting:
            reason = f"{describe_breach(threshold)}: {result.why}"
            return _wait(context, state, threshold, reason, choice)
        return _report_nothing_left(context, state, threshold, choice, result)
    pod = choice.unit[0]
    clauses = (f"{qualified_name(pod)} {row.why}" if row else "", choice.skipped, choice.cause)
    reason = f"{describe_breach(threshold)}: {'; '.join(filter(None, clauses))}"
    state = state.with_breaches(
        no_victim_boot_seconds=_without_signal(
            state.breaches.no_victim_boot_seconds, threshold.signal
        )
    )
    if context.rules.mode is Mode.OBSERVE:
        reason = f"{reason}; mode is observe"
        state, announcements = events.would_evict(
            context.rules,
            state,
            threshold,
            choice.unit,
            running=(
                *context.active_pods,
                *context.host_processes,
                *list_targets(context.update.observation),
            ),
            annotations=choice.annotations,
            offender=find_offender(context, state, threshold.signal, choice),
            now=context.now,
        )
        state, effects = _publish_decision(
            context, state, threshold, Action.EVICT, reason=reason, choice=choice
        )
        return state, (*announcements, *effects)
    state = plan_restores(context, state, choice, threshold.signal)
    request = build_request(context, state, choice, threshold)
    existing = state.request(request.topic)
    if existing is not None and _is_covered(existing, request):
        reason = f"eviction of {qualified_name(pod)} is already requested"
        return _wait(context, state, threshold, reason, choice)
    request = structs.replace(request, tightened=existing is not None and not existing.hard)
    failed = clear_failures(state.evictions.failures, choice.unit)
    state = state.with_request(request).with_evictions(failures=failed)
    state = verification.track_requests(state, choice.shortfall.rule if choice.shortfall else "")
    state = record_beneficiary(context, state, choice, threshold.signal)
    state = record_attempt(context, state, choice, threshold)
    if choice.is_writer:
        state = state.with_disk(
            stopped_writers={**state.disk.stopped_writers, threshold.signal: request.pod}
        )
    state, effects = _publish_decision(
        context, state, threshold, Action.EVICT, reason=reason, choice=choice
    )
    return state, (publish_request(request), *effects)


def _find_postponement(
    context: PassContext, state: EvictorState, threshold: ThresholdStatus
) -> str | None:
    """Return why a reported threshold breach cannot be acted on yet, or None if it can.

    A breach that predates `act` mode is reported first and acted on after a short delay.
    """
    if not context.rankable:
        return "cannot rank pods: a split image file system requires its feature gate"
    delay_seconds = (
        state.breaches.postponed_until_boot_seconds.get(threshold.signal, 0.0)
        - context.now.boot_seconds
    )
    if delay_seconds > 0:
        return f"{describe_breach(threshold)} when act mode began: acting in {delay_seconds:.0f} s"
    return None


def _start_reclaim(
    context: PassContext,
    state: EvictorState,
    threshold: ThresholdStatus,
    steps: tuple[str, ...],
    choice: VictimChoice,
) -> Step:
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
        given=context.update,
        fresh=context.fresh,
    )
    if context.rules.simulated:
        reading = context.update.observation.signals[threshold.signal]
        outcome = reclaim.simulate_outcome(order, threshold.signal, reading)
        reclaiming = structs.replace(reclaiming, outcome=outcome)
    state = state.with_disk(pending_reclaim=reclaiming)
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


def _available_reclaim_steps(
    context: PassContext, state: EvictorState, threshold: ThresholdStatus, select: Select
) -> tuple[str, ...]:
    """Return the disk cleanup steps, such as image pruning, to try before evicting a pod.

    A dry run is ordered only once per threshold breach, because it changes nothing.
    """
    rules = context.rules
    signal = threshold.signal
    if rules.mode is not Mode.ACT and reclaim.has_dry_run_result(
        state.disk.reclaim_outcomes, signal
    ):
        return ()
    if (attempt := state.disk.reclaim_attempts.get(signal)) is not None:
        choice = select(threshold)
        available = threshold.available or 0
        is_final = bool(choice.unit) or _is_unreported(
            state, signal, explain_no_victim(context, state, threshold, choice)
        )
        if not reclaim.is_repeat_due(rules, attempt, available, context.now, is_final=is_final):
            return ()
    return reclaim.list_steps(context, signal)


def _wait(
    context: PassContext,
    state: EvictorState,
    threshold: ThresholdStatus,
    reason: str,
    choice: VictimChoice,
) -> Step:
    return _publish_decision(context, state, threshold, Action.WAIT, reason=reason, choice=choice)


def _publish_decision(
    context: PassContext,
    state: EvictorState,
    threshold: ThresholdStatus,
    action: Action,
    *,
    reason: str,
    choice: VictimChoice,
    order: str | None = None,
) -> Step:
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


def _is_unreported(state: EvictorState, signal: str, result: NoVictim) -> bool:
    """Return whether the lack of a victim calls for a `NothingLeftToEvict` event."""
    has_new_cause = any(key not in state.breaches.announced for key in _list_causes(signal, result))
    is_first = signal not in state.breaches.no_victim_boot_seconds
    return not result.is_waiting and (is_first or has_new_cause)


def _list_causes(signal: str, result: NoVictim) -> tuple[str, ...]:
    """Return the keys of `announced` for knowing any cause, and for knowing this one."""
    if culprit := result.details.culprit:
        return f"{signal}/cause", f"{signal}/cause/{culprit}"
    return (f"{signal}/cause",) if result.is_cause_known else ()


def _report_nothing_left(
    context: PassContext,
    state: EvictorState,
    threshold: ThresholdStatus,
    choice: VictimChoice,
    result: NoVictim,
) -> Step:
    """Report that no pod can be evicted, or that no eviction would help.

    While the condition lasts, the event is repeated once for each cause that becomes known: host
    processes are measured, disk growth is confirmed, or another workload grows.
    """
    is_news = _is_unreported(state, threshold.signal, result)
    announced = state.breaches.announced | dict.fromkeys(_list_causes(threshold.signal, result), "")
    state = state.with_breaches(announced=keep_newest(announced, ENTRIES_MAX))
    state = record_unrelieved(context, state, threshold, choice, result)
    exhausted = {
        **state.breaches.no_victim_boot_seconds,
        threshold.signal: context.now.boot_seconds,
    }
    state = state.with_breaches(no_victim_boot_seconds=exhausted)
    reason = f"{describe_breach(threshold)}, and {result.why}"
    state, effects = _publish_decision(
        context, state, threshold, Action.WAIT, reason=reason, choice=choice
    )
    if not is_news:
        return state, effects
    offender = find_offender(context, state, threshold.signal, choice, result.details.writer)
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


def build_request(
    context: PassContext,
    state: EvictorState,
    choice: VictimChoice,
    threshold: ThresholdStatus,
) -> TrackedRequest:
    """Build the request to evict the first pod of a group, listing the others to evict after it."""
    pod, *members = choice.unit
    resource = resource_of(threshold.signal)
    assert resource is not None  # noqa: S101 - an acting threshold has a resource
    reason = pressure_reason(threshold.signal, resource, context.fresh, pod)
    annotations = choice.annotations
    if context.rules.profile.plain_words or context.rules.simulated:
        annotations |= threshold_annotations(threshold)
    offender = find_offender(context, state, threshold.signal, choice)
    annotations |= RequestAnnotations(offender=offender)
    annotations |= restore_annotations(context.rules, state, pod, threshold.signal, context.now)
    reason = structs.replace(reason, message=reason.message + choice.message)
    reason = add_annotations(reason, annotations)
    following = tuple(pod_reference(member) for member in members)
    return build_pressure_request(
        context.rules,
        pod,
        reason,
        hard=is_hard_threshold(threshold),
        now=context.now,
        following=following,
    )


def _is_covered(existing: TrackedRequest, new: TrackedRequest) -> bool:
    """Return whether the existing request is active and at least as urgent as the new one."""
    return not existing.withdrawn and (existing.hard or not new.hard)


def _without_signal(times: dict[str, float], signal: str) -> dict[str, float]:
    return {name: when for name, when in times.items() if name != signal}
