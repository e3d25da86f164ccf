"""Disk usage in the output of `get`, `describe` and `status`."""

from typing import Any

import pytest
from tests.unit.interfaces.views.bus import MIB, NODE, NOW, WEB, FakeBus, ago, pod

from evictd.config import load_text, rules_of
from evictd.interfaces.cli.get import KINDS
from evictd.interfaces.operations.name_lookup import find_running_pod
from evictd.interfaces.views.resources import describe_output
from evictd.interfaces.views.status import find_next_victim, get_ranking
from evictd_schemas import topics

DB = "5" + WEB[1:]
SIZES = {"containers": [{"rootfs": {"usedBytes": 900 * MIB}, "logs": {"usedBytes": 100 * MIB}}]}


def growth(per_second: float, uid: str = WEB) -> dict[str, Any]:
    """Build the disk growth of shop/web over ten seconds."""
    statistics = {"seconds": 10, "perSecond": per_second, "grown": round(per_second * 10)}
    return {"pod": pod("web", uid), "lost": 1, "left": 1, **statistics}


def loss(signal: str, *growing: dict[str, Any]) -> dict[str, Any]:
    return {"signal": signal, "lost": 1, "seconds": 10, "unattributed": 0, "growing": growing}


@pytest.fixture
def bus() -> FakeBus:
    """Return a bus on which web consumes bytes and inodes and db is idle."""
    bus = FakeBus()
    bus.observe(pod("web", stats=SIZES), pod("db", DB))
    losses = [loss("nodefs.available", growth(38 * MIB)), loss("nodefs.inodesFree", growth(0.2))]
    bus.decide(losses=losses)
    return bus


def rows(bus: FakeBus) -> dict[str, dict[str, str]]:
    """Return the wide workload rows by name."""
    kind = KINDS["workloads"]
    head = (*kind.columns, *kind.wide_columns)
    found = kind.items(bus.cache, NOW)
    return {item.name: dict(zip(head, (*item.cells, *item.wide), strict=True)) for item in found}


def test_workload_row_shows_disk_usage_and_write_rate(bus: FakeBus) -> None:
    stopped = {"uid": WEB, "time": ago(120), "signal": "nodefs.available"}
    bus.publish(topics.STOPPED, stopped, namespace="shop", name="batch")
    shown = rows(bus)
    assert [(row["DISK"], row["WRITES"]) for row in shown.values()] == [
        ("layer 900Mi, logs 100Mi", "38Mi/s, <1 inodes/s"),
        ("-", "-"),
        ("-", "-"),
    ]
    assert shown["shop/batch"]["WHY"] == "low nodefs.available"


def test_workload_details_show_disk_usage_and_write_rate(bus: FakeBus) -> None:
    node, found = find_running_pod(bus.cache, "web")
    lines = [*describe_output.describe_workload(bus.cache, node, found, NOW)]
    (disk_line,) = (line for line in lines if line.startswith("Disk"))
    assert disk_line.endswith("layer 900Mi, logs 100Mi; writes 38Mi/s, <1 inodes/s")


def test_pod_level_usage_is_shown_as_total() -> None:
    bus = FakeBus()
    bus.observe(pod("web", stats={"ephemeral-storage": {"usedBytes": MIB}}))
    assert rows(bus)["shop/web"]["DISK"] == "total 1Mi"


@pytest.mark.parametrize(
    ("profile", "verdict", "following_name"),
    [("host", "Victim", "web"), ("host", "Leaving", None), ("kubelet", "Leaving", "db")],
)
def test_next_disk_victim_depends_on_profile(
    profile: str, verdict: str, following_name: str | None
) -> None:
    """In the host profile a stop frees no space, so only the writer can be next."""
    bus = FakeBus()
    candidates = {"pod": pod("db", DB), "verdict": "Candidate", "why": "holds most"}
    writer = {"pod": pod("web"), "verdict": verdict, "why": "wrote most"}
    bus.decide(candidates, writer, signal="nodefs.available")
    configuration = load_text(f"profile: {profile}\n", "f").configuration
    found = find_next_victim(get_ranking(bus.cache, rules_of(configuration, NODE), NODE, NOW), ())
    assert (found and found.name) == following_name
