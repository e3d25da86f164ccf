"""Render `evictd status` with and without a broker."""

from datetime import datetime
from pathlib import Path
from typing import Any

import msgspec
from tests.unit.interfaces.views.bus import MIB, NODE, NOW, FakeBus, ago

from evictd.app.host_sample import HostSample
from evictd.config import rules_of
from evictd.interfaces.cli import offline_status, status
from evictd.interfaces.views.health.problems import read_node_state
from evictd.interfaces.views.status import NodeStatus, build_status
from evictd_schemas import Observation
from evictd_schemas.configuration import Configuration

CONFIGURATION = Configuration(candidates="all", profile="kubelet")


def screen(bus: FakeBus) -> list[str]:
    """Return the text output for the node."""
    return [*status.format_status(node_status(bus), NOW)]


def node_status(bus: FakeBus, configuration: Configuration = CONFIGURATION) -> NodeStatus:
    rules = rules_of(configuration, NODE)
    return build_status(bus.cache, rules, read_node_state(bus.cache, NODE, NOW), NOW)


def sample(*pods: dict[str, Any], complete: bool = True, **found: Any) -> HostSample:
    """Build a host sample taken at `NOW`."""
    signals = {"memory.available": {"available": 400 * MIB, "capacity": 4096 * MIB}}
    message = {"node": NODE, "time": ago(0), "signals": signals, "pods": list(pods)}
    observation = msgspec.convert({**message, "podsComplete": complete}, Observation)
    return HostSample(observation=observation, **{"failures": {}, **found})


def offline_screen(
    path: Path, host_sample: HostSample | None = None, now: datetime = NOW
) -> list[str]:
    """Return the text output without a broker."""
    reported = offline_status.build_offline_status(
        CONFIGURATION, sample() if host_sample is None else host_sample, path, now
    )
    return [*status.format_status(reported, now)]
