"""The workloads and rules of a small simulated shop."""

from tests.simulation.harness import NODE

from evictd.core.compiled_config import KUBELET, Rules
from evictd.core.signals.quantities import MIB
from evictd.core.signals.thresholds import Amount, Threshold
from evictd.interfaces.simulation.node import SimulatedMachine, SimulatedWorkload, steady
from evictd_schemas.values.decision import Candidates, Mode


def shop(hog_mib: int = 3000) -> SimulatedMachine:
    """Build a 4 GiB host with a memory hog, a critical proxy and a workload within its request."""
    machine = SimulatedMachine(node=NODE, memory_mib=4096, interval_seconds=10)
    for name, used, requested, critical in (
        ("web", 100, 200, False),
        ("hog", hog_mib, 256, False),
        ("proxy", 700, 256, True),
    ):
        machine.add(
            SimulatedWorkload(
                namespace="shop",
                name=name,
                memory=steady(used),
                request_mib=requested,
                critical=critical,
            )
        )
    return machine


def rules_of(mode: Mode = Mode.ACT) -> Rules:
    """Build rules with a 500 MiB hard threshold and a 60 s transition period."""
    return Rules(
        node=NODE,
        mode=mode,
        profile=KUBELET,
        candidates=Candidates.ALL,
        thresholds=(
            Threshold(signal="memory.available", value=Amount(quantity=500 * MIB, text="500Mi")),
        ),
        transition_seconds=60,
    )
