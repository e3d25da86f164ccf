"""The first victim of incidents on an 8Gi host with the default thresholds, through `simulate`."""

import json
import math

import pytest

from evictd.interfaces.simulation.loader import load_scenario
from evictd.interfaces.simulation.runner import run_scenario

HOUR, DAY = 3_600, 86_400


def wobble(seconds, seed):
    """Return irregular noise between -1 and 1, with periods from seconds to hours."""
    periods = (37, 410, 3_100, 19_000)
    return sum(math.sin(seed + seconds * seed / period) for period in periods) / len(periods)


def first_victim(directory, end, curves, available):
    """Sample ever more often until `end`, when `available` Mi are left. Curves are in Mi."""
    total = available + sum(curve(end) for curve in curves.values())
    times = sorted({round(end - end * (step / 120) ** 2) for step in range(121)})
    steps = []
    for seconds in times:
        usage = {name: round(curve(seconds)) for name, curve in curves.items()}
        pods = [{"name": name, "uses": f"{amount}Mi"} for name, amount in usage.items()]
        free = round(total - sum(usage.values()))
        steps.append({"at": seconds, "signals": {"memory.available": f"{free}Mi"}, "pods": pods})
    return simulate(directory, steps, {"memory.available": "8Gi"})


def simulate(directory, steps, capacities):
    file = directory / "scenario.yaml"
    configuration = {"mode": "act", "candidates": "all"}
    file.write_text(
        json.dumps({"configuration": configuration, "capacities": capacities, "steps": steps})
    )
    decisions = (entry.decision for entry in run_scenario(load_scenario(file)) if entry.asked)
    rows = (row for decision in decisions for row in decision.ranking if row.verdict == "Victim")
    return next((row.pod.name for row in rows), None)


def test_small_rise_in_the_last_seconds_does_not_hide_hours_of_leaking(tmp_path):
    curves = {
        "media": lambda seconds: 400 + 1000 * seconds / HOUR,
        "db": lambda _: 1500,
        "proxy": lambda seconds: 120 + 50 * (seconds == 4 * HOUR),
    }
    assert first_victim(tmp_path, 4 * HOUR, curves, 400) == "media"


@pytest.mark.parametrize("seed", range(1, 6))
def test_leak_is_found_among_larger_services_that_fluctuate(tmp_path, seed):
    curves = {
        "db": lambda seconds: 2800 + 250 * wobble(seconds, seed),
        "search": lambda seconds: 900 + 40 * wobble(seconds, seed + 7),
        "leaker": lambda seconds: 200 + 425 * seconds / HOUR,
    }
    assert first_victim(tmp_path, 4 * HOUR, curves, 400) == "leaker"


@pytest.mark.parametrize("exponent", [0.7, 1, 2])
def test_leak_over_days_is_not_blamed_on_a_daily_cycle(tmp_path, exponent):
    curves = {
        "photos": lambda seconds: 50 + 2000 * (seconds / (2 * DAY)) ** exponent,
        "db": lambda seconds: 3000 + 300 * max(0, math.cos(2 * math.pi * seconds / DAY)) ** 8,
    }
    assert first_victim(tmp_path, 2 * DAY, curves, 405) == "photos"


@pytest.mark.parametrize("stop_seconds", [10, 120])
def test_model_that_has_finished_loading_is_left_alone(tmp_path, stop_seconds):
    steps = []
    for seconds in (*range(0, 140, 10), *range(140, 220)):
        loaded = round(4978 * min(1, seconds / 145))
        pod = {"name": "llm", "uses": f"{100 + loaded}Mi"}
        pod["terminationGracePeriodSeconds"] = stop_seconds
        available = {"memory.available": f"{5758 - loaded}Mi"}
        steps.append({"at": seconds, "signals": available, "pods": [pod]})
    assert simulate(tmp_path, steps, {"memory.available": "8Gi"}) is None


@pytest.mark.parametrize(("swapping_seconds", "victim"), [(26, None), (60, "idle")])
def test_swapping_costs_an_eviction_only_if_it_goes_on(tmp_path, swapping_seconds, victim):
    steps = [
        {
            "at": seconds,
            "signals": {
                "memory.available": "300Mi",
                "swap.available": f"{8192 - 120 * min(seconds, swapping_seconds)}Mi",
                "psi.memory.full.avg10": 97,
            },
            "pods": [{"name": "idle", "uses": "9000Mi"}],
        }
        for seconds in range(61)  # 12% of swap is still free at the end
    ]
    capacities = {"memory.available": "16Gi", "swap.available": "8Gi"}
    assert simulate(tmp_path, steps, capacities) == victim
