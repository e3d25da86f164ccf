"""The check for a missing threshold on the memory that all pods share."""

import pytest

from evictd.config import load_text, rules_of
from evictd.core.compiled_config import Rules
from evictd.interfaces.doctor.checks.kubernetes import KubernetesFacts, check_kubernetes
from evictd_schemas import SignalReading

MIB = 1 << 20
ENABLED = "sources: {runtimes: {kubernetes: {enabled: true}}}\n"
NODE_ONLY = "evictionSoft: {memory.available: 10%}\nevictionSoftGracePeriod: {memory.available: 5s}"


def load_rules(text: str) -> Rules:
    return rules_of(load_text(text, "test").configuration, "n1")


@pytest.mark.parametrize(
    ("settings", "pods_limit_mib", "states"),
    [("", 6330, []), (NODE_ONLY, 6330, ["problem"]), (NODE_ONLY, 8192, ["note"])],
)
def test_missing_threshold_is_a_problem_with_large_reservations(
    settings: str, pods_limit_mib: int, states: list[str]
) -> None:
    facts = KubernetesFacts(
        rules=load_rules(ENABLED + settings),
        kubelet_thresholds=load_rules("profile: kubelet").thresholds,
        signals={
            "memory.available": SignalReading(available=6592 * MIB, capacity=8192 * MIB),
            "allocatableMemory.available": SignalReading(
                available=(pods_limit_mib - 1000) * MIB, capacity=pods_limit_mib * MIB
            ),
        },
    )
    missing = "allocatableMemory.available has no threshold"
    assert [item.state for item in check_kubernetes(facts) if item.text == missing] == states
