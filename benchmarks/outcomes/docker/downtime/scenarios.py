"""The incidents. In each, `app` is the cause.

A fault that is not recurring is gone after a restart. In `child-balloons`, `app` keeps answering if
its child is killed. In `larger-neighbor`, the healthy `worker` holds more than `app` can reach. In
`crash-loop`, `app` fills the host within 3 s of every start.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from benchmarks.outcomes.docker.downtime.faults import Leak
from benchmarks.outcomes.docker.downtime.services import LARGE_MIB, Service, define_services

LEAK_SECONDS, LOOP_SECONDS = 120, 60


@dataclass(frozen=True)
class Scenario:
    """A fault that begins with `available_mib`.

    The run lasts `seconds`, unless the fault ends and the services recover before that.
    """

    fault: Leak
    seconds: float = 90
    services: Mapping[str, Service] = field(default_factory=define_services)
    available_mib: int = 450


def define_scenarios(
    leak_seconds: float = LEAK_SECONDS, loop_seconds: float = LOOP_SECONDS
) -> dict[str, Scenario]:
    return {
        "one-leak": Scenario(Leak(20)),
        "recurring-leak": Scenario(Leak(20, is_recurring=True), leak_seconds),
        "child-balloons": Scenario(Leak(80, is_in_child=True)),
        "fast-allocation": Scenario(Leak(500)),
        "larger-neighbor": Scenario(Leak(20), services=define_services(worker_mib=LARGE_MIB)),
        "crash-loop": Scenario(Leak(250, is_recurring=True), loop_seconds),
    }
