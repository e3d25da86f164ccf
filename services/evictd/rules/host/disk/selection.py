"""Select the workloads to stop under disk pressure (host profile).

Only *writers* are stopped: the workloads whose growth will fill the disk. A *candidate* is a
workload that may be evicted. A disk's *loss* is its measured drop in free space.
"""

from collections.abc import Callable, Collection, Iterable

from evictd.core.compiled_config import Rules
from evictd.core.signals.filesystems import signals_on_same_disk
from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.core.time import elapsed_seconds, observation_moment
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.attribution.disk import growth as disk_growth
from evictd.rules.host.attribution.disk.forecast import find_writers
from evictd.rules.host.state import EvictorState
from evictd_schemas import DiskDecline, DiskGrowth, Layout, Pod, ThresholdStatus

SCAN_TIMEOUT_SECONDS = 30.0
"""How long to wait for a disk usage scan after a breach before reporting that no pod is writing.

A typical host is scanned in a second or two.
"""


def stops_only_writer(rules: Rules, signal: str) -> bool:
    """Return whether only workloads that are filling the disk may be stopped for this signal."""
    return rules.profile.stop_one_growing_writer and resource_of(signal) in DISK_RESOURCES


def select_disk_victims(
    context: PassContext,
    state: EvictorState,
    signal: str,
    candidates: Collection[str],
    unit_of: Callable[[Pod], Iterable[Pod]],
) -> tuple[Pod, ...]:
    """Return the candidates that are filling the disk, each with its dependents and group."""
    lost = find_loss(context.layout, state, signal)

    # A threshold without a name comes from evictionHard or evictionSoft, so the operator has asked
    # for that space to be kept free.
    is_reserved = any(
        threshold.signal == signal and threshold.met and threshold.name is None
        for threshold in context.newest.pressure.thresholds
    )

    writers = () if lost is None else find_writers(lost, set(candidates), is_reserved=is_reserved)
    pods = {pod.uid: pod for pod in context.active_pods}
    return tuple({pod.uid: pod for uid in writers for pod in unit_of(pods[uid])}.values())


def deduplicate_by_disk(
    rules: Rules, layout: Layout, thresholds: Iterable[ThresholdStatus]
) -> tuple[ThresholdStatus, ...]:
    """Drop thresholds whose file system is already covered by an earlier signal."""
    kept: list[ThresholdStatus] = []
    for threshold in thresholds:
        signal = threshold.signal
        same_disk = signals_on_same_disk(layout, signal) if stops_only_writer(rules, signal) else ()
        is_covered = any(other.signal in same_disk for other in kept if other.signal != signal)
        if not is_covered:
            kept.append(threshold)
    return tuple(kept)


def is_scan_pending(context: PassContext, state: EvictorState, threshold: ThresholdStatus) -> bool:
    """Return whether the first disk usage scan since the breach is still worth waiting for."""
    tracker = state.disk.growth_tracker
    began = threshold.first_observed
    if tracker is None or began is None:
        return False

    observed = context.newest.pressure.observed or observation_moment(context.newest.observation)
    is_recent = elapsed_seconds(began, observed) < SCAN_TIMEOUT_SECONDS
    return is_recent and not disk_growth.has_scan_since(tracker, began)


def is_disk_filling(context: PassContext, state: EvictorState, signal: str) -> bool:
    """Return whether running workloads, evictable or not, are confirmed to be filling the disk."""
    lost = find_loss(context.layout, state, signal)
    return lost is not None and bool(find_writers(lost, {pod.uid for pod in context.active_pods}))


def find_loss(layout: Layout, state: EvictorState, signal: str) -> DiskDecline | None:
    """Return the measured drop in free space on the signal's file system, or None if unknown."""
    same_disk = signals_on_same_disk(layout, signal)
    return next((entry for entry in state.disk.declines if entry.signal in same_disk), None)


def victim_growth(
    rules: Rules, layout: Layout, state: EvictorState, signal: str, pod: Pod
) -> DiskGrowth | None:
    """Return the pod's disk growth if victims for this signal are selected by growth, else None."""
    if not stops_only_writer(rules, signal):
        return None
    return disk_growth.growth_of(find_loss(layout, state, signal), pod.uid)
