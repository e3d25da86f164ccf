"""A host with the default thresholds and a modeled responder, whose workloads write to its disk."""

from datetime import timedelta

from msgspec import structs
from tests.unit.workers.evictor.harnesses.default_host import MIB
from tests.unit.workers.evictor.harnesses.evictor import NODE, START, pod_of, round_trip, uid_of
from tests.unit.workers.evictor.harnesses.restore import RestoreHarness

from evictd.config import load_text, rules_of
from evictd.core.usage import history as usage_history
from evictd.core.workloads.policy import allows_restore
from evictd.rules.eviction_manager.inputs import OrderStatusUpdate
from evictd.workers.evictor.inputs import SavedUsage
from evictd_schemas import (
    ContainerStatistics,
    FileSystemStatistics,
    Moment,
    OrderStatus,
    PodStatistics,
    SignalReading,
    StepOutcome,
    VolumeStatistics,
)

TRUNCATION = "reclaim: {truncateLogs: {enabled: true}}\n"
PARTS = ("logs", "volume", "deleted", "large")
SCAN_DELAY_SECONDS = 8


class Writer:
    """A workload that adds `rate(seconds)` Mi per second to one of `PARTS` while it runs."""

    def __init__(self, part="volume", rate=0.0, *, size=0.0, **fields):
        self.part, self.fields, self.size = part, fields, size
        self.rate = rate if callable(rate) else lambda _seconds: rate
        self.instance, self.started, self.is_running = 1, -86_400.0, True


