"""Reports each guest scenario's result as a test on the host."""

from collections.abc import Callable
from typing import Any

import pytest

pytestmark = pytest.mark.timeout(5400)
"""The first test of each boot waits for the whole guest run, which has its own timeout."""


def test_scenario_passes_in_guest(
    boot: str, scenario: str, guest_result: Callable[[str], Any]
) -> None:
    run = guest_result(boot)
    result = run.scenarios.get(scenario)
    assert result is not None, f"the scenario never started\n{run.end()}"
    assert result.passed, f"{result.outcomes}\n{result.output}\n{run.end()}"
