"""A printed `workloads:` key matches exactly the workload that it names."""

import json
from datetime import UTC, datetime
from fnmatch import fnmatchcase
from pathlib import Path

import pytest
from click.testing import CliRunner
from tests.unit.interfaces.views.bus import NODE, ago

from evictd.config import load_text
from evictd.config.validation.patterns import match_warnings
from evictd.core.workloads.identity import format_workload_key
from evictd.interfaces.cli.rank import rank_command
from evictd_schemas import Observation, Pod

NAMES = ("job[1]", "job1", "db*", "dbx", "a?", "ab", 'say"hi', "back\\slash", "x:y", "größe")


def parse_keys(text: str) -> list[str]:
    return list(load_text(text, "evictd.yaml").configuration.workloads)


@pytest.mark.parametrize("name", [*NAMES, "no\u00a0break", "line\u2028break"])
def test_key_survives_yaml_and_matches_only_its_name(name: str) -> None:
    (key,) = parse_keys(f"workloads:\n  {format_workload_key(name)}: {{protect: true}}")
    assert {other for other in (*NAMES, name) if fnmatchcase(other, key)} == {name}


def test_rank_prints_one_matching_key_per_workload(tmp_path: Path) -> None:
    observation = {
        "node": NODE,
        "time": ago(0),
        "signals": {"memory.available": {"available": 1 << 30, "capacity": 4 << 30}},
        "pods": [{"namespace": "jobs", "name": name} for name in NAMES],
    }
    file = tmp_path / "observation.json"
    file.write_text(json.dumps(observation))
    arguments = ["--node", NODE, "--observation", str(file), "-o", "config"]
    keys = parse_keys(CliRunner().invoke(rank_command, arguments, catch_exceptions=False).stdout)
    matches = [[name for name in NAMES if fnmatchcase(f"jobs/{name}", key)] for key in keys]
    assert sorted(matches) == [[name] for name in sorted(NAMES)]


@pytest.mark.parametrize(
    ("priority", "expected"), [(0, ["shop/web"]), (5, ["shop/web-1", "shop/web-2"])]
)
def test_rank_prints_one_key_for_replicas_with_the_same_settings(
    tmp_path: Path, priority: int, expected: list[str]
) -> None:
    replica = {"namespace": "shop", "service": "web"}
    observation = {
        "signals": {"memory.available": {"available": 1 << 30, "capacity": 4 << 30}},
        "pods": [{**replica, "name": "web-1"}, {**replica, "name": "web-2", "priority": priority}],
    }
    file = tmp_path / "observation.json"
    file.write_text(json.dumps(observation))
    arguments = ["--node", NODE, "--observation", str(file), "-o", "config"]
    output = CliRunner().invoke(rank_command, arguments, catch_exceptions=False).stdout
    assert parse_keys(output) == expected


def test_suggestion_for_an_unescaped_key_is_escaped() -> None:
    text = 'workloads: {"jobs/job[1]": {protect: true}}'
    pod = Pod(namespace="jobs", name="job[1]", uid="1")
    observation = Observation(node=NODE, time=datetime.now(UTC), signals={}, pods=(pod,))
    ((_, warning),) = match_warnings(load_text(text, "evictd.yaml").configuration, observation)
    assert warning.endswith("did you mean jobs/job[[]1]?")
