"""Serve memory by workload: the evictor's saved history, continued by the gateway's own records.

After a restart of only the gateway, the preceding minutes are missing until the evictor next saves.
`profile: kubelet` saves no history, so its records begin with the gateway's first sample.
"""

import asyncio
import math
import time
from collections.abc import Collection
from pathlib import Path

import structlog

from evictd.client import Cache
from evictd.core.errors import HostError
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.usage import history as usage_history
from evictd.core.usage.history import OUTSIDE, UsageHistory
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import OWN_COMPONENTS
from evictd.interfaces.gateway.models import Usage, UsageQuery, WorkloadUsage
from evictd.interfaces.gateway.routing import NODE_PATH, Call, Route, field_errors
from evictd.interfaces.gateway.usage_recorder import WORKLOADS_MAX
from evictd.interfaces.gateway.usage_steps import (
    SteppedHistory,
    build_grid,
    list_end_times,
    read_peaks,
)
from evictd.interfaces.operations.name_lookup import (
    find_one,
    list_known_pods,
    list_stopped_pods,
    resolve_name,
)
from evictd.interfaces.views.reports.history import find_journal
from evictd.interfaces.views.resources.usage_trend import find_usage_trend
from evictd.system import storage
from evictd.system.concurrency import in_thread
from evictd_schemas import topics

PERIOD_SECONDS_MIN = 3600
"""A requested period is shortened to the time on record, but not to less than this."""
STEPS_MAX = 240
VALUES_MAX = 24_000
"""Bounds a response. With more than 100 workloads, each has fewer and longer steps."""
SLICE_SECONDS = 0.001
"""How long to work before letting other tasks run."""
RECHECK_SECONDS = 10.0
READ_TIMEOUT_SECONDS = 2.0

log = structlog.get_logger(__name__)


class _SavedHistory:
    """The evictor's file, read on demand and by at most one thread, even if the disk hangs."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._history = UsageHistory()
        self._version: object = None
        self._task: asyncio.Task[None] | None = None
        self._recheck_seconds = 0.0

    async def read(self) -> UsageHistory:
        if self._task is None or (self._task.done() and time.monotonic() >= self._recheck_seconds):
            self._recheck_seconds = time.monotonic() + RECHECK_SECONDS
            self._task = asyncio.create_task(self._refresh())
        await asyncio.wait([self._task], timeout=READ_TIMEOUT_SECONDS)
        return self._history

    async def _refresh(self) -> None:
        try:
            await in_thread(self._load_if_changed)
        except FileNotFoundError:
            pass
        except (OSError, ValueError, HostError) as error:
            log.warning("failed to read the evictor's usage history", problem=str(error))

    def _load_if_changed(self) -> None:
        file = storage.locate(self._file)
        status = file.stat()
        if (version := (status.st_ino, status.st_ctime_ns)) != self._version:
            self._version = version
            histories = usage_history.decode(file.read_bytes())
            self._history = histories.get(MEMORY_AVAILABLE, UsageHistory())


class UsageApi:
    """The usage endpoint. It builds one response at a time, in slices."""

    def __init__(self, state_directory: Path) -> None:
        journal = find_journal(state_directory, topics.Role.EVICTOR)
        self._saved = _SavedHistory(journal.with_name(usage_history.FILE_NAME))
        self._building = asyncio.Lock()
        self.route = Route("GET", f"{NODE_PATH}/usage", self.get_usage, Usage, query=UsageQuery)

    async def get_usage(self, call: Call) -> Usage:
        """Return the memory of a node's workloads over up to 14 days, with suspected leaks."""
        saved = await self._saved.read() if call.node == call.state.local_node else UsageHistory()
        async with self._building:
            return await _build_usage(call, saved)


