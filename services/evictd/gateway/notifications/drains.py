"""Combine the evictions of a drain into one notice."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from evictd.core.bounded import store_recent
from evictd.core.drains import REASON_LENGTH_MAX, format_names, format_restore_command
from evictd.core.events.envelope import read_data
from evictd.core.events.evictions import Evicted, EvictionCanceled
from evictd.core.restore_outlook import Outlook
from evictd.gateway.notifications.notices import TEXT_LENGTH_MAX, Notice, format_warnings
from evictd.gateway.notifications.titles import WORK_LOST
from evictd_schemas import Event

QUIET_SECONDS = 3.0
"""A drain has ended once none of its evictions has run for this long. A reboot may follow soon."""
NODES_MAX = 1_000
WORKLOADS_MAX = 1_000


@dataclass
class _Drain:
    key: str
    reason: str
    active_seconds: float = 0.0
    is_restorable: bool = False
    stopped: dict[str, str] = field(default_factory=dict)
    """The warnings of each workload."""
    canceled: dict[str, None] = field(default_factory=dict)


class DrainSummaries:
    """Collects the results of each node's drain until it ends."""

    def __init__(self) -> None:
        self._drains: dict[str, _Drain] = {}

    def __bool__(self) -> bool:
        return bool(self._drains)

    def collect(self, node: str, event: Event, now_seconds: float) -> bool:
        """Return whether the event is a result of a drain, and so needs no notice of its own."""
        data = read_data(event)
        if not isinstance(data, Evicted | EvictionCanceled) or data.drain is None:
            return False
        drain = self._drains.get(node) or _Drain(event.id, data.drain[:REASON_LENGTH_MAX])
        store_recent(self._drains, node, drain, NODES_MAX)
        drain.active_seconds, name = now_seconds, (event.subject or "")[:TEXT_LENGTH_MAX]
        if isinstance(data, Evicted):
            drain.is_restorable |= data.restore is Outlook.MANUAL
            store_recent(drain.stopped, name, format_warnings(data), WORKLOADS_MAX)
        else:
            store_recent(drain.canceled, name, None, WORKLOADS_MAX)
        return True

    def pop_ended(self, is_draining: Callable[[str], bool], now_seconds: float) -> Iterator[Notice]:
        """Yield the summary of each drain that has ended, unless it stopped nothing."""
        for node, drain in tuple(self._drains.items()):
            if is_draining(node):
                drain.active_seconds = now_seconds
            elif now_seconds - drain.active_seconds >= QUIET_SECONDS:
                del self._drains[node]
                if drain.stopped:
                    yield _summarize(node, drain)


def _summarize(node: str, drain: _Drain) -> Notice:
    running = drain.canceled.keys() - drain.stopped.keys()
    title = f"the host was {'partly ' if running else ''}drained"
    sentences = [f'A drain stopped {format_names(drain.stopped)} for "{drain.reason}".']
    if warned := [f"{name} ({text})" for name, text in drain.stopped.items() if text]:
        title += WORK_LOST
        sentences.append(f"Check {format_names(warned)}.")
    if running:
        sentences.append(f"It could not stop {format_names(running)}.")
    if drain.is_restorable:
        sentences.append(f"To end the drain, run `{format_restore_command(node)}`.")
    return Notice(
        node=node,
        kind="evicted",
        key=drain.key,
        title=title,
        text=" ".join(sentences),
        may_have_lost_work=bool(warned),
    )
