"""The output of `rank` and `explain`, and the suggested `workloads:` block."""

import json
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

import pytest
from click.testing import Result

from evictd.config import load_text
from evictd.interfaces.cli.rank import suggest_opt_in_block
from evictd.interfaces.views.predictions.ranking import OWN_COMPONENTS
from evictd.runtimes.docker.protection import OWN_ROLES
from evictd_schemas import Observation, Pod

WEB = Pod(namespace="shop", name="web", uid="a")
DATABASE = Pod(namespace="shop", name="db", uid="b", labelled=True, protected=True)
PROTECTED = "protected by a label or setting"
NO_STATISTICS = "has no usage statistics, so it ranks last; priority 0"
BLOCK = [
    "# Eviction order on attic for memory.available.",
    "# Listed workloads can be evicted, lower priority first, unless protect is true.",
    "workloads:",
    f'  "shop/db":  {{priority: 0, protect: true}}  # {PROTECTED}; {NO_STATISTICS}',
    '  "shop/web": {priority: normal}  # usage unknown',
]


def proposed(text: str, *pods: Pod, complete: bool = True) -> list[str]:
    configuration = load_text(text, "f").configuration
    observation = Observation(
        node="attic",
        time=datetime(2026, 1, 1, tzinfo=UTC),
        pods=pods,
        pods_complete=complete,
        signals={},
    )
    return [*suggest_opt_in_block(configuration, observation)]


def test_block_lists_every_workload() -> None:
    assert sorted(proposed("mode: act", WEB, DATABASE)) == sorted(BLOCK)


@pytest.mark.parametrize("component", sorted(OWN_COMPONENTS))
def test_block_omits_evictds_own_containers(component: str) -> None:
    own = Pod(namespace="evictd", name="own", uid="c", protected=True, managed_by=component)
    assert sorted(proposed("mode: act", WEB, DATABASE, own)) == sorted(BLOCK)


def test_no_suggestion_after_pasting_the_block() -> None:
    pasted = "\n".join(proposed("mode: act", WEB, DATABASE))
    assert proposed(f"mode: act\n{pasted}", WEB, DATABASE) == []


@pytest.mark.parametrize("text", ["mode: observe", "mode: dry-run", "mode: act\ncandidates: all"])
def test_no_suggestion_unless_opt_in_is_required(text: str) -> None:
    assert proposed(text, WEB) == []


def test_no_suggestion_for_incomplete_or_empty_list() -> None:
    assert proposed("mode: act", WEB, complete=False) == []
    assert proposed("mode: act") == []


PODS = {
    "collector": {"namespace": "evictd", "protected": True, "managedBy": "evictd"},
    "cache": {},
    "batch": {"labelled": True, "diskUsageError": "permission denied"},
    "job": {"protected": True, "protectedReason": "started with --rm; opt in with a label"},
    "web": {"labelled": True},
}
Show = Callable[[str], str]


@pytest.fixture
def show(run: Callable[..., Result], tmp_path: Path) -> Show:
    """Run a command line on a hand-written observation of `PODS`, largest first."""
    pods = [
        {
            "namespace": "shop",
            "name": name,
            "stats": {"memory": {"workingSetBytes": f"{9 - index}00Mi"}},
            **fields,
        }
        for index, (name, fields) in enumerate(PODS.items())
    ]
    file = tmp_path / "observation.json"
    file.write_text(json.dumps({"node": "edge-7", "signals": {}, "pods": pods}))
    return lambda line: run(*line.split(), "--observation", file).stdout


def test_candidates_come_first_and_exempt_workloads_have_reasons(show: Show) -> None:
    assert show("rank").splitlines()[2:] == [
        "this is the order on a full host; a workload whose growth causes pressure goes first",
        "",
        "    WORKLOAD    STATUS     PRIORITY  USAGE  REQUEST",
        "1.  shop/batch  Next       0         700Mi  -",
        "      stopping shop/batch would free 700Mi, shop/web 500Mi",
        "2.  shop/web    Candidate  0         500Mi  -",
        "",
        "Exempt from pressure evictions:",
        "    WORKLOAD    STATUS        USAGE  REASON",
        ("    shop/cache  Not opted in  800Mi  `evictd init --update` adds an entry"),
        "    shop/job    Protected     600Mi  started with --rm; opt in with a label",
        "    evictd's own containers: 1 (-o wide lists them)",
    ]
    assert "evictd/collector" in show("rank -o wide")
    assert "shop/" not in show("rank -n evictd")


def test_json_keeps_the_sort_order_and_verdicts(show: Show) -> None:
    rows = json.loads(show("rank -o json"))["ranking"]
    assert [(row["pod"]["name"], row["verdict"], row["position"]) for row in rows] == [
        ("collector", "Protected", None),
        ("cache", "Protected", None),
        ("batch", "Victim", 1),
        ("job", "Protected", None),
        ("web", "Candidate", 2),
    ]


def test_explain_counts_only_candidates(show: Show) -> None:
    assert "shop/web is candidate 2 of 2" in show("explain shop-web-1")
    assert "shop/cache is exempt from pressure evictions: not opted in." in show(
        "explain cache -n shop"
    )
    document = json.loads(show("explain batch -o json"))
    assert (document["position"], document["candidates"], document["status"]) == (1, 2, "Next")
    assert document["changes"][-1]["setting"] == "protect: true"


def test_unknown_disk_usage_is_reported_with_its_reason(show: Show) -> None:
    assert "for 1 of 5 workloads: permission denied" in show("rank --signal Disk")
    assert "scanned twice" not in show("explain batch --signal disk")


def test_own_components_match_the_docker_runtime() -> None:
    """Views may not import a runtime, so the ranking keeps its own copy of these values."""
    assert set(OWN_ROLES.values()) == OWN_COMPONENTS


def test_unlisted_workload_is_shown_with_its_swap_and_last_resort(
    run: Callable[..., Result], tmp_path: Path
) -> None:
    memory = {"workingSetBytes": "732Ki", "swapBytes": "130Mi"}
    pods = [{"namespace": "shop", "name": "web", "stats": {"memory": memory}}]
    file, config = tmp_path / "observation.json", tmp_path / "evictd.yaml"
    file.write_text(json.dumps({"node": "edge-7", "signals": {}, "pods": pods}))
    config.write_text("lastResort: evict")
    text = run("rank", "--observation", file, "--config", config).stdout
    assert "Only a workload that causes the pressure can be evicted." in text
    assert text.endswith("shop/web  732Ki + 130Mi swap  not opted in, but lastResort is evict\n")


def test_endless_observation_is_refused(run: Callable[..., Result]) -> None:
    assert "is larger than 8 MiB" in str(run("rank", "--observation", "/dev/zero").exception)
