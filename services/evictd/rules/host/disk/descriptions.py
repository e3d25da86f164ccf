"""Put disk writes into words, and explain why no workload is stopped for them.

Under disk pressure, evictd stops only a *writer*, a workload whose growth will fill the disk, and
only if it is a *candidate*, which means that it may be evicted. `diagnose` explains the absence of
a victim, and the other functions format single writers.

A `DiskDecline` is a disk's measured drop in free space (`lost`), with the workloads that were
`growing` meanwhile and the `unattributed` rest. A `DiskGrowth` is one of those workloads.
"""

from collections.abc import Sequence

from msgspec import Struct

from evictd.core import structs
from evictd.core.signals.quantities import format_with_unit
from evictd.core.text.formatting import format_period
from evictd.core.workload_rules.classification import classify
from evictd.core.workload_rules.roles import needs_protection
from evictd.core.workloads.identity import format_workload_key, name_entry
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.eligibility import eligible_uids
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.attribution.disk import growth as disk_growth
from evictd.rules.host.attribution.disk.forecast import DiskForecast, forecast, significant_writers
from evictd.rules.host.disk.selection import find_loss
from evictd.rules.host.state import EvictorState
from evictd_schemas import DiskDecline, DiskGrowth, Pod, RankedPod, ThresholdStatus
from evictd_schemas.events.pressure import GrowingWorkload, NothingLeftToEvict
from evictd_schemas.values.decision import Verdict

GROWING_MAX = 5
"""Number of fastest-growing workloads listed in a `NothingLeftToEvict` event."""
NEGLIGIBLE_SHARE = 0.01
"""A part that is smaller than this fraction of the whole is not mentioned."""


class Diagnosis(Struct, frozen=True):
    """Why no workload is stopped for a low disk.

    - `text`: the explanation; empty if there is neither a writer nor a candidate.
    - `outlook`: whether the writes will fill the disk. It is also `ENDED` if no running writer is
      known, and `MINOR` if the workloads do not explain the drop.
    - `writer`: the running workload that `text` names, if any.
    """

    text: str
    outlook: DiskForecast = DiskForecast.ENDED
    writer: DiskGrowth | None = None


def diagnose(
    context: PassContext,
    state: EvictorState,
    threshold: ThresholdStatus,
    ranking: Sequence[RankedPod],
) -> Diagnosis:
    """Explain why no pod is stopped for its writes; empty if there is no writer or candidate."""
    signal = threshold.signal
    negligible_below = NEGLIGIBLE_SHARE * (threshold.available or 0)
    decline = _drop_negligible(find_loss(context.layout, state, signal), negligible_below)

    has_writers = decline is not None and bool(decline.growing)
    if not has_writers and not eligible_uids(ranking):
        return Diagnosis("")

    if decline is None:
        result = Diagnosis("no workload is known to be filling the disk; stopping frees no space")
    else:
        result = _diagnose_writers(context, decline, signal, ranking)
    return structs.replace(result, text=result.text + _describe_unmeasured(context, ranking))


def _drop_negligible(decline: DiskDecline | None, least: float) -> DiskDecline | None:
    """Leave out writes below `least`, unless they may fill the disk; None if no drop is left.

    On a disk that is full of old data, the busiest workload is not the cause.
    """
    if decline is None or decline.lost <= 0:
        return None
    if forecast(significant_writers(decline)) in (DiskForecast.FILLING, DiskForecast.UNCONFIRMED):
        return decline

    growing = tuple(item for item in decline.growing if max(item.grown, item.sustained) >= least)
    is_notable = bool(growing) or decline.unattributed > least
    return structs.replace(decline, growing=growing) if is_notable else None


def _diagnose_writers(
    context: PassContext, decline: DiskDecline, signal: str, ranking: Sequence[RankedPod]
) -> Diagnosis:
    """Explain why the disk writers are not stopped, or that no pod accounts for the growth."""
    # 1. Find the writers that are worth naming, and what they will do.
    # `growing` has the fastest writer first. That one alone is named if it is within an earlier
    # peak, or if it has paused.
    writers = significant_writers(decline) or decline.growing
    outlook = forecast(writers)
    fastest = decline.growing[:1]
    if outlook is not DiskForecast.FILLING and forecast(fastest) is DiskForecast.BOUNDED:
        writers = fastest
        outlook = DiskForecast.BOUNDED
    is_unexplained = decline.unattributed > disk_growth.EXPLAINED_SHARE * decline.lost
    if outlook is DiskForecast.MINOR and not is_unexplained:  # The main writer has paused.
        writers = fastest
        outlook = DiskForecast.ENDED

    if not writers or is_unexplained:
        total = format_with_unit(signal, decline.lost)
        unknown = format_with_unit(signal, decline.unattributed)
        return Diagnosis(
            f"no workload's growth explains the {total} consumed in {decline.seconds:.0f} s, "
            f"of which {unknown} is unattributed",
            DiskForecast.MINOR,
        )

    # 2. Name one of them. Prefer a running writer that cannot be evicted, since only the operator
    # can stop it, then one that has exited, and then a candidate.
    candidates = eligible_uids(ranking)
    rows = {row.pod.uid: row for row in ranking}
    unevictable = [item for item in writers if item.pod.uid not in candidates]
    running_unevictable = [item for item in unevictable if item.pod.uid in rows]
    writer = (running_unevictable or unevictable or writers)[0]
    wrote = f"{qualified_name(writer.pod)} {format_writes(signal, writer)}"

    # 3. Say why it is not stopped.
    pod = next((pod for pod in context.active_pods if pod.uid == writer.pod.uid), None)
    if pod is None or pod.uid not in rows:
        return Diagnosis(f"{wrote} and filled the disk, but is no longer running")
    if (reason := _describe_forecast(signal, writer, outlook)) is not None:
        return Diagnosis(f"{wrote}: {reason}", outlook, writer)

    seconds = writer.left / max(writer.latest_lost_per_second, 1e-9)
    end = "has filled the disk"
    if seconds >= 1:
        end = f"will fill the disk in about {format_period(seconds)}"
    obstacle = _describe_obstacle(context, pod, rows[pod.uid])
    return Diagnosis(f"{wrote}, and {end}, but {obstacle}", outlook, writer)


