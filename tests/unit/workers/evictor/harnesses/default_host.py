"""A host with the default thresholds, whose workloads follow curves of usage over time."""

import math
from datetime import timedelta

from msgspec import structs
from tests.unit.workers.evictor.harnesses.evictor import NODE, START, EvictorHarness, pod_of, uid_of

from evictd.config import load_text, rules_of
from evictd.core.usage import history as usage_history
from evictd.workers.evictor.inputs import SavedUsage
from evictd_schemas import MemoryStatistics, PodStatistics, SignalReading, TrackedProcess

MIB = 1 << 20
MINUTE, HOUR, DAY = 60, 3_600, 86_400
CAPACITY, SOFT, HARD = 16_384, 1_638, 819
"""The host's memory and its default levels, in Mi."""


def flat(size):
    return lambda _seconds: size


def ramp(size, amount, start, duration):
    """Return a curve that rises from `size` by `amount`, and then stays flat."""
    return lambda seconds: size + amount * min(1, max(0, (seconds - start) / duration))


def leak(size, amount, start, duration):
    """Return a curve that rises by `amount` in every `duration` from `start` on."""
    return lambda seconds: size + amount * max(0, (seconds - start) / duration)


def bump(curve, amount, start, duration, period=None):
    """Add `amount` to a curve for `duration`, once or in every `period`."""

    def usage(seconds):
        elapsed = (seconds - start) % period if period and seconds >= start else seconds - start
        return curve(seconds) + amount * (0 <= elapsed < duration)

    return usage


def started(start, curve):
    """Return the curve of a workload that does not run before `start`."""
    return lambda seconds: curve(seconds) if seconds >= start else None


class DefaultHost:
    """A node on which `free` Mi are available at first. Curves are in Mi, by name."""

    def __init__(
        self, free, curves, fields=None, settings="", outside=lambda _seconds: 0, *, processes=None
    ):
        candidates = "" if "candidates:" in settings else "candidates: all\n"
        loaded = load_text(f"mode: act\n{candidates}{settings}", "test")
        self.harness = EvictorHarness(rules_of(loaded.configuration, NODE))
        self.curves, self.fields, self._outside = dict(curves), fields or {}, outside
        self._processes = {
            f"{name}-{pid}": curve
            for pid, (name, curve) in enumerate((processes or {}).items(), 100)
        }
        everything = (outside, *curves.values(), *self._processes.values())
        self._total = free + sum(curve(0) or 0 for curve in everything)
        self._starts = {name: -DAY for name, curve in curves.items() if curve(0) is not None}
        self.free = free
        self.requests, self.events = [], []

    @property
    def victims(self):
        return [request.spec.target.pod.name for request in self.requests]

    def run(self, until, step=None):
        """Sample until the time `until` or the next eviction, and return all victims so far."""
        harness, step = self.harness, step or until / 200
        while harness.seconds < until:
            result = self._sample(step if harness.sequence else 0)
            self.events += [(harness.seconds, data) for data in result.event_data]
            if result.victims:
                self.requests += result.requests
                del (self.curves if result.victims[0] in self.curves else self._processes)[
                    result.victims[0]
                ]
                harness.answer(result.victims[0])
                break
        return self.victims

    def redeploy(self, name, curve):
        """Replace a workload with a new instance."""
        self.curves[name], self._starts[name] = curve, self.harness.seconds

    def restart_evictor(self):
        saved = usage_history.encode(self.harness.state.usage.histories)
        self.harness.restart()
        self.harness.deliver(SavedUsage(histories=usage_history.decode(saved)))

    def _sample(self, after):
        seconds = self.harness.seconds + after
        usage = {name: curve(seconds) for name, curve in self.curves.items()}
        usage = {name: amount for name, amount in usage.items() if amount is not None}
        self.free = self._total - self._outside(seconds) - sum(usage.values())
        processes = tuple(self._build_processes(seconds))
        self.free -= sum(process.memory_bytes for process in processes) / MIB
        self.harness.pods = [self._build_pod(name, usage[name], seconds) for name in usage]
        return self._observe(after=after, tracked_processes=processes)

    def _observe(self, **fields):
        assert self.free > 0, "the host ran out of memory"
        return self.harness.observe(str(int(self.free * MIB)), **fields)

    def _build_processes(self, seconds):
        for key, curve in self._processes.items():
            if (usage := curve(seconds)) is not None:
                name, _, pid = key.rpartition("-")
                start = self._starts.setdefault(key, seconds or -DAY)
                yield TrackedProcess(
                    name=name,
                    pid=int(pid),
                    uid=uid_of(key),
                    start_time=START + timedelta(seconds=start),
                    memory_bytes=int(usage * MIB),
                )

    def _build_pod(self, name, usage, seconds):
        start = self._starts.setdefault(name, seconds)
        pod = pod_of(name, uses=str(int(usage * MIB)), **self.fields.get(name, {}))
        uid = f"{int(start) % 2**32:08x}{pod.uid[8:]}"
        return structs.replace(pod, uid=uid, start_time=START + timedelta(seconds=start))


class StallingHost(DefaultHost):
    """A host with PSI and `swap` Mi of swap, which it uses to keep `RESIDENT_FREE` Mi available.

    From `stall_start` on, all tasks stall `percent` of the time. `free` includes no swap.
    """

    RESIDENT_FREE = 200

    def __init__(self, free, curves, *, stall_start, percent=50, swap=0, **options):
        super().__init__(free, curves, **options)
        self._stall_start, self._percent, self._swap = stall_start, percent, swap

    def _observe(self, **fields):
        stalled_seconds = max(0, self.harness.seconds + fields["after"] - self._stall_start)
        average = self._percent * (1 - math.exp(-stalled_seconds / 10))
        readings = {"psi.memory.full.avg10": SignalReading(available=100 - average, capacity=100)}
        if self._swap:
            swapped = max(0, self.RESIDENT_FREE - self.free)
            self.free += swapped
            readings["swap.available"] = SignalReading(
                available=int((self._swap - swapped) * MIB), capacity=self._swap * MIB
            )
        return super()._observe(readings=readings, **fields)

    def _build_pod(self, name, usage, seconds):
        size = int(usage * MIB)
        memory = MemoryStatistics(working_set_bytes=size, rss_bytes=size, swap_bytes=0)
        pod = super()._build_pod(name, usage, seconds)
        return structs.replace(pod, stats=PodStatistics(memory=memory))
