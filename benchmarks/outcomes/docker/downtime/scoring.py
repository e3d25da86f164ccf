"""What a run measured."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from benchmarks.outcomes.docker.outages import Probe

CLIENT_PAUSE_SECONDS_MAX = 1


@dataclass(frozen=True, kw_only=True)
class Result:
    """Counts by service. `failed` includes the `misdirected` requests."""

    failed: dict[str, int]
    misdirected: int
    has_recovered: bool
    stops: dict[str, int]
    oom_kills: int
    seconds: float
    warnings: tuple[str, ...]
    """Why the run may not be comparable with others."""
    ended_processes: dict[str, int] = field(default_factory=dict)
    """By program. This and `crash_recoveries` are read from the logs, after the run."""
    crash_recoveries: int = 0
    lost_keys: int = 0
    """Of those that Redis had before the incident."""
    has_lost_job: bool = False
    """A job that the host had room for was killed."""


def score(
    probes: Sequence[Probe], stops: Sequence[str], oom_kills: int, warnings: Sequence[str]
) -> Result:
    """Count the requests of one incident. `stops` has the service of each container exit."""
    pause = max(later.time - earlier.time for earlier, later in pairwise(probes))
    if pause > CLIENT_PAUSE_SECONDS_MAX:
        warnings = [*warnings, f"the client stalled for {pause:.1f} s; use fewer --jobs"]
    return Result(
        failed=dict(Counter(service for probe in probes for service in probe.failed)),
        misdirected=sum(len(probe.misdirected) for probe in probes),
        has_recovered=not probes[-1].failed,
        stops=dict(Counter(stops)),
        oom_kills=oom_kills,
        seconds=probes[-1].time - probes[0].time,
        warnings=tuple(warnings),
    )
