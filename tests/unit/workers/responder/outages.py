"""Sample a `FakeNode`, and read the failures that its responder reports."""

import asyncio

import msgspec
from tests.unit.workers.responder.fake_node import NODE, START, FakeNode

from evictd.workers.responder.service import DefaultResponder
from evictd_schemas import Event, Observation, Pod, topics
from evictd_schemas.events import read_data
from evictd_schemas.events.restarts import RestartFailed


async def list_running(node: FakeNode) -> list[Pod]:
    return [workload.pod for workload in (await node.runtime.list()).workloads]


async def sample(
    node: FakeNode, times: int = 1, *, complete: bool = True, kills=(), **changes
) -> None:
    """Publish the running workloads with some fields changed, every 10 s."""
    for _ in range(times):
        pods = tuple(msgspec.structs.replace(pod, **changes) for pod in await list_running(node))
        message = Observation(
            node=NODE, time=START, signals={}, pods=pods, pods_complete=complete, oom_kills=kills
        )
        node.publish(message, topics.OBSERVATION.at(NODE))
        await asyncio.sleep(10)


def list_events(node: FakeNode) -> list[RestartFailed]:
    payloads = (item.payload for item in node.received if item.topic.endswith("/RestartFailed"))
    events = (read_data(msgspec.json.decode(payload, type=Event)) for payload in payloads)
    return [data for data in events if isinstance(data, RestartFailed)]


def list_failures(responder: DefaultResponder) -> list[str]:
    """Return how each start has failed, or an empty string while it is in progress."""
    failures = [item.failure for item in responder.list_outages() if item.cause == "Start"]
    return failures + ["" for _ in responder.list_unready_restarts()]
