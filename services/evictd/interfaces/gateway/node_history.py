"""Remember what the broker does not retain: past signals, evictions, reliefs and events.

A *relief* records how much memory or how many PIDs an eviction has freed. The *local* node is the
gateway's own, and only its history survives a restart of the gateway.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator
from datetime import datetime
from functools import partial
from pathlib import Path

import msgspec
import structlog

from evictd.app import event_log
from evictd.core import structs
from evictd.core.bounded import drop_oldest
from evictd.core.errors import EvictdError
from evictd.core.protocol.annotations import read_annotations
from evictd.core.text.plain_words import describe_interruption, growth_seconds, name_participants
from evictd.core.workload_rules.processes import find_process_workload
from evictd.framework.journal.store import read_history
from evictd.interfaces.gateway.models import (
    FinishedEviction,
    LastEviction,
    NodeEvent,
    ResponderResult,
)
from evictd.interfaces.gateway.signal_history import SignalHistory
from evictd.interfaces.views.reports import history
from evictd.interfaces.views.reports.eviction_counts import (
    LAST_DAY,
    EvictionCounts,
    classify_eviction,
    count_kinds,
    describe_counts,
)
from evictd.interfaces.views.reports.restart_outcomes import (
    PastStop,
    StartReport,
    attribute_starts,
    read_start,
)
from evictd.interfaces.views.resources.evictions import RESTARTED, describe_outcome, end_time
from evictd.rules.eviction_requests.conditions import is_condition_true
from evictd.rules.eviction_requests.events import last_started_responder, was_oom_killed
from evictd.rules.eviction_requests.outcomes import WarningKind, is_restarting, list_warnings
from evictd.system.concurrency import in_thread
from evictd.system.storage.snapshot_file import SnapshotFile
from evictd_schemas import Event, Eviction, Relief, topics
from evictd_schemas.events import read_data
from evictd_schemas.events.definition import event_title, find_definition
from evictd_schemas.values.eviction import RequestConditionType

LOCAL_ITEMS_MAX, REMOTE_ITEMS_MAX = 500, 50
"""How many evictions, and how many events, are kept for the local node and for each other one."""
EVENT_BYTES_MAX = 16 << 10
REASON_CHARACTERS_MAX = 1_000
MESSAGE_CHARACTERS_MAX = 300
SIGNALS_FILE = "gateway-signals.msgpack"
RELIEFS_FILE = "gateway-reliefs.json"
SAVE_SECONDS = 600.0
"""How often the local node's signals and reliefs are saved; rarely, to spare SD cards."""

log = structlog.get_logger(__name__)


class NodeHistory:
    """The recent past of one node. Events stay encoded, which takes less memory."""

    def __init__(self, node: str, items_max: int) -> None:
        self._node = node
        self._items_max = items_max
        self._evictions: dict[str, FinishedEviction] = {}
        self._events: dict[str, bytes] = {}
        self._reliefs: dict[str, Relief] = {}
        self._starts: dict[str, StartReport] = {}
        self.signals = SignalHistory()
        self.last_eviction: LastEviction | None = None
        self.evicted_uids: set[str] = set()
        """The workloads that were evicted after the latest observation, which still lists them."""

    def add_eviction(self, eviction: Eviction) -> None:
        """Record an Eviction if it has finished."""
        if (ended := end_time(eviction.status)) is None:
            return
        reason, pod = eviction.status.reason, eviction.spec.target.pod
        cause = read_annotations(reason).cause or None
        row = FinishedEviction(
            uid=eviction.metadata.uid,
            time=ended,
            workload=history.qualified_target(eviction),
            outcome=history.format_outcome(eviction),
            signal=None if reason is None else reason.signal,
            why=history.format_reason(eviction)[:REASON_CHARACTERS_MAX],
            requesters=history.list_requesters(eviction),
            responder=last_started_responder(eviction),
            duration_seconds=history.duration_seconds(eviction),
            workload_uid=None if pod is None else pod.uid,
            restarted=is_restarting(eviction.status),
            warnings=tuple(
                item.summary
                for item in list_warnings(eviction.status)
                if item.kind is not WarningKind.OOM_KILLED
            ),
            oom_killed=was_oom_killed(eviction),
            cause=cause[:MESSAGE_CHARACTERS_MAX] if cause else None,
            responders=tuple(_list_responders(eviction)),
            result=describe_outcome(eviction),
            requested_by=name_participants(history.list_requesters(eviction)),
            growth_seconds=growth_seconds(reason),
            is_process=find_process_workload(eviction) is not None,
            kind=classify_eviction(eviction),
        )
        # Keep the first version with this outcome. Later ones list fewer requesters, because each
        # requester clears its finished request.
        if row.uid not in self._evictions or self._evictions[row.uid].outcome != row.outcome:
            self._store(self._evictions, row.uid, row)
            is_evicted = is_condition_true(
                eviction.status.conditions, RequestConditionType.TARGET_EVICTED
            )
            if pod is not None and is_evicted and len(self.evicted_uids) < self._items_max:
                self.evicted_uids.add(pod.uid)
            is_latest = self.last_eviction is None or self.last_eviction.time <= ended
            if is_latest and row.outcome == "Evicted" and not row.is_process:
                self.last_eviction = LastEviction(workload=row.workload, time=ended)

    def add_reliefs(self, reliefs: Iterable[Relief]) -> None:
        """Record what evictions freed. A Decision lists that only for a short time."""
        for relief in reliefs:
            self._store(self._reliefs, relief.pod.uid, relief)

    def encode_reliefs(self) -> bytes | None:
        """Return the reliefs as JSON, or None if there are none, so that no file is written."""
        return msgspec.json.encode(list(self._reliefs.values())) if self._reliefs else None

    def restore_signals(self, signals: SignalHistory) -> None:
        self.signals = signals

    def add_event(self, topic: str, event: Event) -> bool:
        """Record an event, and return False if it repeats a recent one."""
        if event.id in self._events:
            return False
        if report := read_start(event):
            self._store(self._starts, event.id, report)
        encoded = msgspec.json.encode(build_node_event(self._node, topic, event))
        if len(encoded) <= EVENT_BYTES_MAX:
            self._store(self._events, event.id, encoded)
        return True

    def list_evictions(self, limit: int) -> tuple[FinishedEviction, ...]:
        """Return the newest finished evictions, oldest first, with relief and restart result."""
        rows = self._evictions.values()
        stops = [
            PastStop(row.uid, row.workload, row.time, row.restarted) for row in rows if row.kind
        ]
        # By Eviction UID, how each restart failed. A successful one maps to "".
        failures = attribute_starts(stops, self._starts.values())
        return tuple(
            structs.replace(
                row,
                relief=self._reliefs.get(row.workload_uid or ""),
                result=RESTARTED if row.uid in failures else row.result,
                restart_failure=failures.get(row.uid, ""),
            )
            if row.outcome == "Evicted"
            else row
            for row in sorted(rows, key=lambda row: row.time)[-limit:]
        )

    def count_last_day(self, now: datetime) -> EvictionCounts:
        return count_kinds(row.kind for row in self._list_last_day(now))

    def describe_last_day(self, now: datetime) -> tuple[str, ...]:
        """Put the counts into words, as a lower bound if older evictions have been dropped."""
        is_partial = len(self._list_last_day(now)) >= self._items_max
        first, *others = describe_counts(self.count_last_day(now))
        return (f"At least {first}" if is_partial else first, *others)

    def _list_last_day(self, now: datetime) -> list[FinishedEviction]:
        return [row for row in self._evictions.values() if row.time >= now - LAST_DAY]

    def list_events(self, limit: int) -> tuple[NodeEvent, ...]:
        newest = list(self._events.values())[-limit:]
        return tuple(msgspec.json.decode(encoded, type=NodeEvent) for encoded in newest)

    def _store[T](self, items: dict[str, T], key: str, item: T) -> None:
        items[key] = item
        drop_oldest(items, self._items_max)


