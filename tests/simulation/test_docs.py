"""Check docs/guides/simulation-and-replay.md against the scenario format and the actual output."""

import re
from pathlib import Path

from evictd.interfaces.simulation.loader import parse_scenario
from evictd.interfaces.simulation.report import format_table
from evictd.interfaces.simulation.runner import run_scenario
from evictd.interfaces.simulation.scenario import PodForm, ScenarioForm, StepForm

DOCUMENT = Path(__file__).parents[2] / "docs/guides/simulation-and-replay.md"


def test_documented_example_produces_documented_output() -> None:
    text = DOCUMENT.read_text()
    (example,) = re.findall(r"```yaml\n(.*?)```", text, re.DOTALL)
    (outcome,) = re.findall(r"```text\n(.*?)```", text, re.DOTALL)
    scenario = parse_scenario(example, "docs/guides/simulation-and-replay.md", DOCUMENT.parent)
    assert format_table(scenario, run_scenario(scenario)) + "\n" == outcome


def test_every_key_of_a_scenario_is_documented() -> None:
    text = DOCUMENT.read_text()
    short_forms = {"uses", "asks", "stopSeconds", "stopFails"}
    keys = {*StepForm.__struct_encode_fields__, *ScenarioForm.__struct_encode_fields__}
    assert short_forms <= set(PodForm.__struct_encode_fields__)
    missing = [key for key in keys | short_forms if f"`{key}" not in text and f"{key}:" not in text]
    assert not missing
