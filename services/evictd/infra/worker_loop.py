"""The main loop shared by the workers, with its inbox and the choice of nodes to serve.

`run_steps` takes inputs from the inbox, applies a pure step function, commits the result to the
journal and then performs the effects. Steps are level-triggered, so the inbox keeps only the newest
input of each kind while the worker is busy.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Hashable, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Generic, TypeVar, cast

from evictd.core.compiled_config import Rules
from evictd.core.demo_node_detection import NodeKind, node_kind
from evictd.core.effects import Tick
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.core.time import Now
from evictd.infra.bus import Bus, Delivery, RetainedSnapshot
from evictd.infra.bus.presence import read_status
from evictd.infra.bus.retained_loss_detection import Revision
from evictd.infra.clock import Clock
from evictd.infra.concurrency import RunBlocking
from evictd.infra.journal.interface import Journal, Row
from evictd.infra.revision_counter import Epoch
from evictd_schemas import WorkerStatus, topics
from evictd_schemas.topics import ALL, WORKER, Role

G = TypeVar("G")

ITEMS_MAX = 200_000
"""Inbox capacity. Keys are workloads and requests, so one host stays far below this."""
BATCH_KEYS_MAX = 20
"""Keys per inbox batch: about 10 ms of work, which an urgent input may have to wait for."""
TIMER_RECHECK_SECONDS = 30.0
"""Long timers are recomputed at this interval, because the event loop's clock stops
during suspend.
"""

NODES_MAX = 100
"""Number of nodes one worker can serve. Messages for further nodes are dropped and counted."""
TRACKED_NODES_MAX = 10_000
"""Number of remote nodes whose workers are tracked. Further nodes count as having no workers."""

S = TypeVar("S")
E = TypeVar("E")

Step = Callable[[str, S, G | Tick, Now], tuple[S, Sequence[E]]]
"""A pure state transition from `(key, state, input, now)` to `(state, effects)`."""


class Inbox(Generic[G]):
    """A coalescing queue with timers that yields batches of `(key, input)` to a worker.

    Inputs for one key stay in order. A new input replaces a queued one with the same key and slot.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._waiting: dict[str, dict[Hashable, G | Tick]] = {}
        self._size = 0
        self._ready = asyncio.Event()
        self._timers: dict[str, asyncio.TimerHandle] = {}
        self._closed = False
        self.pressing: set[str] = set()
        """Keys that are processed before all others. Keep this small: every batch scans it."""
        self.busy_since: float | None = None
        """Boot time at which the worker took its current batch, or None while it is idle."""
        self.overflowed = 0
        """Number of inputs dropped because the inbox was full."""

    def feed(self, key: str, given: G | Tick, slot: Hashable = None) -> None:
        """Queue an input for the object `key`, replacing any queued input of the same type.

        If `slot` is given, it is compared instead of the type.
        """
        items = self._waiting.setdefault(key, {})
        effective_slot = cast("Hashable", type(given) if slot is None else slot)
        if items.pop(effective_slot, None) is None:
            if self._size >= ITEMS_MAX:
                self.overflowed += 1
                return
            self._size += 1
        items[effective_slot] = given
        self._ready.set()

    def wake_at(self, key: str, boot_seconds: float) -> None:
        """Set a timer that wakes the worker to process `key`, replacing any previous timer for it.

        The timer queues a `Tick` input at `boot_seconds`, measured from the host's boot.
        """
        self.forget_timer(key)
        if self._closed:
            return
        delay_seconds = max(0.0, boot_seconds - self._clock.now().boot_seconds)
        loop = asyncio.get_running_loop()
        if delay_seconds > TIMER_RECHECK_SECONDS:
            handle = loop.call_later(TIMER_RECHECK_SECONDS, self.wake_at, key, boot_seconds)
        else:
            handle = loop.call_later(delay_seconds, self._tick, key)
        self._timers[key] = handle

    def forget_timer(self, key: str) -> None:
        """Cancel the key's timer, if it has one."""
        if (handle := self._timers.pop(key, None)) is not None:
            handle.cancel()

    def close(self) -> None:
        """Cancel all timers and stop iterating once the queued inputs have been consumed."""
        for key in tuple(self._timers):
            self.forget_timer(key)
        self._closed = True
        self._ready.set()

    async def __aiter__(self) -> AsyncIterator[list[tuple[str, G | Tick]]]:
        while True:
            await self._ready.wait()
            self._ready.clear()
            batch = self._take_batch()
            if batch:
                self.busy_since = self._clock.now().boot_seconds
                yield batch
                self.busy_since = None
            if self._closed and not self._waiting:
                return
            if self._waiting:
                self._ready.set()
                await asyncio.sleep(0)  # Let urgent inputs arrive.

    def _take_batch(self) -> list[tuple[str, G | Tick]]:
        """Dequeue the inputs of urgent keys or, if there are none, of the longest waiting ones."""
        urgent = [key for key in self.pressing if key in self._waiting]
        keys = tuple(islice(urgent or self._waiting, BATCH_KEYS_MAX))
        batch = [(key, item) for key in keys for item in self._waiting.pop(key).values()]
        self._size -= len(batch)
        return batch

    def _tick(self, key: str) -> None:
        self._timers.pop(key, None)
        self.feed(key, Tick())


