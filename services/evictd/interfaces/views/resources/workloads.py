"""Table rows for running and stopped workloads, and descriptions of restores and holds.

A *restore* starts a workload that evictd has stopped, and a *hold* is an operator's pause of
evictions and restores. A `Stopped` record describes each workload that awaits a restore.
"""

from collections.abc import Container, Iterator
from dataclasses import replace
from datetime import datetime
from pathlib import Path

import msgspec

from evictd.app import hold_file
from evictd.client import Cache, CacheEntry
from evictd.core.errors import HostError
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.workload_rules.classification import is_restarted_as_cause
from evictd.core.workload_rules.restart_level import describe_stop_signal
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import MEMORY, is_active
from evictd.core.workloads.policy import is_restored_automatically
from evictd.interfaces.views.disk.usage import WRITES_COLUMN, format_disk_usage, format_write_rates
from evictd.interfaces.views.resources.demo_nodes import SIMULATED_STOP, find_simulated_stops
from evictd.interfaces.views.resources.evictions import build_message_document, end_time
from evictd.interfaces.views.text.formatting import (
    EMPTY_CELL,
    Item,
    ResourceTable,
    format_age,
    format_deadline,
    format_list,
    format_optional_reading,
)
from evictd_schemas import (
    Decision,
    Number,
    OperatorCommand,
    PendingRestore,
    Pod,
    RankedPod,
    Stopped,
    topics,
)
from evictd_schemas.values.decision import VerdictCode

RESTORE_AUTOMATIC, RESTORE_MANUAL = "when there is enough headroom", "only manually"
"""Descriptions of when a stopped workload restarts, with and without automatic restore."""


def is_restored_manually(stopped: Stopped) -> bool:
    return not is_restored_automatically(stopped)


def describe_restore(stopped: Stopped, state: PendingRestore | None, now: datetime) -> str:
    """Describe when a stopped workload will be restored.

    evictd restores automatically only if restarting would not immediately bring the pressure back.
    `state` comes from the evictor and is ignored if it refers to another UID.
    """
    if state is not None and state.pod.uid != stopped.uid:
        state = None
    wait = f" ({stopped.wait.message})" if stopped.wait else ""
    if is_restored_manually(stopped):
        failure = f" (its start failed: {stopped.start_error})" if stopped.start_error else ""
        return RESTORE_MANUAL + (failure or wait)
    if wait:
        return f"later{wait}"
    retry_time = max(
        (time for time in (stopped.next_try_time, state and state.next_try_time) if time),
        default=None,
    )
    suffix = (
        f", after {state.stop_count} evictions"
        if state is not None and state.stop_count > 1
        else ""
    )
    if retry_time is not None and retry_time > now:
        why = f" ({state.obstacle or state.why})" if state is not None and state.why else ""
        return f"{format_deadline(retry_time, now)} at the earliest{suffix}{why}"
    if state is None:
        return RESTORE_AUTOMATIC
    return f"later{suffix} ({state.why})" if state.why else f"immediately{suffix}"


def read_file_holds(state_directory: Path, now: datetime) -> tuple[OperatorCommand, ...]:
    """Return the holds in the local hold file, or none if it is unreadable."""
    path = hold_file.locate(state_directory)
    try:
        return () if path is None else hold_file.read_holds(path, now)
    except HostError:
        return ()


def list_workloads(cache: Cache, now: datetime) -> Iterator[Item]:
    """Yield a row for each observed workload and each workload stopped by evictd."""
    for cached in cache.objects(topics.OBSERVATION):
        node = cached.parsed_topic.node
        decision = cache.get(topics.DECISION, node)
        evicting = find_evicting_uids(cache, node)
        simulated = find_simulated_stops(cache, node)
        seen = set()
        stopped_uids = {item.message.uid for item in cache.objects(topics.STOPPED, node)}
        for pod in cached.message.pods or ():
            if not is_active(pod) and pod.uid in stopped_uids:
                continue
            seen.add(qualified_name(pod))
            item = _build_workload_item(node, pod, decision, evicting, now)
            yield _mark_simulated_stop(item) if pod.uid in simulated else item
        for stopped in cache.objects(topics.STOPPED, node):
            if stopped.parsed_topic.namespaced_name not in seen:
                yield _build_stopped_item(stopped, now)


