"""The example projects run in `act` mode on a user's engine, so they must change nothing else."""

from pathlib import Path

import pytest
import yaml

from evictd.config.compile import rules_of
from evictd.config.loader import load
from evictd_schemas.configuration import Workload

EXAMPLES = Path(__file__).parents[2] / "examples"

pytestmark = pytest.mark.parametrize("name", ["queue-worker", "web-replacement"])


def test_other_containers_are_protected_despite_their_labels(name: str) -> None:
    project = yaml.safe_load((EXAMPLES / name / "compose.yml").read_text())
    entries = dict(load(EXAMPLES / name / "evictd.yaml").configuration.workloads)
    assert entries.pop("*") == Workload(protect=True, restart_above="0%", evict_processes=False)
    assert entries.keys() <= {f"{project['name']}/{service}" for service in project["services"]}


def test_pressure_stops_and_deletes_nothing(name: str) -> None:
    rules = rules_of(load(EXAMPLES / name / "evictd.yaml").configuration, "example")
    assert (rules.thresholds, rules.reclaim_steps, rules.last_resort) == ((), (), "none")
