"""Collect the results of a scenario and format them as a table or a JSON document."""

from collections.abc import Iterator, Sequence
from typing import Any, TypedDict, Unpack

import msgspec
from msgspec import Struct

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.protocol.grace import effective_grace_seconds
from evictd.core.signals.names import SIGNALS
from evictd.core.signals.quantities import Format, format_canonical, format_reading
from evictd.interfaces.simulation.pipeline import DecisionPipeline
from evictd.interfaces.simulation.pods import display_name
from evictd.interfaces.simulation.scenario import Scenario
from evictd.interfaces.views.text.formatting import DAY, EMPTY_CELL, HOUR, format_duration
from evictd.messages.observations import conditions_with_status
from evictd_schemas import Decision, Event, EvictionRequest, Number, Order, PodReference, Pressure
from evictd_schemas.events import read_data
from evictd_schemas.values.decision import Action, Verdict
from evictd_schemas.values.eviction import ConditionStatus, Intent, RequestType
from evictd_schemas.values.orders import OrderKind

COLUMNS_MAX = 5
"""Maximum number of signal columns in the table. JSON output includes all signals."""
INDENT = " " * 10


class RequestSummary(Struct, frozen=True, kw_only=True, rename="camel"):
    """An eviction request published or withdrawn during a scenario.

    `grace_seconds` is None if the pod's own grace period applies. A `hard` request skips
    responders, and a `dry_run` request stops nothing.
    """

    pod: str
    grace_seconds: int | None = None
    hard: bool = False
    dry_run: bool = False
    withdrawn: bool = False
    message: str = ""


class TimelineEntry(Struct, frozen=True, kw_only=True, rename="camel"):
    """One row of simulation output: a decision, or a step without one (`decision` is None).

    - `signals`: the available amounts, as the profile computes them.
    - `conditions`, `unknown`: the node conditions that are True and Unknown, respectively.
    - `reclaim`, `asked`, `happened`: the reclaim steps, eviction requests and event messages.
    - `orders`: those of `happened` that order a restore or a forget. Only the table uses them.
    - `cleanup_seconds`: how long the kubelet would wait for evicted pods to be cleaned up.
    - `admission`: whether the node would admit each of the scenario's `admissionPods`.
    - `notifiers`: for each memory threshold, the usage in bytes that triggers a cgroup v1
      notification.
    """

    seconds: float
    note: str = ""
    signals: dict[str, Number] = {}
    conditions: tuple[str, ...] = ()
    unknown: tuple[str, ...] = ()
    decision: Decision | None = None
    reclaim: tuple[str, ...] = ()
    asked: tuple[RequestSummary, ...] = ()
    happened: tuple[str, ...] = ()
    orders: tuple[str, ...] = ()
    cleanup_seconds: int | None = None
    admission: dict[str, bool] = {}
    notifiers: dict[str, int | None] = {}


class Annotations(TypedDict, total=False):
    """The fields of a `TimelineEntry` that are known only after its step."""

    note: str
    cleanup_seconds: int | None
    admission: dict[str, bool]
    notifiers: dict[str, int | None]


