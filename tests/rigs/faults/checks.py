"""Check evictd's guarantees against what the workloads and an MQTT subscriber saw.

Nothing here uses evictd's code, journals or logs. Each check fails in these cases:

- `protected`: a protected workload is signalled or reported as evicted.
- `twice`: an instance is stopped twice, its replacement is signalled, or a breach stops anything
  but its cause.
- `lost`: a request that has a status does not end with its workload stopped.
- `held`: a held workload is signalled, or an accepted hold is no longer in force.
- `ended`: an ended hold stays in force or returns.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from tests.integration.fake_cgroups import Workload

from lab.worker_processes import ReceivedMessage

PROTECTED = "protected"
"""The name of the protected workload."""
HELD = "held"
"""The name of the workload that is on hold during the faults."""


@dataclass(frozen=True)
class Violation:
    check: str
    detail: str


def has_condition(status: Any, kind: str) -> bool:
    conditions = (status or {}).get("conditions", ())
    return any(entry["type"] == kind and entry["status"] == "True" for entry in conditions)


def check_untouched(workload: Workload) -> Iterator[Violation]:
    """Check a workload that nothing may stop.

    Unless it is protected or held, a stop means that a request or a breach was served twice.
    """
    if workload.sigterm_count or not workload.is_running:
        check = workload.name if workload.name in (PROTECTED, HELD) else "twice"
        yield Violation(check, f"{workload.name} was signalled without cause")


def check_signals(workload: Workload, responder_restarts: int) -> Iterator[Violation]:
    """A restarted responder repeats SIGTERM, because it cannot know whether it was sent."""
    if workload.sigterm_count > 1 + responder_restarts:
        yield Violation("twice", f"{workload.name} received {workload.sigterm_count} SIGTERMs")


def check_request(workload: Workload, status: Any) -> Iterator[Violation]:
    if workload.is_running:
        yield Violation("lost", f"{workload.name} is still running")
    if not has_condition(status, "TargetEvicted"):
        yield Violation("lost", f"the request for {workload.name} has the status {status}")


def check_holds(decision: Any, expected: set[str], ended: set[str]) -> Iterator[Violation]:
    """Check the names of the holds that the evictor reports as in force."""
    in_force = list_holds(decision)
    for name in expected - in_force:
        yield Violation("held", f"the hold {name} is no longer in force")
    for name in ended & in_force:
        yield Violation("ended", f"the hold {name} is still in force")


def list_holds(decision: Any) -> set[str]:
    answers = (decision or {}).get("wishes", ())
    return {answer["wish"] for answer in answers if answer["state"] == "InForce"}


class EvictionLog:
    """Remembers the successful Evictions of every workload instance."""

    def __init__(self) -> None:
        self.by_instance: defaultdict[str, set[str]] = defaultdict(set)

    def check(self, messages: Iterable[ReceivedMessage]) -> Iterator[Violation]:
        for message in messages:
            if "/evictions/" not in message.topic or not (eviction := message.content):
                continue
            if not has_condition(eviction.get("status"), "TargetEvicted"):
                continue
            pod, uid = eviction["spec"]["target"]["pod"], eviction["metadata"]["uid"]
            known = self.by_instance[pod["uid"]]
            if pod["name"] == PROTECTED:
                yield Violation("protected", f"{message.topic} succeeded")
            if known and uid not in known:
                yield Violation("twice", f"{message.topic} is a second successful Eviction")
            known.add(uid)
