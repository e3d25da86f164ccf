"""Limit how often the collector samples, without I/O. All times are in seconds since boot.

A breach is a fall of available memory below a threshold. It is reported at once with a partial
sample, which measures only memory and the workloads that were growing. A full sample measures
everything.
"""

from evictd.bus.limits import TokenBucket
from evictd.workers.collector.schedule import SamplingIntervals

TIMER_SLACK_SECONDS = 0.001
"""Event loop timers can fire this much too early without being rescheduled."""
BREACH_WAIT_SECONDS_MAX = 0.3
"""How long past the minimum interval a full sample may wait for an imminent breach."""
CHANGES_BURST = 50
CHANGES_PER_SECOND = 0.2
"""Rate limit for early samples caused by changes, so that a drain does not sample nonstop."""


class SamplePacer:
    """Decides whether a requested sample may start now, and remembers when the next is planned."""

    def __init__(self, intervals: SamplingIntervals) -> None:
        self.intervals = intervals
        self.last_seconds: float | None = None
        """When the latest sample started."""
        self.planned_seconds: float | None = None
        """When the timer for the next sample fires, if one is set."""
        self.resume_seconds = 0.0
        """The end of the pause that leaves the processor to an eviction while memory is low."""
        self.sample_cost_seconds = 0.0
        """The duration of the latest full sample."""
        self.is_change_admitted = False
        """Whether a change has been admitted since the latest sample. Further ones share it."""
        self._recent_breaches: dict[int, float] = {}
        self._changes = TokenBucket(CHANGES_BURST, CHANGES_PER_SECOND)

    def admit_breach(self, breached: int | None, now_seconds: float) -> bool:
        """Return whether to sample a breach at once: once per threshold and minimum interval.

        `breached` is the memory threshold that is breached, if any.
        """
        self._recent_breaches = {
            threshold: seconds
            for threshold, seconds in self._recent_breaches.items()
            if now_seconds - seconds < self.intervals.minimum_seconds
        }
        if breached is None or breached in self._recent_breaches:
            return False
        self._recent_breaches[breached] = now_seconds
        return True

    def admit_change(self, now_seconds: float) -> bool:
        """Return whether a change of workloads or Evictions may cause an early sample."""
        self.is_change_admitted = self.is_change_admitted or self._changes.take(now_seconds)
        return self.is_change_admitted

    def find_deferral(
        self, now_seconds: float, breach_expected_seconds: float, *, can_sample_partially: bool
    ) -> float | None:
        """Return the time until which a full sample must wait, or None if it can start.

        Besides the minimum interval, it waits for a breach that would occur while the sample is
        being taken and evaluated, because the full sample would delay the report of that breach.
        """
        if self.last_seconds is None or now_seconds < self.last_seconds:
            return None
        earliest_seconds = max(
            self.last_seconds + self.intervals.minimum_seconds, self.resume_seconds
        )

        margin_seconds = 2 * self.sample_cost_seconds
        is_imminent = abs(breach_expected_seconds - now_seconds) < margin_seconds
        if is_imminent and can_sample_partially:
            limit_seconds = earliest_seconds + BREACH_WAIT_SECONDS_MAX
            earliest_seconds = max(
                earliest_seconds, min(limit_seconds, now_seconds + margin_seconds)
            )

        return earliest_seconds if now_seconds < earliest_seconds - TIMER_SLACK_SECONDS else None