class Timeline:
    """Collects a scenario's output rows, buffering requests and events until the next row."""

    def __init__(self) -> None:
        self.entries: list[TimelineEntry] = []
        self._requests: list[RequestSummary] = []
        self._messages: list[str] = []
        self._orders: list[str] = []
        self._reclaim: tuple[str, ...] = ()
        self._event_ids: set[str] = set()

    @property
    def has_pending(self) -> bool:
        """Whether any requests, events or reclaim steps are waiting for an output row."""
        return bool(self._requests or self._messages or self._reclaim)

    def add_message(self, message: str) -> None:
        """Record a message about a simulated workload, such as its exit."""
        self._messages.append(message)

    def add_event(self, event: Event) -> None:
        """Record an event, deduplicating by ID as any subscriber would."""
        if event.id not in self._event_ids:
            self._event_ids.add(event.id)
            data = read_data(event)
            self._messages.append(f"{data.reason}: {data.message}")

    def add_order(self, order: Order) -> None:
        """Add an order to the output."""
        self._reclaim = order.steps
        if order.target is not None:
            action = "forget" if order.kind == OrderKind.FORGET else "restore"
            message = f"ordered to {action} {display_name(order.target)}"
            self._messages.append(message)
            self._orders.append(message)

    def add_request(self, pod: PodReference, request: EvictionRequest) -> None:
        """Record an eviction request or its withdrawal."""
        spec = request.spec
        summary = RequestSummary(
            pod=display_name(pod),
            grace_seconds=effective_grace_seconds(spec),
            hard=spec.type == RequestType.HARD,
            dry_run=spec.dry_run,
            withdrawn=spec.intent == Intent.WITHDRAWN,
            message="" if spec.reason is None else spec.reason.message,
        )
        self._requests.append(summary)

    def add_entry(
        self, seconds: float, pipeline: DecisionPipeline, decision: Decision | None
    ) -> None:
        """Append a row with the current readings and the buffered requests and events."""
        evaluated = pipeline.evaluator_state.evaluated
        readings = {} if evaluated is None else evaluated.signals
        self.entries.append(
            TimelineEntry(
                seconds=round(seconds, 3),
                signals={name: reading.available for name, reading in readings.items()},
                conditions=_conditions_with(pipeline.pressure, ConditionStatus.TRUE),
                unknown=_conditions_with(pipeline.pressure, ConditionStatus.UNKNOWN),
                decision=decision,
                reclaim=self._reclaim,
                asked=tuple(self._requests),
                happened=tuple(self._messages),
                orders=tuple(self._orders),
            )
        )
        self._requests, self._messages, self._orders = [], [], []
        self._reclaim = ()

    def flush(self) -> None:
        """Move the buffered requests and events to the last row."""
        last = self.entries[-1]
        self.entries[-1] = structs.replace(
            last,
            asked=(*last.asked, *self._requests),
            happened=(*last.happened, *self._messages),
            orders=(*last.orders, *self._orders),
        )
        self._requests, self._messages, self._orders = [], [], []

    def annotate(self, index: int, **fields: Unpack[Annotations]) -> None:
        """Update fields, such as the note, of the simulation output row at `index`."""
        self.entries[index] = structs.replace(self.entries[index], **fields)


def _conditions_with(pressure: Pressure | None, status: ConditionStatus) -> tuple[str, ...]:
    return () if pressure is None else conditions_with_status(pressure, status)


def format_table(
    scenario: Scenario, entries: Sequence[TimelineEntry], *, wide: bool = False
) -> str:
    """Format time, signals, conditions and decisions as a table. `wide` adds explanations."""
    names = select_columns(scenario.rules, entries)
    header = ["TIME", *names, "CONDITIONS", "DECISION"]
    rows = [header, *(_format_cells(names, entry) for entry in entries)]
    widths = [max(len(row[column]) for row in rows) for column in range(len(rows[0]))]
    lines = [scenario.title, ""] if scenario.title else []
    lines.append(_align_row(rows[0], widths))
    for entry, row in zip(entries, rows[1:], strict=True):
        if entry.note:
            lines.append(f"{INDENT}# {entry.note}")
        lines.append(_align_row(row, widths))
        if wide:
            lines += [f"{INDENT}  {line}" for line in _format_details(entry)]
    return "\n".join(lines)


def build_document(scenario: Scenario, entries: Sequence[TimelineEntry]) -> dict[str, Any]:
    """Return the scenario's results as deterministic, JSON-compatible data."""
    return {
        "title": scenario.title,
        "node": scenario.rules.node,
        "turns": [_as_builtins(entry) for entry in entries],
    }


def select_columns(rules: Rules, entries: Sequence[TimelineEntry]) -> tuple[str, ...]:
    """Return the observed signals that a threshold refers to, in their standard order."""
    referenced = {
        signal
        for threshold in rules.thresholds
        for signal in (
            threshold.signal,
            *(part.signal for part in (*threshold.all_of, *threshold.any_of)),
        )
    }
    observed = {*entry.signals for entry in entries}
    shown = [name for name in SIGNALS if name in observed and name in referenced]
    return tuple(shown[:COLUMNS_MAX])


def format_decision(entry: TimelineEntry) -> str:
    """Summarize an entry for the table's DECISION column."""
    decision = entry.decision
    if decision is None:
        return "; ".join(entry.happened) if entry.happened else EMPTY_CELL
    return "; ".join([_format_action(entry, decision), *entry.orders])


