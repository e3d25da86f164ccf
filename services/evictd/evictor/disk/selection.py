"""Select the workloads to stop under disk pressure (host profile), and explain the choice."""

from collections.abc import Callable, Collection, Iterable, Sequence

from msgspec import structs

from evictd.core.compiled_config import Rules
from evictd.core.effects import EventDetails
from evictd.core.formatting import qualified_name
from evictd.core.signals.filesystems import signals_on_same_disk
from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.core.signals.quantities import format_with_unit
from evictd.core.time import elapsed_seconds, observation_moment
from evictd.evictor.attribution.disk import growth as disk_growth
from evictd.evictor.attribution.disk.forecast import (
    DiskForecast,
    find_writers,
    forecast,
    significant_writers,
    with_latest_interval,
)
from evictd.evictor.eligibility import eligible_uids
from evictd.evictor.inputs import PassContext
from evictd.evictor.state import EvictorState
from evictd_schemas import (
    DiskDecline,
    DiskGrowth,
    Layout,
    Pod,
    RankedPod,
    ThresholdStatus,
)

SCAN_TIMEOUT_SECONDS = 30.0
"""How long to wait for a disk usage scan after a breach before reporting that no pod is writing.

A typical host is scanned in a second or two.
"""
GROWING_MAX = 5
"""Number of fastest-growing workloads listed in a `NothingLeftToEvict` event."""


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
    # Only thresholds from evictionHard and evictionSoft have no name.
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
        same_disk = (
            signals_on_same_disk(layout, threshold.signal)
            if stops_only_writer(rules, threshold.signal)
            else ()
        )
        if not any(
            earlier.signal in same_disk for earlier in kept if earlier.signal != threshold.signal
        ):
            kept.append(threshold)
    return tuple(kept)


def is_scan_pending(context: PassContext, state: EvictorState, threshold: ThresholdStatus) -> bool:
    """Return whether the first disk usage scan since the breach is still worth waiting for."""
    first, observed = threshold.first_observed, context.newest.pressure.observed
    if state.disk.growth_tracker is None or first is None:
        return False
    since = elapsed_seconds(first, observed or observation_moment(context.newest.observation))
    return since < SCAN_TIMEOUT_SECONDS and not disk_growth.has_scan_since(
        state.disk.growth_tracker, first
    )


def is_disk_filling(context: PassContext, state: EvictorState, signal: str) -> bool:
    """Return whether workloads, evictable or not, are confirmed to be filling the signal's disk."""
    lost = find_loss(context.layout, state, signal)
    return lost is not None and forecast(significant_writers(lost)) is DiskForecast.FILLING


def explain_no_writer(
    context: PassContext, state: EvictorState, signal: str, ranking: Sequence[RankedPod]
) -> str:
    """Explain why no pod is stopped for its writes; empty if there is no writer or candidate."""
    lost = find_loss(context.layout, state, signal)
    has_writer = lost is not None and lost.lost > 0 and bool(lost.growing)
    if not (has_writer or eligible_uids(ranking)):
        return ""
    unmeasured = _describe_unmeasured(context, ranking)
    if lost is None or lost.lost <= 0:
        return f"no workload is known to be filling the disk; stopping frees no space{unmeasured}"
    return _explain_writers(lost, signal, ranking) + unmeasured


def _describe_unmeasured(context: PassContext, ranking: Sequence[RankedPod]) -> str:
    """Return a clause about candidates whose disk usage is not fully known, if there are any."""
    candidates = set(eligible_uids(ranking))
    pods = [pod for pod in context.active_pods if pod.uid in candidates and pod.disk_usage_error]
    if not pods:
        return ""
    more = f" ({len(pods) - 1} more not fully measured)" if len(pods) > 1 else ""
    return f"; {qualified_name(pods[0])}: {pods[0].disk_usage_error}{more}"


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


def describe_disk_victim(signal: str, pod: Pod, growth: DiskGrowth) -> str:
    """Describe a victim's disk writes for the message of its eviction request."""
    return f"Pod {pod.name} {format_writes(signal, growth)}; {_describe_share(signal, growth)}."


def annotate_write_rates(
    lost: DiskDecline | None, signal: str, ranking: Sequence[RankedPod]
) -> tuple[RankedPod, ...]:
    """Append each pod's disk write rate to the explanation in its ranking row."""
    return tuple(
        row
        if (growth := disk_growth.growth_of(lost, row.pod.uid)) is None
        else structs.replace(row, why=f"{row.why}; {format_writes(signal, growth)}")
        for row in ranking
    )


