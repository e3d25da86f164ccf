"""Generate a host, its workloads and the cause of an incident from a seed.

Memory and disk amounts are in bytes, and times in seconds. Nothing here depends on evictd.

A host has 512Mi to 1Ti of memory, and no swap, disk swap or zram. Three in four have PSI, and a
stopped workload releases its resources within 0 to 10 s. The host runs its own processes, an exempt
database and three to seven candidates, whose sizes differ by up to 300 times. Half of the hosts use
priorities, and a quarter of the candidates ignore SIGTERM. At its busiest, the normal usage of
`patterns` leaves 25-60% of memory available. The incident begins after 10 minutes to a week.

Half of the databases are protected, and the others unlisted. One candidate in eight leaves 30-100%
of its memory behind for half an hour after a stop, like files in a tmpfs. As many fail their first
one to three restores.

Of every sixteen seeds, five are evictable leaks, and one is each other cause:

- `evictable-leak`: a candidate fills memory and swap at up to 1Gi/s, in 30 s to a week. A third of
  the leaks come in steps, half begin with a deployment, and a quarter recur after a restore.
- `drift-and-leak`: a candidate drifts for 6 to 10 days. Then another one leaks.
- `step-and-leak`: a candidate takes 50-75% of the memory to spare. Another one leaks later. The
  step takes no time and recurs after a restore, so it can exhaust the host before any reaction.
- `job-and-leak`: a candidate runs a large job for up to 2 h a day. Another one leaks days later.
- `boot-storm`: workloads start together, and need 101-104% of memory for a minute.
- `exempt-leak`: the database or a host process grows.
- `spike`: a candidate briefly takes an amount that either fits or exceeds memory and swap.
- `thrashing`: a candidate displaces most of an actively used page cache, then stops growing.
- `fork-storm`: a workload or a host process uses up the PIDs in 20 s to 10 min.
- `disk-writers`: up to three candidates, or one exempt writer, fill the disk.
- `healthy-but-full`: a resource is nearly full but stable, or a container stalls at its own limit.
- `quiet`: nothing happens for two weeks.
"""

from bisect import bisect_right
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from enum import StrEnum
from math import inf
from random import Random

from lab.incidents.patterns import (
    ALLOCATION_RATE_MAX,
    DAY,
    GIB,
    HOUR,
    MIB,
    MINUTE,
    Pattern,
    Surge,
    draw_pattern,
    draw_times,
    log_uniform,
)

ZRAM_COST = 1 / 3
"""Bytes of memory that zram needs to store one byte."""
RUN_SECONDS_MAX = 22 * DAY
QUIET_SECONDS = 14 * DAY
SYSTEM = "system"
"""The consumer that stands for all processes outside workloads."""


class Resource(StrEnum):
    MEMORY = "memory"
    PIDS = "pids"
    DISK = "disk"


@dataclass(frozen=True, kw_only=True)
class Growth:
    """Usage that grows by `rate` per second from `start`, up to `limit`.

    At `end`, the extra memory and PIDs are released; written data stays. Unless the growth
    `recurs`, it also ends when its workload stops. If there are `steps`, it grows only for
    `step_seconds` from each of these times.
    """

    resource: Resource
    rate: float
    start: float
    end: float
    limit: float = inf
    recurs: bool = False
    steps: tuple[float, ...] = field(default=(), repr=False)
    step_seconds: float = 0

    def active_seconds(self, until: float) -> float:
        """Return for how long it has grown up to a time."""
        if not self.steps:
            return max(0, until - self.start)
        if not (begun := bisect_right(self.steps, until)):
            return 0
        latest = min(self.step_seconds, until - self.steps[begun - 1])
        return (begun - 1) * self.step_seconds + latest

    @property
    def mean_rate(self) -> float:
        return self.rate * self.active_seconds(self.end) / (self.end - self.start)


