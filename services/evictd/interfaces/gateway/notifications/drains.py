"""Combine the evictions of a drain into one notice, and its restores into another.

A drain stops all of a node's eligible workloads, and restores end it. A *notice* is one item for a
notification. Without this module, each workload would cause two notices.
"""

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from itertools import islice

from evictd.core.bounded import store_recent
from evictd.core.protocol.drains import REASON_LENGTH_MAX, format_restore_command
from evictd.interfaces.gateway.notifications.alarm_rules import DRAIN
from evictd.interfaces.gateway.notifications.notices import (
    NAME_LENGTH_MAX,
    TEXT_LENGTH_MAX,
    Notice,
    Role,
    Wording,
)
from evictd.interfaces.gateway.notifications.wording.sentences import join_sentences, join_sorted
from evictd.interfaces.problems import Code
from evictd_schemas import Event
from evictd_schemas.events import read_data
from evictd_schemas.events.evictions import Evicted, EvictionCanceled, Outlook
from evictd_schemas.events.restores import Restored, StillDrained

DRAIN_TOPIC = DRAIN.key
QUIET_SECONDS = 3.0
"""A drain has ended once none of its evictions has run for this long. A reboot may follow soon."""
RESTORE_SECONDS = 45.0
"""While drained workloads remain stopped, wait this long for a further restore before reporting."""
NODES_MAX = 1_000
WORKLOADS_MAX = 1_000
WATCHED_MAX = 50
"""At most this many of a drain's workloads are checked to see whether they run again."""
ENDED_TITLE = "Host is back from a drain"
ENDED_STATE = "Its workloads are running again."


@dataclass(kw_only=True)
class _Drain:
    """The results of one node's drain, or of the restores that end it."""

    id: str
    reason: str
    time: datetime
    active_seconds: float = 0.0
    is_restorable: bool = False
    stopped: dict[str, Evicted] = field(default_factory=dict)
    canceled: dict[str, None] = field(default_factory=dict)
    restored: dict[str, None] = field(default_factory=dict)


class DrainSummaries:
    """Collects the results of each node's drain until it ends."""

    def __init__(self) -> None:
        self._drains: dict[tuple[str, bool], _Drain] = {}
        """By node, and by whether the entry collects the restores (True) or the stops (False)."""

    def __bool__(self) -> bool:
        return bool(self._drains)

    def collect(self, node: str, event: Event, now: datetime, now_seconds: float) -> bool:
        """Return whether the event is a result of a drain, and so needs no notice of its own."""
        data = read_data(event)
        if not isinstance(data, Evicted | EvictionCanceled | Restored) or data.drain is None:
            return False
        key = (node, isinstance(data, Restored))
        name = (event.subject or "")[:NAME_LENGTH_MAX]
        drain = self._drains.get(key) or _Drain(
            id=event.id[:NAME_LENGTH_MAX], reason=data.drain[:REASON_LENGTH_MAX], time=now
        )
        store_recent(self._drains, key, drain, NODES_MAX)
        drain.active_seconds = now_seconds
        if isinstance(data, Evicted):
            drain.is_restorable |= data.restore is Outlook.MANUAL
            warnings = ("; ".join(data.warnings)[:NAME_LENGTH_MAX],) if data.warnings else ()
            result = Evicted(pod=data.pod, restore=data.restore, warnings=warnings)
            store_recent(drain.stopped, name, result, WORKLOADS_MAX)
        else:
            names = drain.restored if isinstance(data, Restored) else drain.canceled
            store_recent(names, name, None, WORKLOADS_MAX)
        return True

    def list_pending(self) -> list[Notice]:
        """Return the summaries as they are now, for a gateway that has to stop."""
        summaries = (_summarize(node, drain) for (node, _), drain in self._drains.items())
        return [notice for notice in summaries if notice is not None]

    def pop_ended(
        self,
        is_draining: Callable[[str], bool],
        list_drained: Callable[[str], list[str]],
        now_seconds: float,
    ) -> Iterator[Notice]:
        """Yield each summary that is complete. `list_drained` names what is still stopped."""
        for (node, has_restores), drain in tuple(self._drains.items()):
            if not has_restores and is_draining(node):
                drain.active_seconds = now_seconds
            remaining = list_drained(node) if has_restores else []
            if now_seconds - drain.active_seconds >= (
                RESTORE_SECONDS if remaining else QUIET_SECONDS
            ):
                del self._drains[node, has_restores]
                if (notice := _summarize(node, drain, remaining)) is not None:
                    yield notice


