"""Build the events of an eviction pass, each with a message and supporting data.

A *pass* is the evictor's handling of one evaluated sample. A *unit* is a victim together with the
dependents and group members that must stop with it. An *offender* describes the workload that
causes the pressure. `state.breaches.announced` records what has been reported, so that an event is
not repeated in every pass.
"""

from collections.abc import Sequence

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.effects import Emit
from evictd.core.protocol.annotations import RequestAnnotations
from evictd.core.signals.names import DISK_RESOURCES, PSI_STARVED, resource_of
from evictd.core.text.causes import describe_cause
from evictd.core.text.formatting import describe_breach, threshold_kind
from evictd.core.text.log_advice import AFTER_TRUNCATION
from evictd.core.text.plain_words import describe_cause_first
from evictd.core.text.reclaim_descriptions import (
    INSPECT_ADVICE,
    describe_dry_run,
    describe_freed,
    has_truncated,
)
from evictd.core.time import Now
from evictd.core.workloads.names import format_pod_names, qualified_name
from evictd.core.workloads.pods import pod_reference
from evictd.messages.events import emit
from evictd.rules.eviction_manager.inputs import PressureUpdate, is_hard_threshold
from evictd.rules.eviction_manager.mode import describe_mode
from evictd.rules.eviction_manager.state import ManagerState
from evictd_schemas import (
    OrderStatus,
    Pod,
    PodReference,
    RankedPod,
    Shortfall,
    ThresholdStatus,
    topics,
)
from evictd_schemas.events.cleanups import ReclaimFinished
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.offender import Offender
from evictd_schemas.events.pressure import (
    EvictionThresholdMet,
    NothingLeftToEvict,
    RankedConsumer,
    WouldEvict,
)
from evictd_schemas.values.decision import Mode, Rule, Verdict

CONSUMERS_MAX = 5
"""Number of workloads listed in a `NothingLeftToEvict` or `WouldEvict` event."""


def build_event(
    rules: Rules,
    now: Now,
    data: EventData,
    *,
    transition: str,
    about: str | None = None,
    subject: str | None = None,
) -> Emit:
    """Build an evictor event. It concerns the node unless `about` names another object.

    Events with the same reason, `about` and `transition` get one ID, and so count as one.
    """
    return emit(
        data,
        node=rules.node,
        worker=topics.Role.EVICTOR,
        time=now.utc,
        about=about or rules.node,
        transition=transition,
        subject=subject,
    )


def build_workload_event(
    rules: Rules, now: Now, data: EventData, pod: Pod | PodReference, *, transition: str
) -> Emit:
    """Build an evictor event whose subject is a workload instance. See `build_event`."""
    subject = qualified_name(pod)
    return build_event(rules, now, data, about=pod.uid, transition=transition, subject=subject)


def threshold_met[State: ManagerState](
    rules: Rules, state: State, update: PressureUpdate, threshold: ThresholdStatus, now: Now
) -> tuple[State, tuple[Emit, ...]]:
    """Emit `EvictionThresholdMet`, unless it was already emitted for this breach or pass.

    The kubelet profile emits it on every pass in `act` mode; otherwise it is once per breach.
    """
    key = f"{threshold.signal}/{threshold_kind(threshold)}"
    transition = _deduplication_key(rules, update, threshold)
    if state.breaches.announced.get(key) == transition:
        return state, ()

    data = _add_threshold(
        EvictionThresholdMet(message=_describe_attempt(rules, threshold)), threshold
    )
    event = build_event(rules, now, data, transition=f"{key}|{transition}")
    return state.with_breaches(announced={**state.breaches.announced, key: transition}), (event,)


def _describe_attempt(rules: Rules, threshold: ThresholdStatus) -> str:
    resource = resource_of(threshold.signal)
    if rules.profile.plain_words:
        mode = "" if rules.mode is Mode.ACT else f"; {describe_mode(rules)}, so nothing is stopped"
        return describe_breach(threshold) + mode
    if rules.mode is Mode.ACT:
        return f"Attempting to reclaim {resource}: {describe_breach(threshold)}"
    return f"Would reclaim {resource}: {describe_breach(threshold)}; {describe_mode(rules)}"


def would_evict[State: ManagerState](
    rules: Rules,
    state: State,
    threshold: ThresholdStatus,
    unit: Sequence[Pod],
    *,
    running: Sequence[Pod],
    annotations: RequestAnnotations,
    offender: Offender | None,
    now: Now,
) -> tuple[State, tuple[Emit, ...]]:
    """Emit `WouldEvict` for what `observe` mode leaves running, once while the condition lasts.

    A second victim is named only once the first has exited, because evicting the first might have
    ended the pressure.
    """
    key = f"{threshold.signal}/{threshold_kind(threshold)}/victim"
    if any(pod.uid == state.breaches.announced.get(key) for pod in running):
        return state, ()

    names = format_pod_names(unit, CONSUMERS_MAX)
    began = now.utc if threshold.first_observed is None else threshold.first_observed.time
    message = f"Would evict {names}: {describe_breach(threshold)}"
    if cause := annotations.growth_text:
        note = annotations.note
        clauses = (describe_cause_first(cause, threshold), f"{names} would be evicted", note)
        message = "; ".join(filter(None, clauses))

    data = WouldEvict(
        message=message,
        pod=pod_reference(unit[0]),
        offender=offender,
        growth=annotations.growth,
    )
    data = _add_threshold(data, threshold)
    event = build_workload_event(rules, now, data, unit[0], transition=f"{key}|{began.isoformat()}")
    return state.with_breaches(announced={**state.breaches.announced, key: unit[0].uid}), (event,)


