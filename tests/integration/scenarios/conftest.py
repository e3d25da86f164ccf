"""Deployments, settings and message builders for end-to-end scenarios."""

import itertools
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from tests.integration.deployment import Deployment
from tests.integration.fake_cgroups import FakeCgroups, create_cgroups

DEMO = "demo-7"
THRESHOLD_MIB = 500
TRANSITION_SECONDS = 30
MIB = 1 << 20
IDLE_INTERVAL_SECONDS = 3600
"""A sampling interval long enough that no periodic sample occurs during a test."""


class ObservationFactory:
    """Builds observations of a simulated node, whose timestamps drive that node's clock."""

    def __init__(self, node: str = DEMO) -> None:
        self.node = node
        self.topic = f"evictd/v1/{node}/observation"
        self._start_time = datetime.now(UTC) - timedelta(minutes=30)
        self._sequence = itertools.count(1)

    def observation(self, seconds: float, available_mib: int, *pods: dict[str, Any]) -> Any:
        """Build the next observation, dated `seconds` after the start of the scenario."""
        return {
            "node": self.node,
            "time": (self._start_time + timedelta(seconds=seconds)).isoformat(),
            "sequence": next(self._sequence),
            "signals": {
                "memory.available": {"available": available_mib * MIB, "capacity": 4096 * MIB}
            },
            "pods": list(pods),
        }


def pod(name: str, *, usage_mib: int, request_mib: int, **fields: Any) -> dict[str, Any]:
    """Build a pod entry for an observation, with a UID derived from its name."""
    return {
        "namespace": "shop",
        "name": name,
        "uid": uid(name),
        "requests": {"memory": request_mib * MIB},
        "stats": {"memory": {"workingSetBytes": usage_mib * MIB}},
        **fields,
    }


def uid(name: str) -> str:
    """Derive a deterministic lower-case UUID from `name`."""
    digits = name.encode().hex().ljust(32, "0")[:32]
    cuts = (0, 8, 12, 16, 20, 32)
    return "-".join(digits[start:end] for start, end in itertools.pairwise(cuts))


def settings(**overrides: Any) -> dict[str, Any]:
    """Return settings that act on demo nodes and, by default, only observe the local host."""
    return {
        "sources": {
            "intervalSeconds": IDLE_INTERVAL_SECONDS,
            "runtimes": {"docker": {"enabled": False}},
        },
        "serve": ["demo-*"],
        "nodes": [
            {
                "match": "demo-*",
                "mode": "act",
                "profile": "kubelet",
                "candidates": "all",
                "evictionHard": {"memory.available": f"{THRESHOLD_MIB}Mi"},
                "evictionPressureTransitionPeriod": f"{TRANSITION_SECONDS}s",
            }
        ],
        **overrides,
    }


@pytest.fixture
def separate(broker: Any, tmp_path: Path) -> Deployment:
    """An unstarted deployment on an external broker, which allows separate worker processes."""
    return Deployment(directory=tmp_path, settings=settings(), broker=broker.url)


@pytest.fixture
def combined(tmp_path: Path) -> Deployment:
    """An unstarted `evictd up`: all workers in one process, with a managed broker."""
    return Deployment(directory=tmp_path, settings=settings())


@pytest.fixture
def cgroups(tmp_path: Path) -> Iterator[FakeCgroups]:
    with create_cgroups(tmp_path) as tree:
        yield tree


@pytest.fixture
def act_settings(cgroups: FakeCgroups) -> Callable[[], dict[str, Any]]:
    """A factory for settings that evict real processes from the fake cgroup tree."""
    return lambda: settings(
        mode="act",
        profile="kubelet",
        evictionHard={"memory.available": f"{THRESHOLD_MIB}Mi"},
        evictionPressureTransitionPeriod="1s",
        sources=cgroups.sources,
    )