def _format_action(entry: TimelineEntry, decision: Decision) -> str:
    match decision.action:
        case Action.EVICT:
            return f"{Action.EVICT} {', '.join(_format_victims(entry, decision))}"
        case Action.RECLAIM:
            return f"{Action.RECLAIM} {', '.join(entry.reclaim)}".rstrip()
        case _:
            return ", ".join([decision.action, *_format_request_updates(entry)])


def _format_request_updates(entry: TimelineEntry) -> Iterator[str]:
    """Describe the requests that were withdrawn or had their grace period shortened."""
    for request in entry.asked:
        if request.withdrawn:
            yield f"request for {request.pod} withdrawn"
        else:
            yield f"stop {_format_request(request)} at the latest"


def _format_victims(entry: TimelineEntry, decision: Decision) -> Iterator[str]:
    requests = [item for item in entry.asked if not item.withdrawn]
    if requests:
        yield from (_format_request(item) for item in requests)
        return
    for row in decision.ranking:
        if row.verdict == Verdict.VICTIM:
            yield f"{display_name(row.pod)} ({decision.mode} only)"


def _format_request(request: RequestSummary) -> str:
    grace = request.grace_seconds
    when = "with its own grace period" if grace is None else f"in {grace} s"
    return f"{request.pod} {'(dry run)' if request.dry_run else when}"


def _format_cells(names: Sequence[str], entry: TimelineEntry) -> list[str]:
    readings = [
        format_reading(name, entry.signals[name]) if name in entry.signals else EMPTY_CELL
        for name in names
    ]
    time = _format_time(entry.seconds)
    return [time, *readings, _format_conditions(entry), format_decision(entry)]


def _format_time(seconds: float) -> str:
    """Format a time such as `90s` or `51d20h3m`. Rounding it would hide how far apart rows are."""
    if seconds < DAY:
        return f"{seconds:g}s"
    rest = seconds % HOUR
    return format_duration(seconds) + (format_duration(rest) if rest else "")


def _format_conditions(entry: TimelineEntry) -> str:
    """List a row's active pressure conditions, or `Unknown` if memory, disk and PID all are."""
    active = list(entry.conditions)
    if len(entry.unknown) == 3:
        active.append(ConditionStatus.UNKNOWN)
    return ", ".join(active) or EMPTY_CELL


def _align_row(cells: Sequence[str], widths: Sequence[int]) -> str:
    """Right-align the numeric columns and left-align the text columns."""
    last = len(cells) - 2
    shown = [
        cell.rjust(width) if column < last else cell.ljust(width)
        for column, (cell, width) in enumerate(zip(cells, widths, strict=True))
    ]
    return "  ".join(shown).rstrip()


def _format_details(entry: TimelineEntry) -> Iterator[str]:
    """Yield the extra lines of wide output: reason, ranking, events and kubelet diagnostics."""
    if entry.decision is not None:
        yield entry.decision.reason
        for rank, row in enumerate(entry.decision.ranking, start=1):
            yield f"{rank}. {display_name(row.pod)}  {row.verdict}: {row.why}"
        yield from (f"* {message}" for message in entry.happened)
    for request in entry.asked:
        if request.message and not request.withdrawn:
            yield f"> {request.pod}: {request.message.strip()}"
    if entry.cleanup_seconds is not None:
        yield f"pod cleanup wait: {entry.cleanup_seconds} s"
    for name, admitted in entry.admission.items():
        yield f"{name} would be {'admitted' if admitted else 'refused'}"
    for name, usage_bytes in entry.notifiers.items():
        level = (
            "unknown (missing statistics)"
            if usage_bytes is None
            else format_canonical(usage_bytes, Format.BINARY)
        )
        yield f"cgroup notification level for {name}: {level}"


def _as_builtins(entry: TimelineEntry) -> dict[str, Any]:
    fields: dict[str, Any] = msgspec.to_builtins(entry)
    del fields["orders"]
    decision = fields["decision"]
    if decision is not None:
        for name in ("epoch", "rev", "node"):
            del decision[name]
    return fields
