"""`describe`, `explain` and `rank` show the labels that were rejected."""

import json
from collections.abc import Callable
from pathlib import Path

from click.testing import Result
from tests.unit.interfaces.views.bus import NODE, NOW, FakeBus, ago, pod

from evictd.interfaces.views.resources.describe_output import describe_workload
from evictd_schemas import topics

PROBLEMS = ["label evictd.priority=critical: expected an integer", "unknown label evictd.grup"]
WEB = pod("web", labelled=False, labelProblems=PROBLEMS)


def test_describe_shows_every_problem() -> None:
    bus = FakeBus()
    bus.observe(WEB)
    (web,) = bus.cache.get(topics.OBSERVATION, NODE).pods
    lines = describe_workload(bus.cache, NODE, web, NOW)
    assert [line.split(maxsplit=1)[1] for line in lines if line.startswith("Warning:")] == PROBLEMS


def test_explain_and_rank_say_why_a_label_did_not_opt_in(
    offline_run: Callable[..., Result], tmp_path: Path
) -> None:
    signals = {"memory.available": {"available": "1Gi", "capacity": "4Gi"}}
    file = tmp_path / "observation.json"
    file.write_text(json.dumps({"node": NODE, "time": ago(0), "signals": signals, "pods": [WEB]}))
    explain = ("explain", "web", "--observation", file)
    assert all(f"  warning: {text}\n" in offline_run(*explain).stdout for text in PROBLEMS)
    assert json.loads(offline_run(*explain, "-o", "json").stdout)["labelProblems"] == PROBLEMS
    assert PROBLEMS[0] in offline_run("rank", "--observation", file).stdout