@dataclass(kw_only=True)
class Consumer:
    """A workload, or the system, with its normal usage. `pattern` is relative to `memory`."""

    name: str
    memory: float
    pids: int
    evictable: bool
    priority: int = 0
    has_request: bool = False
    stop_seconds: float = 0
    log_rate: float = 0
    writes_to: str = "layer"
    limit_stall: float = 0
    """The fraction of time for which it stalls at its own memory limit."""
    is_protected: bool = False
    unreleased_fraction: float = 0
    """The part of its memory that a stop does not free."""
    failing_starts: int = 0
    growth: Growth | None = None
    pattern: Pattern = field(default_factory=Pattern)
    surge: Surge = field(default_factory=Surge)
    started_at: float = -30 * DAY

    def memory_at(self, seconds: float, started_at: float | None = None) -> float:
        """Return the normal usage of the instance that was last deployed, or last started."""
        if started_at is None:
            started_at = self.pattern.deployed_at(seconds, self.started_at)
        level = self.pattern.level(seconds, seconds - started_at)
        return self.memory * level + self.surge.at(seconds)


@dataclass(frozen=True, order=True)
class Restart:
    """A restart of the eviction daemon. A crash loses what was not yet saved."""

    seconds: float
    is_crash: bool


@dataclass(kw_only=True)
class Incident:
    """A host's initial state and the growth that its consumers will show."""

    seed: int
    cause: str
    onset: float
    memory: int
    hot_cache: float
    """Page cache in active use. It counts as available, but tasks stall when it does not fit."""
    swap_watermark: float
    """The kernel swaps to keep this much memory available."""
    swap_kind: str
    swap: float
    cold_swap: float = 0
    has_psi: bool
    release_seconds: float
    pids: int
    disk: int
    disk_free: float
    consumers: list[Consumer] = field(default_factory=list)
    restarts: list[Restart] = field(default_factory=list)

    @property
    def leaker(self) -> Consumer | None:
        is_leak = self.cause.endswith("-leak")
        return next((item for item in self.consumers if item.growth and is_leak), None)

    @property
    def candidates(self) -> list[Consumer]:
        return [consumer for consumer in self.consumers if consumer.evictable]

    @property
    def swap_cost(self) -> float:
        return ZRAM_COST if self.swap_kind == "zram" else 0

    @property
    def available(self) -> float:
        """The memory available at the onset."""
        return self.memory - self.used_at(self.onset)

    def used_at(self, seconds: float) -> float:
        return sum(consumer.memory_at(seconds) for consumer in self.consumers)

    @property
    def headroom(self) -> float:
        """The memory that can be allocated before both memory and swap are full."""
        return self.available + (self.swap - self.cold_swap) * (1 - self.swap_cost)


def generate(seed: int, *, is_plain: bool = False) -> Incident:
    """Return the seed's incident. Consecutive seeds cycle through `CYCLE`.

    If it `is_plain`, no workload is protected, and all stops and starts succeed in full.
    """
    random = Random(seed)  # noqa: S311 - incidents must be reproducible
    memory = 512 * MIB << random.randrange(12)
    swap_kind = random.choice(("no", "disk", "zram"))
    swap = {
        "no": 0,
        "disk": min(memory, GIB << random.randrange(5)),
        "zram": min(memory / 2, 8 * GIB),
    }
    disk = 16 * GIB << random.randrange(8)
    cause = CYCLE[seed % len(CYCLE)]
    incident = Incident(
        seed=seed,
        cause=cause,
        onset=QUIET_SECONDS if cause == "quiet" else log_uniform(random, 10 * MINUTE, 7 * DAY),
        memory=memory,
        hot_cache=min(memory, 64 * GIB) * random.uniform(0.01, 0.04),
        swap_watermark=min(memory, 64 * GIB) * random.uniform(0.02, 0.05),
        swap_kind=swap_kind,
        swap=swap[swap_kind],
        has_psi=random.random() < 0.75,
        release_seconds=random.choice((0, 0.5, 2, 5, 10)),
        pids=random.choice((4096, 32768, 131072)),
        disk=disk,
        disk_free=disk * random.uniform(0.2, 0.7),
        consumers=_generate_consumers(random),
    )
    _add_patterns(incident, random)
    _scale_memory(incident, available=memory * random.uniform(0.25, 0.6))
    CAUSES[cause](incident, random)
    _add_restarts(incident, random)
    if not is_plain:
        _add_complications(incident, random)
    return incident


