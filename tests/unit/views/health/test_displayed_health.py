"""The health that the dashboard shows."""

import re

import pytest

from evictd.gateway.static_files import DIRECTORY
from evictd.problems import Code, Problem
from evictd.views.health.displayed_health import DisplayedHealth, assess_health, display_health

STATES = {
    Code.SILENT: "Unknown",
    Code.PRESSURE: "Pressure",
    Code.WORKER_FAULT: "Degraded",
    Code.STUCK: "Workload stuck",
    Code.START_FAILED: "Restart failed",
    Code.KILLED: "Workload down",
    Code.DRAINED: "Drained",
    Code.STOPPED: "Workload stopped",
    Code.DATA_DISK_LOW: "Data disk low",
    Code.NO_CANDIDATES: "Needs attention",
    Code.GROWTH: "At risk",
    Code.STARTING: "Workload starting",
    Code.RECOVERING: "Recovering",
}


def build_problems(*codes: Code) -> list[Problem]:
    return [Problem(code=code, subject="", since=None, message="", remedy="") for code in codes]


@pytest.mark.parametrize("first", range(len(STATES)))
def test_most_urgent_state_is_shown(first: int) -> None:
    codes = list(STATES)[first:]
    assert display_health(build_problems(*reversed(codes))) == STATES[codes[0]]


def test_only_a_node_without_problems_is_shown_as_healthy() -> None:
    assert display_health([]) == "Healthy"
    assert "Healthy" not in {display_health(build_problems(code)) for code in Code}


def test_coarse_health_ignores_workloads_and_settings() -> None:
    assert assess_health(build_problems(Code.KILLED, Code.NO_CANDIDATES)) == ("Healthy", "")


def test_dashboard_has_a_tone_for_each_value_in_the_same_order() -> None:
    tones = (
        (DIRECTORY / "summary.js").read_text().partition("HEALTH_TONES = {")[2].partition("}")[0]
    )
    assert re.findall(r'([A-Z][\w ]+)"?:', tones) == list(DisplayedHealth)
