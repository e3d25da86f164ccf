"""A container host that alone knows what runs and why, for evictd to watch. Amounts are in Mi."""

import itertools
from dataclasses import dataclass
from datetime import timedelta
from enum import Enum, auto
from uuid import NAMESPACE_OID, uuid5

import anyio

from evictd.core.effects import StartOutcome, StartResult, StopOutcome, StopResult
from evictd.core.workload_rules.outages import ExitKind, ExitStatus
from evictd.core.workload_rules.restore_waits import Surroundings
from evictd.core.workloads.pods import COMPOSE_SERVICE_LABEL, pod_reference
from evictd.runtimes import Listing, Workload
from evictd.workers.collector.oom_kills.reports import KillReporter
from evictd_schemas import MemoryStatistics, Observation, OomKill, Pod, PodStatistics, SignalReading

NODE, MIB, CAPACITY = "vps", 1 << 20, 8_192
AUTOMATIC = ("search", "indexer", "ledger")
"""These have no entry, so only `candidates: auto` covers them."""
APPS = ("api", "worker", "search", "indexer")
STORES = ("db", "cache", "ledger")
DETAILS = {
    "db": {"runtime_name": "postgres_db", "lacks_restart_policy": True},
    "indexer": {
        "runtime_name": "photo_indexer",
        "lacks_restart_policy": True,
        "publishes_port": True,
    },
    "ledger": {"image": "postgres:16", "lacks_restart_policy": True},
}
"""What makes some of the services look like jobs."""
SITE, IMPORTER = MEDIA = ("site", "importer")
"""The site is large enough to yield, and its project has only the protected importer besides."""
SHOP = (*APPS, *STORES)
SIZE, SITE_SIZE, LAST_FREE = 40, 1_200, 130
"""A growing container keeps the host at `LAST_FREE`, below its threshold, whatever else runs."""


class State(Enum):
    RUNNING = auto()
    EVICTED = auto()
    CRASHED = auto()
    """It has exited with an error after evictd started it."""
    KILLED = auto()
    PRUNED = auto()
    """It was removed while it was evicted."""
    STOPPED = auto()
    """By an operator."""
    REMOVED = auto()


@dataclass(kw_only=True)
class Container:
    name: str
    id: str
    changed: float
    state: State = State.RUNNING
    run: int = 0
    growing_since: float | None = None
    crashes_after: float | None = None
    """After each start by evictd."""
    always_leaks: bool = False
    is_restored: bool = False
    is_forgotten: bool = False
    last_wait: float = 0
    yielded_to: str = ""
    """What was growing when it was evicted, unless that began before evictd's last start."""

    @property
    def project(self):
        return "media" if self.name in MEDIA else "shop"

    @property
    def full_name(self):
        return f"{self.project}/{self.name}"

    @property
    def usual_size(self):
        return SITE_SIZE if self.name == SITE else SIZE

    @property
    def uid(self):
        return str(uuid5(NAMESPACE_OID, f"{self.id} {self.run}"))

    @property
    def exists(self):
        return self.state not in (State.PRUNED, State.REMOVED)


