"""Estimate how much memory or how many PIDs a stopped workload needs in order to run again.

Its usage at eviction is a poor estimate: if that usage caused the pressure, it never fits again.
A cause needs what it used before its growth, and another victim its median. Where those are not
known, as in the kubelet profile, the normal usage is derived from a baseline taken while it ran.

A *cause* was evicted for its own growth, and a *bystander* for another's or for a full host. The
*restore level* is a threshold plus a margin, and *headroom* is what is free above it. A *baseline*
is a pod's usage at the time when the node had the most headroom.
"""

from collections.abc import Mapping
from datetime import datetime
from typing import NamedTuple

from evictd.core.bounded import keep_newest
from evictd.core.signals.names import (
    ALLOCATABLE_MEMORY_AVAILABLE,
    DISK_RESOURCES,
    MEMORY_AVAILABLE,
    PID_AVAILABLE,
    resource_of,
)
from evictd.core.workloads import pods
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.host.state.restores import Baseline, Baselines
from evictd_schemas import Number, Pod, Pressure, Stopped, ThresholdStatus, ThresholdTerm
from evictd_schemas.decision import RestorePlan
from evictd_schemas.values.pressure import Resource

HEADROOM_MARGIN = 0.1
"""The fraction of a threshold kept free above it, because starting takes more than running."""

WARM_UP_SECONDS = 60.0
"""A workload younger than this may not have reached its normal usage."""

CAUSAL_GROWTH_SHARE = 0.25
"""A workload whose growth took this share of the headroom is a cause of the pressure."""

TIGHT_FIT_SHARE = 0.25
"""If the headroom never reached this share of a workload's usage, any growth may be a leak."""

HALVING_SECONDS = 900.0
"""The estimate of an unknown normal usage halves this often, so a restore is eventually tried."""

EXITED_BASELINES_MAX = 100
"""Baselines kept for instances that have exited, whose `Stopped` record may still arrive."""

HEADROOM_SIGNALS: Mapping[Resource, tuple[str, ...]] = {
    Resource.MEMORY: (MEMORY_AVAILABLE, ALLOCATABLE_MEMORY_AVAILABLE),
    Resource.PIDS: (PID_AVAILABLE,),
}


def relevant_resource(stopped: Stopped) -> Resource:
    """Return the resource that a workload was stopped for; memory if it was not node pressure."""
    return resource_of(stopped.signal or "") or Resource.MEMORY


def is_disk_stop(stopped: Stopped) -> bool:
    return relevant_resource(stopped) in DISK_RESOURCES


class RestoreLevel(NamedTuple):
    """The `amount` that must remain available after a restore, and the `headroom` above it."""

    headroom: float
    amount: float


def measure_headroom(pressure: Pressure, resource: Resource) -> float | None:
    """Return the memory or PIDs free above the restore level; None if unknown."""
    level = find_restore_level(pressure, resource)
    return None if level is None else level.headroom


def find_restore_level(pressure: Pressure, resource: Resource) -> RestoreLevel | None:
    """Return the threshold that leaves the least headroom, plus its margin; None if unknown.

    A combined threshold whose other terms are not met would evict nothing, so it counts only if it
    is the lowest on its signal.
    """
    levels: list[RestoreLevel] = []
    for signal in HEADROOM_SIGNALS.get(resource, ()):
        measured = [
            (item, _add_margin(item.quantity, item.available))
            for item in pressure.thresholds
            if item.signal == signal and item.available is not None and item.quantity is not None
        ]
        if measured:
            levels.append(max(level for _, level in measured))
            levels.extend(level for item, level in measured if _are_other_terms_met(item))
    return min(levels, default=None)


def _add_margin(threshold: Number, available: Number) -> RestoreLevel:
    amount = threshold * (1 + HEADROOM_MARGIN)
    return RestoreLevel(headroom=available - amount, amount=amount)


def _are_other_terms_met(threshold: ThresholdStatus) -> bool:
    def is_met(term: ThresholdTerm) -> bool:
        return term.met and not term.subsided

    has_alternative = not threshold.any_of or any(map(is_met, threshold.any_of))
    return has_alternative and all(map(is_met, threshold.all_of or ()))


def update_baselines(baselines: Baselines, update: PressureUpdate) -> Baselines:
    """Record each pod's memory and PID usage whenever the node has more to spare than before.

    These samples estimate what the pod needs if it is evicted and later restored.
    """
    return {
        resource: _update_resource(baselines.get(resource, {}), update, resource)
        for resource in HEADROOM_SIGNALS
    }


