"""Present a modeled host to evictd with the real collector's statistics and sampling times."""

from collections.abc import Callable
from datetime import timedelta
from uuid import NAMESPACE_OID, uuid5

from msgspec import structs

from evictd.interfaces.simulation.clock import START, VirtualTime
from evictd.interfaces.simulation.pods import Name, PodRegistry, build_pod
from evictd.workers.collector import disk_usage, schedule
from evictd.workers.collector.sources import memory, psi
from evictd_schemas import (
    ContainerStatistics,
    FileSystemStatistics,
    Layout,
    MemoryStatistics,
    Observation,
    Pod,
    PodReference,
    PodStatistics,
    ProcessStatistics,
    SignalReading,
    TrackedProcess,
    VolumeStatistics,
)
from lab.incidents.generator import SYSTEM, Resource
from lab.incidents.host import Host, Usage
from lab.incidents.patterns import MIB

NODE = "simulated"
SYSTEM_PID = 100
INTERVALS = schedule.SamplingIntervals()
VOLUME_KINDS = {"volume": "persistentVolumeClaim", "bind": "hostPath"}


class HostPods(PodRegistry):
    """Applies the simulator's stops and restores to the host, and reads usage back from it."""

    def __init__(self, host: Host, on_stop: Callable[[Pod], None]) -> None:
        super().__init__(lambda _namespace, _name: None)
        self._host, self._on_stop = host, on_stop
        self._specs: dict[tuple[Name, float], Pod] = {}
        self._scans: dict[str, PodStatistics] = {}
        for consumer in host.incident.consumers:
            if consumer.name == SYSTEM:
                continue
            kind = VOLUME_KINDS.get(consumer.writes_to)
            self.upsert(
                {
                    "name": consumer.name,
                    "labelled": consumer.evictable,
                    "protected": consumer.is_protected,
                    "priority": consumer.priority,
                    "requests": {"memory": int(consumer.memory * 1.2)}
                    if consumer.has_request
                    else {},
                    "limits": {"memory": int(consumer.memory)} if consumer.limit_stall else {},
                    "volumes": [{"name": "data", "kind": kind}] if kind else [],
                    "stopSeconds": consumer.stop_seconds,
                    "terminationGracePeriodSeconds": 10,
                }
            )

    def stop(self, pod: PodReference) -> bool:
        if (running := self.find_pod(pod)) is not None:
            self._on_stop(running)
        if stopped := super().stop(pod):
            self._host.stop(pod.name)
            self._scans.pop(pod.name, None)
        return stopped

    def restore(self, pod: PodReference) -> bool:
        is_stopped = self._host.usages[pod.name].stopped_at is not None
        return is_stopped and self._host.start(pod.name) and super().restore(pod)

    def pod(self, name: Name) -> Pod:
        usage = self._host.usages[name[1]]
        if (instance := (name, usage.started_at)) not in self._specs:
            entry = {**self.entries[name], "startTime": START + timedelta(seconds=usage.started_at)}
            self._specs[instance] = build_pod(entry, len(self._specs))
        stats = structs.replace(
            self._scans.get(name[1]) or PodStatistics(),
            memory=MemoryStatistics(
                working_set_bytes=int(usage.resident),
                rss_bytes=int(usage.resident),
                shmem_bytes=0,
                swap_bytes=int(usage.swapped),
            ),
            process_stats=ProcessStatistics(process_count=int(usage.pids)),
        )
        return structs.replace(self._specs[instance], stats=stats)

    def scan_disk(self) -> None:
        self._scans = {usage.consumer.name: self._measure(usage) for usage in self._host.running}

    def _measure(self, usage: Usage) -> PodStatistics:
        consumer, time = usage.consumer, START + timedelta(seconds=self._host.seconds)
        used = {"layer": MIB, "logs": int(usage.log_bytes(self._host.seconds))}
        used[consumer.writes_to] = used.get(consumer.writes_to, 0) + int(usage.written)
        container = ContainerStatistics(
            name=consumer.name,
            rootfs=FileSystemStatistics(time=time, used_bytes=used.pop("layer")),
            logs=FileSystemStatistics(time=time, used_bytes=used.pop("logs")),
        )
        volumes = tuple(
            VolumeStatistics(
                name="data",
                used_bytes=size,
                time=time,
                file_system="nodefs",
                shared=consumer.writes_to == "bind",
            )
            for size in used.values()
        )
        return PodStatistics(
            containers=(container,), volume=volumes, written_bytes=int(usage.written)
        )