def reclaim_finished(
    rules: Rules, signal: str, outcome: OrderStatus, *, enough: bool, now: Now
) -> Emit:
    """Build the `ReclaimFinished` event: how much was freed and whether that was enough."""
    errors = tuple(f"{step.step}: {step.error}" for step in outcome.steps if step.error)
    verdict = "which is enough" if enough else "which is not enough"
    failed = f" ({'; '.join(errors)})" if errors else ""
    summary = f"{signal}: {describe_freed(signal, outcome.steps)}, {verdict}{failed}"
    if rules.simulated:
        summary += " (simulated on a demo node)"
    advice = AFTER_TRUNCATION if has_truncated(outcome.steps) else ""

    data = ReclaimFinished(
        message=summary + advice,
        signal=signal,
        freed_bytes=sum(step.freed_bytes for step in outcome.steps),
        freed_inodes=sum(step.freed_inodes for step in outcome.steps),
        enough=enough,
        errors=errors,
        steps=outcome.steps,
    )
    return build_event(rules, now, data, transition=outcome.order_uid)


def reclaim_previewed(rules: Rules, signal: str, outcome: OrderStatus, now: Now) -> Emit:
    """Build the `ReclaimFinished` event for a dry run: what each step would remove."""
    result = f"{describe_dry_run(outcome.steps)}; nothing was removed, {describe_mode(rules)}"
    data = ReclaimFinished(
        message=f"{signal}: {result}", signal=signal, dry_run=True, steps=outcome.steps
    )
    return build_event(rules, now, data, transition=outcome.order_uid)


def nothing_left_to_evict(
    rules: Rules,
    update: PressureUpdate,
    threshold: ThresholdStatus,
    ranking: Sequence[RankedPod],
    *,
    why: str,
    shortfall: Shortfall | None,
    details: NothingLeftToEvict,
    now: Now,
) -> Emit:
    """Build the `NothingLeftToEvict` event, listing the largest known consumers.

    `details` has the offender, and the disk growth or the memory or PID shortfall.
    """
    largest = sorted(ranking, key=lambda row: -(row.usage or 0))[:CONSUMERS_MAX]
    consumers = tuple(
        RankedConsumer(pod=qualified_name(row.pod), usage=row.usage, verdict=row.verdict)
        for row in largest
    )

    # The kubelet only logs this case. The host's wording begins with the cause.
    message = f"{describe_breach(threshold)}, and {why}"
    is_host_disk = rules.profile.plain_words and resource_of(threshold.signal) in DISK_RESOURCES
    if shortfall is not None and shortfall.cause is not None and shortfall.rule == Rule.EXEMPT:
        cause = describe_cause_first(describe_cause(threshold.signal, shortfall.cause), threshold)
        message = f"{cause}; nothing else is evicted for it. {shortfall.consumer}"
    elif threshold.signal == PSI_STARVED or is_host_disk:
        message = f"{why}; {describe_breach(threshold)}"
    if is_host_disk:
        message += f". {INSPECT_ADVICE}"

    held = [qualified_name(row.pod) for row in ranking if row.verdict == Verdict.HELD]
    details = structs.replace(details, why=why, held=tuple(held[:CONSUMERS_MAX]))
    if held and rules.profile.plain_words:
        message += f". A hold covers {', '.join(details.held)}; see `evictd status`"

    data = _add_threshold(structs.replace(details, message=message, consumers=consumers), threshold)
    transition = f"{threshold.signal}|{update.pressure.epoch}|{update.pressure.sequence}"
    return build_event(rules, now, data, transition=transition)


def _deduplication_key(rules: Rules, update: PressureUpdate, threshold: ThresholdStatus) -> str:
    is_once_per_breach = rules.profile.one_event_per_breach or rules.mode is not Mode.ACT
    if is_once_per_breach and threshold.first_observed is not None:
        return threshold.first_observed.time.isoformat()
    return f"{update.pressure.epoch}|{update.pressure.sequence}"


def _add_threshold[ThresholdData: (EvictionThresholdMet, WouldEvict, NothingLeftToEvict)](
    data: ThresholdData, threshold: ThresholdStatus
) -> ThresholdData:
    return structs.replace(
        data,
        signal=threshold.signal,
        resource=str(resource_of(threshold.signal)),
        available=threshold.available,
        threshold=threshold.quantity,
        value=threshold.value,
        hard=is_hard_threshold(threshold),
    )