def _add_complications(incident: Incident, random: Random) -> None:
    """Protect the database, and let some stops free too little and some starts fail."""
    _system, database, *candidates = incident.consumers
    database.is_protected = random.random() < 0.5
    for consumer in candidates:
        if random.random() < 1 / 8:
            consumer.unreleased_fraction = random.uniform(0.3, 1)
        if random.random() < 1 / 8:
            consumer.failing_starts = random.randint(1, 3)


def _add_patterns(incident: Incident, random: Random) -> None:
    """Vary each consumer's usage. A third of the hosts have just booted."""
    has_booted = random.random() < 1 / 3
    total = sum(consumer.memory for consumer in incident.consumers)
    for consumer in incident.consumers:
        deployments: tuple[float, ...] = ()
        if consumer.evictable and random.random() < 0.5:
            deployments = draw_times(random, log_uniform(random, DAY / 2, 7 * DAY), RUN_SECONDS_MAX)
        size = incident.memory * consumer.memory / total
        consumer.pattern = draw_pattern(random, size, deployments)
        if has_booted:
            consumer.started_at = 0


def _add_restarts(incident: Incident, random: Random) -> None:
    """Restart the daemon about twice a week, and once more during a quarter of the leaks."""
    times = list(draw_times(random, 3.5 * DAY, RUN_SECONDS_MAX))
    if (leaker := incident.leaker) and (leak := leaker.growth) and random.random() < 0.25:
        times.append(random.uniform(leak.start, (leak.start + leak.end) / 2))
    incident.restarts = sorted(Restart(time, random.random() < 0.5) for time in times)


def _generate_consumers(random: Random) -> list[Consumer]:
    """Return the system, an exempt database and the candidates, with relative memory sizes."""
    priorities = random.choice(((0,), (-10, 0, 100)))
    return [
        Consumer(name=SYSTEM, memory=random.uniform(0.1, 0.4), pids=200, evictable=False),
        Consumer(name="database", memory=random.uniform(0.2, 1.5), pids=50, evictable=False),
        *(
            Consumer(
                name=f"service-{index}",
                memory=log_uniform(random, 0.003, 1),
                pids=round(log_uniform(random, 1, 100)),
                evictable=True,
                priority=random.choice(priorities),
                has_request=random.random() < 0.25,
                stop_seconds=random.choice((0.1, 0.5, 2, 30)),
                log_rate=log_uniform(random, 1, 1000),
                writes_to=random.choice(("layer", "logs", "volume", "bind")),
            )
            for index in range(random.randint(3, 7))
        ),
    ]


def _scale_memory(incident: Incident, available: float) -> None:
    """Leave about this much memory available at the busiest time of the first two weeks."""
    times = [span * index / 100 for span in (incident.onset, 14 * DAY) for index in range(101)]
    factor = (incident.memory - available) / max(map(incident.used_at, times))
    for consumer in incident.consumers:
        consumer.memory *= factor


def _add_leak(incident: Incident, random: Random, leaker: Consumer, limit: float = inf) -> None:
    """Add a leak. It may begin with a deployment, and no later deployment interrupts it."""
    if random.random() < 0.1 and not any(item.surge.amount for item in incident.consumers):
        incident.onset = 0
    start, headroom = incident.onset, incident.headroom
    seconds = log_uniform(random, *random.choice(((30, 12 * HOUR), (12 * HOUR, 7 * DAY))))
    seconds = max(seconds, headroom / ALLOCATION_RATE_MAX)
    leak = Growth(
        resource=Resource.MEMORY,
        rate=headroom / seconds,
        start=start,
        end=start + 2 * seconds + 120,
        limit=limit,
        recurs=random.random() < 0.25,
    )
    leaker.growth = _divide(leak, seconds, random) if random.random() < 1 / 3 else leak
    deployments = tuple(time for time in leaker.pattern.deployments if time < start)
    if leaker.evictable and start and random.random() < 0.5:
        deployments += (start,)
    leaker.pattern = replace(leaker.pattern, deployments=deployments)


