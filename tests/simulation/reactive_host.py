"""A Docker host that reacts to stops and starts, with the real workers on virtual time.

Like the engine, it gives a starting workload the lowest free address. Like the kernel, it kills
the largest workload's process once memory is exhausted. Amounts are in Mi.
"""

import itertools
from contextlib import asynccontextmanager
from datetime import timedelta

import anyio
import msgspec
from msgspec import structs
from tests.simulation.harness import NODE, EventLog

from evictd.bus import Router
from evictd.config import load_text, rules_of
from evictd.core.signals.names import PSI_STARVED
from evictd.core.signals.quantities import MIB
from evictd.core.usage.starvation import build_reading
from evictd.interfaces.simulation.node import (
    BUILDERS,
    SimulatedCollector,
    SimulatedMachine,
    SimulatedNode,
    SimulatedWorkload,
    steady,
)
from evictd.system.clock import LoopClock
from evictd_schemas import Decision, topics
from evictd_schemas.oom_kills import OomKill
from evictd_schemas.topics import Role

CAPACITY, THRESHOLD = 8_192, 410
STEP_SECONDS = 2


class ReactiveHost(SimulatedMachine):
    """`starvation` maps a name to a function that returns its percentage of starved time."""

    def __init__(self, settings="", *, counts_kills=True, survives_kills=True):
        super().__init__(node=NODE, memory_mib=CAPACITY, interval_seconds=None)
        self.fields, self.sizes, self.addresses, self.starvation, self.cache = {}, {}, {}, {}, {}
        self.stops, self.starts, self.kills = [], [], []
        self._counts_kills, self._survives_kills, self._growth = counts_kills, survives_kills, {}
        self._clock, self._router, self._log = LoopClock(), Router(), EventLog()
        self._router.attach(self._log)
        rules = rules_of(load_text(f"mode: act\n{settings}", "test").configuration, NODE)
        self._node = SimulatedNode(
            machine=self, rules=lambda _name: rules, clock=self._clock, bus=self._router
        )
        self._collector = SimulatedCollector(self, self._router, self._clock)
        self._scopes, self._start_times = {}, {}

    @property
    def seconds(self):
        return self._clock.now().boot_seconds

    @property
    def victims(self):
        return [name for name, _ in self.stops]

    @property
    def free(self):
        return CAPACITY - sum(map(self._used_bytes, self._running())) / MIB

    @property
    def decision(self):
        payload = self._router.retained[topics.DECISION.at(NODE)]
        return msgspec.json.decode(payload, type=Decision)

    def deploy(self, name, size, **fields):
        """Add a workload that has run for a day. `fields` are those of its pod."""
        self.sizes[name], self.fields[name] = size, fields
        self._start_times[name] = self._clock.now().utc - timedelta(days=1)
        self._assign_address(name)
        self.add(SimulatedWorkload(namespace="shop", name=name, memory=steady(size)))

    def grow(self, name, per_second, amount=CAPACITY):
        """Let a workload grow until it has gained `amount`, is stopped or loses its process."""
        self._growth[name] = self.seconds, per_second, amount

    def keep_growth(self, name, fraction=1):
        """End a workload's growth, and let it keep this fraction."""
        self._growth[name] = self.seconds - 1, *[self.gained(name) * fraction] * 2

    def gained(self, name):
        start, per_second, amount = self._growth.get(name, (0, 0, 0))
        return min(amount, (self.seconds - start) * per_second)

    def crash(self, name):
        self.restart(name)
        self.fields[name]["follows_crash"] = True

    def restart(self, name):
        self.fields[name]["follows_crash"] = False
        self._growth.pop(name, None)
        self._find("shop", name).instance += 1

    def is_running(self, *names):
        return all(self._find("shop", name) for name in names or self.sizes)

    def downtime(self, name):
        return dict(self.starts)[name] - dict(self.stops)[name]

    def list_events(self):
        """Return each published event once."""
        return list({event.id: event for event in self._log.events()}.values())

    def events(self, reason):
        return [event.data for event in self.list_events() if event.data["reason"] == reason]

    @asynccontextmanager
    async def running(self):
        """Run the workers, and give them an hour of usage history."""
        async with anyio.create_task_group() as self._tasks:
            for role in BUILDERS:
                self._tasks.start_soon(self._run_worker, role)
            await self.run(3_600, step=600)
            yield self
            self._tasks.cancel_scope.cancel()

    async def restart_evictor(self):
        """Restart the evictor, which keeps only its retained messages, as the real one does."""
        self._scopes[Role.EVICTOR].cancel()
        await anyio.sleep(1)
        del self._node.journals[Role.EVICTOR]
        self._tasks.start_soon(self._run_worker, Role.EVICTOR)
        await self.run(600, step=100)

    async def run(self, seconds, step=STEP_SECONDS):
        for _ in range(round(seconds / step)):
            await anyio.sleep(step - 0.5)
            self._collector.sample()
            await anyio.sleep(0.5)

    async def run_until(self, condition, within=600, step=STEP_SECONDS):
        deadline = self.seconds + within
        while not condition():
            assert self.seconds < deadline, (self.stops, self.decision.pending_restores)
            await self.run(step, step)

    async def _run_worker(self, role):
        with anyio.CancelScope() as self._scopes[role]:
            await self._node.worker(role).run()

    def observe(self, now, sequence=None):
        if self.free <= 0:
            largest = max(self._running(), key=self._used_bytes)
            self.kills.append(OomKill(pod=largest.reference, time=now.utc, limit="host"))
            del self._growth[largest.name]
            largest.instance += not self._survives_kills
        observation = super().observe(now, sequence)
        return structs.replace(
            observation,
            signals={**observation.signals, PSI_STARVED: build_reading(observation.pods)},
            oom_kills=tuple(self.kills[-1:]) if self._counts_kills else (),
            counts_oom_kills=self._counts_kills,
        )

    async def stop(self, pod, grace_seconds):
        outcome = await super().stop(pod, grace_seconds)
        if self.addresses.pop(pod.name, None):
            self._growth.pop(pod.name, None)
            self.stops.append((pod.name, self.seconds))
        return outcome

    async def start(self, namespace, name, runtime_id):
        self._assign_address(name)
        self._start_times[name] = self._clock.now().utc
        self.starts.append((name, self.seconds))
        return await super().start(namespace, name, runtime_id)

    def _assign_address(self, name):
        addresses = (f"172.18.0.{number}" for number in itertools.count(8))
        self.addresses[name] = next(a for a in addresses if a not in self.addresses.values())

    def _used_bytes(self, workload):
        return int((self.sizes[workload.name] + self.gained(workload.name)) * MIB)

    def _build_pod(self, workload, time):
        pod, name = super()._build_pod(workload, time), workload.name
        memory = structs.replace(
            pod.stats.memory,
            starved_percent=self.starvation.get(name, int)(),
            usage_bytes=self._used_bytes(workload) + self.cache.get(name, 0) * MIB,
        )
        return structs.replace(
            pod,
            stats=structs.replace(pod.stats, memory=memory),
            addresses={"shop": self.addresses[name]},
            start_time=self._start_times[name],
            **self.fields[name],
        )
