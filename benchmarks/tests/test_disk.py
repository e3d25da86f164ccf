"""The disk benchmark's accounting, from the engine's events to the table."""

from dataclasses import replace

import pytest
import yaml

from benchmarks.outcomes.docker.disk.report import format_run, format_table, format_timeline
from benchmarks.outcomes.docker.disk.scoring import (
    Expectation,
    Notification,
    OperatorAction,
    Result,
    Stop,
    find_stops,
)
from benchmarks.outcomes.docker.disk.settings import edit_configuration
from benchmarks.outcomes.docker.outages import Outage

QUIET = Result(
    expectation=Expectation(victim="worker"),
    seconds=130,
    writes=1300,
    failed_writes=0,
    first_failure=None,
    least_available_mib=200,
    least_available_inodes=9000,
)
FULL = replace(QUIET, failed_writes=300, first_failure=100, first_error="-MISCONF")


def make_log(*events):
    """Return the engine's events for an incident that began at Unix time 1000."""
    return [f"{(1000 + time) * 10**9} {text}" for time, text in events]


def test_stop_lasts_until_the_next_start_of_the_same_service():
    log = make_log(
        (-5, "app die 0"),
        (10, "worker kill 15"),
        (11, "worker die 0"),
        (12, "app start "),
        (20, "worker start "),
        (30, "worker die 0"),
    )
    assert find_stops(log, 1000) == [Stop("worker", 11, 20), Stop("worker", 30)]


def test_deployment_is_no_stop_and_a_manual_start_is_no_restore():
    log = make_log((10, "worker die 0"), (21, "worker start "), (41, "worker die"), (41, "app die"))
    actions = [OperatorAction("up", 20, 22, "worker"), OperatorAction("deploy", 40, 42, "worker")]
    assert find_stops(log, 1000, actions) == [Stop("worker", 10, 21, True), Stop("app", 41)]


@pytest.mark.parametrize(
    ("changes", "is_right"),
    [
        ({}, True),
        ({"failed_writes": 1}, False),
        ({"stops": (Stop("worker", 70),), "outages": (Outage(70, 72),)}, True),
        ({"stops": (Stop("idle", 70, 71),)}, False),
        ({"expectation": Expectation(allows_downtime=False), "outages": (Outage(1, 2),)}, False),
    ],
)
def test_right_outcome(changes, is_right):
    assert replace(QUIET, **changes).is_right is is_right


@pytest.mark.parametrize(
    ("time", "body", "seconds", "is_right"),
    [
        (40, "shop/redis is filling the disk", 60, True),
        (110, "shop/redis is filling the disk", -10, False),
        (-3, "shop/redis is the largest", None, False),
        (40, "the disk is filling", None, False),
    ],
)
def test_warning_must_name_the_writer_before_the_first_failure(time, body, seconds, is_right):
    result = replace(
        FULL,
        expectation=Expectation(warning_about="shop/redis"),
        notifications=(Notification(time, "evictd", body),),
    )
    assert (result.notice_seconds, result.is_right) == (seconds, is_right)


def test_table_gives_ranges_and_counts_the_missing_restores():
    runs = [
        replace(QUIET, stops=(Stop("worker", 70, 73),)),
        replace(FULL, stops=(Stop("worker", 105),), outages=(Outage(100, 130, True),)),
    ]
    assert format_table({("volume", "evictd"): runs}).splitlines()[2] == (
        "| `volume` | `evictd` | 1/2 | 0 to 300 | 100 (1 of 2) | 0 to 30+ | worker | 0"
        " | 3 (1 of 2) | 200 | 9000 | 0 |  |"
    )
    assert "stopped: worker from 105 s to the end" in format_run(runs[1])


def test_timeline_is_in_order_and_has_the_whole_notification():
    result = replace(FULL, notifications=(Notification(40, "Disk", "one\ntwo"),))
    assert list(map(str.strip, format_timeline(result).splitlines())) == [
        "40.0 s  Disk",
        "one",
        "two",
        "100.0 s  [first failed write: -MISCONF]",
    ]


def test_image_cleanup_in_the_manual_covers_the_releases():
    names = ("app", "worker", "idle", "importer")
    starter = yaml.safe_dump({"workloads": {f"shop/{name}": {} for name in names}})
    settings = yaml.safe_load(edit_configuration(starter, "json://host", has_image_cleanup=True))
    assert "shop/*" in settings["reclaim"]["unusedImages"]["remove"]
    assert settings["reclaim"]["truncateLogs"] == {"enabled": True}
    assert "shop/importer" not in settings["workloads"]