def _divide(leak: Growth, seconds: float, random: Random) -> Growth:
    """Turn each `seconds` of a leak into 5 to 50 steps, at regular or irregular intervals."""
    period, jitter = seconds / log_uniform(random, 5, 50), random.choice((0, 0.7))
    size = leak.rate * period
    rise = max(size / ALLOCATION_RATE_MAX, min(random.uniform(2, 60), period / 4))
    steps = [leak.start]
    while steps[-1] < leak.end:
        steps.append(steps[-1] + max(rise, period * random.uniform(1 - jitter, 1 + jitter)))
    return replace(leak, rate=size / rise, steps=tuple(steps), step_seconds=rise)


def _burst(incident: Incident, amount: float, rise: float, hold: float) -> Growth:
    rate = min(ALLOCATION_RATE_MAX, amount / rise)
    end = incident.onset + amount / rate + hold
    return Growth(resource=Resource.MEMORY, rate=rate, start=incident.onset, end=end, limit=amount)


def _add_evictable_leak(incident: Incident, random: Random) -> None:
    _add_leak(incident, random, random.choice(incident.candidates))


def _add_leak_beside(incident: Incident, random: Random, share: float, surge: Surge) -> None:
    """Give one candidate a surge by `share` of the memory to spare, and let another one leak."""
    neighbor, leaker = random.sample(incident.candidates, 2)
    times = (incident.onset * index / 100 for index in range(101))
    spare = incident.memory * 0.95 - max(map(incident.used_at, times))
    neighbor.surge = replace(surge, amount=spare * share)
    _add_leak(incident, random, leaker)


def _add_drift_and_leak(incident: Incident, random: Random) -> None:
    incident.onset = random.uniform(6, 10) * DAY
    _add_leak_beside(incident, random, random.uniform(0.4, 0.7), Surge(rise=incident.onset))


def _add_step_and_leak(incident: Incident, random: Random) -> None:
    """Let a step take over half of the memory to spare, so that the leak after it is smaller."""
    incident.swap_kind, incident.swap = "no", 0
    start = log_uniform(random, HOUR, 4 * DAY)
    incident.onset = start + log_uniform(random, 10 * MINUTE, 2 * DAY)
    step = Surge(start=start, rise=random.uniform(10, 120))
    _add_leak_beside(incident, random, random.uniform(0.5, 0.75), step)


def _add_job_and_leak(incident: Incident, random: Random) -> None:
    incident.onset = random.uniform(2, 7) * DAY
    hold = random.uniform(0.5, 2) * HOUR
    job = Surge(start=random.uniform(0, DAY), rise=5 * MINUTE, hold=hold, period=DAY)
    _add_leak_beside(incident, random, random.uniform(0.4, 0.8), job)


def _add_boot_storm(incident: Incident, random: Random) -> None:
    """Start workloads of similar size together. For a minute, they need a little too much."""
    incident.swap_kind, incident.swap, incident.onset = "no", 0, 0
    workloads, rise = incident.consumers[1:], random.uniform(60, 200)
    for consumer in workloads:
        consumer.started_at, consumer.memory = 0, incident.memory * random.uniform(0.02, 0.05)
        consumer.priority = random.choice((-10, 0, 100)) if consumer.evictable else 0
    needed = incident.memory * random.uniform(1.01, 1.04) - incident.used_at(rise)
    total = sum(consumer.memory for consumer in workloads)
    for consumer in workloads:
        consumer.surge = Surge(amount=needed * consumer.memory / total, rise=rise, hold=60)


def _add_exempt_leak(incident: Incident, random: Random) -> None:
    """Grow the system or the database, without bound or by what the candidates can make up for."""
    evictable = sum(consumer.memory_at(incident.onset) for consumer in incident.candidates)
    limit = random.choice((inf, incident.headroom + evictable * random.uniform(0.1, 0.6)))
    _add_leak(incident, random, random.choice(incident.consumers[:2]), limit)


