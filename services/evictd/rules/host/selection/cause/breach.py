"""Describe a met memory or PID threshold: what is lacking, its causes, and earlier evictions.

A *cause* is a workload or host process whose growth explains the pressure. A `Relief` records what
an earlier eviction freed. Growth is *settled* if it came quickly and then fitted for long. A
*Shortfall* is the part of the published Decision that says how much is lacking, and which rule
chose the victim. A *traffic carrier* is a proxy, DNS server or VPN.
"""

from collections.abc import Collection, Sequence
from datetime import datetime
from functools import cached_property

from evictd.core.signals.names import PSI_STARVED, STALL_SIGNALS
from evictd.core.time import elapsed_seconds, observation_moment
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.inputs import PassContext, is_hard_threshold
from evictd.rules.host.attribution.causes import Exemption, GrowingConsumer, reserve_of
from evictd.rules.host.attribution.growth import Growth
from evictd.rules.host.attribution.samples import (
    UsageSample,
    expected_relief,
    gauge_of,
    take_sample,
)
from evictd.rules.host.selection.cause.starvation import find_sufferer, list_starved
from evictd.rules.host.selection.policy_helpers import MARGIN_FRACTION
from evictd.rules.host.state import EvictorState
from evictd.rules.host.state.records import beneficiary_key
from evictd.rules.host.usage import verification
from evictd.rules.host.usage.lookup import attribute, find_outside_step, find_regained_level
from evictd_schemas import Pod, Relief, Shortfall, ThresholdStatus
from evictd_schemas.values.decision import Rule

LARGE_FRACTION = 0.1
"""A candidate with this fraction of capacity is worth stopping even if that may not suffice."""
STALL_DEFICIT_FRACTION = 0.02
STALL_DEFICIT_BYTES_MAX = 1 << 30
"""Stalls have no amount, so a stalling host is assumed to lack this much memory."""


