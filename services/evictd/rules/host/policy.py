"""Extend the kubelet's pass with what a standalone host needs.

Each extension reads its own field of the profile. Under `profile: kubelet`, the victim is therefore
the kubelet's, and only holds, restores and the evictor's reports are added.

A *pass* is the evictor's handling of one evaluated sample. A threshold is *met* while its signal is
too low, and *due* once its grace period has passed. A *forecast threshold* is met before the signal
is low, and has the predicted time left in `lead_seconds`. A *hold* is an operator's command that
pauses a workload's eviction and restore.
"""

from itertools import chain, filterfalse
from typing import assert_never

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.protocol.annotations import RequestAnnotations
from evictd.core.signals.names import PSI_STARVED, resource_of
from evictd.core.text.plain_words import threshold_annotations
from evictd.core.time import Now
from evictd.rules.eviction_manager.eviction_pass import is_unreported, list_due_reclaim_steps
from evictd.rules.eviction_manager.inputs import PassContext, is_hard_threshold
from evictd.rules.eviction_manager.policy import (
    EvictionFailed,
    Fact,
    NoVictimFound,
    PassPolicy,
    ReclaimOrdered,
    Select,
    SpaceReclaimed,
    TargetEvicted,
    TargetGone,
    VictimRequested,
    Wait,
    list_waits,
    pick_first_unblocked,
)
from evictd.rules.eviction_manager.requests.waiting import wait_reason
from evictd.rules.eviction_manager.selection import NoVictim, VictimChoice
from evictd.rules.host import demo
from evictd.rules.host.attribution.disk import growth as disk_growth
from evictd.rules.host.disk import selection as disk_selection
from evictd.rules.host.disk.losses import update_losses
from evictd.rules.host.pressure.futility import record_beneficiary
from evictd.rules.host.pressure.offenders import find_offender
from evictd.rules.host.pressure.process_attempts import record_attempt
from evictd.rules.host.pressure.unrelieved import record_unrelieved
from evictd.rules.host.requests import grace_periods
from evictd.rules.host.requests.annotations import restore_annotations
from evictd.rules.host.requests.followers import queue_followers
from evictd.rules.host.requests.victims import count_eviction, watch_for_restart
from evictd.rules.host.restore.plans import plan_restores
from evictd.rules.host.selection import timing
from evictd.rules.host.selection.victim import explain_no_victim, select_victim
from evictd.rules.host.state import EvictorState, Step
from evictd.rules.host.usage import verification
from evictd_schemas import Layout, Pod, ThresholdStatus
from evictd_schemas.events.offender import Offender
from evictd_schemas.values.pressure import Resource