class DiskHost:
    """Amounts are in Mi. With `inodes`, one Mi stands for 1,024 inodes and no space is used."""

    def __init__(self, capacity, free, writers, *, settings="", outside=0.0, inodes=False):
        candidates = "" if "candidates:" in settings else "candidates: all\n"
        mode = "" if "mode:" in settings else "mode: act\n"
        loaded = load_text(f"{mode}{candidates}{settings}", "test")
        self.harness = RestoreHarness(rules_of(loaded.configuration, NODE))
        self.capacity, self.writers, self.inodes = capacity, writers, inodes
        self.outside = Writer(rate=outside, size=capacity - free)
        self.outside.size -= sum(writer.size for writer in writers.values())
        self.dangling, self.truncation_error = 0.0, None
        self.events, self.requests, self.stops, self.starts, self.reclaims = [], [], [], [], []
        self.least_free = free
        self.walk_seconds, self._walked = 60, {}
        self.shared = False
        """If true, all workloads mount the same volume."""
        self.file_system = "nodefs"
        self.scan_seconds, self._scans = 0, [(-1e9, {})]
        """If set, scans begin this far apart. Each result arrives `SCAN_DELAY_SECONDS` later."""

    @property
    def seconds(self):
        return self.harness.seconds

    @property
    def free(self):
        used = sum(writer.size for writer in (self.outside, *self.writers.values()))
        return max(0, self.capacity - used - self.dangling)

    def reported(self, *reasons):
        return [(seconds, data) for seconds, data in self.events if data["reason"] in reasons]

    def messages(self, *reasons):
        return [data["message"] for _, data in self.reported(*reasons)]

    def run(self, seconds, step=5.0):
        end = self.seconds + seconds
        while self.seconds < end:
            for writer in (self.outside, *self.writers.values()):
                if writer.is_running:
                    writer.size += min(self.free, step * writer.rate(self.seconds))
            self.least_free = min(self.least_free, self.free)
            self._handle(self._sample(step))
        return self

    def start(self, name):
        writer = self.writers[name]
        writer.instance, writer.started, writer.is_running = writer.instance + 1, self.seconds, True
        self.harness.clear_record(name)

    def restart_evictor(self):
        saved = usage_history.encode(self.harness.state.usage.histories)
        self.harness.restart_with_records()
        self.harness.deliver(SavedUsage(histories=usage_history.decode(saved)))

    def _handle(self, result):
        self.events += [(self.seconds, data) for data in result.event_data]
        for request in result.requests:
            self._stop(request)
        for order in result.orders:
            if order.kind == "Reclaim":
                self._handle(self._reclaim(order))
                self._handle(self._sample(0.001))
            else:
                self.starts.append((self.seconds, order.target.name))
                self._handle(self.harness.status(order, "Finished"))
                self.start(order.target.name)

    def _stop(self, request):
        name, reason = request.spec.target.pod.name, request.spec.reason
        writer = self.writers[name]
        writer.is_running = False
        writer.size *= writer.part != "deleted"
        self.requests.append(request)
        self.stops.append((self.seconds, name))
        self.harness.answer(name)
        restore = "auto" if allows_restore(reason) else "manual"
        self.harness.record_stop(
            name, instance=writer.instance, signal=reason.signal, restore=restore
        )

    def _reclaim(self, order):
        self.reclaims.append(self.seconds)
        steps = {name: StepOutcome(step=name) for name in order.steps}
        if order.dry_run:
            return self.harness.finish(order, state="Refused")
        if self.dangling:
            steps["danglingImages"] = _removed("danglingImages", {"sha256:1": self.dangling})
            self.dangling = 0
        if "truncateLogs" in steps and self.truncation_error:
            steps["truncateLogs"] = StepOutcome(step="truncateLogs", error=self.truncation_error)
        elif "truncateLogs" in steps:
            logs = {n: w for n, w in self.writers.items() if w.part == "logs" and w.size > 100}
            logs = {name: w for name, w in logs.items() if w.is_running and "local" not in name}
            sizes = {f"shop/{name}": writer.size for name, writer in logs.items()}
            steps["truncateLogs"] = _removed("truncateLogs", sizes)
            for writer in logs.values():
                writer.size = 0
        moment = Moment(time=self.harness.now.utc, boot_id="one", uptime_seconds=self.seconds)
        status = OrderStatus(
            order_uid=order.uid, state="Finished", steps=tuple(steps.values()), finished=moment
        )
        return self.harness.deliver(OrderStatusUpdate(name="reclaim", status=round_trip(status)))

    def _sample(self, after):
        running = {name: writer for name, writer in self.writers.items() if writer.is_running}
        self.harness.pods = [self._build_pod(name, writer) for name, writer in running.items()]
        if self.scan_seconds:
            self.harness.pods = self._scan(self.harness.pods, self.seconds + after)
        quantity, unit = ("inodesFree", 1_024) if self.inodes else ("available", MIB)
        signal = f"{self.file_system}.{quantity}"
        reading = SignalReading(available=int(self.free * unit), capacity=self.capacity * unit)
        return self.harness.observe(after=after, readings={signal: reading})

    def _scan(self, pods, seconds):
        """Begin a scan if one is due, and return the pods with the latest finished results."""
        if seconds - self._scans[-1][0] >= self.scan_seconds:
            time = START + timedelta(seconds=seconds)
            self._scans.append(
                (seconds, {pod.uid: _set_scan_time(pod.stats, time) for pod in pods})
            )
        results = next(
            one for began, one in self._scans[::-1] if seconds - began >= SCAN_DELAY_SECONDS
        )
        return [structs.replace(pod, stats=results.get(pod.uid)) for pod in pods]

    def _build_pod(self, name, writer):
        sizes = dict.fromkeys(PARTS, 0) | {writer.part: writer.size}
        if writer.part == "large":
            if self.seconds - self._walked.get(name, (-1e9,))[0] >= self.walk_seconds:
                self._walked[name] = self.seconds, writer.size
            walked, sizes["large"] = self._walked[name]
        if self.shared:
            sizes["volume"] = sum(other.size for other in self.writers.values())
        usage = {
            part: {"inodes_used": int(size * 1_024)}
            if self.inodes
            else {"used_bytes": int(size * MIB)}
            for part, size in sizes.items()
        }
        volumes = [
            VolumeStatistics(
                name="/data", file_system=self.file_system, shared=self.shared, **usage["volume"]
            )
        ]
        for part, flag in (("deleted", "deleted"), ("large", "infrequent")):
            if sizes[part]:
                time = START + timedelta(seconds=walked) if part == "large" else None
                fields = {flag: True, "time": time, **usage[part]}
                volumes.append(VolumeStatistics(name=part, file_system=self.file_system, **fields))
        container = ContainerStatistics(
            name=name,
            rootfs=FileSystemStatistics(used_bytes=0, inodes_used=0),
            logs=FileSystemStatistics(**usage["logs"]),
        )
        statistics = PodStatistics(
            containers=(container,), volume=tuple(volumes), written_bytes=int(writer.size * MIB)
        )
        return structs.replace(
            pod_of(name, stats=statistics, **writer.fields),
            uid=uid_of(f"{name} {writer.instance}"),
            start_time=START + timedelta(seconds=writer.started),
        )


def _set_scan_time(statistics, time):
    (container,) = statistics.containers
    container = structs.replace(container, logs=structs.replace(container.logs, time=time))
    return structs.replace(statistics, containers=(container,))


def _removed(step, sizes):
    freed = int(sum(sizes.values()) * MIB)
    return StepOutcome(step=step, freed_bytes=freed, taken=tuple(sizes), taken_total=len(sizes))