def find_evicting_uids(cache: Cache, node: str) -> frozenset[str]:
    """Return the UIDs of a node's workloads that are being evicted, excluding dry runs."""
    return frozenset(
        cached.message.spec.target.pod.uid
        for cached in cache.objects(topics.EVICTION, node)
        if cached.message.spec.target.pod is not None
        and end_time(cached.message.status) is None
        and not cached.message.status.dry_run
    )


def _build_workload_item(
    node: str, pod: Pod, decision: Decision | None, evicting: frozenset[str], now: datetime
) -> Item:
    ranking, losses = ((), ()) if decision is None else (decision.ranking, decision.losses)
    row = next((row for row in ranking if row.pod.uid == pod.uid), None)
    return Item(
        name=qualified_name(pod),
        cells=(
            node,
            qualified_name(pod),
            describe_workload_state(pod, evicting),
            str(pod.priority or 0),
            format_optional_reading(MEMORY_AVAILABLE, memory_used(pod)),
            format_optional_reading(MEMORY_AVAILABLE, pod.requests.get(MEMORY)),
            format_verdict(pod, row),
            format_age(pod.start_time, now),
        ),
        wide=(
            pod.runtime or EMPTY_CELL,
            pod.restore,
            format_list(item.name for item in pod.eviction_responders),
            format_disk_usage(pod),
            format_write_rates(losses, pod.uid),
            EMPTY_CELL if row is None else row.why,
            pod.uid,
        ),
        document={"node": node, **msgspec.to_builtins(pod)},
    )


def _mark_simulated_stop(item: Item) -> Item:
    node, name, _state, *others = item.cells
    cells = (node, name, SIMULATED_STOP, *others)
    return replace(item, cells=cells, document={**item.document, "stopped": True})


def memory_used(pod: Pod) -> Number | None:
    """Return a workload's working set in bytes, falling back to total usage; None if unknown."""
    memory = pod.stats.memory if pod.stats is not None else None
    return None if memory is None else memory.working_set_bytes or memory.usage_bytes


def format_verdict(pod: Pod, row: RankedPod | None) -> str:
    """Return a workload's eviction eligibility for display, such as `Candidate` or `Protected`.

    Uses the latest eviction ranking, or the workload's own flags if it was not ranked.
    """
    if row is not None and row.code == VerdictCode.ONLY_AS_CAUSE:
        return "Only as cause"
    if row is not None and row.code == VerdictCode.AUTOMATIC:
        return "Automatic"
    if row is not None:
        return "Not opted in" if row.code == VerdictCode.NOT_OPTED_IN else row.verdict
    if pod.critical:
        return "Critical"
    if is_restarted_as_cause(pod):
        return "Only as cause"
    return "Protected" if pod.protected else EMPTY_CELL


def _build_stopped_item(cached: CacheEntry[Stopped], now: datetime) -> Item:
    message, name = cached.message, cached.parsed_topic.namespaced_name
    return Item(
        name=name,
        cells=(
            cached.parsed_topic.node,
            name,
            "Stopped by evictd",
            EMPTY_CELL,
            EMPTY_CELL,
            EMPTY_CELL,
            EMPTY_CELL,
            format_age(message.time, now),
        ),
        wide=(
            EMPTY_CELL,
            message.restore,
            EMPTY_CELL,
            EMPTY_CELL,
            EMPTY_CELL,
            describe_stop_signal(message.signal) if message.signal else EMPTY_CELL,
            message.uid,
        ),
        document=build_message_document(cached, stopped=True),
    )


WORKLOADS = ResourceTable(
    columns=("NODE", "WORKLOAD", "STATE", "PRIORITY", "MEMORY", "REQUEST", "VERDICT", "AGE"),
    wide_columns=("RUNTIME", "RESTORE", "RESPONDERS", "DISK", WRITES_COLUMN, "WHY", "UID"),
    items=list_workloads,
)


def describe_workload_state(pod: Pod, evicting: Container[str]) -> str:
    """Return a workload's state in one word. `evicting` has the UIDs of running evictions."""
    if pod.uid in evicting:
        return "Leaving"
    return "Restarting" if pod.restarting else pod.phase
