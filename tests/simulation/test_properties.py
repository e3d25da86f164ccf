"""Eviction invariants for randomly generated scenarios.

Exempt pods are never evicted, each pass evicts at most one pod, and sustained memory pressure
eventually evicts all other pods, except those whose eviction would not help.
"""

import json
from pathlib import Path
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from evictd.interfaces.simulation.loader import parse_scenario
from evictd.interfaces.simulation.report import TimelineEntry
from evictd.interfaces.simulation.runner import run_scenario
from evictd_schemas.values.decision import Action

THRESHOLDS: list[dict[str, Any]] = [
    {},
    {
        "evictionHard": {"memory.available": "300Mi", "pid.available": "5%"},
        "evictionSoft": {"memory.available": "1Gi", "nodefs.available": "20%"},
        "evictionSoftGracePeriod": {"memory.available": "20s", "nodefs.available": "30s"},
    },
]
CAPACITIES = {
    "memory.available": "4Gi",
    "nodefs.available": "100Gi",
    "pid.available": "32768",
    "swap.available": "4Gi",
}
MEMORY_PRESSURE = {
    "memory.available": "50Mi",
    "swap.available": "0",
    "psi.memory.full.avg10": "10",
    "nodefs.available": "60Gi",
    "pid.available": "20000",
}
"""Signal values that meet every memory threshold and no others."""
PRESSURE_STEPS = 40
"""Enough ten-second steps for every pod to use the longest grace period in turn."""

PODS = st.fixed_dictionaries(
    {
        "uses": st.fixed_dictionaries(
            {"memory": st.sampled_from(["1Mi", "500Mi", "1Gi"]), "processes": st.integers(1, 900)}
        )
    },
    optional={
        "asks": st.sampled_from(["50Mi", "800Mi"]),
        "critical": st.booleans(),
        "protected": st.booleans(),
        "priority": st.integers(-2, 2),
        "stopSeconds": st.sampled_from([0.5, 3, 20]),
        "terminationGracePeriodSeconds": st.sampled_from([0, 5, 30]),
        "restore": st.sampled_from(["auto", "never"]),
        "action": st.sampled_from(["restart", "webhook"]),
        "group": st.sampled_from(["a", "b"]),
        "dependsOn": st.lists(st.integers(0, 4).map("default/pod-{}".format), max_size=2),
    },
)
SIGNALS = st.fixed_dictionaries(
    {},
    optional={
        "memory.available": st.sampled_from(["50Mi", "250Mi", "900Mi", "3Gi"]),
        "pid.available": st.sampled_from(["10", "2000", "20000"]),
        "nodefs.available": st.sampled_from(["1Gi", "15Gi", "60Gi"]),
        "swap.available": st.sampled_from(["0", "3Gi"]),
        "psi.memory.full.avg10": st.sampled_from(["10", "70", "100"]),
    },
)
STEPS = st.fixed_dictionaries(
    {"after": st.sampled_from([0.25, 1, 10, 70, 400]), "signals": SIGNALS},
    optional={
        "observe": st.booleans(),
        "reboot": st.booleans(),
        "wallClock": st.sampled_from(["-3h", "24h"]),
        "reclaim": st.sampled_from([{"silent": True}, {"error": "in use"}]),
    },
)


def run_with_final_pressure(
    pods: list[dict[str, Any]], steps: list[dict[str, Any]], **configuration: Any
) -> Any:
    """Run the steps, followed by sustained memory pressure."""
    named = [{"name": f"pod-{number}", **pod} for number, pod in enumerate(pods)]
    document = {
        "configuration": {
            "mode": "act",
            "candidates": "all",
            "evictionPressureTransitionPeriod": "60s",
            **configuration,
        },
        "intervalSeconds": 10,
        "capacities": CAPACITIES,
        "pods": named,
        "steps": [
            *steps,
            {"after": 10, "signals": MEMORY_PRESSURE},
            {"after": 10, "times": PRESSURE_STEPS},
        ],
    }
    return run_scenario(parse_scenario(json.dumps(document), "generated", Path()))


def victims(entry: TimelineEntry) -> list[str]:
    """Return the pods evicted by an entry's decision, excluding grace period updates."""
    if entry.decision is None or entry.decision.action != Action.EVICT:
        return []
    return [request.pod for request in entry.asked if not request.withdrawn]


def exempt_pods(pods: list[dict[str, Any]], *, together: bool) -> set[str]:
    """Return critical and protected pods and, if `together`, their groups and dependencies."""
    named = {f"pod-{number}": pod for number, pod in enumerate(pods)}
    exempt = {name for name, pod in named.items() if pod.get("critical") or pod.get("protected")}
    for _ in pods if together else ():
        groups = {named[name].get("group") for name in exempt} - {None}
        needed = {
            each.partition("/")[2] for name in exempt for each in named[name].get("dependsOn", ())
        }
        exempt |= {name for name in named if name in needed or named[name].get("group") in groups}
    return exempt


@settings(deadline=None, max_examples=60)
@given(
    st.lists(PODS, min_size=1, max_size=5),
    st.lists(STEPS, max_size=12),
    st.sampled_from(["host", "kubelet"]),
    st.sampled_from(THRESHOLDS),
)
def test_all_non_exempt_pods_are_evicted_one_per_pass(
    pods: list[dict[str, Any]],
    steps: list[dict[str, Any]],
    profile: str,
    thresholds: dict[str, Any],
) -> None:
    entries = run_with_final_pressure(pods, steps, profile=profile, **thresholds)
    exempt = exempt_pods(pods, together=profile == "host")
    assert all(len(victims(entry)) <= 1 for entry in entries)
    assert exempt.isdisjoint(name for entry in entries for name in victims(entry))
    last = next(entry.decision for entry in reversed(entries) if entry.decision is not None)
    assert {row.pod.name for row in last.ranking if not row.unhelpful} == exempt
