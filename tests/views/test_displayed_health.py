"""The health that the dashboard shows."""

import re

import pytest

from evictd.gateway.static_files import DIRECTORY
from evictd.views.displayed_health import DisplayedHealth, refine_health
from evictd.views.node_health import NodeHealth

STATES = {
    "has_stuck_workload": "Workload stuck",
    "has_failed_restart": "Restart failed",
    "is_drained": "Drained",
    "has_stopped_workload": "Workload stopped",
    "has_low_data_disk": "Data disk low",
    "has_growth": "At risk",
    "has_starting_workload": "Workload starting",
}


def refine(health: NodeHealth, *facts: str) -> str:
    return refine_health(health, **{name: name in facts for name in (*STATES, "is_recovering")})


@pytest.mark.parametrize("first", range(len(STATES)))
def test_most_urgent_state_of_a_healthy_or_recovering_node_is_shown(first: int) -> None:
    facts = list(STATES)[first:]
    assert refine(NodeHealth.HEALTHY, *facts) == STATES[facts[0]]
    assert refine(NodeHealth.PRESSURE, "is_recovering", *facts) == STATES[facts[0]]


def test_node_without_a_further_state_is_healthy_or_recovering() -> None:
    assert refine(NodeHealth.HEALTHY) == "Healthy"
    assert refine(NodeHealth.PRESSURE, "is_recovering") == "Recovering"


@pytest.mark.parametrize("health", [NodeHealth.UNKNOWN, NodeHealth.PRESSURE, NodeHealth.DEGRADED])
def test_nothing_hides_pressure_or_a_failure(health: NodeHealth) -> None:
    assert refine(health, *STATES) == health.value


def test_dashboard_has_a_tone_for_each_value_in_the_same_order() -> None:
    tones = (
        (DIRECTORY / "summary.js").read_text().partition("HEALTH_TONES = {")[2].partition("}")[0]
    )
    assert re.findall(r'([A-Z][\w ]+)"?:', tones) == list(DisplayedHealth)
