"""Record pressure conditions, evictd's responses and kernel OOM kills for `evictd report`.

Conditions come from the retained Pressure message rather than from events, so that a change during
a restart is not missed. Victims in `observe` mode also come from the Decision, since those
that exceed their own storage limit have no event.

Each kind of record has its own file, so neither a container that the kernel kills in a loop nor a
demo node can displace this host's episodes.

A finding is an informational entry, such as "would evict", which is logged once per period of
pressure. An offender is a workload that an event names together with advice on limiting it.
"""

from collections.abc import Hashable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

import anyio
import msgspec
from msgspec import Struct

from evictd.app.event_log import RotatingLog, read_records, rotated_path
from evictd.bus import Delivery, RetainedSnapshot
from evictd.core import structs
from evictd.core.bounded import store_recent
from evictd.core.signals.names import condition_of
from evictd.core.time import in_utc
from evictd.core.workloads.names import qualified_name
from evictd.system.concurrency import DECODE_ERRORS
from evictd_schemas import Decision, Event, Pressure, topics
from evictd_schemas.common import Timestamp
from evictd_schemas.events import read_data
from evictd_schemas.events.cleanups import CleanupEvent, ReclaimFinished
from evictd_schemas.events.definition import EventData, ReportRole, SignalEvent, find_definition
from evictd_schemas.events.evictions import EvictionRequested, EvictionResult
from evictd_schemas.events.kernel import SystemOOM
from evictd_schemas.events.offender import Offender
from evictd_schemas.events.pressure import ThresholdEvent, WouldEvict
from evictd_schemas.events.warnings import DiskFilling
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import ConditionStatus
from evictd_schemas.values.pressure import ConditionType

CONDITIONS, ACTIONS, OOM_KILLS, OTHER_NODES = FILES = tuple(
    f"report-{name}.jsonl" for name in ("conditions", "actions", "oom-kills", "other-nodes")
)
MESSAGE_LENGTH_MAX = 1_000
OFFENDERS_MAX = 20
CONDITIONS_MAX = 10_000
"""Number of node conditions whose status is kept in memory."""
FINDINGS_MAX = 100
"""Number of distinct informational entries, such as "would evict", logged per period of
pressure.
"""

REMOVED = "Removed"
"""The status that is logged for the conditions of a node whose Pressure message was deleted."""


class ConditionChange(Struct, frozen=True, kw_only=True, rename="camel", tag=True):
    """A log entry for a change in a node condition such as MemoryPressure.

    `initial` marks the first status seen after evictd started.
    """

    time: Timestamp
    node: str
    condition: str
    status: str
    message: str = ""
    initial: bool = False


class Activity(Struct, frozen=True, kw_only=True, rename="camel", tag=True):
    """A log entry for an eviction, restore, disk cleanup, kernel OOM kill, warning or dry run."""

    time: Timestamp
    node: str
    reason: str
    message: str
    workloads: tuple[str, ...] = ()
    signal: str | None = None
    hard: bool | None = None
    freed_bytes: int = 0
    killed: int = 0
    at_own_limit: bool = False
    offenders: tuple[Offender, ...] = ()
    restarting: bool = False

    @property
    def definition(self) -> type[EventData]:
        """The class of the event that this entry records."""
        return find_definition(self.reason)

    @property
    def condition(self) -> str | None:
        """The node condition that this entry relates to, such as MemoryPressure.

        None if the cause was a workload exceeding its own storage or memory limit.
        """
        if self.at_own_limit:
            return None
        if self.definition is SystemOOM:
            return ConditionType.MEMORY
        return condition_of(self.signal or "")

    @property
    def finding(self) -> Hashable | None:
        """A key for deduplicating repeated informational log entries, such as "would evict".

        None for actual evictions, cleanups, OOM kills, loops and reached limits: all are logged.
        """
        is_action = self.definition.report_role in (ReportRole.ACTION, ReportRole.OUTCOME)
        has_truncated = self.definition is ReclaimFinished and bool(self.offenders)
        if is_action or self.freed_bytes or has_truncated or self.at_own_limit:
            return None
        return self.reason, self.signal, self.hard, self.workloads


type Record = ConditionChange | Activity


class _DecisionOutline(Struct, frozen=True):
    """A Decision without its ranking, which would take long to decode during an eviction."""

    mode: str
    action: str


class _ConditionState(Struct):
    status: str | None = None
    findings: set[Hashable] = set()


