"""Check a configuration against an observed host."""

from datetime import UTC, datetime

from evictd.config import load_text
from evictd.interfaces.views.configuration.effective import host_warnings
from evictd_schemas import Layout, Observation, Pod, SignalReading

GIB = 1 << 30


def observe_host(*pods: Pod, complete: bool = True) -> Observation:
    """Build an observation in which about 40% of memory and disk is free."""
    return Observation(
        node="here",
        time=datetime(2026, 1, 1, tzinfo=UTC),
        sequence=1,
        layout=Layout(),
        signals={
            "memory.available": SignalReading(
                available=5 * GIB,
                capacity=16 * GIB,
                views={"working_set": 5 * GIB, "mem_available": 6 * GIB},
            ),
            "nodefs.available": SignalReading(available=40 * GIB, capacity=100 * GIB),
            "nodefs.inodesFree": SignalReading(available=2_600_000, capacity=6_553_600),
            "imagefs.available": SignalReading(available=40 * GIB, capacity=100 * GIB),
            "imagefs.inodesFree": SignalReading(available=2_600_000, capacity=6_553_600),
            "pid.available": SignalReading(available=30_000, capacity=20_000_000),
            "psi.memory.full.avg10": SignalReading(available=99.5, capacity=100),
        },
        pods=pods,
        pods_complete=complete,
    )


def pod(name: str, *, labelled: bool = False, protected: bool = False) -> Pod:
    return Pod(
        uid=f"00000000-0000-4000-8000-{len(name):012d}",
        namespace="shop",
        name=name,
        labelled=labelled,
        protected=protected,
    )


def warnings(text: str, observation: Observation | None = None) -> list[str]:
    """Return the warnings from comparing a configuration with the observed host."""
    actual = host_warnings(load_text(text, "f"), observation or observe_host())
    return [str(problem).removeprefix("f:") for problem in actual]
