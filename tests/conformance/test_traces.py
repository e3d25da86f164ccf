"""The controller behaves as Kubernetes 1.38 did in each recorded scenario."""

import json
from fnmatch import fnmatchcase
from pathlib import Path

import pytest
from tests.conformance.trace_replay import TraceReplay

DIRECTORY = Path(__file__).parents[1] / "vectors" / "evictionrequest-traces"
ACCEPTED = json.loads((DIRECTORY / "accepted.json").read_text())["scenarios"]
SCENARIOS = [
    scenario
    for path in sorted(DIRECTORY.glob("traces-*.json"))
    for scenario in json.loads(path.read_text())["scenarios"]
]


def list_differences(path, recorded, actual):
    """Yield the path, the recorded value and evictd's value of each difference."""
    keys = path.split()
    if isinstance(recorded, dict) and isinstance(actual, dict):
        if keys[-1:] == ["responders"] and list(recorded) != list(actual):
            yield path, list(recorded), list(actual)
        for key in recorded | actual:
            yield from list_differences(f"{path} {key}".strip(), recorded.get(key), actual.get(key))
    elif keys[-2:-1] == ["conditions"] and recorded and actual:
        if recorded[:2] != actual[:2]:
            yield path, recorded[:2], actual[:2]
        yield from list_differences(f"{path} since", recorded[2], actual[2])
    elif keys[-1] == "owners":
        if sorted(recorded) != actual:
            yield path, recorded, actual
    elif recorded != actual and not (recorded is True and actual is not None):
        yield path, recorded, "present" if isinstance(actual, dict) else actual


def is_accepted(scenario, number, path, actual):
    return any(
        rule["steps"][0] <= number <= rule["steps"][1]
        and fnmatchcase(path, rule["path"])
        and rule.get("evictd", actual) == actual
        for rule in ACCEPTED.get(scenario["name"], ())
    )


@pytest.mark.looptime
@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario["name"])
async def test_objects_match_the_recording_after_every_step(scenario):
    replay = TraceReplay()
    await replay.start()

    recorded, unexpected = {}, []
    for number, step in enumerate(scenario["steps"], 1):
        recorded = recorded | {"silence": None} | step.get("then", {})
        actual = await replay.run_step(step)
        unexpected += [
            (number, path, kubernetes, evictd)
            for path, kubernetes, evictd in list_differences("", recorded, actual)
            if not is_accepted(scenario, number, path, evictd)
        ]

    await replay.controller.kill()
    assert not unexpected, "\n".join(map(str, unexpected))
