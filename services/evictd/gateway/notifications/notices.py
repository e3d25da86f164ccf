"""Choose the events that deserve a notification, drop repeats and combine the rest."""

from collections.abc import Sequence
from dataclasses import dataclass
from math import inf

import msgspec

from evictd.core.advice import read_offenders
from evictd.core.bounded import store_recent
from evictd.core.log_advice import AFTER_TRUNCATION
from evictd.core.orders import TRUNCATE_LOGS
from evictd.core.signals.data_disks import describe_place
from evictd.core.signals.names import PID_AVAILABLE, Resource, resource_of
from evictd.core.workload_processes import ProcessOutcome
from evictd_schemas import Event, StepOutcome
from evictd_schemas.integrations import NotificationKind

TEXT_LENGTH_MAX = 1_000
WORK_LOST = ", and work may have been lost"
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
RECLAIM_REASONS = ("ReclaimFinished", "ImageGCFinished")
ADDRESS_REASONS = ("AddressChanged", "ProxyReloadFailed", "ProxyReloaded")


@dataclass(frozen=True, kw_only=True)
class Notice:
    """One occurrence to report. Notices with the same node, kind and `key` are repeats.

    With a set of keys, a notice is a repeat if each of them is. Notices about the same `workload`
    count as one in a title, which a loop supplies. `may_return` means that the workload's restore
    is automatic, and worth waiting for. A message ends with the `advice` and the `note`, without
    repeating them.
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


def notice_for_event(node: str, event: Event) -> Notice | None:
    """Return the notice for an event, or None if the event is routine."""
    reason, signal = event.data.get("reason"), event.data.get("signal")
    message, advice, _ = str(event.data.get("message", "")).partition(AFTER_TRUNCATION)
    text = message[:TEXT_LENGTH_MAX] + advice
    subject = (event.subject or "a workload")[:TEXT_LENGTH_MAX]
    is_pressure_dry_run = signal is not None and event.data.get("dryRun") is True
    kind: NotificationKind
    if reason in ("Evicted", "ProcessEvicted", "EvictionLoop", "StillStopped", "StillDrained"):
        return _notice_for_stop(node, event, subject, text)
    if reason in ("DiskFilling", "DiskFull"):
        return _notice_for_disk(node, event, text)
    if reason in RECLAIM_REASONS:
        return _notice_for_reclaim(node, event, text)
    if reason == "Restored":
        kind, key, title = "restored", event.id, f"{subject} is running again"
    elif reason == "NothingLeftToEvict":
        key = f"{signal} {event.data.get('writer', '')}"  # A confirmed writer is worse news.
        kind, title = "unrelieved", "eviction cannot relieve the pressure"
    elif reason == "EvictionFailed" and signal is not None:
        kind, key, title = "unrelieved", subject, f"{subject} could not be evicted"
    elif reason == "WouldEvict" or (reason == "EvictionRequested" and is_pressure_dry_run):
        kind, key = "wouldEvict", (title := _name_spared_victim(event, subject))
    elif reason in ("SystemOOM", "OOMKillLoop") and event.data.get("repeated") is not True:
        kind, key, title = "oomKill", f"{subject} {event.data.get('limit')}", _name_kill(event)
    elif reason == "LeakSuspected":
        kind, key, title = "leak", event.id, f"{subject} may be leaking"
    else:
        return _notice_for_fault(node, event, subject, text)
    return Notice(node=node, kind=kind, key=key, title=title, text=text)


def _notice_for_fault(node: str, event: Event, subject: str, text: str) -> Notice | None:
    reason = event.data.get("reason")
    if reason == "RestartAboveIgnored":
        return degraded_notice(node, f"restartAbove {subject}", text)
    if reason == "EvictionDidNotHelp":
        title = f"stopping other workloads did not help {subject}"
        return Notice(node=node, kind="unrelieved", key=event.id, title=title, text=text)
    if reason == "ProcessEvictionFailed" and event.data.get("needsOperator") is True:
        title = f"{subject} has lost a process, and may need a restart"
        return Notice(node=node, kind="unrelieved", key=event.id, title=title, text=text)
    if (
        reason == "ProcessEvictionFailed"
        and event.data.get("outcome") == ProcessOutcome.WORKLOAD_EXITED
    ):
        return _notice_for_stop(node, event, subject, text)
    if reason in ADDRESS_REASONS:
        return _notice_for_address(node, event, subject, text)
    if reason == "StuckAtLimit":
        limit = "PID" if event.data.get("signal") == PID_AVAILABLE else "memory"
        title = f"{subject} is stuck at its {limit} limit"
        return Notice(node=node, kind="unrelieved", key=title, title=title, text=text)
    # `SourceFailed` is left to the health check, which reports it only if it lasts.
    if reason == "ProtectionDegraded":
        return degraded_notice(node, text, text)
    return None


def _notice_for_address(node: str, event: Event, subject: str, text: str) -> Notice | None:
    """A change that no `reloadCommand` handles needs an operator each time, so it is no repeat."""
    reason, key = event.data.get("reason"), event.id
    kind: NotificationKind
    if reason == "AddressChanged":
        kind, title = "address", f"{subject} has a new address"
        key = subject if event.data.get("proxies") else key
    elif reason == "ProxyReloadFailed" and event.data.get("repeated") is not True:
        kind, title = "degraded", f"{subject} could not be reloaded"
    elif event.data.get("recovered") is True:
        kind, title = "restored", f"{subject} was reloaded"
    else:
        return None
    return Notice(node=node, kind=kind, key=key, title=title, text=text)


def _notice_for_stop(node: str, event: Event, subject: str, text: str) -> Notice:
    verb = "restarted" if event.data.get("restarting") is True else "stopped"
    key, title = event.id, f"{subject} was {verb}"
    if event.data.get("reason") == "StillStopped":
        title = f"{subject} is still stopped"
    elif event.data.get("reason") == "StillDrained":
        title = "the host is still drained"
    elif format_warnings(event):
        title += WORK_LOST
    elif event.data.get("reason") == "ProcessEvicted":
        title = f"a runaway process in {subject} was ended"
    elif event.data.get("reason") == "EvictionLoop":
        key, title = f"loop {event.data.get('owner', subject)}", f"{subject} keeps being evicted"
        if "service" in event.data:
            key, title = event.id, f"processes in {subject} keep running away"
    return Notice(node=node, kind="evicted", key=key, title=title, text=text)


def format_warnings(event: Event) -> str:
    """Return the warnings of an `Evicted` event; empty after a clean stop."""
    warnings = event.data.get("warnings")
    return "; ".join(map(str, warnings))[:TEXT_LENGTH_MAX] if isinstance(warnings, list) else ""


def _notice_for_disk(node: str, event: Event, text: str) -> Notice:
    """The evictor warns only of news. That a further writer will be stopped too is a repeat."""
    reason, signal = event.data.get("reason"), str(event.data.get("signal"))
    place, is_inodes = describe_place(signal), resource_of(signal) is Resource.INODES
    if reason == "DiskFull":
        title = f"no inode is left{place}" if is_inodes else f"the disk{place} is full"
        return Notice(node=node, kind="unrelieved", key=event.id, title=title, text=text)
    title = f"inodes are running out{place}" if is_inodes else f"the disk{place} is filling up"
    if writer := (event.subject or "")[:TEXT_LENGTH_MAX]:
        title = f"{writer} is {'using up the inodes' if is_inodes else 'filling the disk'}{place}"
    if event.data.get("urgent") is True:
        title += ", and little time is left"
    is_stop_near = event.data.get("urgent") is True and event.data.get("victims")
    key = signal if is_stop_near else event.id
    return Notice(node=node, kind="disk", key=key, title=title, text=text)


def _notice_for_reclaim(node: str, event: Event, text: str) -> Notice | None:
    """A cleanup is news if it deletes another kind of data, or truncates another workload's log."""
    try:
        steps = msgspec.convert(event.data.get("steps", ()), tuple[StepOutcome, ...])
    except msgspec.ValidationError:  # Anything can be published as an event.
        return None
    keys = frozenset(
        f"{step.step} {name}" if step.step == TRUNCATE_LOGS else step.step
        for step in steps
        for name in step.taken
    )
    if not keys or event.data.get("dryRun") is True:
        return None
    title = "data was deleted to free disk space"
    return Notice(node=node, kind="reclaimed", key=keys, title=title, text=text)


def _name_spared_victim(event: Event, subject: str) -> str:
    for offender in read_offenders(event.data):
        if offender.program:
            return f"a runaway process in {offender.workload} would have been ended"
    return f"{subject} would have been stopped"


def _name_kill(event: Event) -> str:
    """Return the title for a `SystemOOM` or `OOMKillLoop` event."""
    if not event.subject:
        return "the kernel killed a process"
    subject = event.subject[:TEXT_LENGTH_MAX]
    if event.data.get("reason") == "OOMKillLoop":
        return f"the kernel keeps killing processes in {subject}"
    victim = subject if event.data.get("ended") else f"a process in {subject}"
    place = " at its memory limit" if event.data.get("limit") == "workload" else ""
    return f"the kernel {'probably ' if event.data.get('likely') else ''}killed {victim}{place}"


def degraded_notice(node: str, key: str, text: str) -> Notice:
    return Notice(node=node, kind="degraded", key=key, title="protection is degraded", text=text)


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
            not item.title.endswith(WORK_LOST),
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