def _update_resource(
    baselines: Mapping[str, Baseline], update: PressureUpdate, resource: Resource
) -> Mapping[str, Baseline]:
    observation = update.observation
    headroom = measure_headroom(update.pressure, resource)
    if headroom is None or observation.pods is None:
        return baselines

    running = {}
    for pod in observation.pods:
        baseline = baselines.get(pod.uid)
        if baseline is None or headroom > baseline.headroom:
            # Record no headroom during a warm-up, so that a later sample replaces this baseline.
            proven = min(headroom, 0) if _is_warming_up(pod, observation.time) else headroom
            baseline = _sample_baseline(pod, resource, proven) or baseline
        if baseline is not None:
            running[pod.uid] = baseline

    exited = {uid: baseline for uid, baseline in baselines.items() if uid not in running}
    return keep_newest(exited, EXITED_BASELINES_MAX) | running


def _is_warming_up(pod: Pod, observed: datetime) -> bool:
    started = pod.start_time
    return started is not None and 0 <= (observed - started).total_seconds() < WARM_UP_SECONDS


def _sample_baseline(pod: Pod, resource: Resource, headroom: float) -> Baseline | None:
    if pod.stats is None or not pods.is_active(pod):
        return None
    is_memory = resource is Resource.MEMORY
    usage = pods.memory_bytes(pod.stats) if is_memory else pods.process_count(pod.stats)
    request = pods.effective_request(pod, pods.MEMORY) if is_memory else 0
    return Baseline(usage=usage, request=request, headroom=headroom) if usage else None


def derive_normal_usage(baselines: Baselines, stopped: Stopped) -> Number | None:
    """Estimate the memory or PIDs that a just-evicted workload normally uses; None if unknown.

    If the workload may have caused the pressure, its baseline may already include part of a leak.
    Unless it is far below the peak, it is then capped at the request, or unusable without one.
    """
    baseline = baselines.get(relevant_resource(stopped), {}).get(stopped.uid)
    if baseline is None:
        return None

    peak = max(_last_usage(stopped), baseline.usage)
    if baseline.headroom <= 0:  # seen only while starting or under pressure
        return min(peak, baseline.request) or None

    growth = peak - baseline.usage
    barely_fitted = baseline.headroom < baseline.usage * TIGHT_FIT_SHARE
    is_cause = growth >= baseline.headroom * CAUSAL_GROWTH_SHARE or (growth > 0 and barely_fitted)
    if not is_cause or 2 * baseline.usage <= peak:
        return baseline.usage
    return min(baseline.usage, baseline.request) or None


def estimate_usage(
    stopped: Stopped, plan: RestorePlan | None, normal: Number | None, stopped_seconds: float
) -> Number:
    """Return the memory or PIDs needed to restore a workload.

    An uncertain amount is halved for every `HALVING_SECONDS` since the stop. That applies to the
    usage at eviction, and to a cause's earlier level if it may include part of a leak.
    """
    last = int(_last_usage(stopped))

    # A cause needs what it used before its growth.
    if plan is not None and (before := plan.usage_before):
        return before if 2 * before <= last else _reduce_guess(before, stopped_seconds)

    # A bystander needs its median. But with less headroom than it has freed, a victim of lasting
    # pressure would be evicted again. So would one that was still starting.
    if plan is not None and plan.wait_seconds and not plan.is_cause:
        median = min(plan.median_usage or 0, last)
        is_lasting = plan.yielded_to is not None or plan.was_starting
        if median and not is_lasting:
            return median
        return max(median, _reduce_guess(last, stopped_seconds))

    return _reduce_guess(last // 2, stopped_seconds) if normal is None else normal


def estimate_memory(stopped: Stopped, plan: RestorePlan | None, stopped_seconds: float) -> Number:
    """Return the memory needed to restore a workload that was stopped for another resource."""
    last = int(stopped.last_usage or 0)
    if plan is not None and plan.median_memory:
        return min(last, plan.median_memory)
    return min(last, _reduce_guess(last, stopped_seconds))


def _reduce_guess(amount: int, stopped_seconds: float) -> int:
    """Halve an amount for every `HALVING_SECONDS` that a workload has been stopped."""
    halvings = int(max(0, stopped_seconds) // HALVING_SECONDS)
    return amount >> halvings


def _last_usage(stopped: Stopped) -> Number:
    is_pids = relevant_resource(stopped) is Resource.PIDS
    return (stopped.last_processes if is_pids else stopped.last_usage) or 0
