"""Choose the events that deserve a notification, drop repeats and combine the rest."""

from collections.abc import Sequence
from dataclasses import dataclass
from math import inf

from evictd.core.bounded import store_recent
from evictd.core.events.cleanups import CleanupEvent, ReclaimFinished
from evictd.core.events.definition import EventData
from evictd.core.events.envelope import read_data
from evictd.core.events.evictions import (
    Evicted,
    EvictionLoop,
    EvictionRequested,
)
from evictd.core.events.kernel import SystemOOM
from evictd.core.events.pressure import NothingLeftToEvict, WouldEvict
from evictd.core.events.restores import (
    AddressChanged,
)
from evictd.core.events.warnings import (
    DiskFilling,
    StuckAtLimit,
)
from evictd.core.events.workers import ProtectionDegraded
from evictd.core.orders import TRUNCATE_LOGS
from evictd.core.reclaim_descriptions import has_truncated
from evictd.gateway.notifications.titles import DEGRADED_TITLE, build_title
from evictd_schemas import Event
from evictd_schemas.integrations import NotificationKind

TEXT_LENGTH_MAX = 1_000
UNDIVIDED_TEXT_LENGTH_MAX = 4_000
"""For a message that ends with advice, which must not be cut off."""
KEYS_MAX = 10_000
SEVERITIES: dict[NotificationKind, str] = {
    "unrelieved": "failure",
    "degraded": "failure",
    "oomKill": "failure",
    "evicted": "warning",
    "address": "warning",
    "wouldEvict": "warning",
    "disk": "warning",
    "leak": "warning",
    "reclaimed": "info",
    "restored": "success",
}
"""Apprise's notification type for each kind, most urgent first."""


@dataclass(frozen=True, kw_only=True)
class Notice:
    """One occurrence to report. Notices with the same node, kind and `key` are repeats.

    With a set of keys, a notice is a repeat if each of them is. Notices about the same `workload`
    count as one in a title, which a loop supplies. `may_return` means that the workload's restore
    is automatic, and worth waiting for. A message ends with the `advice` and the `note`, without
    repeating them. `may_have_lost_work` means that the title warns of a stop that was not clean.
    """

    node: str
    kind: NotificationKind
    key: str | frozenset[str]
    title: str
    text: str
    workload: str = ""
    advice: str = ""
    note: str = ""
    is_loop: bool = False
    may_return: bool = False
    may_have_lost_work: bool = False


def notice_for_event(node: str, event: Event) -> Notice | None:
    """Return the notice for an event, or None if the event is routine."""
    data = read_data(event)
    if (kind := data.notification_kind) is None:
        return None
    subject = (event.subject or "")[:TEXT_LENGTH_MAX]
    return Notice(
        node=node,
        kind=kind,
        key=_build_key(data, subject, event.id),
        title=build_title(data, subject),
        text=_build_text(data),
        may_have_lost_work=isinstance(data, Evicted) and bool(data.warnings),
    )


def _build_key(data: EventData, subject: str, event_id: str) -> str | frozenset[str]:
    """Return what an event shares with its repeats. The cases are exceptions to its definition."""
    match data:
        case CleanupEvent():  # News is another kind of data, or another workload's log.
            return frozenset(
                f"{step.step} {name}" if step.step == TRUNCATE_LOGS else step.step
                for step in data.steps
                for name in step.taken
            )
        case NothingLeftToEvict():  # A confirmed writer is worse news.
            return f"{data.signal} {data.writer}"
        case SystemOOM():
            return f"{subject} {data.limit}"
        case EvictionLoop(service=None):
            return f"loop {data.owner or subject}"
        case ProtectionDegraded():
            return _build_text(data)
        case WouldEvict() | EvictionRequested() | StuckAtLimit():
            return build_title(data, subject)
        case DiskFilling(urgent=True) if data.victims:  # A further writer will be stopped too.
            return str(data.signal)
        case AddressChanged() if data.proxies:  # It needs no operator.
            return subject
    return event_id if data.is_always_news else f"{data.reason} {subject}"


def _build_text(data: EventData) -> str:
    """Shorten the message, but keep what it says of the effects of a log's truncation."""
    if not (isinstance(data, ReclaimFinished) and has_truncated(data.steps)):
        return data.message[:TEXT_LENGTH_MAX]
    return data.message[:UNDIVIDED_TEXT_LENGTH_MAX]


def format_warnings(data: EventData) -> str:
    """Return the warnings of an `Evicted` event; empty after a clean stop and for other events."""
    return "; ".join(data.warnings)[:TEXT_LENGTH_MAX] if isinstance(data, Evicted) else ""


def degraded_notice(node: str, key: str, text: str) -> Notice:
    return Notice(node=node, kind="degraded", key=key, title=DEGRADED_TITLE, text=text)


class RepeatFilter:
    """Accepts each notice at most once per interval."""

    def __init__(self, interval_seconds: float) -> None:
        self.interval_seconds = interval_seconds
        self._accepted: dict[int, float] = {}

    def accept(self, notice: Notice, now_seconds: float) -> bool:
        parts = (notice.key,) if isinstance(notice.key, str) else notice.key
        keys = [hash((notice.node, notice.kind, part)) for part in parts]
        if all(now_seconds - self._accepted.get(key, -inf) < self.interval_seconds for key in keys):
            return False
        for key in keys:
            store_recent(self._accepted, key, now_seconds, KEYS_MAX)
        return True


def list_awaited(notices: Sequence[Notice]) -> set[tuple[str, str]]:
    """Return the node and name of each stopped workload whose restore is still to be reported."""
    awaited, expected = set(), {(item.node, item.workload) for item in notices if item.may_return}
    for notice in notices:
        if notice.kind == "restored":
            awaited.discard((notice.node, notice.workload))
        elif notice.kind == "evicted" and not notice.is_loop:
            awaited.add((notice.node, notice.workload))
    return awaited & expected


def _compose_title(notices: Sequence[Notice], omitted: int) -> tuple[str, Notice]:
    """Return a title and its notice, the most urgent one. It also names a stop that lasts."""
    main = min(
        notices,
        key=lambda item: (
            list(SEVERITIES).index(item.kind),
            not item.is_loop,
            not item.may_have_lost_work,
        ),
    )
    title, named = f"evictd on {main.node}: {main.title}", [main]
    if main.may_return and (main.node, main.workload) not in list_awaited(notices):
        title += "; it is running again"
    stops = {
        item.workload: item
        for item in notices
        if item.node == main.node and item.kind in ("evicted", "restored") and not item.is_loop
    }
    lasting = {name: item for name, item in stops.items() if item.kind == "evicted"}
    if lasting and not (main.kind == "evicted" and main.workload in lasting):
        named.append(next(iter(lasting.values())))
        title += f"; {named[-1].title}"
    workloads = {(item.node, item.workload) for item in named if item.workload}
    others = omitted + sum(
        all(item is not one for one in named) and (item.node, item.workload) not in workloads
        for item in notices
    )
    return title + (f" (and {others} more)" if others else ""), main


def compose(notices: Sequence[Notice], omitted: int) -> tuple[str, str, str]:
    """Return the title, body and severity of one message."""
    title, main = _compose_title(notices, omitted)
    lines = [f"{notice.node}: {notice.text}" for notice in notices]
    lines += {(item.node, item.workload): item.advice for item in notices if item.advice}.values()
    lines += dict.fromkeys(item.note for item in notices if item.note)
    if omitted:
        lines.append(f"{omitted} more; see `evictd get events`")
    return " ".join(title.split()), "\n".join(lines), SEVERITIES[main.kind]