class Collector:
    """Builds observations of a host."""

    def __init__(self, host: Host, pods: HostPods, time: VirtualTime) -> None:
        self._host, self._pods, self._time = host, pods, time
        self._sequence = 0
        self._sampled_at = 0.0
        self._memory = self._read_memory()
        self._scanned_at = -disk_usage.SCAN_INTERVAL_SECONDS
        self._scanned_free = host.disk_free

    @property
    def is_triggered(self) -> bool:
        """Whether the memory poll or the PSI trigger asks for an early sample."""
        host = self._host
        is_stalling = host.incident.has_psi and host.stall * 1e6 > schedule.STALL_MICROSECONDS
        if is_stalling and host.seconds >= self._sampled_at + 2:
            return True
        return host.memory_free < self._memory.views["mem_available"] and (
            schedule.has_memory_dropped(self._memory, self._read_memory())
        )

    def sample(self, interval_seconds: float) -> Observation:
        host, incident, moment = self._host, self._host.incident, self._time.moment
        self._sequence += 1
        self._sampled_at, self._memory = host.seconds, self._read_memory()
        self._scan_if_due()
        disk = SignalReading(available=max(0, int(host.disk_free)), capacity=incident.disk)
        return Observation(
            node=NODE,
            time=moment.time + timedelta(microseconds=self._sequence),
            sequence=self._sequence,
            boot_id=moment.boot_id,
            uptime_seconds=moment.uptime_seconds,
            interval_seconds=interval_seconds,
            layout=Layout(),
            signals={
                "memory.available": self._memory,
                "pid.available": SignalReading(
                    available=max(0, int(host.pids_free)), capacity=incident.pids
                ),
                "nodefs.available": disk,
                "imagefs.available": disk,
                **memory.swap_signal(max(0, int(host.swap_free)), int(incident.swap)),
                **(self._read_stalls() if incident.has_psi else {}),
            },
            pods=self._pods.pods(),
            tracked_processes=(self._read_system(),) if SYSTEM in host.usages else (),
        )

    def _read_system(self) -> TrackedProcess:
        """Present the usage outside all workloads as one process."""
        usage = self._host.usages[SYSTEM]
        return TrackedProcess(
            name=SYSTEM,
            pid=SYSTEM_PID,
            uid=str(uuid5(NAMESPACE_OID, f"{SYSTEM}-{usage.started_at}")),
            start_time=START + timedelta(seconds=usage.started_at),
            memory_bytes=int(usage.amount(Resource.MEMORY)),
        )

    def _read_memory(self) -> SignalReading:
        incident, available = self._host.incident, max(0, int(self._host.memory_free))
        outside_working_set = max(0, available - int(incident.hot_cache))
        views: dict[str, float] = {"mem_available": available, "working_set": outside_working_set}
        return SignalReading(available=outside_working_set, capacity=incident.memory, views=views)

    def _read_stalls(self) -> dict[str, SignalReading]:
        reading = psi.build_reading(100 * self._host.stall_average)
        return {
            "psi.memory.full.avg10": structs.replace(
                reading, stall_seconds=self._host.stall_seconds
            )
        }

    def _scan_if_due(self) -> None:
        host = self._host
        lost = (self._scanned_free - host.disk_free) / host.incident.disk
        is_filling = lost > disk_usage.RESCAN_CAPACITY_FRACTION
        pause = INTERVALS.interval_seconds / 2 if is_filling else disk_usage.SCAN_INTERVAL_SECONDS
        if host.seconds >= self._scanned_at + pause:
            self._scanned_at, self._scanned_free = host.seconds, host.disk_free
            self._pods.scan_disk()
