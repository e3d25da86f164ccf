"""Pods that start again during a scenario."""

from pathlib import Path

import pytest

from evictd.interfaces.simulation.loader import load_scenario
from evictd.interfaces.simulation.report import format_table
from evictd.interfaces.simulation.runner import run_scenario


@pytest.mark.parametrize("name", ["restore-after-leak", "restore-despite-full-disk"])
def test_default_table_shows_restores(name: str) -> None:
    scenario = load_scenario(Path(__file__).parent / f"scenarios/{name}.yaml")
    assert "; ordered to restore " in format_table(scenario, run_scenario(scenario))


def test_stopped_pod_named_by_a_later_step_keeps_its_settings(tmp_path: Path) -> None:
    file = tmp_path / "scenario.yaml"
    file.write_text(
        "configuration: {mode: act}\n"
        "pods: [{name: web, labelled: true, priority: 7, uses: {memory: 2Gi}}]\n"
        "steps:\n"
        "- {at: 0, signals: {memory.available: 2Gi of 4Gi}}\n"
        "- {at: 10, signals: {memory.available: 50Mi of 4Gi}}\n"
        "- {at: 30, signals: {memory.available: 2Gi of 4Gi}}\n"
        "- at: 200\n"
        "  signals: {memory.available: 50Mi of 4Gi}\n"
        "  pods: [{name: web, uses: {memory: 3Gi}}]\n"
    )
    entries = run_scenario(load_scenario(file))
    first, second = (item.decision.ranking[0] for item in entries if item.decision and item.asked)
    assert first.pod.uid != second.pod.uid
    assert (second.verdict, second.priority) == ("Victim", 7)