class PressureLog:
    """Logs node pressure changes, evictions and OOM kills to disk for `evictd report`.

    `scope` is the name of the node to record, or `+` for all nodes.
    """

    def __init__(self, directory: Path, local_node: str, scope: str) -> None:
        self.filters: Sequence[str] = tuple(
            f"{topics.ROOT}/{scope}/{suffix}" for suffix in ("pressure", "decision", "events/+/+")
        )
        self._local_node = local_node
        self._logs = {name: RotatingLog(directory / name) for name in FILES}
        self._conditions: dict[tuple[str, str | None], _ConditionState] = {}

    def deliver(self, delivery: Delivery) -> None:
        parsed_topic, payload = topics.parse(delivery.topic), delivery.payload
        if parsed_topic is None:
            return
        with suppress(*DECODE_ERRORS):
            if parsed_topic.kind is topics.PRESSURE and not payload:
                self._record_removal(parsed_topic.node)
            elif parsed_topic.kind is topics.PRESSURE:
                self._record_pressure(
                    parsed_topic.node, msgspec.json.decode(payload, type=Pressure)
                )
            elif parsed_topic.kind is topics.DECISION:
                self._record_decision(parsed_topic.node, payload)
            else:
                self._record_event(parsed_topic.node, msgspec.json.decode(payload, type=Event))

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Do nothing: each retained message is already logged."""

    async def run(self) -> None:
        """Write queued pressure and eviction entries to their log files until cancelled."""
        async with anyio.create_task_group() as tasks:
            for log in self._logs.values():
                tasks.start_soon(log.run)

    async def flush(self) -> None:
        for log in self._logs.values():
            await log.flush()

    def _record_pressure(self, node: str, pressure: Pressure) -> None:
        for condition in pressure.conditions:
            state = self._state_of(node, condition.type)
            if state.status == condition.status:
                continue
            initial = state.status is None
            state.status = condition.status
            state.findings.clear()
            change = ConditionChange(
                time=min(pressure.time, condition.last_transition_time)
                if initial
                else pressure.time,
                node=node,
                condition=condition.type,
                status=condition.status,
                message=condition.message,
                initial=initial,
            )
            self._append(CONDITIONS, change)

    def _record_removal(self, node: str) -> None:
        for condition in ConditionType:
            state = self._conditions.pop((node, condition), None)
            if state is not None and state.status != ConditionStatus.FALSE:
                time = datetime.now(UTC)
                change = ConditionChange(time=time, node=node, condition=condition, status=REMOVED)
                self._append(CONDITIONS, change)

    def _record_decision(self, node: str, payload: bytes) -> None:
        outline = msgspec.json.decode(payload, type=_DecisionOutline)
        if outline.mode != Mode.OBSERVE or outline.action != "Evict":
            return
        decision = msgspec.json.decode(payload, type=Decision)
        victims = (qualified_name(row.pod) for row in decision.ranking if row.verdict == "Victim")
        if decision.shortfall and decision.shortfall.process:
            return  # The ranking has no victim, and the `WouldEvict` event names the process.
        self._record_activity(
            Activity(
                time=decision.time,
                node=node,
                reason=WouldEvict.reason,
                message=decision.reason,
                workloads=tuple(victims),
                signal=decision.signal,
                hard=decision.hard,
            )
        )

    def _record_event(self, node: str, event: Event) -> None:
        if (activity := _build_activity(node, event)) is not None:
            self._record_activity(activity)

    def _record_activity(self, activity: Activity) -> None:
        # Some events are never repetitions: a disk can fill again while its condition is unchanged.
        if (finding := activity.finding) is not None and not activity.definition.is_always_news:
            findings = self._state_of(activity.node, activity.condition).findings
            if finding in findings or len(findings) >= FINDINGS_MAX:
                return
            findings.add(finding)
        self._append(OOM_KILLS if activity.definition is SystemOOM else ACTIONS, activity)

    def _state_of(self, node: str, condition: str | None) -> _ConditionState:
        """Return a node condition's last status and logged entries from a bounded LRU cache."""
        state = self._conditions.get((node, condition)) or _ConditionState()
        store_recent(self._conditions, (node, condition), state, CONDITIONS_MAX)
        return state

    def _append(self, file: str, record: Record) -> None:
        message = record.message[:MESSAGE_LENGTH_MAX]
        log = self._logs[file if record.node == self._local_node else OTHER_NODES]
        log.append(structs.replace(record, time=in_utc(record.time), message=message))


def _build_activity(node: str, event: Event) -> Activity | None:
    """Return the log entry for an event, or None if the report does not list it."""
    data = read_data(event)
    if not (data.reason and data.is_in_report):
        return None
    offenders = data.offenders[:OFFENDERS_MAX]
    activity = Activity(
        time=event.time,
        node=node,
        reason=data.reason,
        message=data.message,
        workloads=(event.subject,) if event.subject else (),
        signal=data.signal if isinstance(data, SignalEvent) else None,
        at_own_limit=any(item.at_limit for item in offenders),
        offenders=offenders,
        restarting=data.is_restart,
    )
    match data:
        case EvictionRequested(dry_run=True):
            return structs.replace(activity, reason=WouldEvict.reason)
        case EvictionResult(dry_run=True) if event.subject:
            return None  # The outcome of a dry-run eviction adds nothing to its request.
        case ThresholdEvent():
            return structs.replace(activity, hard=data.hard)
        case CleanupEvent():
            return structs.replace(activity, freed_bytes=data.freed_bytes or 0)
        case DiskFilling():
            workloads = activity.workloads or tuple(map(qualified_name, data.victims))
            return structs.replace(activity, workloads=workloads, hard=data.hard or None)
        case SystemOOM():
            workloads = activity.workloads or tuple(map(qualified_name, data.victims))
            return structs.replace(
                activity, workloads=workloads, killed=data.killed, at_own_limit=data.is_at_own_limit
            )
    return activity


def read_pressure_log(directory: Path, node: str | None) -> tuple[list[Record], datetime | None]:
    """Read the logged pressure changes, evictions and OOM kills of `node`, or of all nodes if None.

    Also returns the time from which the log is complete despite rotation, or None if it is empty.
    Blocking. Raises `HostError` for an unreadable file.
    """
    records: list[Record] = []
    cutoffs = []
    for name in FILES:
        stored: list[Record] = [*read_records(directory / name, Record)]  # type: ignore[arg-type]  # msgspec accepts unions
        selected = [record for record in dict.fromkeys(stored) if node in (None, record.node)]
        if selected and rotated_path(directory / name).exists():
            cutoffs.append(stored[0].time)
        records += selected
    if not records:
        return records, None
    # A rotated file may have lost whatever preceded its first record.
    oldest = min(record.time for record in records)
    return records, max([oldest, *cutoffs])