class ModeledHost:
    """The projects `shop`, with protected stores, and `media`. It serves evictd as its runtime."""

    name, node, interval_seconds = "docker", NODE, None

    def __init__(self, clock, rules):
        self._clock, self._ids = clock, itertools.count()
        self._kills = KillReporter(NODE, lambda: rules)
        self.containers = {}
        self.watched_since = 0
        for name in (*SHOP, *MEDIA, "web"):
            self.deploy(name).changed -= 86_400

    @property
    def seconds(self):
        return self._clock.now().boot_seconds

    def select(self, names, *states):
        return [item for name in names if (item := self.containers[name]).state in states]

    def deploy(self, name):
        self.containers[name] = Container(name=name, id=f"c{next(self._ids)}", changed=self.seconds)
        return self.containers[name]

    def change(self, container, state):
        container.state, container.changed, container.growing_since = state, self.seconds, None

    def kill(self, container, *, ended):
        """Let the kernel kill the container or one of its children, and return the events."""
        pod, time = self._build_pod(container), self._clock.now().utc
        if ended:
            self.change(container, State.KILLED)
        kill = OomKill(
            pod=pod_reference(pod), time=time, ended=ended, limit="workload", limit_bytes=MIB
        )
        return self._kills.report(kill, pod)

    def observe(self, now, sequence):
        pods = self._list_pods()
        free = CAPACITY * MIB - sum(pod.stats.memory.working_set_bytes for pod in pods)
        return Observation(
            node=NODE,
            time=now.utc,
            sequence=sequence,
            boot_id="boot",
            uptime_seconds=now.boot_seconds,
            signals={"memory.available": SignalReading(available=free, capacity=CAPACITY * MIB)},
            pods=pods,
            oom_kills=self._kills.list_recent(now.utc),
        )

    async def list(self):
        return Listing(workloads=tuple(Workload(pod=pod) for pod in self._list_pods()))

    async def watch(self):
        yield await anyio.sleep_forever()

    async def stop(self, pod, _grace_seconds):
        container = self.containers[pod.name]
        if (container.state, container.uid) != (State.RUNNING, pod.uid):
            return StopOutcome(result=StopResult.NOT_FOUND)
        starts = {item.name: item.growing_since or 0 for item in self.containers.values()}
        container.yielded_to = next((x for x in starts if starts[x] > self.watched_since), "")
        self.change(container, State.EVICTED)
        return StopOutcome(result=StopResult.GONE)

    async def start(self, namespace, name, runtime_id):
        container = self.containers[name]
        if container.state is State.RUNNING:
            return StartOutcome(result=StartResult.RUNNING)
        if not await self.exists(namespace, name, runtime_id):
            return StartOutcome(result=StartResult.NOT_FOUND)
        container.last_wait = self.seconds - container.changed
        self.change(container, State.RUNNING)
        container.run, container.is_restored = container.run + 1, True
        container.growing_since = self.seconds if container.always_leaks else None
        return StartOutcome(result=StartResult.STARTED)

    async def exists(self, _namespace, name, runtime_id):
        return self.containers[name].exists and self.containers[name].id == runtime_id

    async def read_exit(self, _namespace, name, runtime_id):
        container = self.containers[name]
        if not container.exists or container.id != runtime_id:
            return ExitStatus(kind=ExitKind.REPLACED if container.exists else ExitKind.REMOVED)
        kinds = dict.fromkeys((State.CRASHED, State.KILLED), ExitKind.FAILED)
        kind = (kinds | {State.RUNNING: ExitKind.RUNNING}).get(container.state, ExitKind.STOPPED)
        return ExitStatus(kind=kind, uid=container.uid)

    async def read_surroundings(self, record, _evicted):
        """Only `media` is ever stopped as a whole."""
        importer = self.containers[IMPORTER]
        if record.runtime_id != self.containers[SITE].id or importer.state is not State.STOPPED:
            return Surroundings()
        return Surroundings(
            project_stop_time=self._find_time(importer.changed),
            stopped_peers={importer.full_name: IMPORTER},
        )

    def _find_time(self, seconds):
        return self._clock.now().utc - timedelta(seconds=self.seconds - seconds)

    def _measure(self, container):
        if container.growing_since is None:
            return container.usual_size
        running = self.select(self.containers, State.RUNNING)
        room = CAPACITY - LAST_FREE - sum(item.usual_size for item in running)
        return container.usual_size + min(room, 1_500 * (self.seconds - container.growing_since))

    def _list_pods(self):
        for item in self.select(APPS, State.RUNNING):
            is_doomed = item.is_restored and item.crashes_after is not None
            if is_doomed and self.seconds - item.changed >= item.crashes_after:
                self.change(item, State.CRASHED)
        return tuple(map(self._build_pod, self.select(self.containers, State.RUNNING)))

    def _build_pod(self, container):
        now = self._clock.now().utc
        size = self._measure(container)
        is_listed = container.name not in AUTOMATIC
        return Pod(
            namespace=container.project,
            name=container.name,
            uid=container.uid,
            runtime=self.name,
            runtime_id=container.id,
            labels={COMPOSE_SERVICE_LABEL: container.name},
            protected=is_listed and container.name in (*STORES, IMPORTER),
            labelled=is_listed,
            start_time=self._find_time(container.changed),
            stats=PodStatistics(
                memory=MemoryStatistics(time=now, working_set_bytes=int(size * MIB))
            ),
            **DETAILS.get(container.name, {}),
        )
