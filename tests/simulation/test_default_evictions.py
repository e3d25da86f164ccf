"""Evictions under the default thresholds, from observation to request."""

from pathlib import Path

from evictd.interfaces.simulation.loader import load_scenario
from evictd.interfaces.simulation.runner import run_scenario

HEADER = """\
configuration: {mode: act}
capacities: {memory.available: 8Gi}
pods: [{name: app, uses: 5000Mi, labelled: true, terminationGracePeriodSeconds: 60}]
"""


def first_eviction_message(directory: Path, levels: list[int], extra: str = "") -> str:
    """Let `app` grow until each amount in Mi is left, ten seconds apart."""
    steps = "".join(
        f"- {{after: 10, signals: {{memory.available: {level}Mi}},"
        f" pods: [{{name: app, uses: {7000 - level}Mi}}]}}\n"
        for level in levels
    )
    file = directory / "scenario.yaml"
    file.write_text(f"{HEADER}{extra}steps:\n{steps}")
    decision = next(entry.decision for entry in run_scenario(load_scenario(file)) if entry.asked)
    assert decision is not None
    return decision.reason


def test_slow_leak_with_a_long_stop_timeout_gets_a_soft_eviction(tmp_path: Path) -> None:
    assert "soft threshold" in first_eviction_message(tmp_path, list(range(900, 300, -20)))


def test_unreadable_file_system_does_not_prevent_a_memory_eviction(tmp_path: Path) -> None:
    message = first_eviction_message(tmp_path, [2000, 100], "layout: {error: no device}\n")
    assert "hard threshold" in message
