"""Record each workload's memory from the observations that the gateway receives.

The records have the evictor's measure and format (see `core/usage/history.py`), so they
continue its saved history. They take about 1.5 KiB per workload, which is too much for every node
of a fleet: besides the local node, only the most recently viewed nodes are recorded.
"""

import heapq
from array import array
from collections.abc import Iterable
from datetime import datetime

from evictd.core import structs
from evictd.core.bounded import drop_oldest
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.usage.history import (
    USAGE_MAX,
    Series,
    UsageHistory,
    append,
    drop_stopped,
    find_next_time,
)
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active, usage_of
from evictd_schemas import Moment, Pod

OTHER_NODES_MAX = 8
WORKLOADS_MAX = 600
"""Of more workloads than this, only the largest are recorded and served."""
INTERVAL_SECONDS = 5.0
"""Observations within this time share an interval, so that fast sampling adds little work."""


class _NodeRecord:
    """One node's history, and the peaks of the interval that is still open."""

    def __init__(self) -> None:
        self._history = UsageHistory()
        self._peaks: dict[str, float] = {}
        self._latest: datetime | None = None

    def add(self, now: datetime, pods: Iterable[Pod]) -> None:
        """Add a sample to the open interval. Calling `read` closes that interval."""
        if self._latest is not None and _is_new_interval(self._latest, now):
            self.read()
        for pod in filter(is_active, pods):
            if (usage := usage_of(pod, MEMORY_AVAILABLE)) is not None:
                name = qualified_name(pod)
                self._peaks[name] = min(max(usage, self._peaks.get(name, 0)), USAGE_MAX)
        self._latest = now
        closed = self._history.moment  # when the previous interval was closed
        if closed is None or _is_new_interval(closed.time, now) or len(self._peaks) > WORKLOADS_MAX:
            self.read()

    def read(self) -> UsageHistory:
        """Close the open interval, and return the history."""
        if self._latest is None:
            return self._history
        moment, earlier = Moment(time=self._latest), self._history.series
        names = heapq.nlargest(WORKLOADS_MAX, self._peaks, key=self._peaks.__getitem__)
        peaks = {name: self._peaks[name] for name in names}
        # A series without a UID counts as stopped. The name stands in for a running workload's UID.
        series = {name: structs.replace(item, uid=None) for name, item in earlier.items()}
        for name in peaks:
            usage = earlier[name].usage if name in earlier else array("f")
            series[name] = Series(uid=name, usage=usage, since_seconds=0)
        history = structs.replace(self._history, series=series)
        self._history = drop_stopped(
            append(history, moment, find_next_time(history, moment), peaks)
        )
        self._peaks, self._latest = {}, None
        return self._history


def _is_new_interval(start: datetime, now: datetime) -> bool:
    return abs((now - start).total_seconds()) >= INTERVAL_SECONDS


class UsageRecorder:
    """The records of the local node and of up to `OTHER_NODES_MAX` others."""

    def __init__(self, local_node: str) -> None:
        self._local_node = local_node
        self._local = _NodeRecord()
        self._others: dict[str, _NodeRecord] = {}

    def add(self, node: str, now: datetime, pods: Iterable[Pod]) -> None:
        """Record an observation's workloads, unless the node is not recorded."""
        if node == self._local_node:
            self._local.add(now, pods)
        elif node in self._others or len(self._others) < OTHER_NODES_MAX:
            self._others.setdefault(node, _NodeRecord()).add(now, pods)

    def read(self, node: str) -> UsageHistory:
        """Return a node's history, and record that node from now on.

        If too many nodes are recorded, the one that was read least recently is dropped.
        """
        if node == self._local_node:
            return self._local.read()
        self._others[node] = self._others.pop(node, _NodeRecord())
        drop_oldest(self._others, OTHER_NODES_MAX)
        return self._others[node].read()

    def forget(self, node: str) -> None:
        self._others.pop(node, None)
