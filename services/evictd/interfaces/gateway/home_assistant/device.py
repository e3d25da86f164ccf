"""Build the topics and payloads of a node's Home Assistant device.

See https://www.home-assistant.io/integrations/mqtt/#device-discovery-payload. Home Assistant
evaluates the templates here, so they contain only constants, never a name from the bus.
"""

import re
import zlib
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from evictd.core.signals import names
from evictd.core.signals.quantities import MIB
from evictd.interfaces.gateway.models import NodeSummary, Signal
from evictd.interfaces.problems import Health
from evictd_schemas import Event, NodeCondition
from evictd_schemas.events import read_data
from evictd_schemas.events.definition import DEFINITIONS
from evictd_schemas.values.eviction import ConditionStatus
from evictd_schemas.values.pressure import ConditionType

Json = dict[str, Any]

SENSOR_NAMES = {name: item.sensor_name for name, item in names.SIGNALS.items() if item.sensor_name}
CONDITION_NAMES = {
    ConditionType.MEMORY: "Memory pressure",
    ConditionType.DISK: "Disk pressure",
    ConditionType.PID: "PID pressure",
}
CONDITION_STATES: dict[str, str] = {ConditionStatus.TRUE: "ON", ConditionStatus.FALSE: "OFF"}
EVENT_TYPES = tuple(reason for reason, item in DEFINITIONS.items() if item.in_home_assistant)
TEXT_LENGTH_MAX = 1_000


@dataclass(frozen=True)
class Topics:
    """One gateway's topics on Home Assistant's broker. `gateway` is the name of its own node."""

    discovery_prefix: str
    gateway: str

    @property
    def status(self) -> str:
        return f"evictd-ha/{self.gateway}/status"

    def of_node(self, node: str, name: str) -> str:
        return f"evictd-ha/{self.gateway}/{node}/{name}"

    def discovery(self, node: str) -> str:
        return f"{self.discovery_prefix}/device/{get_device_id(node)}/config"

    @staticmethod
    def parse_node(topic: str) -> str:
        return topic.split("/")[2]


def get_device_id(node: str) -> str:
    """Return an ID in the characters that discovery allows, which differs for `a.b` and `a_b`."""
    safe = re.sub(r"[^A-Za-z0-9_-]", "_", node)
    return f"evictd-{safe}" + ("" if safe == node else f"-{zlib.crc32(node.encode()):08x}")


def build_discovery(topics: Topics, node: str, signals: Iterable[str], *, has_switch: bool) -> Json:
    """Describe a node's entities. Each reads its own key of the state message."""
    components: dict[str, Json] = {
        **{signal: _build_sensor(signal) for signal in signals},
        **{
            key.value: {"platform": "binary_sensor", "name": name, "device_class": "problem"}
            for key, name in CONDITION_NAMES.items()
        },
        "status": {"platform": "sensor", "name": "Status", "icon": "mdi:server"},
        "stopped": {"platform": "sensor", "name": "Stopped workloads", "icon": "mdi:stop-circle"},
        "hold": {
            "platform": "switch",
            "name": "Hold",
            "icon": "mdi:pause-circle",
            "command_topic": topics.of_node(node, "hold"),
        },
    }
    for key, component in components.items():
        component["value_template"] = f"{{{{ value_json.get('{key}') }}}}"
    components["eviction"] = {
        "platform": "event",
        "name": "Eviction",
        "event_types": EVENT_TYPES,
        "state_topic": topics.of_node(node, "event"),
    }
    device_id, state_topic = get_device_id(node), topics.of_node(node, "state")
    for key, component in components.items():
        component["unique_id"] = f"{device_id}-{key}"
    if not has_switch:
        components["hold"] = {"platform": "switch"}  # An otherwise empty component is removed.
    return {
        "device": {"identifiers": [device_id], "name": node, "model": "evictd node"},
        "origin": {"name": "evictd"},
        "state_topic": state_topic,
        "availability_mode": "all",
        "availability": [
            {"topic": topics.status},
            {
                "topic": state_topic,
                "value_template": "{{ 'offline' if value_json.status == 'Unknown' else 'online' }}",
            },
        ],
        "components": {key.replace(".", "_"): item for key, item in components.items()},
    }


def build_state(
    summary: NodeSummary, conditions: Iterable[NodeCondition], *, is_held: bool
) -> Json:
    """Return the part of the state message that is published as soon as it changes."""
    return {
        **{item.type: CONDITION_STATES.get(item.status) for item in conditions},
        "status": summary.health,
        "stopped": summary.stopped,
        "hold": "ON" if is_held else "OFF",
    }


def build_unknown_state() -> Json:
    return {"status": Health.UNKNOWN}


def build_readings(signals: Iterable[Signal]) -> dict[str, float]:
    """Return the sensor values, rounded so that Home Assistant does not record noise."""
    return {item.signal: _convert(item) for item in signals if item.signal in SENSOR_NAMES}


def build_event(event: Event) -> Json | None:
    """Return the payload for the event entity, or None if it does not show this event."""
    if not (data := read_data(event)).in_home_assistant:
        return None
    return {
        "event_type": data.reason,
        "workload": event.subject and event.subject[:TEXT_LENGTH_MAX],
        "message": data.message[:TEXT_LENGTH_MAX],
    }


def _convert(reading: Signal) -> float:
    if reading.signal in names.STALL_SIGNALS:
        return round(100 - reading.available, 1)
    return reading.available // (MIB if names.is_byte_signal(reading.signal) else 1)


def _build_sensor(signal: str) -> Json:
    sensor = {"platform": "sensor", "name": SENSOR_NAMES[signal], "state_class": "measurement"}
    if names.is_byte_signal(signal):
        return {**sensor, "device_class": "data_size", "unit_of_measurement": "MiB"}
    return {**sensor, "unit_of_measurement": "%"} if signal in names.STALL_SIGNALS else sensor
