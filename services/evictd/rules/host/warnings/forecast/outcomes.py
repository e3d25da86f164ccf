"""Ask the evictor's own rules what it will do when growth reaches a boundary.

A *boundary* is a host threshold, or the workload's own `restartAbove` or memory limit. A *grower*
is a workload or host process that grows steadily. An *obstacle* keeps evictd from evicting it, as
an operator's hold does. A *unit* is a victim together with the dependents and group members that
must stop with it.
"""

import math
from collections.abc import Mapping, Sequence

from evictd.core import structs
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.time import add_seconds
from evictd.core.workload_rules.classification import classify
from evictd.core.workloads.host_processes import is_host_process
from evictd.core.workloads.pods import MEMORY, pod_reference
from evictd.core.workloads.policy import is_restarted
from evictd.rules.eviction_manager.eligibility import ELIGIBLE_VERDICTS
from evictd.rules.eviction_manager.eviction_pass import build_request
from evictd.rules.eviction_manager.inputs import PassContext, is_hard_threshold
from evictd.rules.eviction_manager.selection import VictimChoice
from evictd.rules.host.attribution.tracking import TRACKED_SIGNALS
from evictd.rules.host.demo import list_reclaim_steps
from evictd.rules.host.policy import HOST_POLICY
from evictd.rules.host.pressure import steering
from evictd.rules.host.requests.annotations import restore_annotations
from evictd.rules.host.restart_requests import preview_restart
from evictd.rules.host.selection import timing
from evictd.rules.host.selection.cause.admission import is_held
from evictd.rules.host.selection.victim import select_victim
from evictd.rules.host.state import EvictorState
from evictd.rules.host.warnings.forecast.growers import Grower, is_heading_for, measure_own_headroom
from evictd.rules.host.warnings.forecast.projection import project
from evictd.rules.host.warnings.forecast.thresholds import list_due_times
from evictd_schemas import GrowthForecast, Pod, Reason, ThresholdStatus
from evictd_schemas.values.decision import Boundary, Mode, Obstacle, Outcome, Verdict, VerdictCode
from evictd_schemas.values.observation import EvictionAction

SECONDS_MAX = 30 * 86_400.0
"""Nothing is forecast further ahead, which also keeps the expected time within the calendar."""


def forecast_own_boundary(
    context: PassContext, state: EvictorState, grower: Grower
) -> GrowthForecast | None:
    """Forecast a workload's restart for `restartAbove`, or else its kill at its memory limit."""
    pod = grower.pod
    rate = grower.trend.per_second
    to_level, to_limit = measure_own_headroom(state, pod, grower.usage)
    if not is_heading_for([grower], min(to_level, to_limit)):
        return None

    forecast = GrowthForecast(
        pod=pod_reference(pod),
        signal=MEMORY_AVAILABLE,
        usage=grower.usage,
        per_second=rate,
        boundary=Boundary.LIMIT,
        level=int(pod.limits.get(MEMORY, 0)),
        expected_time=add_seconds(context.now.utc, min(to_limit / rate, SECONDS_MAX)),
        outcome=Outcome.KILL,
    )

    # The limit comes first if the restart is blocked or is only a dry run.
    restart = preview_restart(context, state, pod, rate)
    is_dry_run = context.rules.mode is not Mode.ACT
    if restart is None or (to_limit < math.inf and (is_dry_run or restart.reason is None)):
        return forecast

    forecast = structs.replace(
        forecast,
        boundary=Boundary.RESTART_ABOVE,
        level=restart.level,
        expected_time=add_seconds(context.now.utc, min(restart.seconds, SECONDS_MAX)),
        hard=restart.is_hard,
        dry_run=is_dry_run,
    )
    if restart.reason is None:
        is_held = state.hold(pod, hard=False, now=context.now) is not None
        obstacle = Obstacle.HELD if is_held else Obstacle.FAILED
        return structs.replace(forecast, outcome=Outcome.NONE, exemption=obstacle)

    outcome = _find_outcome(pod, restart.reason)
    return structs.replace(forecast, outcome=outcome, victims=(forecast.pod,))


def forecast_threshold(
    context: PassContext,
    state: EvictorState,
    signal: str,
    growers: Sequence[Grower],
    per_second: float,
) -> GrowthForecast | None:
    """Forecast the first threshold that evicts for this decline, or else the first hard one."""
    rates = {item.pod.uid: item.trend.per_second for item in growers if signal in TRACKED_SIGNALS}
    times = list_due_times(context.update.pressure, signal, per_second)
    times = [entry for entry in times if entry[0] <= SECONDS_MAX]
    if not times:
        return None

    last = next((entry for entry in times if is_hard_threshold(entry[1])), times[-1])
    last_seconds, _ = last
    final = _Breach(context, state, last, rates)

    # An earlier threshold counts if it has a victim. A forecast threshold evicts only as long
    # before the last one as that victim needs to stop.
    anticipating = {item.name for item in context.rules.thresholds if item.is_forecast}
    for seconds, threshold in times[: times.index(last)]:
        start = seconds
        if threshold.name in anticipating:
            lead = timing.find_lead_seconds(context.rules, state, threshold, final.choice)
            start = max(seconds, last_seconds - lead) if lead else math.inf
        if start < last_seconds:
            earlier = _Breach(context, state, (start, threshold), rates)
            if earlier.choice.unit:
                return earlier.describe(growers)
    return final.describe(growers)


