"""An in-memory bus that tests fill with messages and read through the client cache."""

from datetime import UTC, datetime, timedelta
from typing import Any

import msgspec

from evictd.bus import Router
from evictd.client import Cache
from evictd_schemas import topics
from evictd_schemas.topics import Topic
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

NOW = datetime(2026, 11, 30, 8, 10, tzinfo=UTC)
NODE = "edge-7"
MIB = 1 << 20
WEB = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
DRAIN = "acme.io/drain"


def ago(seconds: float) -> str:
    """Return the ISO timestamp `seconds` before `NOW`."""
    return (NOW - timedelta(seconds=seconds)).isoformat()


def pod(name: str, uid: str = WEB, **fields: Any) -> dict[str, Any]:
    """Build a pod in the `shop` namespace."""
    return {"namespace": "shop", "name": name, "uid": uid, **fields}


FORECAST = {
    "pod": pod("web"),
    "signal": "memory.available",
    "usage": 540 * MIB,
    "perSecond": 8 * MIB,
    "boundary": "Threshold",
    "level": 100 * MIB,
    "expectedTime": ago(-10),
    "outcome": "Stop",
    "victims": [pod("web")],
    "hard": True,
}
"""Is due 20 s after the time of `FakeBus.observe`."""


class FakeBus:
    """A router and client cache, with helpers that publish typical worker messages."""

    def __init__(self) -> None:
        self.router = Router()
        self.cache = Cache(self.router)
        self.router.attach(self.cache)

    def publish(self, kind: Topic[Any], message: dict[str, Any] | None, **names: str) -> None:
        """Publish a message, or clear the topic if it is None."""
        topic = kind.at(names.pop("node", NODE), **names)
        payload = b"" if message is None else msgspec.json.encode(message)
        self.router.publish(topic, payload, retain=kind.retained)

    def observe(
        self, *pods: dict[str, Any], node: str = NODE, **signals: tuple[float, float]
    ) -> None:
        """Publish a ten-second-old observation. In signal names, `_` stands for the dot."""
        readings = {
            name.replace("_", "."): {"available": available, "capacity": capacity}
            for name, (available, capacity) in signals.items()
        }
        message = {"node": node, "time": ago(10), "signals": readings, "pods": list(pods)}
        self.publish(topics.OBSERVATION, message, node=node)

    def publish_pressure(self, status: str = "True", **threshold: Any) -> None:
        """Publish a MemoryPressure condition and one memory threshold."""
        conditions = [
            {
                "type": kind,
                "status": status if kind == "MemoryPressure" else "False",
                "reason": "NodeHasInsufficientMemory",
                "message": "memory.available is 400Mi, below the hard threshold 500Mi",
                "lastTransitionTime": ago(300),
            }
            for kind in ("MemoryPressure", "DiskPressure", "PIDPressure")
        ]
        entry = {
            "signal": "memory.available",
            "operator": "LessThan",
            "value": "500Mi",
            "gracePeriodSeconds": 0,
            "met": status == "True",
            **threshold,
        }
        message = {
            "node": NODE,
            "time": ago(10),
            "sequence": 1,
            "conditions": conditions,
            "thresholds": [entry],
        }
        self.publish(topics.PRESSURE, message)

    def publish_inventory(self, *items: dict[str, Any], problems: tuple[str, ...] = ()) -> None:
        """Publish the inventory of one disk of 4Gi."""
        system = {
            "names": ["nodefs", "imagefs", "containerfs"],
            "capacityBytes": 4096 * MIB,
            "availableBytes": 300 * MIB,
            "usedBytes": sum(item["usedBytes"] for item in items),
            "inodes": 100_000,
            "inodesUsed": sum(item.get("inodesUsed", 0) for item in items),
            "items": items,
        }
        self.publish(topics.DISK, {"time": ago(10), "fileSystems": [system], "problems": problems})

    def decide(self, *rows: dict[str, Any], **fields: Any) -> None:
        """Publish a decision with the given ranking."""
        message = {
            "node": NODE,
            "time": ago(10),
            "sequence": 1,
            "mode": "act",
            "action": "Evict",
            "reason": "memory.available is below 500Mi",
            "signal": "memory.available",
            "ranking": list(rows),
            "rankingTotal": len(rows),
            **fields,
        }
        self.publish(topics.DECISION, message)

    def request(self, name: str = "move", requester: str = "evictd.io/cli", **spec: Any) -> None:
        """Publish an eviction request for shop/web."""
        domain, key = requester.split("/")
        body = {
            "target": {"pod": {"name": "web", "uid": WEB}},
            "requester": requester,
            "intent": "Eviction",
            **spec,
        }
        levels = {"domain": domain, "key": key, "namespace": "shop", "name": name}
        self.publish(topics.REQUEST, {"spec": body}, **levels)

    def publish_status(
        self, *conditions: dict[str, Any], name: str = "move", **fields: Any
    ) -> None:
        """Publish the controller's status for a CLI request."""
        levels = {"domain": "evictd.io", "key": "cli", "namespace": "shop", "name": name}
        message = {
            "uid": "1d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11",
            "generation": 1,
            "observedGeneration": 1,
            "creationTimestamp": ago(60),
            "conditions": list(conditions),
            **fields,
        }
        self.publish(topics.REQUEST_STATUS, message, **levels)

    def evict(self, name: str = "pod-1-web", **status: Any) -> None:
        """Publish an Eviction of shop/web in which the drain responder is Active."""
        message = {
            "metadata": {
                "name": name,
                "namespace": "shop",
                "uid": EVICTION,
                "creationTimestamp": ago(60),
            },
            "spec": {"target": {"pod": {"name": "web", "uid": WEB}}},
            "status": {
                "conditions": [condition("Failed", "False"), condition("TargetEvicted", "False")],
                "requesters": [{"name": "evictd.io/cli", "intent": "Eviction"}],
                "targetResponders": [
                    {"name": DRAIN, "priority": 10000, "state": "Active"},
                    {"name": DEFAULT_RESPONDER, "priority": 100, "state": "Inactive"},
                ],
                "responders": [
                    {
                        "name": DRAIN,
                        "startTime": ago(60),
                        "heartbeatTime": ago(5),
                        "deadlineTime": ago(-115),
                        "message": "copied 3 of 7 volumes",
                    },
                    {"name": DEFAULT_RESPONDER},
                ],
                "node": NODE,
                "reason": {"signal": "memory.available", "message": "node maintenance"},
                **status,
            },
        }
        self.publish(topics.EVICTION, message, namespace="shop", name=name)


EVICTION = "2d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
REFERENCE = {"namespace": "shop", "name": "pod-1-web", "uid": EVICTION}


def condition(
    kind: str, status: str, reason: str = "AwaitingEviction", message: str = ""
) -> dict[str, Any]:
    """Build a `Failed` or `TargetEvicted` condition."""
    return {
        "type": kind,
        "status": status,
        "reason": reason,
        "message": message,
        "lastTransitionTime": ago(20),
    }


EVICTED = (
    condition("Failed", "False", "Succeeded"),
    condition("TargetEvicted", "True", "PodDeleted", "Target pod has been deleted."),
)


def failed(reason: str, message: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the conditions of a failed Eviction."""
    return (
        condition("Failed", "True", reason, message),
        condition("TargetEvicted", "False", "EvictionFailed"),
    )
