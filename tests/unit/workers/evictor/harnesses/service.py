"""Run the evictor's service on an in-memory bus."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

import msgspec

from evictd.bus import Router
from evictd.bus.revision_counter import Epoch
from evictd.core.compiled_config import KUBELET, Rules
from evictd.core.signals.thresholds import Amount, Threshold
from evictd.framework.context import WorkerContext
from evictd.framework.inbox import Inbox
from evictd.framework.journal.interface import MemoryJournal
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState
from evictd.rules.host.state import EvictorState
from evictd.system.clock import LoopClock
from evictd.system.concurrency import inline
from evictd.workers.evaluator.service import Evaluator
from evictd.workers.evictor.service import Evictor
from evictd_schemas import Pressure, ThresholdStatus
from evictd_schemas.values.decision import Candidates, Mode

START = datetime(2026, 1, 1, tzinfo=UTC)
GI = 2**30
UID = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
MEMORY = Threshold(signal="memory.available", value=Amount(quantity=GI, text="1Gi"))
DISK = Threshold(signal="nodefs.available", value=Amount(quantity=GI, text="1Gi"))


def rules_of(node: str) -> Rules | None:
    if node == "unserved":
        return None
    return Rules(
        node=node,
        mode=Mode.ACT,
        profile=KUBELET,
        candidates=Candidates.ALL,
        thresholds=(MEMORY, DISK),
        local_storage_capacity_isolation=False,
    )


def context_of(router: Router, state: type[Any], scope: str = "+") -> WorkerContext[Any, Any, Any]:
    clock = LoopClock(START)
    return WorkerContext(
        node="edge",
        scope=scope,
        bus=router,
        epoch=Epoch(1),
        inbox=Inbox(clock),
        clock=clock,
        journal=MemoryJournal[state, Any](),
        run_blocking=inline,
        rules=rules_of,
    )


@asynccontextmanager
async def serving(router: Router, *, evaluator: bool = False) -> AsyncIterator[Evictor]:
    """Run the evictor, and optionally a real evaluator, for the duration of the block."""
    contexts = [context_of(router, EvictorState)]
    worker = Evictor(contexts[0])
    tasks = [asyncio.create_task(worker.run())]
    if evaluator:
        contexts.append(context_of(router, EvaluatorState))
        tasks.append(asyncio.create_task(Evaluator(contexts[1]).run()))
    await settle()
    yield worker
    for context in contexts:
        context.inbox.close()
    await asyncio.gather(*tasks)


async def settle() -> None:
    """Let all ready tasks run."""
    await asyncio.sleep(0.01)


def observation(
    sequence: int, memory: float = 4, *, node: str = "edge", disk: float = 9, **fields: Any
) -> bytes:
    return msgspec.json.encode(
        {
            "node": node,
            "time": START + timedelta(seconds=sequence),
            "sequence": sequence,
            "bootId": "one",
            "uptimeSeconds": sequence,
            "signals": {
                "memory.available": {"available": memory * GI, "capacity": 8 * GI},
                "nodefs.available": {"available": disk * GI, "capacity": 80 * GI},
            },
            "pods": [{"namespace": "shop", "name": "web", "uid": UID}],
            **fields,
        }
    )


def pressure(
    sequence: int, *, met: bool = True, node: str = "edge", rev: int | None = None
) -> bytes:
    threshold = ThresholdStatus(
        signal="memory.available",
        operator="LessThan",
        value="1Gi",
        quantity=GI,
        grace_period_seconds=0,
        available=GI // 2,
        capacity=8 * GI,
        observation_time=START + timedelta(seconds=sequence),
        met=met,
        met_with_minimum_reclaim=met,
        due=met,
    )
    return msgspec.json.encode(
        Pressure(
            node=node,
            time=START,
            sequence=sequence,
            conditions=(),
            thresholds=(threshold,),
            epoch=1,
            rev=sequence,
        )
    )


def publish(router: Router, topic: str, payload: bytes, *, retain: bool = True) -> None:
    router.publish(topic, payload, retain=retain)
