"""Match the kills that the host has counted with workloads and host processes. Does no I/O.

The evidence, strongest first:

1. The counter of a workload's cgroup.
2. Its runtime's confirmation, which is needed because a cgroup vanishes with its container.
3. An exit at the same time, of something large or *steered*: evictd had raised its OOM score.

A kill is unmatched while it has been counted by the host but assigned to no victim. A breach is one
time that a cgroup hit its own memory limit. Measurements are held (`is_held`) while a kill awaits
its report, so that they still describe the moment of the kill.
"""

import math
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from evictd.core.time import Now
from evictd.core.workload_rules.outages import ExitStatus
from evictd.core.workloads.kinds import is_build
from evictd.core.workloads.pods import MEMORY, huge_pages_bytes, pod_reference, reclaimable_bytes
from evictd.workers.collector.oom_kills.limits import HostMemory, find_limit
from evictd.workers.collector.sources.workloads import MeasuredWorkload
from evictd_schemas import OomKill, Pod
from evictd_schemas.values.observation import Limit

SETTLE_SECONDS = 2.0
"""The wait after a kill, which shows whether the workload survives it."""
COINCIDENCE_SECONDS = 5.0
"""How far apart a kill and its victim's end may be seen. A victim first frees its memory."""
SLOW_RUNTIME_SECONDS = 60.0
"""How long a kill without a victim waits for a runtime that does not answer."""
MISSING_SECONDS_MAX = 600.0
"""An instance that is missing for this long is forgotten, even if its end was never confirmed."""
SUSPECTS_MAX = 20
LARGE_FRACTION = 0.05
"""The kernel chooses by size, so what ended with this share of the host is a likely victim."""


class RecentPeak:
    """The higher of the last two values. While a kill is unreported (`is_held`), it never falls.

    The sample that shows a kill can already show the memory that the kill has freed.
    """

    def __init__(self) -> None:
        self.value = self._previous = -math.inf

    def add(self, value: float, *, is_held: bool) -> None:
        self.value = max(self.value if is_held else self._previous, value)
        self._previous = value


@dataclass(kw_only=True, eq=False)
class Instance:
    """A workload instance or host process, and its counted kills that are not reported yet."""

    latest: MeasuredWorkload
    usage: RecentPeak
    seen_seconds: float = 0
    cgroup: str | None = None
    ended_seconds: float | None = None
    is_steered: bool = False
    is_cleared: bool = False
    """It is no longer a suspect: it has ended, and was reported or ended too long ago."""
    exited_normally: bool = False
    """Its runtime has said that this instance exited normally, which is no sign of a kill."""
    has_unit_succeeded: bool = False
    """systemd's latest answer is that its unit exited normally. Earlier ones may be outdated."""
    kills: int = 0
    killed_at: Now | None = None
    has_breached: bool = False

    @property
    def pod(self) -> Pod:
        return self.latest.pod

    @property
    def headroom(self) -> float | None:
        """What was last left below its own memory limit; None if it has none."""
        limit = self.pod.limits.get(MEMORY)
        return limit - huge_pages_bytes(self.pod) - max(0, self.usage.value) if limit else None

    def record_exit(self, status: ExitStatus | None) -> None:
        """Record whether the runtime's answer, if there is one, shows a normal exit."""
        if status is None:
            return
        if not status.uid:  # systemd describes a unit, not an instance.
            self.has_unit_succeeded = status.exited_normally or status.follows_normal_exit
        elif status.uid == self.pod.uid:
            self.exited_normally |= status.exited_normally
        else:  # The status is that of its successor.
            self.exited_normally |= status.follows_normal_exit


