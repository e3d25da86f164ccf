"""Model how a host's memory, swap, stalls, PIDs and disk respond to growth, stops and starts.

The model does not depend on evictd, so it also provides the ground truth.
"""

from bisect import bisect_right
from dataclasses import dataclass
from math import exp, inf

from lab.incidents.generator import Consumer, Growth, Incident, Resource
from lab.incidents.patterns import GIB, MIB, MINUTE

STEP_SECONDS = 1.0
RUN_SECONDS_MIN = 300.0
"""A run lasts at least this long after the onset."""
PACE_SECONDS_MIN, PACE_SECONDS_MAX = 10.0, 30 * MINUTE
PACES = 100
"""The time before the onset, and the time that a leak needs, each have this many paces."""
STEPS_PER_PACE = 10
LOG_BYTES_MAX = 10 * MIB
SWAP_RATES = {"no": inf, "disk": 200 * MIB, "zram": GIB}
"""The swap-out rate per second at which swapping causes its longest stalls."""
SWAP_STALL_MAX = 0.4
CACHE_STALL_MAX = 0.9
UNRELEASED_SECONDS = 30 * MINUTE
LIVELOCK_STALL = 0.5
LIVELOCK_SECONDS = 60.0
"""A host that stalls more than `LIVELOCK_STALL` of the time for this long is exhausted."""


@dataclass(slots=True)
class Usage:
    """A consumer's current usage. It consists of the `normal` usage and what has `grown`.

    `earlier_peak` is the highest normal usage before the onset.
    """

    consumer: Consumer
    growth: Growth | None
    pids: float
    started_at: float
    resident: float = 0
    normal: float = 0
    earlier_peak: float = 0
    swapped: float = 0
    written: float = 0
    grown: float = 0
    stopped_at: float | None = None
    stopped_seconds: float = 0
    """The total time for which it has been stopped."""
    failed_starts: int = 0

    def amount(self, resource: Resource) -> float:
        if resource is Resource.MEMORY:
            return self.resident + self.swapped
        return self.pids if resource is Resource.PIDS else self.written

    def log_bytes(self, seconds: float) -> float:
        return min(LOG_BYTES_MAX, self.consumer.log_rate * seconds)

    def start(self, seconds: float) -> None:
        """Begin a new instance, which has no memory until it is first updated."""
        self.started_at, self.stopped_at, self.pids = seconds, None, self.consumer.pids
        self.resident = self.swapped = self.normal = self.grown = 0

    def update(self, seconds: float) -> None:
        """Follow the deployments and the normal usage. Resident memory is freed before swap."""
        if (deployed_at := self.consumer.pattern.deployed_at(seconds, -inf)) > self.started_at:
            self.start(deployed_at)
        normal = self.consumer.memory_at(seconds, self.started_at)
        resident = self.resident + normal - self.normal
        self.normal, self.resident = normal, max(0, resident)
        self.swapped += min(0, resident)


@dataclass(frozen=True)
class Stop:
    """A stopped workload, with every consumer's memory usage just before."""

    seconds: float
    name: str
    memory: dict[str, float]