def _add_spike(incident: Incident, random: Random) -> None:
    """Add a short allocation that either fits in memory or exceeds memory and swap."""
    fits = incident.available * random.uniform(0.4, 0.8)
    overflows = incident.headroom * random.uniform(1.1, 1.5)
    random.choice(incident.candidates).growth = _burst(
        incident, random.choice((fits, overflows)), random.uniform(5, 30), random.uniform(2, 20)
    )


def _add_thrashing(incident: Incident, random: Random) -> None:
    """Displace most of a large hot page cache without running out of memory."""
    incident.hot_cache = incident.memory * random.uniform(0.08, 0.2)
    amount = incident.available - incident.hot_cache * random.uniform(0.15, 0.4)
    random.choice(incident.candidates).growth = _burst(
        incident, amount, random.uniform(20, 120), 300
    )


def _add_fork_storm(incident: Incident, random: Random) -> None:
    seconds = log_uniform(random, 20, 600)
    random.choice(incident.consumers).growth = Growth(
        resource=Resource.PIDS,
        rate=incident.pids / seconds,
        start=incident.onset,
        end=incident.onset + seconds + 120,
    )


def _add_disk_writers(incident: Incident, random: Random) -> None:
    """Add up to three writers. All but the first may start later."""
    incident.disk_free = min(incident.disk * random.uniform(0.12, 0.25), 60 * GIB)
    seconds = log_uniform(random, 300, 1200)
    writers = random.sample(incident.candidates, random.randint(1, 3))
    if random.random() < 0.15:
        writers = [random.choice(incident.consumers[:2])]
    for index, writer in enumerate(writers):
        delay = random.choice((0, random.uniform(0, 2 * seconds))) if index else 0
        writer.growth = Growth(
            resource=Resource.DISK,
            rate=incident.disk_free / seconds / len(writers),
            start=incident.onset + delay,
            end=incident.onset + 6 * seconds,
            recurs=True,
        )


def _fill_healthy_host(incident: Incident, random: Random) -> None:
    """Leave little memory, swap or disk space free, with activity that exhausts none of them."""
    lowest = min(max(0.07 * incident.memory, 96 * MIB), 16 * GIB)
    _scale_memory(incident, available=lowest * random.uniform(1, 2))
    incident.cold_swap = incident.swap * random.choice((0, 0.5, 0.98))
    workload = random.choice(incident.candidates)
    match random.choice(("memory", "limit", "disk", "download")):
        case "memory":
            workload.growth = _burst(incident, lowest * 0.1, 60, 120)
        case "limit":
            _scale_memory(incident, available=incident.memory * random.uniform(0.15, 0.6))
            workload.limit_stall = random.uniform(0.3, 0.8)
        case "disk":
            incident.disk_free = incident.disk * random.uniform(0.03, 0.09)
        case _:
            incident.disk_free = incident.disk * random.uniform(0.05, 0.11)
            seconds = random.uniform(5, 30)
            workload.growth = Growth(
                resource=Resource.DISK,
                rate=min(200 * MIB, incident.disk_free * random.uniform(0.02, 0.2) / seconds),
                start=incident.onset,
                end=incident.onset + seconds,
            )


def _keep_quiet(incident: Incident, random: Random) -> None:
    """Run for two weeks without an incident, with much or little memory to spare."""
    _scale_memory(incident, available=incident.memory * random.uniform(0.15, 0.6))


CAUSES: dict[str, Callable[[Incident, Random], None]] = {
    "evictable-leak": _add_evictable_leak,
    "drift-and-leak": _add_drift_and_leak,
    "step-and-leak": _add_step_and_leak,
    "job-and-leak": _add_job_and_leak,
    "boot-storm": _add_boot_storm,
    "exempt-leak": _add_exempt_leak,
    "spike": _add_spike,
    "thrashing": _add_thrashing,
    "fork-storm": _add_fork_storm,
    "disk-writers": _add_disk_writers,
    "healthy-but-full": _fill_healthy_host,
    "quiet": _keep_quiet,
}
CYCLE = (*CAUSES, *["evictable-leak"] * 4)
"""Evictable leaks come up more often, so that their score resolves small differences."""