class HostPolicy(PassPolicy[EvictorState]):
    """Selects victims by their growth, plans their restores, and follows what each stop frees."""

    def defer_thresholds(
        self, context: PassContext, state: EvictorState, select: Select
    ) -> PassContext:
        """Leave out the due forecast thresholds whose victim does not need to be evicted yet."""
        is_urgent = any(
            item.lead_seconds is None and resource_of(item.signal) is Resource.MEMORY
            for item in context.fresh
            if item.signal != PSI_STARVED
        )

        def is_deferred(threshold: ThresholdStatus) -> bool:
            if threshold.lead_seconds is None:
                return False
            if is_urgent:  # Memory is low already, which takes precedence over a forecast.
                return True
            if not context.rankable or wait_reason(context, state, threshold) is not None:
                return False
            return timing.is_premature(context.rules, state, threshold, select(threshold))

        fresh = tuple(filterfalse(is_deferred, context.fresh))
        return context if fresh == context.fresh else structs.replace(context, fresh=fresh)

    def pick_threshold(self, context: PassContext, state: EvictorState, select: Select) -> Wait:
        """Choose the most urgent threshold that need not wait, and that can be relieved.

        Unlike in the kubelet, a threshold also waits until the last stop has freed its memory. If
        no reclaim or eviction can relieve any of them, a low disk that has not been reported yet
        gets its turn.
        """
        rules = context.rules
        thresholds = disk_selection.deduplicate_by_disk(rules, context.layout, context.fresh)
        waits = [
            (threshold, reason or verification.release_wait_reason(state, threshold))
            for threshold, reason in list_waits(context, state, thresholds)
        ]
        unblocked = [threshold for threshold, reason in waits if reason is None]
        if len(unblocked) <= 1 or not rules.profile.handles_next_resource:
            return pick_first_unblocked(waits)

        def is_unreported_disk(threshold: ThresholdStatus) -> bool:
            if not disk_selection.stops_only_writer(rules, threshold.signal):
                return False
            result = explain_no_victim(context, state, threshold, select(threshold))
            return is_unreported(state, threshold.signal, result)

        first_signal = unblocked[0].signal
        is_reported = first_signal in state.breaches.no_victim_boot_seconds
        may_give_way = is_reported or disk_selection.stops_only_writer(rules, first_signal)

        relievable = (item for item in unblocked if self._can_relieve(context, state, item, select))
        unreported_disks = filter(is_unreported_disk, unblocked if may_give_way else ())
        return next(chain(relievable, unreported_disks, unblocked)), None

    def list_reclaim_steps(self, context: PassContext, signal: str) -> tuple[str, ...]:
        return demo.list_reclaim_steps(context, signal)

    def select_victim(
        self, context: PassContext, state: EvictorState, threshold: ThresholdStatus
    ) -> VictimChoice:
        return select_victim(context, state, threshold)

    def explain_no_victim(
        self,
        context: PassContext,
        state: EvictorState,
        threshold: ThresholdStatus,
        choice: VictimChoice,
    ) -> NoVictim:
        return explain_no_victim(context, state, threshold, choice)

    def find_offender(
        self,
        context: PassContext,
        state: EvictorState,
        signal: str,
        choice: VictimChoice,
        writer: str,
    ) -> Offender | None:
        return find_offender(context, state, signal, choice, writer)

    def prepare_request(
        self,
        context: PassContext,
        state: EvictorState,
        threshold: ThresholdStatus,
        choice: VictimChoice,
    ) -> tuple[EvictorState, RequestAnnotations]:
        """Plan the restores, and annotate the request with its threshold, cause and plan."""
        rules = context.rules
        signal = threshold.signal
        state = plan_restores(context, state, choice, signal)

        annotations = choice.annotations
        if rules.profile.plain_words or rules.simulated:
            annotations |= threshold_annotations(threshold)
        annotations |= RequestAnnotations(offender=find_offender(context, state, signal, choice))
        annotations |= restore_annotations(rules, state, choice.unit[0], signal, context.now)
        return state, annotations

    def choose_grace_seconds(
        self, context: PassContext, state: EvictorState, pod: Pod, threshold: ThresholdStatus
    ) -> int | None:
        return grace_periods.choose_grace_seconds(
            context.rules, state, pod, threshold.signal, hard=is_hard_threshold(threshold)
        )

    def record(self, rules: Rules, state: EvictorState, fact: Fact, now: Now) -> Step:
        match fact:
            case VictimRequested():
                return _follow_victim(state, fact), ()
            case NoVictimFound(context, threshold, choice, result):
                return record_unrelieved(context, state, threshold, choice, result), ()
            case ReclaimOrdered(context, signal, order):
                return demo.finish_reclaim(context, state, signal, order), ()
            case SpaceReclaimed():
                return _correct_disk_growth(rules, state, fact), ()
            case TargetGone(request):
                return watch_for_restart(rules, state, request, now), ()
            case TargetEvicted(request):
                state, events = count_eviction(rules, state, request, now)
                return queue_followers(state, request), events
            case EvictionFailed(request):
                writers = state.disk.stopped_writers.items()
                remaining = {signal: pod for signal, pod in writers if pod.uid != request.pod.uid}
                return state.with_disk(stopped_writers=remaining), ()
        assert_never(fact)

    def _can_relieve(
        self, context: PassContext, state: EvictorState, threshold: ThresholdStatus, select: Select
    ) -> bool:
        """Return whether a reclaim or an eviction could act on this threshold now."""
        postponed_until = state.breaches.postponed_until_boot_seconds.get(threshold.signal, 0.0)
        if postponed_until > context.now.boot_seconds:
            return False
        steps = list_due_reclaim_steps(self, context, state, threshold, select)
        return bool(steps or select(threshold).unit)


HOST_POLICY = HostPolicy()


def _follow_victim(state: EvictorState, fact: VictimRequested) -> EvictorState:
    """Start to check what an eviction frees, and whether it helps."""
    choice = fact.choice
    signal = fact.threshold.signal
    state = verification.track_requests(state, choice.shortfall.rule if choice.shortfall else "")
    state = record_beneficiary(fact.context, state, choice, signal)
    state = record_attempt(fact.context, state, choice, fact.threshold)

    if not choice.is_writer:
        return state
    return state.with_disk(stopped_writers={**state.disk.stopped_writers, signal: fact.request.pod})


def _correct_disk_growth(rules: Rules, state: EvictorState, fact: SpaceReclaimed) -> EvictorState:
    """Keep the space that a reclaim has freed from hiding what the workloads write."""
    if (tracker := state.disk.growth_tracker) is None:
        return state
    layout = state.last_pass.layout or Layout()
    tracker = disk_growth.record_reclaim(tracker, layout, fact.signal, fact.steps)
    return update_losses(rules, state.with_disk(growth_tracker=tracker))