def describe_reminder(node: str, data: StillDrained) -> Wording:
    """Word the reminder that a drain has outlasted a reboot."""
    names = [name[:NAME_LENGTH_MAX] for name in data.workloads]
    state = f"after the reboot, {_list_stopped(names)}" if names else data.message[:TEXT_LENGTH_MAX]
    return Wording(
        title="Drained workloads are still stopped",
        state=join_sentences(state, _advise(node)),
        past_title=ENDED_TITLE,
        past_state=ENDED_STATE,
        role=Role.REMINDER,
        is_urgent=True,
        announces=(Code.DRAINED, node),
        stopped=dict.fromkeys(names[:WATCHED_MAX], ""),
    )


def _summarize(node: str, drain: _Drain, remaining: list[str] | None = None) -> Notice | None:
    if not (drain.stopped or drain.restored):
        return None
    return Notice(
        id=f"{DRAIN_TOPIC} {drain.id}",
        node=node,
        kind="evicted" if drain.stopped else "restored",
        time=drain.time,
        topic=DRAIN_TOPIC,
        wording=_describe_stops(node, drain)
        if drain.stopped
        else _describe_restores(node, drain, remaining or []),
    )


def _describe_stops(node: str, drain: _Drain) -> Wording:
    running = drain.canceled.keys() - drain.stopped.keys()
    warned = [
        f"{name} ({item.warnings[0]})" for name, item in drain.stopped.items() if item.warnings
    ]
    restorable = (pair for pair in drain.stopped.items() if pair[1].restore is Outlook.MANUAL)
    count = f"{len(drain.stopped)} workload{'s' * (len(drain.stopped) > 1)}"
    return Wording(
        title=f"Host {'partly ' * bool(running)}drained",
        cause=join_sentences(
            f'{count} stopped for "{drain.reason}"',
            f"evictd could not stop {join_sorted(running)}" if running else "",
        ),
        loss=join_sentences(f"Check {join_sorted(warned)}" if warned else ""),
        state=join_sentences(_advise(node) if drain.is_restorable else ""),
        advice=f"The drain stopped {join_sorted(drain.stopped)}.",
        past_title=ENDED_TITLE,
        past_state=ENDED_STATE,
        role=Role.STOP,
        stopped={
            name: item.pod.uid[:NAME_LENGTH_MAX] if item.pod else ""
            for name, item in islice(restorable, WATCHED_MAX)
        },
    )


def _describe_restores(node: str, drain: _Drain, remaining: list[str]) -> Wording:
    running = f"{join_sorted(drain.restored)} {_conjugate(drain.restored)} running again"
    if not remaining:
        stopped = dict.fromkeys(islice(drain.restored, WATCHED_MAX), "")
        state = join_sentences(running)
        return Wording(
            title=ENDED_TITLE, state=state, past_state=state, role=Role.END, stopped=stopped
        )
    return Wording(
        title="Host is partly back from a drain",
        state=join_sentences(_list_stopped(remaining), _advise(node), running),
        past_title=ENDED_TITLE,
        past_state=ENDED_STATE,
        role=Role.REMINDER,
        stopped=dict.fromkeys(remaining[:WATCHED_MAX], ""),
    )


def _list_stopped(names: Collection[str]) -> str:
    return f"{join_sorted(names)} {_conjugate(names)} stopped"


def _conjugate(names: Collection[str]) -> str:
    return "is" if len(names) == 1 else "are"


def _advise(node: str) -> str:
    return f"To end the drain, run `{format_restore_command(node)}`"