class Breach:
    """A met memory or PID threshold, with the sample that shows it and the growth behind it.

    `amount` is the threshold's amount, `deficit` the distance to it, and `reserve` the headroom
    that an eviction should leave above it. The growth of the `settled` workloads, by UID, does not
    count.
    """

    def __init__(
        self,
        context: PassContext,
        state: EvictorState,
        threshold: ThresholdStatus,
        sample: UsageSample,
        settled: Collection[str] = (),
    ) -> None:
        self._settled = settled
        self.context = context
        self.state = state
        self.threshold = threshold
        self.sample = sample
        self.signal = threshold.signal

        self.amount = threshold.quantity or 0
        self.deficit = max(0, int(self.amount - (threshold.available or 0)))
        if self.signal in STALL_SIGNALS:
            assumed = min(int(sample.capacity * STALL_DEFICIT_FRACTION), STALL_DEFICIT_BYTES_MAX)
            self.amount = self.deficit = assumed
        self.reserve = reserve_of(self.amount, sample.capacity)
        self.began = threshold.first_observed or sample.moment

    @property
    def needed(self) -> float:
        """What an eviction on a full host should free."""
        return max(self.deficit, self.amount * MARGIN_FRACTION)

    @property
    def large_relief(self) -> float:
        """The usage at which a candidate is worth evicting even if the pressure stays."""
        return min(self.sample.capacity * LARGE_FRACTION, self.deficit + self.amount)

    @cached_property
    def published(self) -> Shortfall | None:
        """The evictor's Shortfall, for commands such as `evictd rank`, which have no history."""
        decision = self.state.decision
        if self.state.usage.samples or decision is None:
            return None
        key = (self.signal, is_hard_threshold(self.threshold))
        return decision.shortfall if (decision.signal, decision.hard) == key else None

    @cached_property
    def starved(self) -> list[Pod]:
        """The workloads that meet a threshold of `psi.workload.starved`."""
        return list_starved(self.context.active_pods, self.threshold)

    @cached_property
    def causes(self) -> list[GrowingConsumer]:
        causes = attribute(
            self.context.rules,
            self.state,
            gauge_of(self.signal),
            pods=[pod for pod in self.context.active_pods if pod.uid not in self._settled],
            processes=self.context.host_processes,
            reserve=self.reserve,
        )
        if self.signal != PSI_STARVED:
            return causes
        return [
            item for item in causes if find_sufferer(self.context, self.state, item, self.starved)
        ]

    @cached_property
    def cause_uids(self) -> frozenset[str]:
        """The workloads and host processes among the causes.

        A traffic carrier counts only if its unsettled growth is the largest on the host.
        """
        if self.published is not None:
            is_causal = self.published.rule == Rule.CAUSE
            return frozenset(self.published.growing if is_causal else ())

        step = self.outside_step
        largest = max((item.unsettled for item in self.causes), default=0)
        largest = max(largest, step.unsettled if step else 0)
        return frozenset(
            item.uid
            for item in self.named_causes
            if item.exemption is not Exemption.TRAFFIC_CARRIER or item.unsettled >= largest
        )

    @cached_property
    def outside_step(self) -> Growth | None:
        """A large single step outside all workloads, which is reported but is not a cause."""
        return find_outside_step(self.state, gauge_of(self.signal), self.reserve)

    @cached_property
    def named_causes(self) -> list[GrowingConsumer]:
        """The causes that are workloads or host processes, once for each replica."""
        return [item for cause in self.causes for item in cause.list_stand_ins() if item.pod]

    @cached_property
    def stops(self) -> tuple[Relief, ...]:
        """The recent evictions for this resource whose victims are still stopped, oldest first."""
        running = {qualified_name(pod) for pod in self.context.active_pods}
        completed = verification.completed_stops(self.state, self.signal)
        return tuple(stop for stop in completed if qualified_name(stop.pod) not in running)

    @cached_property
    def requested(self) -> frozenset[str]:
        """The UIDs of the workloads whose eviction is requested, and so costs nothing more."""
        return frozenset(
            item.pod.uid for item in self.state.evictions.requests if not item.withdrawn
        )

    def without_regained_levels(self) -> Breach | None:
        """Return this breach without the restarted workloads that have only regained their level.

        None if no cause is such a workload.
        """

        def has_regained(pod: Pod | None) -> bool:
            return bool(pod and find_regained_level(self.state, gauge_of(self.signal), pod))

        if not any(has_regained(item.pod) for item in self.named_causes):
            return None
        settled = {pod.uid for pod in self.context.active_pods if has_regained(pod)}
        return Breach(self.context, self.state, self.threshold, self.sample, settled)

    def measure_relief(self, pods: Sequence[Pod]) -> int | None:
        """Return what stopping these workloads would free; None if that is unknown."""
        return expected_relief(pods, self.signal)

    def find_futility_end(self, pod: Pod | None) -> datetime | None:
        """Return until when nothing may be stopped for a workload; None if something may."""
        record = self.state.restores.record_of(beneficiary_key(pod) if pod else "")
        return record.find_futility_end(self.context.now)

    def is_unchanged_since(self, stop: Relief) -> bool:
        """Return whether the breach began before the stop, and free memory has not halved since."""
        # `elapsed_seconds` is never negative, so 0 means that the breach did not begin later.
        began_before_stop = elapsed_seconds(stop.observed, self.began) == 0
        return began_before_stop and self.sample.free >= stop.free_before / 2


def find_breach(
    context: PassContext, state: EvictorState, threshold: ThresholdStatus
) -> Breach | None:
    """Return the breach of a memory or PID threshold; None if it is not met or has no reading."""
    if not threshold.met or threshold.quantity is None or threshold.available is None:
        return None
    gauge = gauge_of(threshold.signal)
    observation = context.update.observation
    sample = state.usage.samples.get(gauge) or take_sample(
        context.rules, observation, gauge, observation_moment(observation)
    )
    return None if sample is None else Breach(context, state, threshold, sample)