def build_node_event(node: str, topic: str, event: Event) -> NodeEvent:
    reason = topic.rpartition("/")[2]
    definition = find_definition(reason)
    return NodeEvent(
        node=node,
        topic=topic,
        event=event,
        title=event_title(reason, is_restart=read_data(event).is_restart),
        shows_pressure=definition.shows_pressure,
        ends_stop=definition.ends_stop,
    )


def _list_responders(eviction: Eviction) -> Iterator[ResponderResult]:
    states = {entry.name: entry.state for entry in eviction.status.target_responders}
    for entry in eviction.status.responders:
        if entry.start_time is not None or entry.interrupted_reason:
            interruption = describe_interruption(entry.interrupted_reason or "")
            message = "; ".join(filter(None, (entry.message, interruption)))
            yield ResponderResult(
                name=entry.name,
                state=states.get(entry.name, ""),
                failed=entry.failed,
                message=message[:MESSAGE_CHARACTERS_MAX],
            )


async def load_snapshots(
    local: NodeHistory, state_directory: Path
) -> list[Callable[[], Awaitable[None]]]:
    """Add the saved signals and reliefs to `local`. Return the tasks that keep saving them."""
    decode = partial(msgspec.json.decode, type=list[Relief])
    signals = SnapshotFile(state_directory / SIGNALS_FILE, bytes, SignalHistory.decode, in_thread)
    reliefs = SnapshotFile(state_directory / RELIEFS_FILE, bytes, decode, in_thread)
    await signals.load(local.restore_signals)
    await reliefs.load(local.add_reliefs)
    return [
        partial(signals.keep, local.restore_signals, lambda: local.signals.encode(), SAVE_SECONDS),  # noqa: PLW0108 - a late read replaces `signals`
        partial(reliefs.keep, local.add_reliefs, local.encode_reliefs, SAVE_SECONDS),
    ]


def load_local_history(node: str, state_directory: Path) -> NodeHistory:
    """Read the controller's events and evictions, skipping unreadable files. Blocking."""
    loaded = NodeHistory(node, LOCAL_ITEMS_MAX)
    journal = history.find_journal(state_directory, topics.Role.CONTROLLER)
    try:
        for entry in event_log.read_records(
            journal.with_name(event_log.CURRENT), event_log.LoggedEvent
        ):
            if entry.topic.startswith(f"{topics.ROOT}/{node}/"):
                loaded.add_event(entry.topic, entry.event)
        if history.is_readable(journal):
            for eviction in reversed(read_history(journal, limit=LOCAL_ITEMS_MAX)):
                if eviction.status.node == node:
                    loaded.add_eviction(eviction)
    except EvictdError as error:
        log.warning("failed to read the eviction history", problem=str(error))
    loaded.evicted_uids.clear()
    return loaded
