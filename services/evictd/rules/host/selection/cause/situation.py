"""Combine a breach with what may be evicted, and measure what the `rules` ask about.

A *breach* is a met memory or PID threshold. A *cause* is a workload or host process whose growth
explains the pressure. A *candidate* is a workload that may be evicted. Any other is *exempt*,
including a *held* one, whose eviction an operator has paused. The *reserve* is the headroom that an
eviction should leave.
"""

from collections.abc import Mapping, Sequence
from functools import cached_property

from evictd.core.workloads.identity import group_by_service
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import priority
from evictd.rules.eviction_manager.eligibility import ELIGIBLE_VERDICTS
from evictd.rules.host.attribution.causes import GrowingConsumer, build_cause, is_single_step
from evictd.rules.host.attribution.growth import Timeline
from evictd.rules.host.attribution.samples import gauge_of
from evictd.rules.host.selection.cause.breach import Breach
from evictd.rules.host.usage.lookup import find_measurement
from evictd_schemas import Cause, Pod, RankedPod
from evictd_schemas.values.decision import Verdict

NOISE_FRACTION = 0.025
"""Usage that is less than this fraction of the reserve above its median counts as usual."""
UIDS_MAX = 20
"""Limits each list of workloads that a Shortfall publishes."""


class Situation:
    """A breach, with its causes divided by whether they may be evicted, heaviest first.

    `rows` has each workload's row in the ranking, by UID.
    """

    def __init__(self, breach: Breach, rows: Mapping[str, RankedPod]) -> None:
        self.breach = breach
        self.rows = rows
        self.eligible = {uid for uid, row in rows.items() if row.verdict in ELIGIBLE_VERDICTS}
        self.candidates = [pod for pod in breach.context.active_pods if pod.uid in self.eligible]
        causes = [self._choose_replica(cause) for cause in breach.causes]
        self.candidate_causes = [cause for cause in causes if cause.uid in self.eligible]
        self.exempt_causes = [cause for cause in causes if cause.uid not in self.eligible]
        held = {uid for uid, row in rows.items() if row.verdict == Verdict.HELD}
        self.held_causes = [cause for cause in causes if cause.uid in held]

    @cached_property
    def outside_step(self) -> Cause | None:
        """The breach's `outside_step` in its published form."""
        growth = self.breach.outside_step
        return build_cause(None, growth) if growth else None

    @cached_property
    def evictable(self) -> int:
        """What all measured candidates together would free."""
        processes = (pod for pod in self.breach.context.host_processes if pod.uid in self.eligible)
        return sum(
            self.breach.measure_relief((pod,)) or 0 for pod in (*self.candidates, *processes)
        )

    def list_growing_replicas(self) -> list[str]:
        """Return the UIDs of all candidates that share a cause's growth."""
        uids = [item.uid for item in self.breach.named_causes if item.uid in self.eligible]
        return uids[:UIDS_MAX]

    def list_above_median(self) -> tuple[str, ...]:
        """Return the candidates above their median usage: by priority, then furthest first.

        The replicas of a service are compared with others by their total.
        """
        unusual = []
        for replicas in group_by_service(self.candidates).values():
            excesses = [
                (pod, timeline.usage[-1] - _find_median(timeline))
                for pod in replicas
                if (timeline := _find_timeline(self.breach, pod))
            ]
            total = sum(excess for _, excess in excesses)
            if total >= self.breach.reserve * NOISE_FRACTION:
                unusual += [
                    (priority(pod), -total, -own, pod.uid) for pod, own in excesses if own > 0
                ]
        return tuple(uid for *_, uid in sorted(unusual)[:UIDS_MAX])

    def measure_gain(self, cause: GrowingConsumer) -> float:
        """Return a cause's growth, or its usage above its median if that is more.

        A leak that lasts for days raises its own baseline, and so looks smaller than it is.
        """
        pods = (item.pod for item in cause.replicas or [cause] if item.pod)
        timelines = filter(None, (_find_timeline(self.breach, pod) for pod in pods))
        return max(cause.amount, sum(float(item.usage[-1]) - item.usual for item in timelines))

    def _choose_replica(self, cause: GrowingConsumer) -> GrowingConsumer:
        """Let the heaviest replica that may be evicted stand for its service, if any may."""
        return next((item for item in cause.list_stand_ins() if item.uid in self.eligible), cause)


def sum_rates(causes: Sequence[GrowingConsumer]) -> float:
    """Return how much the causes grow per second. A single step has a rate of zero."""
    return sum(cause.per_second for cause in causes if not is_single_step(cause.growth))


def measure_excess(breach: Breach, pod: Pod) -> Cause | None:
    """Return a workload's rise above its median usage, which is why it leads on a full host."""
    timeline = _find_timeline(breach, pod)
    growth = timeline and timeline.measure_growth(_find_median(timeline))
    return build_cause(pod, growth) if growth else None


def _find_timeline(breach: Breach, pod: Pod) -> Timeline | None:
    measurement = find_measurement(breach.state, gauge_of(breach.signal), pod)
    return measurement.timeline_of(qualified_name(pod)) if measurement else None


def _find_median(timeline: Timeline) -> float:
    """Return the median usage. A newcomer has none, so it goes before an established workload."""
    return 0 if timeline.is_new else timeline.usual
