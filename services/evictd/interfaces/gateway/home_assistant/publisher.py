"""Keep the Home Assistant devices up to date, and carry out their hold switches.

Each node is one device. Its *hold* switch pauses evictions and restores on that node.

A device whose node leaves the bus becomes unavailable. Only `evictd home-assistant remove` deletes
it, because that also deletes the operator's customizations.
"""

import asyncio
from collections import deque
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime

import anyio
import msgspec
import structlog
from aiomqtt import Client, MqttError, Will

from evictd.bus import client as mqtt
from evictd.client import Change
from evictd.core.signals.quantities import parse_duration
from evictd.interfaces.gateway.commands import build_command
from evictd.interfaces.gateway.home_assistant import device
from evictd.interfaces.gateway.home_assistant.connection import connect
from evictd.interfaces.gateway.state import NODES_MAX, GatewayState
from evictd.interfaces.operations.operator_commands import AddressedCommand
from evictd_schemas import topics
from evictd_schemas.values.orders import CommandVerb

READINGS_SECONDS = 30.0
"""How often sensor values alone are published. Home Assistant stores every change."""
PAUSE_SECONDS = 0.5
EVENTS_MAX = 100
"""Events kept while Home Assistant's broker is unreachable."""

log = structlog.get_logger(__name__)


@dataclass
class _Published:
    """What the current connection has published for a node."""

    signals: set[str] = field(default_factory=set)
    state: device.Json | None = None
    time_seconds: float = 0.0


class Publisher:
    """Publishes every real node in the gateway's state."""

    def __init__(self, state: GatewayState) -> None:
        self._state = state
        self._settings = state.configuration.home_assistant
        self._topics = device.Topics(self._settings.discovery_prefix, state.local_node)
        self._hold_seconds = parse_duration(self._settings.hold_duration)
        self._published: dict[str, _Published] = {}
        self._events: deque[tuple[str, device.Json]] = deque(maxlen=EVENTS_MAX)
        self._changed = asyncio.Event()
        state.subscribe(self._handle_change)

    async def run(self) -> None:
        """Serve one connection. Raises `PeerError` when it fails."""
        await self._state.cache.complete()
        status = self._topics.status
        will = Will(status, b"offline", qos=1, retain=True)
        async with connect(self._settings, f"evictd-ha-{self._state.local_node}", will) as client:
            log.info("connected to Home Assistant's broker")
            self._published.clear()
            try:
                async with anyio.create_task_group() as tasks:
                    tasks.start_soon(self._receive, client)
                    await self._publish_changes(client)
            finally:  # The broker sends no will after a clean disconnection, so publish it here.
                with anyio.move_on_after(1, shield=True), suppress(MqttError):
                    await client.publish(status, b"offline", qos=1, retain=True)

    def _handle_change(self, change: Change) -> None:
        if self._is_shown(change.parsed_topic.node) and change.parsed_topic.kind is topics.EVENT:
            payload = change.found and device.build_event(change.found.message)
            if payload and not change.is_retained:
                self._events.append((change.parsed_topic.node, payload))
        self._changed.set()

    def _is_shown(self, node: str) -> bool:
        return node in self._state.nodes and not self._state.is_demo(node)

    async def _receive(self, client: Client) -> None:
        birth = f"{self._settings.discovery_prefix}/status"
        filters = [birth, self._topics.of_node("+", "hold"), self._topics.of_node("+", "state")]
        await mqtt.subscribe(client, filters, no_local=True)
        async for message in client.messages:
            topic = message.topic.value
            if topic == birth:  # Home Assistant has restarted.
                self._published = {node: _Published() for node in self._published}
            elif topic.endswith("/hold"):
                if not message.retain:  # A retained command would renew the hold on every connect.
                    self._switch_hold(self._topics.parse_node(topic), message.payload)
            elif message.retain and len(self._published) < NODES_MAX:
                # A state from an earlier connection. Track its node, so that the device is marked
                # as unavailable if the node has left the bus since.
                self._published.setdefault(self._topics.parse_node(topic), _Published())
            self._changed.set()

    def _build_hold(self, node: str) -> AddressedCommand:
        return build_command(node, CommandVerb.HOLD, self._hold_seconds)

    def _switch_hold(self, node: str, payload: object) -> None:
        if not self._hold_seconds or not self._is_shown(node):
            return
        hold = self._build_hold(node)
        if payload == b"ON":
            self._state.cache.publish(topics.OPERATOR_COMMAND, hold.message, node, **hold.levels)
        elif payload == b"OFF":
            self._state.cache.clear(topics.OPERATOR_COMMAND, node, **hold.levels)

    def _is_held(self, node: str) -> bool:
        hold = self._state.cache.get(topics.OPERATOR_COMMAND, node, **self._build_hold(node).levels)
        return hold is not None and (hold.until is None or hold.until > datetime.now(UTC))

    async def _publish_changes(self, client: Client) -> None:
        await client.publish(self._topics.status, b"online", qos=1, retain=True)
        while True:
            self._changed.clear()
            for node in [node for node in self._published if not self._is_shown(node)]:
                self._published.pop(node, None)
                await _send(
                    client, self._topics.of_node(node, "state"), device.build_unknown_state()
                )
            for node in filter(self._is_shown, list(self._state.nodes)):
                await self._publish_node(client, node)
            while self._events:
                node, payload = self._events.popleft()
                await _send(client, self._topics.of_node(node, "event"), payload, retain=False)
            await anyio.sleep(PAUSE_SECONDS)
            with anyio.move_on_after(READINGS_SECONDS):
                await self._changed.wait()

    async def _publish_node(self, client: Client, node: str) -> None:
        published = self._published.setdefault(node, _Published())
        pressure = self._state.cache.get(topics.PRESSURE, node)
        conditions = () if pressure is None else pressure.conditions
        state = device.build_state(
            self._state.summarize(node), conditions, is_held=self._is_held(node)
        )
        readings = device.build_readings(self._state.list_signals(node))
        if not published.signals.issuperset(readings):
            published.signals.update(readings)
            published.state = None
            discovery = device.build_discovery(
                self._topics, node, sorted(published.signals), has_switch=self._hold_seconds > 0
            )
            await _send(client, self._topics.discovery(node), discovery)
        now_seconds = anyio.current_time()
        if state != published.state or now_seconds - published.time_seconds >= READINGS_SECONDS:
            published.state, published.time_seconds = state, now_seconds
            await _send(client, self._topics.of_node(node, "state"), state | readings)


async def _send(client: Client, topic: str, payload: device.Json, *, retain: bool = True) -> None:
    await client.publish(topic, msgspec.json.encode(payload), qos=1, retain=retain)
