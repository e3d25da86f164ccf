"""`config check` lists what act mode may stop and delete."""

import re

import pytest
from tests.unit.workers.evictor.harnesses.evictor import NODE, START, pod_of

from evictd.config import load_text
from evictd.interfaces.cli.ranking_input import build_snapshot
from evictd.interfaces.views.configuration.permitted_actions import format_permitted_actions
from evictd_schemas import Observation

SHOP = """
workloads:
  shop/web: {priority: normal}
  shop/db: {protect: true, restartAbove: 2Gi}
"""
GC_RANGE = "(from 85% disk usage down to 80%)"
PODS = (
    *(pod_of(name) for name in ("web", "db", "unlisted")),
    pod_of("evictd", protected=True, managed_by="evictd"),
)


def format_lines(text, pods=PODS):
    configuration = load_text(text, "f").configuration
    snapshot = build_snapshot(
        configuration, Observation(node=NODE, time=START, signals={}, pods=pods)
    )
    return list(format_permitted_actions(snapshot, configuration))


def read_rows(text, pods=PODS):
    joined = re.sub(r"\n {3,}", " ", "\n".join(format_lines(text, pods)[1:]))
    return dict(re.findall(r"^  (.+?): +(.*)", joined, re.MULTILINE))


def test_each_workload_is_listed_by_what_can_happen_to_it():
    assert read_rows(SHOP + "evictProcesses: true\nlastResort: none") == {
        "Protected": "shop/db",
        "May be stopped": "shop/web",
        "Unlisted, left running": "shop/unlisted",
        "May lose one process": "shop/web",
        "Has a restartAbove": "shop/db",
        "Deleted on a low disk": "dangling images, unused build cache",
    }


def test_last_resort_can_stop_an_unlisted_workload():
    rows = read_rows(SHOP + "lastResort: evict\nlastResortExclude: [backup]")
    assert (rows["Only as the cause"], "Unlisted, left running" in rows) == ("shop/unlisted", False)
    assert rows["Last resort"].endswith("is stopped, except backup")


def test_dependency_of_a_protected_workload_is_not_listed_as_stoppable():
    text = "workloads: {shop/web: {protect: true, dependsOn: [shop/db]}, shop/db: {priority: low}}"
    rows = read_rows(text)
    assert (rows["Protected"], rows["May be stopped"]) == ("shop/db, shop/web", "no workload")


@pytest.mark.parametrize(
    ("text", "deleted"),
    [
        ("reclaim: {danglingImages: {enabled: false}, buildCache: {enabled: false}}", "nothing"),
        ("sources: {runtimes: {kubernetes: {enabled: true}}}", "nothing"),
        (
            "reclaim: {buildCache: {enabled: false}, truncateLogs: {enabled: true}}",
            "dangling images, the contents of unrotated logs",
        ),
        ("profile: kubelet\nreclaim: {deadContainers: {enabled: true}}", "nothing"),
        (
            "profile: kubelet\nreclaim: {unusedImages: {enabled: true}}",
            f"dangling images, unused build cache, unused tagged images {GC_RANGE}",
        ),
    ],
)
def test_enabled_reclaim_steps_are_listed(text, deleted):
    assert read_rows(text)["Deleted on a low disk"] == deleted


def test_long_list_is_complete_and_fits_a_terminal():
    pods = tuple(pod_of(f"queue-worker-{number}") for number in range(40))
    assert max(map(len, format_lines("candidates: all", pods))) <= 80
    assert len(read_rows("candidates: all", pods)["May be stopped"].split(", ")) == 40