class ServedNodes:
    """Limits a worker to the configured nodes, up to `NODES_MAX`.

    `active` is a live view of the nodes for which the worker has state. The local node is exempt
    from the limit.
    """

    def __init__(
        self, local_node: str, rules: Callable[[str], Rules | None], active: Collection[str]
    ) -> None:
        self._local_node = local_node
        self._rules = rules
        self._active = active
        self.refused = 0
        """Number of messages dropped because the worker already serves `NODES_MAX` nodes."""

    def accepts(self, node: str) -> bool:
        """Return whether the worker should process a message for this node."""
        if self._rules(node) is None:
            return False
        if node == self._local_node or node in self._active or len(self._active) < NODES_MAX:
            return True
        self.refused += 1
        return False


class NodeOwnership:
    """Decides which remote nodes this process handles, based on other processes' status messages.

    A remote node is left alone if it runs its own worker for the role, or if another process has
    published newer messages for it. `rules` returns a node's compiled configuration.
    `rules_by_kind`, if given, replaces it and also receives the node's type (real host, simulator
    or demo).
    """

    def __init__(
        self,
        local_node: str,
        rules: Callable[[str], Rules | None],
        rules_by_kind: Callable[[str, NodeKind], Rules | None] | None = None,
    ) -> None:
        self._rules_by_kind = rules_by_kind
        self._machines: dict[str, dict[str, str]] = {}
        """For each node named `demo-*`, the `machine` of each worker, including offline ones."""
        self._local_node = local_node
        self._rules = rules
        self._live: dict[str, dict[str, Revision]] = {}
        """The online workers of each remote node, with the revision of their last status."""
        self._released: set[str] = set()

    @property
    def filters(self) -> Sequence[str]:
        return (WORKER.everywhere(),)

    def deliver(self, delivery: Delivery) -> None:
        parsed_topic = topics.place(delivery.topic)
        if parsed_topic is None or parsed_topic.node == self._local_node:
            return
        worker = parsed_topic.names["worker"]
        if not delivery.payload:
            self._forget(parsed_topic.node, worker)
            self._record_machine(parsed_topic.node, worker, None)
        elif (status := read_status(delivery.payload)) is not None:
            self._update_worker(parsed_topic.node, worker, status)
            self._record_machine(parsed_topic.node, worker, status.machine)

    def listed(self, listing: RetainedSnapshot) -> None:
        """Ignore the notification that all retained messages have arrived; each is
        already handled.
        """

    def leave(self, node: str) -> None:
        """Stop serving a remote node because another process serves it."""
        self._released.add(node)

    def rules_of(self, role: Role) -> Callable[[str], Rules | None]:
        """Return a function that looks up a node's compiled eviction configuration for one worker.

        The function returns None for nodes that the worker with this `role` does not handle.
        """
        return lambda node: self.rules(node) if self._serves(role, node) else None

    def rules(self, node: str) -> Rules | None:
        """Return a node's compiled eviction configuration, or None if the node is not configured.

        The result may depend on whether its status messages identify it as a real host or a demo
        node.
        """
        if self._rules_by_kind is None:
            return self._rules(node)
        if len(self._machines) >= TRACKED_NODES_MAX:  # a real host may have gone unrecorded
            return self._rules_by_kind(node, NodeKind.HOST)
        kind = node_kind(node, self._machines.get(node, {}).values())
        if kind is NodeKind.SIMULATOR and node not in self._live:
            kind = NodeKind.DEMO
        return self._rules_by_kind(node, kind)

    def _record_machine(self, node: str, worker: str, machine: str | None) -> None:
        """Remember which machine a demo-named node's worker runs on, in order to recognize real
        hosts.

        None removes the entry, because the worker's status message was cleared.
        """
        if node_kind(node) is NodeKind.HOST or worker not in (*Role, ALL):
            return
        machines = self._machines.pop(node, {})
        if machine is None:
            machines.pop(worker, None)
        else:
            machines[worker] = machine
        if machines and len(self._machines) < TRACKED_NODES_MAX:
            self._machines[node] = machines

    def _update_worker(self, node: str, worker: str, status: WorkerStatus) -> None:
        """Record whether a worker is online, ignoring outdated statuses such as a late
        MQTT will.
        """
        revision = Revision(epoch=status.epoch, rev=status.connection)
        if revision < self._live.get(node, {}).get(worker, revision):
            return
        if status.status not in ONLINE_STATUSES:
            self._forget(node, worker)
        elif node in self._live or len(self._live) < TRACKED_NODES_MAX:
            self._live.setdefault(node, {})[worker] = revision

    def _forget(self, node: str, worker: str) -> None:
        workers = self._live.get(node, {})
        workers.pop(worker, None)
        if not workers:
            self._live.pop(node, None)

    def _serves(self, role: Role, node: str) -> bool:
        if node == self._local_node:
            return True
        live = self._live.get(node, {})
        return node not in self._released and live.keys().isdisjoint((role.value, ALL))


