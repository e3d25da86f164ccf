"""Compare each scenario's output with the `.txt` file beside it, and with its expected victims.

Regenerate the files with `pytest tests/simulation --update-golden`, then review the diff.
"""

import re
from functools import cache
from pathlib import Path

import msgspec
import pytest
from tests.simulation.scenario_victims import MUST_ACT_BY_SECONDS, VICTIMS

from evictd.interfaces.simulation import report
from evictd.interfaces.simulation.loader import load_scenario
from evictd.interfaces.simulation.runner import run_scenario
from evictd_schemas.values.decision import Action

DIRECTORY = Path(__file__).parent / "scenarios"
SCENARIOS = sorted(DIRECTORY.glob("*.yaml"))


@cache
def simulate(file: Path):
    """Return a scenario and its results, which the tests share."""
    scenario = load_scenario(file)
    return scenario, run_scenario(scenario)


@pytest.mark.parametrize("file", SCENARIOS, ids=lambda file: file.stem)
def test_output_matches_golden_file(file: Path, request: pytest.FixtureRequest) -> None:
    output = report.format_table(*simulate(file), wide=True) + "\n"
    golden = file.with_suffix(".txt")
    if request.config.getoption("--update-golden", default=False):
        golden.write_text(output)
    assert output == golden.read_text()


@pytest.mark.parametrize("file", SCENARIOS, ids=lambda file: file.stem)
def test_output_is_deterministic(file: Path) -> None:
    first, second = (
        msgspec.json.encode(report.build_document(*results))
        for results in (simulate(file), simulate.__wrapped__(file))
    )
    assert first == second


def test_scenarios_and_golden_files_are_paired() -> None:
    texts = {file.stem for file in DIRECTORY.glob("*.txt")}
    assert texts == {file.stem for file in SCENARIOS}


@pytest.mark.parametrize("name", VICTIMS)
def test_scenario_evicts_exactly_the_expected_pods(name: str) -> None:
    _, entries = simulate(DIRECTORY / f"{name}.yaml")
    evicted = [
        item.pod
        for entry in entries
        if entry.decision is not None and entry.decision.action == Action.EVICT
        for item in entry.asked
    ]
    assert evicted == VICTIMS[name]


@pytest.mark.parametrize("name", MUST_ACT_BY_SECONDS)
def test_thrashing_triggers_eviction_in_time(name: str) -> None:
    _, entries = simulate(DIRECTORY / f"{name}.yaml")
    first = next(entry.seconds for entry in entries if entry.asked)
    assert first <= MUST_ACT_BY_SECONDS[name]


def test_every_scenario_is_in_the_table() -> None:
    assert set(VICTIMS) == {file.stem for file in DIRECTORY.glob("*.yaml")}


def test_messages_show_amounts_instead_of_expressions() -> None:
    transcripts = {file.name: file.read_text() for file in DIRECTORY.glob("*.txt")}
    assert [name for name, text in transcripts.items() if re.search(r"m(in|ax)\(", text)] == []
