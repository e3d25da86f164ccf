"""A node whose workloads have addresses, and a proxy in front of them."""

import asyncio
from functools import partial
from typing import Any

import msgspec
from msgspec import structs
from tests.unit.workers.responder.fake_node import NODE, START, FakeNode, eviction, topic

from evictd.core.effects import StartOutcome
from evictd.core.errors import PeerError
from evictd.runtimes.interface import Proxy
from evictd.system.clock import LoopClock
from evictd.testing.fake_runtime import FakeRuntime
from evictd_schemas import Observation, Pod, PodReference, SignalReading, topics


def addresses(number: int) -> dict[str, str]:
    return {"front": f"10.0.0.{number}"} if number else {}


class ProxiedRuntime(FakeRuntime):
    """Gives the address 9 to each workload that evictd starts."""

    def __init__(self) -> None:
        super().__init__()
        self.proxies = {"proxy": {"front"}}
        self.reloads: list[str] = []
        self.problem: str | None = None
        self.reload_seconds = 0.0
        self.is_reachable = True

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        outcome = await super().start(namespace, name, runtime_id)
        self.begin(Pod(namespace=namespace, name=name, uid="", addresses=addresses(9)))
        return structs.replace(outcome, addresses=addresses(9))

    async def list_proxies(self) -> list[Proxy]:
        if not self.is_reachable:
            raise PeerError("the engine is down")
        return [
            Proxy(
                pod=PodReference(namespace="shop", name=name, uid=name),
                networks=frozenset(networks),
                reload=partial(self._reload, name),
            )
            for name, networks in self.proxies.items()
        ]

    async def _reload(self, name: str) -> str | None:
        self.reloads.append(name)
        await asyncio.sleep(self.reload_seconds)
        return self.problem


class Shop(FakeNode):
    def __init__(self) -> None:
        self.engine = ProxiedRuntime()
        super().__init__(self.engine)

    async def observe(self, *, omitted: str = "") -> None:
        listed = (item.pod for item in (await self.engine.list()).workloads)
        observation = Observation(
            node=NODE,
            time=START,
            sequence=len(self.received),
            signals={"memory.available": SignalReading(available=1, capacity=2)},
            pods=tuple(pod for pod in listed if pod.name != omitted),
            pods_complete=not omitted,
        )
        self.publish(observation, topics.OBSERVATION.at(NODE))
        await asyncio.sleep(2)

    async def begin(self, name: str, number: int, **fields: Any) -> PodReference:
        reference = self.start(name, number, **fields)
        await self.observe()
        return reference

    def start(self, name: str, number: int, **fields: Any) -> PodReference:
        """Start a workload without an observation."""
        fields = {"addresses": addresses(number), "start_time": LoopClock(START).now().utc} | fields
        return self.engine.begin(Pod(namespace="shop", name=name, uid="", **fields))

    async def end(self, name: str) -> None:
        self.engine.end("shop", name)
        await self.observe()

    async def evict(self, pod: PodReference) -> None:
        self.publish(eviction(pod, name=pod.uid), topic(pod.uid))
        await asyncio.sleep(1)
        await self.observe()

    async def move(self, name: str, former: int, new: int) -> None:
        await self.evict(await self.begin(name, former))
        await self.begin(name, new)

    def events(self, reason: str) -> list[dict[str, Any]]:
        sent = (item for item in self.received if item.topic.endswith(f"/{reason}"))
        return [msgspec.json.decode(item.payload)["data"] for item in sent]

    @property
    def changes(self) -> list[tuple[str, str, str, str]]:
        """The workload, former and new host number, and previous owner of each change."""
        return [
            (event["pod"]["name"], item["former"][-1:], item["new"][-1], item["takenFrom"])
            for event in self.events("AddressChanged")
            for item in event["addressChanges"]
        ]

    @property
    def harmless(self) -> list[bool]:
        return [event.get("isHarmless", False) for event in self.events("AddressChanged")]