@dataclass(frozen=True, kw_only=True)
class WorkerContext(Generic[S, G, E]):
    """The dependencies injected into a worker.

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
    prioritize_eviction: Callable[[], None] = lambda: None
    """Briefly postpones the process's other work, because a threshold has just been breached."""


async def run_steps(
    step: Step[S, G, E],
    start: S,
    context: WorkerContext[S, G, E],
    perform: Callable[[str, E], Awaitable[None]],
    states: dict[str, S] | None = None,
    *,
    needs_commit: Callable[[Row[S, E]], bool] = lambda _row: True,
) -> None:
    """Run a worker's main loop: apply `step` to each input, save the new state, perform its
    actions.

    First restores the saved state and replays its pending actions. Returns when the inbox is
    closed.

    Each key (a node, a target UID or an Eviction) has its own state, which begins as `start` and is
    dropped when it equals `start` again. Pass `states` to read the current states from outside the
    loop. `needs_commit` may exempt steps that have no visible effect and recur after a restart.
    """
    states = {} if states is None else states
    for row in await context.journal.rows():
        if row.state is not None:
            states[row.key] = row.state
        for effect in row.effects:  # A crash may have prevented these from running.
            await perform(row.key, effect)
    async for batch in context.inbox:
        effects_by_key = _apply_batch(step, start, context.clock.now(), states, batch)
        rows = [
            Row(key=key, state=states.get(key), effects=effects)
            for key, effects in effects_by_key.items()
        ]
        if any(map(needs_commit, rows)):
            await context.journal.commit(rows)  # Commit before the effects become visible.
        for key, effects in effects_by_key.items():
            for effect in effects:
                await perform(key, effect)


def _apply_batch(
    step: Step[S, G, E],
    start: S,
    now: Now,
    states: dict[str, S],
    batch: Sequence[tuple[str, G | Tick]],
) -> dict[str, list[E]]:
    effects_by_key: dict[str, list[E]] = {}
    for key, item in batch:
        state, effects = step(key, states.get(key, start), item, now)
        if state == start:
            states.pop(key, None)
        else:
            states[key] = state
        effects_by_key.setdefault(key, []).extend(effects)
    return effects_by_key
