"""The gateway's view of the bus, shared by the API, the stream and the integrations.

The work for a message does not depend on the number of nodes. Views are built only on request.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime

import structlog

from evictd.app.live_configuration import LiveConfiguration
from evictd.client import Bus, Change
from evictd.config import is_owned
from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.text.redaction import redact
from evictd.interfaces.gateway.cache import DeferredCache
from evictd.interfaces.gateway.models import NodeList, NodeSummary, Signal
from evictd.interfaces.gateway.node_history import LOCAL_ITEMS_MAX, REMOTE_ITEMS_MAX, NodeHistory
from evictd.interfaces.gateway.usage_recorder import UsageRecorder
from evictd.interfaces.problems import Health, NodeState, assess_health, find_all_problems
from evictd.interfaces.views.health.node_health import SILENCE_SECONDS_MIN, observation_age_seconds
from evictd.interfaces.views.health.outages import describe_outage
from evictd.interfaces.views.health.problems import read_node_state
from evictd.interfaces.views.resources.demo_nodes import (
    classify_node,
    find_simulated_stops,
    list_simulated_stops,
)
from evictd.interfaces.views.resources.nodes import list_node_names
from evictd.interfaces.views.resources.workloads import find_evicting_uids
from evictd.messages.demo_detection import NodeKind
from evictd.messages.observations import active_conditions
from evictd.system.clock import Clock, SystemClock
from evictd_schemas import Observation, topics
from evictd_schemas.configuration import Configuration

NODES_MAX = 10_000
"""Further nodes are not shown."""

log = structlog.get_logger(__name__)


class GatewayState:
    """The retained messages (`cache`) and the history of the nodes in `scope`: a name or `+`."""

    def __init__(
        self,
        live: LiveConfiguration,
        bus: Bus,
        scope: str = "+",
        is_connected: Callable[[], bool] = lambda: True,
        clock: Clock | None = None,
    ) -> None:
        self.clock = clock or SystemClock()
        self._live = live
        self.local_node = live.home
        self.bus = bus
        self.cache = DeferredCache(bus, scope, self._handle_change)
        self.local_history = NodeHistory(live.home, LOCAL_ITEMS_MAX)
        self.nodes: dict[str, NodeHistory] = {}
        """The nodes on the bus."""
        self.usage = UsageRecorder(live.home)
        self.revision = 0
        """Increases with every change."""
        self._is_connected = is_connected
        self._listeners: list[Callable[[Change], None]] = []
        bus.attach(self.cache)

    @property
    def configuration(self) -> Configuration:
        return self._live.current

    @property
    def is_ready(self) -> bool:
        """Whether the broker is connected and its retained messages have been applied."""
        return self.cache.is_complete and self._is_connected()

    def subscribe(self, listener: Callable[[Change], None]) -> None:
        """Call `listener` after each change, except for repeated events. It must not block."""
        self._listeners.append(listener)

    @contextmanager
    def subscribed(self, listener: Callable[[Change], None]) -> Iterator[None]:
        """Subscribe for the duration of the `with` block."""
        self.subscribe(listener)
        try:
            yield
        finally:
            self._listeners.remove(listener)

    def is_demo(self, node: str) -> bool:
        """Return whether a node's workloads are simulated, so that evicting them is harmless."""
        return self._get_kind(node) is NodeKind.SIMULATOR or self.get_rules(node).simulated

    def get_rules(self, node: str) -> Rules:
        """Return a node's settings according to the gateway's configuration."""
        return self._live.rules_of(node, self._get_kind(node))

    def list_signals(self, node: str) -> tuple[Signal, ...]:
        """Return a node's latest signals, with memory calculated as its profile does."""
        observation = self.cache.get(topics.OBSERVATION, node)
        if observation is None:
            return ()
        view = self.get_rules(node).profile.memory_view or ""
        return tuple(
            Signal(
                signal=name,
                available=reading.views.get(view, reading.available),
                capacity=reading.capacity,
            )
            for name, reading in observation.signals.items()
        )

    def describe_disconnection(self) -> str:
        broker = self.configuration.broker
        address = f" at {redact(broker)}" if broker and not is_owned(broker) else ""
        return f"the gateway is not connected to the broker{address}"

    def read_node(self, node: str) -> NodeState:
        """Return the state from which a node's open problems are derived."""
        present = read_node_state(self.cache, node, self.clock.now().utc)
        if node == self.local_node:
            present = structs.replace(present, is_demo=False)
        if self._is_connected():
            return present

        # Workers in the gateway's own process reach the gateway even without the broker, so the
        # node's state can still be current. The lost connection is then only a gateway fault.
        fault = self.describe_disconnection()
        if present.silence:
            return structs.replace(present, silence=fault)
        return structs.replace(present, gateway_faults=(fault, *present.gateway_faults))

    def summarize(self, node: str) -> NodeSummary:
        cache, now, present = self.cache, self.clock.now().utc, self.read_node(node)
        observation = cache.get(topics.OBSERVATION, node)
        pressure, decision, stopped = present.pressure, present.decision, present.stopped
        problems = find_all_problems(present)  # A demo node's health shows its simulated state.
        assessment = assess_health(problems)
        simulated_stops = self._count_simulated_stops(node)
        return NodeSummary(
            node=node,
            health=assessment.health,
            message=assessment.reason,
            conditions=active_conditions(pressure)
            if pressure and assessment.health is not Health.UNKNOWN
            else (),
            mode=None if decision is None else decision.mode,
            configured_mode=None if decision is None else decision.mode_setting,
            demo=self.is_demo(node),
            observed=None if observation is None else observation.time,
            age_seconds=observation_age_seconds(cache, node, now),
            workloads=cache.workload_counts.get(node, 0) - simulated_stops,
            stopped=len(stopped) + simulated_stops,
            evictions=len(find_evicting_uids(cache, node)),
            last_eviction=self.nodes[node].last_eviction if node in self.nodes else None,
            displayed_health=assessment.headline,
            outage=describe_outage(problems),
            problems=() if present.is_demo else problems,
        )

    async def list_nodes(self, names: Collection[str] | None = None) -> NodeList:
        """Summarize the named nodes, or all. Names that are not on the bus count as removed."""
        items = tuple([self.summarize(node) async for node in self.iterate_nodes(names)])
        removed = set(names or ()).difference(item.node for item in items)
        return NodeList(
            time=datetime.now(UTC),
            local_node=self.local_node,
            connected=self.is_ready,
            items=items,
            removed=tuple(sorted(removed)),
        )

    async def iterate_nodes(self, names: Collection[str] | None = None) -> AsyncIterator[str]:
        """Yield the named nodes, or all, in order, and let other tasks run between them."""
        for node in sorted(self.nodes if names is None else names):
            if node in self.nodes:  # A node can be removed during the loop.
                yield node
            await asyncio.sleep(0)

    def _get_kind(self, node: str) -> NodeKind:
        if node == self.local_node:
            return NodeKind.HOST
        return classify_node(self.cache, node)

    def _count_simulated_stops(self, node: str) -> int:
        if not find_simulated_stops(self.cache, node):  # Avoid decoding the pods.
            return 0
        return len(list_simulated_stops(self.cache.select(node), node))

    def _handle_change(self, change: Change) -> None:
        self.revision += 1
        node, kind, found = change.parsed_topic.node, change.parsed_topic.kind, change.found
        if found is None or kind is topics.EVICTION or node not in self.nodes:
            self._update_membership(node)
        # After a restart, workers repeat their last events before this node counts as present.
        history = self.local_history if node == self.local_node else self.nodes.get(node)
        if found is not None and history is not None:
            if kind is topics.OBSERVATION:
                self._record_observation(node, history, found.message)
            elif kind is topics.DECISION:
                history.add_reliefs(found.message.reliefs)
            elif kind is topics.EVICTION:
                history.add_eviction(found.message)
            elif kind is topics.EVENT and not history.add_event(change.topic, found.message):
                return
        for listener in tuple(self._listeners):
            try:
                listener(change)
            except Exception:
                log.exception("a gateway listener failed", topic=change.topic)

    def _update_membership(self, node: str) -> None:
        """Add the node to `nodes` or remove it, depending on whether it has retained messages."""
        if not list_node_names(self.cache.select(node, with_workloads=False)):
            if self.nodes.pop(node, None) is not None:
                self.cache.forget_evictions(node)
            self.usage.forget(node)
        elif node == self.local_node:
            self.nodes[node] = self.local_history
        elif node not in self.nodes and len(self.nodes) < NODES_MAX:
            self.nodes[node] = NodeHistory(node, REMOTE_ITEMS_MAX)

    def _record_observation(
        self, node: str, history: NodeHistory, observation: Observation
    ) -> None:
        """Add the node's observation to its history, unless it is an old retained one."""
        now = datetime.now(UTC)
        if observation.pods is not None:
            history.evicted_uids.clear()
        if (observation_age_seconds(self.cache, node, now) or 0.0) < SILENCE_SECONDS_MIN:
            sample = {entry.signal: entry.available for entry in self.list_signals(node)}
            history.signals.add(now.timestamp(), sample)
            if observation.pods is not None:
                self.usage.add(node, now, observation.pods)