class Host:
    """The state of an incident's host at `seconds`.

    Exhaustion ends all growth, as the OOM killer or an operator would.
    """

    def __init__(self, incident: Incident) -> None:
        self.incident = incident
        self.usages = {
            consumer.name: Usage(consumer, consumer.growth, consumer.pids, consumer.started_at)
            for consumer in incident.consumers
        }
        for usage in self.usages.values():
            usage.update(0)
            usage.earlier_peak = usage.normal
        self._rise_rate = 1 + sum(
            item.memory * item.pattern.rise_rate for item in incident.consumers
        )
        self._leak = incident.leaker.growth if incident.leaker else None
        self.seconds = 0.0
        self.changed_at = -inf
        """The time of the last growth or stop."""
        self.exhausted_at = inf
        self.stops: list[Stop] = []
        self.stall = self.stall_average = self.stall_seconds = 0.0
        self._livelock_seconds = 0.0
        self._unreleased: list[tuple[float, float]] = []
        """Until when each amount of memory outlasts the workload that used it."""
        self._update_totals()

    @property
    def has_cause(self) -> bool:
        """Whether a consumer is growing, or may still do so."""
        is_early = self.seconds < self.incident.onset + RUN_SECONDS_MIN
        return is_early or any(usage.growth for usage in self.usages.values())

    @property
    def pace_seconds(self) -> float:
        """The interval at which the current phase of the incident is worth sampling."""
        onset, leak, pace = self.incident.onset, self._leak, 0.0
        if self.seconds < onset:
            pace = min(onset / PACES, (onset - self.seconds) / 2)
        elif leak and self.has_cause:
            pace = (leak.end - leak.start) / 2 / PACES
        return min(max(pace, PACE_SECONDS_MIN), PACE_SECONDS_MAX)

    @property
    def step_seconds(self) -> float:
        """How far the model may advance at once. Steps are shorter when memory is nearly full.

        Each rise of a stepped leak is followed second by second.
        """
        if self.seconds < self.incident.onset:
            return min(self.pace_seconds, self.incident.onset - self.seconds)
        step, leak = self.pace_seconds / STEPS_PER_PACE, self._leak
        safe = (self.memory_free + self.swap_free) / 2 / self._rise_rate
        step = min(step, max(safe, step / STEPS_PER_PACE, STEP_SECONDS))
        if leak and 0 < (begun := bisect_right(leak.steps, self.seconds)) < len(leak.steps):
            if self.seconds < leak.steps[begun - 1] + leak.step_seconds:
                return STEP_SECONDS
            return min(step, leak.steps[begun] - self.seconds)
        return step

    @property
    def running(self) -> list[Usage]:
        return [usage for usage in self.usages.values() if usage.stopped_at is None]

    def stop(self, name: str) -> None:
        """Stop a workload. Its memory and PIDs are released over the incident's release delay."""
        usage = self.usages[name]
        usage.stopped_at, usage.grown = self.seconds, 0
        if usage.growth and not usage.growth.recurs:
            usage.growth = None
        self.changed_at = self.seconds
        memory = {key: item.amount(Resource.MEMORY) for key, item in self.usages.items()}
        self.stops.append(Stop(self.seconds, name, memory))
        if kept := usage.resident * usage.consumer.unreleased_fraction:
            usage.resident -= kept
            self._unreleased.append((self.seconds + UNRELEASED_SECONDS, kept))

    def omit(self, name: str) -> None:
        """Run the incident without a workload."""
        usage = self.usages[name]
        usage.stopped_at = self.seconds
        usage.growth = None

    def start(self, name: str) -> bool:
        """Try to start a stopped workload, which then warms up. Return whether it runs."""
        usage = self.usages[name]
        if usage.failed_starts < usage.consumer.failing_starts:
            usage.failed_starts += 1
            return False
        usage.start(self.seconds)
        usage.update(self.seconds)
        self._update_totals()
        return True

    def advance(self, until: float) -> None:
        while self.seconds < until:
            end = min(until, self.seconds + self.step_seconds)
            self._step(end - self.seconds)
            self.seconds = end

    def _step(self, elapsed: float) -> None:
        for usage in self.usages.values():
            if usage.stopped_at is None:
                usage.update(self.seconds + elapsed)
                if self.seconds < self.incident.onset:
                    usage.earlier_peak = max(usage.earlier_peak, usage.normal)
            else:
                usage.stopped_seconds += elapsed
            if usage.growth:
                self._grow(usage, usage.growth, elapsed)
            if usage.stopped_at is not None and usage.resident:
                remaining = usage.stopped_at + self.incident.release_seconds - self.seconds
                kept = 1 - elapsed / max(elapsed, remaining)
                usage.resident *= kept
                usage.swapped *= kept
                usage.pids *= kept
        self._update_totals()
        self._update_stalls(self._swap_out() / elapsed, elapsed)
        is_full = min(self.memory_free, self.pids_free, self.disk_free) <= 0
        if is_full or self._livelock_seconds >= LIVELOCK_SECONDS:
            self.exhausted_at = min(self.exhausted_at, self.seconds + elapsed)

    def _grow(self, usage: Usage, growth: Growth, elapsed: float) -> None:
        if self.seconds >= min(growth.end, self.exhausted_at):
            usage.growth = None
            if usage.stopped_at is None:
                kept = usage.normal / usage.amount(Resource.MEMORY)
                usage.resident *= kept
                usage.swapped *= kept
                usage.pids = usage.consumer.pids
            return
        active = growth.active_seconds(self.seconds + elapsed) - growth.active_seconds(self.seconds)
        if active <= 0 or usage.stopped_at is not None:
            return
        added = min(growth.rate * active, growth.limit - usage.grown)
        usage.grown += added
        if added > 0:
            self.changed_at = self.seconds
        if growth.resource is Resource.MEMORY:
            usage.resident += added
        elif growth.resource is Resource.PIDS:
            usage.pids += added
        else:
            usage.written += added

    def _update_totals(self) -> None:
        resident = swapped = pids = written = limit_stall = 0.0
        for usage in self.usages.values():
            resident += usage.resident
            swapped += usage.swapped
            pids += usage.pids
            written += usage.written + usage.log_bytes(self.seconds)
            if usage.stopped_at is None:
                limit_stall += usage.consumer.limit_stall
        incident = self.incident
        unreleased = sum(amount for until, amount in self._unreleased if self.seconds < until)
        self.memory_free = incident.memory - resident - unreleased - swapped * incident.swap_cost
        self.swap_free = incident.swap - incident.cold_swap - swapped
        self.pids_free = incident.pids - pids
        self.disk_free = incident.disk_free - written
        self._resident, self._limit_stall = resident, limit_stall

    def _swap_out(self) -> float:
        """Swap out the same share of every consumer to reach the watermark. Return the bytes."""
        needed = (self.incident.swap_watermark - self.memory_free) / (1 - self.incident.swap_cost)
        amount = min(needed, self.swap_free)
        if amount < 1:
            return 0
        for usage in self.usages.values():
            moved = amount * usage.resident / self._resident
            usage.resident -= moved
            usage.swapped += moved
        self._update_totals()
        return amount

    def _update_stalls(self, swap_rate: float, elapsed: float) -> None:
        cache_missing = 1 - max(0, self.memory_free) / self.incident.hot_cache
        swap_load = min(1, swap_rate / SWAP_RATES[self.incident.swap_kind])
        shortage = max(CACHE_STALL_MAX * cache_missing, SWAP_STALL_MAX * swap_load)
        self._livelock_seconds = (
            self._livelock_seconds + elapsed if shortage > LIVELOCK_STALL else 0
        )
        self.stall = max(shortage, self._limit_stall)
        self.stall_seconds += self.stall * elapsed
        self.stall_average += (self.stall - self.stall_average) * (1 - exp(-elapsed / 10))