def format_writes(signal: str, growth: DiskGrowth) -> str:
    """Describe how much a pod wrote to disk, how fast, and how much went to logs and volumes."""
    amount = format_with_unit(signal, growth.grown)
    rate = f"wrote {amount} in {growth.seconds:.0f} s ({format_rate(signal, growth.per_second)})"
    parts = [
        f"{'all' if part >= growth.grown else format_with_unit(signal, part)} of it to its {name}"
        for name, part in (("logs", growth.logs), ("volumes", growth.volumes))
        if part > 0
    ]
    return ", ".join((rate, *parts))


def format_rate(signal: str, per_second: float) -> str:
    """Format a write rate. Rates below one byte or inode per second are shown as `<1`."""
    return f"{'<' if per_second < 1 else ''}{format_with_unit(signal, max(1, per_second))}/s"


def describe_growth(decline: DiskDecline, growth: DiskGrowth) -> str:
    """Describe a pod's share of the drop in free space, and any reason to let it keep writing."""
    growth = with_latest_interval(growth)
    share, writers = _describe_share(decline.signal, growth), significant_writers(decline)
    is_significant = any(writer.pod == growth.pod for writer in writers)
    outlook = forecast(writers if is_significant else [growth])
    reason = _describe_forecast(decline.signal, growth, outlook)
    return share if reason is None or growth.lost <= 0 else f"{share}, but {reason}"


def _describe_share(signal: str, growth: DiskGrowth) -> str:
    if growth.lost <= 0:
        return "free space did not drop in that time"
    is_main_cause = disk_growth.is_main_cause(growth)
    share = "explains" if is_main_cause else f"is {growth.grown / growth.lost:.0%} of"
    return f"that {share} the {format_with_unit(signal, growth.lost)} consumed in that time"


def disk_event_details(context: PassContext, state: EvictorState, signal: str) -> EventDetails:
    """Return event data on a full disk: the growing pods and the unattributed usage."""
    lost = find_loss(context.layout, state, signal)
    reading = context.newest.observation.signals.get(signal)
    details: EventDetails = {}
    if lost is not None:
        details = {
            "lost": lost.lost,
            "lostSeconds": lost.seconds,
            "lostUnattributed": lost.unattributed,
            "growing": [
                {
                    "pod": qualified_name(entry.pod),
                    "grown": entry.grown,
                    "seconds": entry.seconds,
                    "perSecond": round(entry.per_second, 1),
                }
                for entry in lost.growing[:GROWING_MAX]
            ],
        }
    if (
        state.disk.growth_tracker is not None
        and state.disk.growth_tracker.tracks
        and reading is not None
    ):
        attributed = disk_growth.total_usage(state.disk.growth_tracker, context.layout, signal)
        used = (reading.capacity or 0) - reading.available
        details |= {"used": used, "unattributed": max(0, used - attributed)}
    return details


def _explain_writers(lost: DiskDecline, signal: str, ranking: Sequence[RankedPod]) -> str:
    """Explain why the disk writers are not stopped, or that no pod accounts for the growth."""
    writers = significant_writers(lost) or lost.growing
    outlook = forecast(writers)
    if outlook is not DiskForecast.FILLING and forecast(lost.growing[:1]) is DiskForecast.BOUNDED:
        writers, outlook = lost.growing[:1], DiskForecast.BOUNDED
    if (
        not writers
        or outlook is DiskForecast.MINOR
        or lost.unattributed > disk_growth.EXPLAINED_SHARE * lost.lost
    ):
        total, unknown = (format_with_unit(signal, part) for part in (lost.lost, lost.unattributed))
        return (
            f"no workload's growth explains the {total} consumed in {lost.seconds:.0f} s, "
            f"of which {unknown} is unattributed"
        )
    candidates, verdicts = eligible_uids(ranking), {row.pod.uid: row.verdict for row in ranking}
    # A running writer that cannot be evicted needs the operator most.
    writer = min(
        writers, key=lambda item: (item.pod.uid in candidates, item.pod.uid not in verdicts)
    )
    wrote = f"{qualified_name(writer.pod)} {format_writes(signal, writer)}"
    if writer.pod.uid not in verdicts:
        return f"{wrote} and filled the disk, but is no longer running"
    if (reason := _describe_forecast(signal, writer, outlook)) is not None:
        return f"{wrote}: {reason}"
    return f"{wrote} and is filling the disk, but cannot be evicted ({verdicts[writer.pod.uid]})"


def _describe_forecast(signal: str, growth: DiskGrowth, outlook: DiskForecast) -> str | None:
    """Return why the disk is not expected to fill, or None if it is."""
    left = format_with_unit(signal, growth.left)
    return {
        DiskForecast.ENDED: "the growth has ended",
        DiskForecast.BOUNDED: f"it is within its earlier peak, which fits in the remaining {left}",
        DiskForecast.SLOW: f"the remaining {left} will last more than a day",
        DiskForecast.UNCONFIRMED: f"this may be a burst that fits in the remaining {left}",
    }.get(outlook)
