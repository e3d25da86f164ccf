"""Turn the client's probes into outages. All times are in seconds.

An outage lasts from a failed request to the next successful one. A stall that is shorter than a
request's timeout is not counted, nor is that much at the end of a longer one.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass


@dataclass(frozen=True)
class Probe:
    """One request to every service: when it was sent, and the services that did not answer."""

    time: float
    failed: Collection[str]
    misdirected: Collection[str] = ()
    """The failed services for which another one answered."""


@dataclass(frozen=True)
class Outage:
    """An interval, measured from the start of the incident. An open one outlasted the run."""

    start: float
    end: float
    is_open: bool = False

    @property
    def seconds(self) -> float:
        return self.end - self.start


def find_outages(probes: Iterable[Probe], service: str, began: float, ended: float) -> list[Outage]:
    """Return the intervals from a failed probe to the next answered one. `probes` is in order."""
    outages = []
    start = None
    for probe in probes:
        if not began <= probe.time < ended:
            continue
        if service in probe.failed and start is None:
            start = probe.time - began
        elif service not in probe.failed and start is not None:
            outages.append(Outage(start, probe.time - began))
            start = None
    if start is not None:
        outages.append(Outage(start, ended - began, is_open=True))
    return outages


def is_steady(probes: Sequence[Probe], since: float, seconds: float) -> bool:
    """Return whether all services answered for the last `seconds`, all of them after `since`."""
    for probe in reversed(probes):
        if probe.failed or probe.time < since:
            return False
        if probes[-1].time - probe.time >= seconds:
            return True
    return False