class _Breach:
    """The selection for a threshold that is due after some seconds of growth."""

    def __init__(
        self,
        context: PassContext,
        state: EvictorState,
        due: tuple[float, ThresholdStatus],
        rates: Mapping[str, float],
    ) -> None:
        seconds, threshold = due
        self._context, self._state, self._threshold = project(
            context, state, threshold, seconds, rates
        )
        self.choice = select_victim(self._context, self._state, self._threshold, described_max=0)

    def describe(self, growers: Sequence[Grower]) -> GrowthForecast:
        """Build the forecast for the grower that is evicted, or else for the fastest."""
        context = self._context
        state = self._state
        threshold = self._threshold
        unit = self.choice.unit
        process = self.choice.process

        victims = {process.workload_uid if process else pod.uid: pod for pod in unit}
        grower = max(growers, key=lambda item: (item.pod.uid in victims, item.trend.per_second))
        pod = grower.pod
        is_victim = pod.uid in victims

        outcome = Outcome.NONE
        returns_soon = False
        if process:
            outcome = Outcome.END_PROCESS
        elif unit:
            planned, tracked = build_request(HOST_POLICY, context, state, threshold, self.choice)
            reason = tracked.request.spec.reason
            is_hard = is_hard_threshold(threshold)
            outcome = _find_outcome(victims.get(pod.uid, unit[0]), reason, is_hard=is_hard)
            outlooks = (
                restore_annotations(context.rules, planned, item, threshold.signal, context.now)
                for item in unit
            )
            returns_soon = outcome is Outcome.STOP and all(item.returns_soon for item in outlooks)

        return GrowthForecast(
            pod=pod_reference(pod),
            signal=threshold.signal,
            usage=grower.usage,
            per_second=grower.trend.per_second,
            boundary=Boundary.THRESHOLD,
            level=threshold.quantity or 0,
            expected_time=context.now.utc,
            outcome=outcome,
            victims=tuple(map(pod_reference, unit)),
            exemption="" if is_victim else _find_obstacle(context, state, self.choice, pod),
            hard=is_hard_threshold(threshold),
            dry_run=context.rules.mode is not Mode.ACT,
            steered=not is_victim and self._is_steered(pod),
            returns_soon=returns_soon,
            process=process.name if process and is_victim else "",
            reclaims_first=bool(list_reclaim_steps(context, threshold.signal)),
        )

    def _is_steered(self, pod: Pod) -> bool:
        """Return whether `lastResort` will have raised a consumer's OOM score by then."""
        is_memory = self._threshold.signal == MEMORY_AVAILABLE
        if not is_memory or not self._state.last_pass.is_configured_to_act:
            return False
        steered = steering.update_steering(self._context, self._state, None).steering.steered
        return any(cause.uid == pod.uid for cause in steered)


def _find_outcome(pod: Pod, reason: Reason | None, *, is_hard: bool = False) -> Outcome:
    if is_restarted(pod, reason):
        return Outcome.RESTART
    is_delegated = pod.action == EvictionAction.WEBHOOK and not is_hard
    return Outcome.WEBHOOK if is_delegated else Outcome.STOP


def _find_obstacle(
    context: PassContext, state: EvictorState, choice: VictimChoice, pod: Pod
) -> str:
    """Return why a consumer is not eligible; empty if it is, and another victim was preferred."""
    row = next((row for row in choice.ranking if row.pod.uid == pod.uid), None)
    verdict = row and row.verdict
    if verdict in ELIGIBLE_VERDICTS:
        return ""
    if is_host_process(pod):
        return Obstacle.HOST_PROCESS

    classification = classify(context.rules, pod)
    is_blocked = row is not None and row.code == VerdictCode.BLOCKED
    if classification.is_protected or pod.protected:
        return Obstacle.PROTECTED
    if not (classification.is_candidate or is_blocked):
        return Obstacle.NOT_OPTED_IN
    if verdict == Verdict.HELD or (is_blocked and is_held(context, state, pod)):
        return Obstacle.HELD
    return Obstacle.FAILED if verdict == Verdict.FAILED else Obstacle.NEEDED
