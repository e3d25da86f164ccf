"""An evictor with its own ranking: it evicts the workload with the largest working set.

    .venv/bin/python examples/custom_evictor.py mqtt://evictor:PASSWORD@127.0.0.1:18830 demo-7

See docs/guides/replacing-a-worker.md.
"""

import asyncio
import sys

from evictd.client import Cache, connect
from evictd_schemas import (
    EvictionRequest,
    EvictionRequestSpec,
    Observation,
    Pod,
    PodTarget,
    Pressure,
    Reason,
    Target,
    topics,
)

REQUESTER = "evictd.io/node-pressure"
"""The evictor's login may publish under this name, and its requests may be Hard."""


def rank(pod: Pod) -> int:
    """Return a pod's score. The highest one is evicted first."""
    memory = pod.stats and pod.stats.memory
    return (memory and memory.working_set_bytes) or 0


def evict_one(cache: Cache, observation: Observation, pressure: Pressure) -> None:
    """Request an eviction if memory is low and a pod may be stopped."""
    due = [
        threshold
        for threshold in pressure.thresholds
        if threshold.signal == "memory.available" and threshold.due and threshold.fresh
    ]
    candidates = [pod for pod in observation.pods or () if not (pod.critical or pod.protected)]
    if not due or not candidates:
        return

    victim = max(candidates, key=rank)
    is_hard = any(threshold.grace_period_seconds == 0 for threshold in due)
    spec = EvictionRequestSpec(
        requester=REQUESTER,
        intent="Eviction",
        type="Hard" if is_hard else "Soft",
        target=Target(pod=PodTarget(name=victim.name, uid=victim.uid)),
        reason=Reason(message="memory is low, and it has the largest working set"),
    )
    names = {**topics.levels(REQUESTER), "namespace": victim.namespace, "name": victim.name}
    cache.publish(topics.REQUEST, EvictionRequest(spec=spec), pressure.node, **names)


def delete_finished_requests(cache: Cache, node: str) -> None:
    for entry in cache.objects(topics.REQUEST_STATUS):
        if entry.parsed_topic.participant == REQUESTER and entry.message.final_time:
            cache.clear(topics.REQUEST, node, **entry.parsed_topic.names)


async def main(broker: str, node: str) -> None:
    async with connect(broker, node, worker="evictor") as cache:
        delete_finished_requests(cache, node)
        async for change in cache.watch(topics.OBSERVATION, topics.PRESSURE, topics.REQUEST_STATUS):
            if change.parsed_topic.kind is topics.REQUEST_STATUS:
                delete_finished_requests(cache, node)
                continue

            # Evict one pod at a time, and only from the list that the evaluator has seen.
            requesters = {entry.parsed_topic.participant for entry in cache.objects(topics.REQUEST)}
            observation = cache.get(topics.OBSERVATION, node)
            pressure = cache.get(topics.PRESSURE, node)
            if REQUESTER in requesters or observation is None or pressure is None:
                continue
            if observation.sequence == pressure.sequence:
                evict_one(cache, observation, pressure)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    asyncio.run(main(*sys.argv[1:]))