def _resolve_workload(cache: Cache, text: str, recorded: Collection[str]) -> str:
    """Return the `namespace/name` that `text` selects. Raises `NotFoundError`.

    A full name is never an error, since a past eviction's workload may have no history left.
    """
    if text in recorded:
        return text
    text = resolve_name(cache, text)
    if "/" in text:
        return text
    pods = [pod for _, pod in (*list_stopped_pods(cache), *list_known_pods(cache))]
    known = {qualified_name(pod): (pod.name, pod.uid) for pod in pods}
    if not any(text in names for names in known.values()):
        known = {name: (name.partition("/")[2], "") for name in sorted({*known, *recorded})}
    return find_one("workload", text, known, lambda name: (name, *known[name]))


def _find_former_stack(ended: Collection[str]) -> set[str]:
    """Return those of the `ended` workloads that were part of evictd's own Compose project.

    They remain in the history after evictd has moved, for example to the single container. The
    project is recognized by the names of its services.
    """
    projects = {name.partition("/")[0] for name in ended if name.endswith(("/evictor", "/evictd"))}
    stacks = {project for project in projects if f"{project}/bus" in ended}
    return {name for name in ended if name.partition("/")[0] in stacks}


async def _build_usage(call: Call, saved: UsageHistory) -> Usage:
    node, query = call.node, call.query
    recent, decision = call.state.usage.read(node), call.state.cache.get(topics.DECISION, node)
    leaks = {
        qualified_name(leak.pod): leak
        for leak in (() if decision is None else decision.leaks)
        if leak.signal == MEMORY_AVAILABLE
    }
    observation = call.state.cache.select(node).get(topics.OBSERVATION, node)
    pods = () if observation is None else observation.pods or ()
    own = {qualified_name(pod) for pod in pods if pod.managed_by in OWN_COMPONENTS}
    starts = dict(sorted((qualified_name(pod), pod.start_time) for pod in pods if pod.start_time))
    names = {*saved.series, *recent.series} - {OUTSIDE}
    own |= _find_former_stack(names - set(map(qualified_name, pods)))
    if query.workload:
        with field_errors("workload"):
            names &= {_resolve_workload(call.state.cache.select(node), query.workload, names)}
    steps = min(STEPS_MAX, VALUES_MAX // max(1, min(len(names), WORKLOADS_MAX)))
    saved_start, recent_start = (
        min(list_end_times(item), default=math.inf) for item in (saved, recent)
    )
    since = min(saved_start, recent_start)

    # The steps of a period much longer than the records would hide all growth.
    now = time.time()
    seconds = min(query.seconds, math.ceil(max(PERIOD_SECONDS_MIN, now - since)))
    grid = build_grid(now, seconds, steps)
    histories = (SteppedHistory(saved, grid, until=recent_start), SteppedHistory(recent, grid))

    found: list[tuple[int, WorkloadUsage]] = []
    deadline = 0.0
    for name in sorted(names):
        if time.monotonic() >= deadline:
            await asyncio.sleep(0)
            deadline = time.monotonic() + SLICE_SECONDS
        values = read_peaks(histories, name)
        if peak := max(filter(None, values), default=0):
            series = (recent if recent.times else saved).series.get(name)
            latest = 0 if series is None else int(series.usage[-1])
            item = WorkloadUsage(
                workload=name,
                values=values,
                latest=latest,
                leak=leaks.get(name),
                part_of_evictd=name in own,
                trend=find_usage_trend(
                    values,
                    latest,
                    start_seconds=grid.start,
                    step_seconds=grid.step,
                    started=starts.get(name),
                ),
                start_time=starts.get(name),
            )
            found.append((peak, item))
    found.sort(key=lambda entry: -entry[0])
    return Usage(
        start=grid.start,
        step_seconds=grid.step,
        since=int(since) if math.isfinite(since) else None,
        source="evictor" if saved.times else "gateway",
        items=tuple(item for _, item in found[:WORKLOADS_MAX]),
        omitted=max(0, len(found) - WORKLOADS_MAX),
    )
