"""Write the logs that `evictd report` reads."""

import asyncio
from datetime import UTC, datetime, timedelta
from pathlib import Path

import msgspec

from evictd.app.pressure_log import PressureLog
from evictd.bus import Delivery
from evictd_schemas import Event, NodeCondition, Pressure, topics

NODE = "edge"
NOW = datetime.now(UTC)


def pressure(hours_ago: float, status: str, node: str = NODE) -> Delivery:
    time = NOW - timedelta(hours=hours_ago)
    condition = NodeCondition(
        type="MemoryPressure",
        status=status,
        reason="",
        message="low\x1b",
        last_transition_time=time,
    )
    message = Pressure(node=node, time=time, sequence=1, conditions=(condition,), thresholds=())
    return Delivery(topic=topics.PRESSURE.at(node), payload=msgspec.json.encode(message))


def event(
    hours_ago: float, reason: str, signal: object = "memory.available", **details: object
) -> Delivery:
    message = Event(
        id=f"{reason} {hours_ago}",
        source="test",
        type=f"evictd.{reason}.v1",
        time=NOW - timedelta(hours=hours_ago),
        subject="shop/web",
        data={"reason": reason, "message": "", "signal": signal, **details},
    )
    topic = topics.EVENT.at(NODE, worker="evictor", reason=reason)
    return Delivery(topic=topic, payload=msgspec.json.encode(message))


def record(host_root: Path, *deliveries: Delivery) -> None:
    """Record messages as one run of the controller would."""
    log = PressureLog(host_root / "state", NODE, "+")

    async def deliver() -> None:
        for delivery in deliveries:
            log.deliver(delivery)
            await log.flush()

    asyncio.run(deliver())
