"""The kubelet's scenarios also hold for the workers, with the host's policy."""

from pathlib import Path

import pytest
from tests.conformance.cases import load_cases
from tests.conformance.scenarios import assert_same_steps, run_scenario

from evictd.interfaces.simulation.pipeline import DecisionPipeline

VECTORS = Path(__file__).parents[1] / "vectors"
SCENARIOS = {case.id: case for case in load_cases(VECTORS) if case.file == "synchronize_scenarios"}


@pytest.mark.parametrize("name", SCENARIOS)
def test_kubelet_profile_decides_as_the_kubelet(name):
    scenario = SCENARIOS[name]
    assert_same_steps(scenario.expect, run_scenario(scenario.given, DecisionPipeline))