class VictimFinder:
    """Follows the counters and the running instances from sample to sample."""

    def __init__(self) -> None:
        self.total: int | None = None
        """The host's counter. None until it has been read, which only sets the baseline."""
        self.instances: dict[str, Instance] = {}
        self._unmatched = 0
        """Kills without a victim. Negative if a cgroup's counter was read after the host's."""
        self._unmatched_at: Now | None = None
        self._sampled_seconds = -math.inf

    @property
    def has_kills(self) -> bool:
        """Whether any kill is waiting to be reported."""
        return self._unmatched > 0 or any(item.kills for item in self.instances.values())

    def add_sample(
        self, total: int | None, measured: Sequence[MeasuredWorkload], now: Now
    ) -> list[Instance]:
        """Count the new kills, and return the known instances that are missing from the sample."""
        is_held = self.has_kills
        present = {item.pod.uid for item in measured}
        self._forget_ended((self._unmatched_at or now).boot_seconds, present)

        # The host's new kills are unmatched until a workload's own counter claims them.
        if total is not None and self.total is not None and total > self.total:
            self._unmatched = self._unmatched + total - self.total
            is_held = True
        elif self._unmatched < 0 and not is_held:
            self._unmatched = 0
        self.total = self.total if total is None else total

        for item in measured:
            self._update(item, now, is_held=is_held)
        self._unmatched_at = (self._unmatched_at or now) if self._unmatched > 0 else None
        self._sampled_seconds = now.boot_seconds
        return [item for uid, item in self.instances.items() if uid not in present]

    def _forget_ended(self, kill_seconds: float, present: Collection[str]) -> None:
        """Drop the instances that ended too early to be the victim of a kill at this time."""
        oldest = min(self._sampled_seconds, kill_seconds - COINCIDENCE_SECONDS)
        for uid, item in tuple(self.instances.items()):
            if item.kills:
                continue
            item.is_cleared |= item.ended_seconds is not None and item.ended_seconds < oldest
            is_lost = self._sampled_seconds - item.seen_seconds >= MISSING_SECONDS_MAX
            if uid not in present and (item.is_cleared or is_lost):
                del self.instances[uid]

    def _update(self, measured: MeasuredWorkload, now: Now, *, is_held: bool) -> None:
        """Apply a workload's new measurement to its instance."""
        count, pod = measured.kill_count, measured.pod
        item = self.instances.get(pod.uid)
        before = None if item is None else item.latest
        if item is None:
            item = self.instances[pod.uid] = Instance(latest=measured, usage=RecentPeak())

        if before is None or before.kill_count is None:
            kills = min(count or 0, self._unmatched)  # The others may be from long ago.
            item.has_breached |= kills > 0 and bool(measured.breach_count)
        else:
            kills = (count or 0) - before.kill_count
            item.has_breached |= (measured.breach_count or 0) > (before.breach_count or 0)
        if kills > 0:
            self._assign(item, kills, now)
        elif not is_held:
            item.has_breached = False

        item.latest = measured
        item.seen_seconds = now.boot_seconds

        # An engine can list a container, and keep its cgroup, for a while after it has ended.
        processes = None if pod.stats is None else pod.stats.process_stats
        is_empty = processes is not None and processes.process_count == 0
        item.ended_seconds = (item.ended_seconds or now.boot_seconds) if is_empty else None
        item.is_cleared &= is_empty or pod.stats is None

        item.cgroup = measured.memory_cgroup or item.cgroup
        if pod.stats is not None:
            item.usage.add(reclaimable_bytes(pod.stats), is_held=is_held)

    def _assign(self, item: Instance, kills: int, now: Now) -> None:
        item.kills = item.kills + kills
        item.killed_at = item.killed_at or now
        self._unmatched -= kills

    def list_suspects(self) -> list[Instance]:
        """Return what has ended or has no cgroup left, most likely victim first."""
        suspects = (
            item
            for item in self.instances.values()
            if (item.ended_seconds is not None or item.pod.stats is None) and not item.is_cleared
        )
        return _sort_by_likelihood(suspects)[:SUSPECTS_MAX]

    def take_kills(
        self, host: HostMemory, confirmed: Collection[str], now: Now, *, is_informed: bool
    ) -> list[OomKill]:
        """Return the kills that are ready to be reported, without their messages.

        `confirmed` has the UIDs that a runtime says were killed. `is_informed` is false while a
        runtime has yet to answer.
        """
        self._blame_confirmed(host, confirmed, now)
        kills = [
            self._take(item, host)
            for item in self.instances.values()
            if item.killed_at and now.boot_seconds - item.killed_at.boot_seconds >= SETTLE_SECONDS
        ]

        since = self._unmatched_at
        wait_seconds = COINCIDENCE_SECONDS if is_informed else SLOW_RUNTIME_SECONDS
        if since is not None and now.boot_seconds - since.boot_seconds >= wait_seconds:
            kills += self._infer(host, since)
            self._unmatched = 0
            self._unmatched_at = None
        return kills

    def _blame_confirmed(self, host: HostMemory, confirmed: Collection[str], now: Now) -> None:
        """Assign unmatched kills to the instances that their runtimes say were killed."""
        suspects = self.list_suspects()
        killed = [item for item in suspects if item.pod.uid in confirmed]
        for item in killed:
            if item.kills or self._unmatched > 0:
                item.ended_seconds = item.ended_seconds or now.boot_seconds
                # Add a kill only if the instance's own counter has shown none.
                self._assign(item, 0 if item.kills else 1, self._unmatched_at or now)

        has_others = any(item.ended_seconds and item not in killed for item in suspects)
        if len(killed) == 1 and not has_others and self._unmatched > 0:
            # Several of its processes can die together, as with `memory.oom.group`.
            parent = host.find_rises(killed[0].cgroup)
            more = 0 if parent is None else max(0, parent.kills - killed[0].kills)
            self._assign(killed[0], min(self._unmatched, more), now)

        if self._unmatched <= 0:
            self._unmatched_at = None

    def _infer(self, host: HostMemory, since: Now) -> list[OomKill]:
        """Give each likely victim one of the unmatched kills, and leave the rest without one."""
        likely = [item for item in self.instances.values() if _is_likely_victim(item, host)]
        victims = _sort_by_likelihood(likely)[: self._unmatched]
        for item in victims:
            self._assign(item, 1, since)
        # A build can lose several processes and go on, so a steered one takes the remaining kills.
        if victims and victims[0].is_steered and is_build(victims[0].pod):
            self._assign(victims[0], self._unmatched, since)

        kills = [self._take(item, host, is_inferred=True) for item in victims]
        if self._unmatched > 0:
            limit = find_limit(host)
            kills.append(OomKill(pod=None, time=since.utc, killed=self._unmatched, limit=limit))
        return kills

    def _take(self, item: Instance, host: HostMemory, *, is_inferred: bool = False) -> OomKill:
        """Return an instance's unreported kills as one, and reset its count."""
        assert item.killed_at is not None  # noqa: S101 - the instance has kills
        has_ended = item.ended_seconds is not None

        # Having seen no breach means something only while the cgroup's counter can be read.
        is_readable = item.latest.breach_count is not None and not has_ended
        has_breached = item.has_breached if item.has_breached or is_readable else None
        limit = find_limit(host, item.cgroup, item.headroom, has_breached)

        kill = OomKill(
            pod=pod_reference(item.pod),
            time=item.killed_at.utc,
            killed=item.kills,
            likely=is_inferred,
            ended=has_ended,
            limit=limit,
            limit_bytes=int(item.pod.limits[MEMORY]) if limit is Limit.WORKLOAD else None,
        )

        item.kills = 0
        item.killed_at = None
        item.has_breached = False
        item.is_cleared = has_ended
        return kill


def _sort_by_likelihood(instances: Iterable[Instance]) -> list[Instance]:
    return sorted(instances, key=lambda item: (item.is_steered, item.usage.value), reverse=True)


def _is_likely_victim(item: Instance, host: HostMemory) -> bool:
    """Return whether an instance probably explains a kill that no cgroup has counted."""
    parent = host.find_rises(item.cgroup)
    if (
        item.kills
        or item.is_cleared
        or item.exited_normally
        or item.has_unit_succeeded
        or (parent is not None and parent.kills <= 0)
    ):
        return False

    is_favored = item.is_steered or item.usage.value >= host.capacity * LARGE_FRACTION
    if item.ended_seconds is None:
        # The steps of a build have no lasting cgroup that would count their kills.
        return is_favored and is_build(item.pod) and item.latest.kill_count is None

    is_near_limit = item.headroom is not None and (
        item.headroom <= item.usage.value or (parent is not None and parent.breaches_below > 0)
    )
    return is_favored or is_near_limit
