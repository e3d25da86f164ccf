"""Describe workload disk usage, write rates and reclaim results.

All numbers come from observations and decisions, so the output matches what the evictor used.

An `Explanation` is the eviction ranking for one signal, with its reasons. Its `decline` is the loss
of free space between the last two disk usage scans. Its `spared` is true if a stop would free no
space, so that evictd stops only a workload that is still filling the disk.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Any

import msgspec

from evictd.core.signals.names import DISK_RESOURCES, NODEFS_AVAILABLE, resource_of
from evictd.core.signals.quantities import format_rounded, format_with_unit
from evictd.core.text.formatting import sanitize_text
from evictd.core.text.reclaim_descriptions import (
    advise_on_logs,
    format_kept,
    format_reclaimed,
    unit_of,
)
from evictd.interfaces.views.text.formatting import EMPTY_CELL, format_age, format_list
from evictd.rules.host.attribution.disk.growth import growth_of
from evictd.rules.host.disk.descriptions import describe_growth, format_rate, format_writes
from evictd.rules.host.selection.explanation import Explanation, NodeSnapshot
from evictd_schemas import DiskDecline, Pod, ReclaimOutcome, StepOutcome
from evictd_schemas.values.orders import DANGLING_IMAGES, UNUSED_IMAGES

WRITES_COLUMN = "WRITES"
USAGE_ERRORS_MAX = 3


def describe_pressure(snapshot: NodeSnapshot, explanation: Explanation) -> Iterator[str]:
    """Yield lines on the latest eviction decision, disk cleanup results and disk usage growth.

    Control characters are neutralized for terminal output.
    """
    yield from map(sanitize_text, _describe_pressure(snapshot, explanation))


def _describe_pressure(snapshot: NodeSnapshot, explanation: Explanation) -> Iterator[str]:
    decision, now = snapshot.state.decision, snapshot.now.utc
    if decision is not None and decision.signal == explanation.signal:
        action = "" if decision.action == "None" else f"{decision.action}: "
        yield f"decided {format_age(decision.time, now)} ago: {action}{decision.reason}"
    yield from _describe_reclaim(explanation, now)
    errors = Counter(entry.pod.disk_usage_error for entry in explanation.entries)
    del errors[None]
    if resource_of(explanation.signal) in DISK_RESOURCES:
        for error, count in errors.most_common(USAGE_ERRORS_MAX):
            affected = f"{count} of {len(explanation.entries)} workloads"
            yield f"disk usage is unknown or incomplete for {affected}: {error}"
    if explanation.spared:
        # If errors have prevented every measurement, a second scan would not help either.
        if not errors or explanation.decline or any(row.usage for row in explanation.ranking):
            yield _describe_loss(explanation.signal, explanation.decline)
        yield ("stopping a workload frees no space, so only workloads filling the disk are stopped")


def format_write_rate(explanation: Explanation, uid: str) -> str:
    """Format how fast a workload consumes disk bytes or inodes, or `-` if that is unknown."""
    growth = growth_of(explanation.decline, uid)
    return EMPTY_CELL if growth is None else format_rate(explanation.signal, growth.per_second)


def describe_disk_growth(
    snapshot: NodeSnapshot, explanation: Explanation, uid: str
) -> Iterator[str]:
    """Yield how fast a workload fills each filesystem and how that affects its selection."""
    if explanation.spared:
        yield _explain_growth(explanation, uid)
    for decline in snapshot.state.disk.declines:
        growth = growth_of(decline, uid)
        if growth is not None and decline != explanation.decline:
            yield f"{decline.signal}: {format_writes(decline.signal, growth)}"


def format_write_rates(losses: Sequence[DiskDecline], uid: str) -> str:
    """Format the rates at which a workload consumes bytes and inodes on each filesystem."""
    return format_list(
        format_rate(decline.signal, growth.per_second)
        for decline in losses
        if (growth := growth_of(decline, uid)) is not None
    )


def format_disk_usage(pod: Pod) -> str:
    """Format the size of a workload's writable layer, logs and volumes from the latest disk scan.

    If they are not reported separately, show its total ephemeral storage, including volumes.
    """
    containers = () if pod.stats is None else pod.stats.containers
    layers = [item.rootfs.used_bytes for item in containers if item.rootfs is not None]
    logs = [item.logs.used_bytes for item in containers if item.logs is not None]
    mounted = [] if pod.stats is None else [item for item in pod.stats.volume if item.file_system]
    volumes = [item.used_bytes for item in mounted if not item.deleted]
    deleted = [item.used_bytes or None for item in mounted if item.deleted]
    total = None if pod.stats is None else pod.stats.ephemeral_storage
    text = format_list(
        f"{what} {format_rounded(NODEFS_AVAILABLE, sum(known))}"
        for what, sizes in (
            ("layer", layers),
            ("logs", logs),
            ("volumes", volumes),
            ("deleted files", deleted),
        )
        if (known := [size for size in sizes if size is not None])
    )
    if text != EMPTY_CELL or total is None or total.used_bytes is None:
        is_unknown = text == EMPTY_CELL and pod.disk_usage_error
        return f"unknown ({pod.disk_usage_error})" if is_unknown else text
    return f"total {format_rounded(NODEFS_AVAILABLE, total.used_bytes)}"


def build_disk_document(explanation: Explanation) -> dict[str, Any]:
    """Build the disk cleanup and disk usage growth fields of `evictd rank -o json`."""
    decline, outcome = explanation.decline, explanation.reclaimed
    return {
        "steps": list(explanation.steps),
        "reclaim": None if outcome is None else msgspec.to_builtins(outcome),
        "loss": None if decline is None else msgspec.to_builtins(decline),
    }


def _explain_growth(explanation: Explanation, uid: str) -> str:
    entry = explanation.entries[explanation.index_of(uid)]
    growth = growth_of(explanation.decline, uid)
    if growth is None and entry.pod.disk_usage_error and not entry.usage:
        return "its growth is unknown because its disk usage cannot be measured"
    if explanation.decline is None:
        return "its growth is unknown until its disk usage has been scanned twice"
    if growth is None:
        return "no growth detected on this filesystem"
    return describe_growth(explanation.decline, growth)


def _describe_loss(signal: str, decline: DiskDecline | None) -> str:
    if decline is None:
        return "write rates are unknown until disk usage has been scanned twice"
    if decline.lost <= 0:
        return f"disk usage did not grow in {decline.seconds:.0f} s"
    total, unknown = (
        format_with_unit(signal, part) for part in (decline.lost, decline.unattributed)
    )
    return f"disk usage grew by {total} in {decline.seconds:.0f} s, {unknown} of it unattributed"


def _describe_reclaim(explanation: Explanation, now: datetime) -> Iterator[str]:
    """Yield the disk cleanup steps that precede an eviction, with their latest results, if any."""
    outcome = explanation.reclaimed
    if outcome is None:
        if explanation.steps:
            yield f"reclaimed before evicting: {format_list(explanation.steps)}"
        return
    since = format_age(outcome.time, now)
    if outcome.error is not None:
        yield f"reclaimable space is unknown (checked {since} ago): {outcome.error}"
        return
    how = "reclaimable before evicting, as of" if outcome.dry_run else "reclaimed before evicting,"
    yield f"{how} {since} ago:"
    width = max((len(step.step) for step in outcome.steps), default=0)
    for step in outcome.steps:
        yield f"  {step.step.ljust(width)}  {_format_step(explanation.signal, outcome, step)}"
        for kept in step.kept:
            yield f"  {''.ljust(width)}  kept {format_kept(kept)}"
    images = (step for step in outcome.steps if step.step in (DANGLING_IMAGES, UNUSED_IMAGES))
    if sum(kept.count for step in images for kept in step.kept) > 1:
        yield "a shared layer counts once for each image; `evictd get disk` shows their real total"
    yield from advise_on_logs(outcome.steps)


def _format_step(signal: str, outcome: ReclaimOutcome, step: StepOutcome) -> str:
    """Format the amount that a reclaim step freed, the items it removed and any error."""
    omitted = step.taken_total - len(step.taken)
    names = (*step.taken, f"{omitted} more") if omitted > 0 else step.taken
    amount = format_reclaimed(step) if step.taken_total else "nothing"
    if not outcome.dry_run:
        amount = format_with_unit(signal, unit_of(signal)(step))
    text = f"{amount}: {', '.join(names)}" if names else amount
    if step.error is None:
        return text
    return f"{text}; {step.error}" if names else step.error
