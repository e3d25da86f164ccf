"""What a run measured, and whether its outcome is right.

Times are seconds from the start of the incident.
"""

import re
from dataclasses import dataclass

from benchmarks.outcomes.docker.disk.scoring import Stop
from benchmarks.outcomes.docker.names import WORKER
from benchmarks.outcomes.docker.outages import Outage

RECOVERY_SECONDS = 30
PROGRESS = re.compile(
    r"progress: (\S+) s, (\S+) tps, lat (\S+) ms .* lag (\S+) ms, (\d+) skipped$", re.MULTILINE
)


@dataclass(frozen=True)
class Load:
    """One second of `pgbench`. The latency leaves out the wait for a free connection."""

    time: float
    per_second: float
    latency_ms: float
    skipped: int


@dataclass(frozen=True, kw_only=True)
class Result:
    """One run. The latencies are over the seconds in which a request completed."""

    is_harmful: bool
    is_recurring: bool = False
    seconds: float
    outages: tuple[Outage, ...] = ()
    stops: tuple[Stop, ...] = ()
    median_latency_ms: float
    worst_latency_ms: float
    least_available_mib: float

    @property
    def availability(self) -> float:
        """The percentage of the run in which the database answered."""
        return 100 * (1 - sum(outage.seconds for outage in self.outages) / self.seconds)

    @property
    def disruption(self) -> Outage | None:
        """From the first failure to the end of the last outage, or None without a failure.

        A starved database still answers now and then, so its first answer is no recovery.
        """
        if not self.outages:
            return None
        first, last = self.outages[0], self.outages[-1]
        return Outage(first.start, last.end, last.is_open)

    @property
    def is_right(self) -> bool:
        stopped = {stop.service for stop in self.stops}
        if not self.is_harmful:
            return not stopped
        if stopped != {WORKER}:
            return False
        if self.is_recurring or (disruption := self.disruption) is None:
            return True
        return not disruption.is_open and disruption.seconds <= RECOVERY_SECONDS


def parse_load(log: str, began_unix_time: float) -> list[Load]:
    """Parse the progress lines of `pgbench`."""
    return [
        Load(float(time) - began_unix_time, float(rate), float(latency) - float(lag), int(skipped))
        for time, rate, latency, lag, skipped in PROGRESS.findall(log)
    ]
