"""Keep the measured disk growth up to date, and allow for logs that a reclaim will truncate.

A disk's *loss*, or decline, is its drop in free space, and a *track* is one workload's recent disk
usage scans. A workload is not stopped while its growth is bounded by a peak that fits on the disk.
If `reclaim.truncateLogs` is enabled, the size at which a log is truncated is such a peak.
"""

from collections.abc import Iterator

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.disk.keep_entries import keeps_container
from evictd.core.signals.names import resource_of
from evictd.core.workloads.names import qualified_name
from evictd.rules.host.attribution.disk.growth import GrowthWindow, compute_losses
from evictd.rules.host.attribution.disk.peaks import FITTING_SHARE
from evictd.rules.host.state import EvictorState
from evictd_schemas import DiskGrowth, Layout, Pod, ReclaimOutcome, StepOutcome
from evictd_schemas.values.orders import TRUNCATE_LOGS
from evictd_schemas.values.pressure import Resource


def update_losses(rules: Rules, state: EvictorState) -> EvictorState:
    """Compute each disk's decline and its writers, after a scan or a reclaim."""
    if (tracker := state.disk.growth_tracker) is None:
        return state
    losses = tuple(
        structs.replace(
            loss,
            growing=tuple(_limit_log(rules, state, loss.signal, item) for item in loss.growing),
        )
        for loss in compute_losses(tracker, state.last_pass.layout or Layout())
    )
    return state.with_disk(declines=losses)


def find_truncation_size(rules: Rules, state: EvictorState, track: GrowthWindow) -> int | None:
    """Return the size above which a workload's log is truncated, or None if it never is."""
    if (settings := rules.log_truncation) is None:
        return None
    pod = _find_pod(state, track)
    is_kept = pod.has_log_rotation or any(keeps_container(entry, pod) for entry in settings.keep)
    has_failed = any(step.error for _, step in _list_truncations(state))
    return None if is_kept or has_failed else settings.above_bytes


def find_log_track(state: EvictorState, signal: str, uid: str) -> GrowthWindow | None:
    """Return a workload's scans, if it has any and a log can use up what the signal measures."""
    tracker = state.disk.growth_tracker
    is_space = resource_of(signal) is not Resource.INODES
    return tracker.tracks.get(uid) if tracker and is_space else None


def _find_pod(state: EvictorState, track: GrowthWindow) -> Pod:
    """Return the measured workload, with only its own name if no complete list has included it."""
    named = Pod(namespace=track.pod.namespace, name=track.pod.name, uid=track.pod.uid)
    return next((pod for pod in state.last_pass.workloads or () if pod.uid == named.uid), named)


def _limit_log(rules: Rules, state: EvictorState, signal: str, growth: DiskGrowth) -> DiskGrowth:
    """Treat the size at which a log is truncated as its peak, if that fits.

    A log that has passed that size is an ordinary writer until a reclaim has truncated it. Since a
    reclaim precedes every stop, only a log that cannot be truncated gets its workload stopped.
    """
    track = find_log_track(state, signal, growth.pod.uid)
    if track is None or not growth.logs or not track.is_logging(signal):
        return growth
    if (size := find_truncation_size(rules, state, track)) is None:
        return growth

    usage = 0 if _was_truncated(state, track) else track.log_usage(signal)
    remaining = size + growth.latest_per_second * rules.profile.reclaim_pause_seconds - usage
    if not 0 <= remaining <= FITTING_SHARE * (growth.left + track.log_usage(signal) - usage):
        return growth
    return structs.replace(growth, until_peak=round(remaining), truncated=True)


def _was_truncated(state: EvictorState, track: GrowthWindow) -> bool:
    """Return whether the workload's log was truncated after its last scan."""
    return any(
        outcome.time >= track.last.counted and qualified_name(track.pod) in step.taken
        for outcome, step in _list_truncations(state)
    )


def _list_truncations(state: EvictorState) -> Iterator[tuple[ReclaimOutcome, StepOutcome]]:
    for outcome in state.reclaims.outcomes.values():
        yield from ((outcome, step) for step in outcome.steps if step.step == TRUNCATE_LOGS)
