"""Define what a process provides to each of its workers."""

from collections.abc import Callable
from dataclasses import dataclass

from evictd.bus import Bus
from evictd.bus.revision_counter import Epoch
from evictd.core.compiled_config import Rules
from evictd.framework.inbox import Inbox
from evictd.framework.journal.interface import Journal
from evictd.system.clock import Clock
from evictd.system.concurrency import RunBlocking


@dataclass(frozen=True, kw_only=True)
class WorkerContext[S, G, E]:
    """The dependencies injected into a worker, with its types of state, input and effect.

    `node` is the local node. `scope` is the node segment of the worker's topic filters: `+` or the
    local node. `rules` returns a node's compiled configuration, or None if the node is not served.
    """

    node: str
    scope: str
    bus: Bus
    epoch: Epoch
    inbox: Inbox[G]
    clock: Clock
    journal: Journal[S, E]
    run_blocking: RunBlocking
    rules: Callable[[str], Rules | None]
    is_connected: Callable[[], bool] = lambda: True
    """Returns whether the broker is responding and has delivered its retained messages."""
    is_standalone: bool = False
    """Whether this is the only worker in its process."""
    has_local_responder: bool = True
    """Whether this process also runs the responder of the local node."""
    prioritize_eviction: Callable[[], None] = lambda: None
    """Briefly postpones the process's other work, because a threshold has just been breached."""