def _describe_obstacle(context: PassContext, pod: Pod, row: RankedPod) -> str:
    """Say why a writer that fills the disk cannot be stopped."""
    classification = classify(context.rules, pod)
    if classification.is_protected or pod.protected:
        return f"it is {'critical' if row.verdict == Verdict.CRITICAL else 'protected'}"
    if not classification.is_candidate:
        advice = "" if needs_protection(pod) else f"; to let evictd stop it, {suggest_entry(pod)}"
        return f"it is not opted in{advice}"
    return f"it cannot be evicted: {row.obstacle}"


def suggest_entry(pod: Pod) -> str:
    """Say how to opt a workload in."""
    return f"add `{format_workload_key(name_entry(pod))}: {{priority: normal}}` to `workloads`"


def _describe_unmeasured(context: PassContext, ranking: Sequence[RankedPod]) -> str:
    """Return a clause about candidates whose disk usage is not fully known, if there are any."""
    candidates = set(eligible_uids(ranking))
    pods = [pod for pod in context.active_pods if pod.uid in candidates and pod.disk_usage_error]
    if not pods:
        return ""
    more = f" ({len(pods) - 1} more not fully measured)" if len(pods) > 1 else ""
    return f"; {qualified_name(pods[0])}: {pods[0].disk_usage_error}{more}"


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

    locations = {
        "its logs": growth.logs,
        "its volumes": growth.volumes,
        "deleted files that it has open": growth.deleted,
    }
    least = max(0, NEGLIGIBLE_SHARE * growth.grown)
    most = (1 - NEGLIGIBLE_SHARE) * growth.grown
    parts = [
        f"{'all' if part >= most else format_with_unit(signal, part)} of it to {name}"
        for name, part in locations.items()
        if part > least
    ]
    return ", ".join((rate, *parts))


def format_rate(signal: str, per_second: float) -> str:
    """Format a write rate. Rates below one byte or inode per second are shown as `<1`."""
    return f"{'<' if per_second < 1 else ''}{format_with_unit(signal, max(1, per_second))}/s"


def describe_growth(decline: DiskDecline, growth: DiskGrowth) -> str:
    """Describe a pod's share of the drop in free space, and any reason to let it keep writing."""
    share = _describe_share(decline.signal, growth)
    writers = significant_writers(decline)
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


def add_disk_usage(
    details: NothingLeftToEvict, context: PassContext, state: EvictorState, signal: str
) -> NothingLeftToEvict:
    """Add the growing pods and the unattributed usage to the event data on a full disk."""
    decline = find_loss(context.layout, state, signal)
    if decline is not None:
        growing = tuple(
            GrowingWorkload(
                pod=qualified_name(entry.pod),
                grown=entry.grown,
                seconds=entry.seconds,
                per_second=round(entry.per_second, 1),
            )
            for entry in decline.growing[:GROWING_MAX]
        )
        details = structs.replace(
            details,
            lost=decline.lost,
            lost_seconds=decline.seconds,
            lost_unattributed=decline.unattributed,
            growing=growing,
        )

    tracker = state.disk.growth_tracker
    reading = context.newest.observation.signals.get(signal)
    if tracker is not None and tracker.tracks and reading is not None:
        attributed = disk_growth.total_usage(tracker, context.layout, signal)
        used = (reading.capacity or 0) - reading.available
        details = structs.replace(details, used=used, unattributed=max(0, used - attributed))
    return details


def _describe_forecast(signal: str, growth: DiskGrowth, outlook: DiskForecast) -> str | None:
    """Return why the disk is not expected to fill, or None if it is."""
    left = format_with_unit(signal, growth.left)
    bound = "it is within its earlier peak, which fits in"
    if growth.truncated:
        bound = "its log will be truncated before it takes"
    return {
        DiskForecast.ENDED: "the growth has ended",
        DiskForecast.BOUNDED: f"{bound} the remaining {left}",
        DiskForecast.SLOW: f"the remaining {left} will last more than a day",
        DiskForecast.UNCONFIRMED: f"this may be a burst that fits in the remaining {left}",
    }.get(outlook)
