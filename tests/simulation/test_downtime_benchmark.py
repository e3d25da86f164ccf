"""The downtime benchmark's accounting, from the probes to the table."""

import pytest
from benchmarks.outcomes.docker.downtime.outages import Outage, Probe, find_outages, is_steady
from benchmarks.outcomes.docker.downtime.report import Result, format_run, format_table


def make_probes(pattern):
    """Return one probe a second from time 100. `app` fails at each `x`."""
    return [Probe(100 + i, ["app"] if mark == "x" else []) for i, mark in enumerate(pattern)]


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("......", []),
        (".xx...", [Outage(1, 3)]),
        ("x.xx..", [Outage(0, 1), Outage(2, 4)]),
        ("....xx", [Outage(4, 6, is_open=True)]),
    ],
)
def test_outage_lasts_from_a_failure_to_the_next_answer(pattern, expected):
    assert find_outages(make_probes(pattern), "app", 100, 106) == expected
    assert find_outages(make_probes(pattern), "db", 100, 106) == []


def test_only_the_time_of_the_incident_counts():
    outages = find_outages(make_probes("x.xx.xxx.x"), "app", 103, 106.5)
    assert outages == [Outage(0, 1), Outage(2, 3.5, is_open=True)]


def test_delayed_probe_does_not_shorten_an_outage():
    assert find_outages([Probe(1, ["app"]), Probe(8, [])], "app", 0, 9) == [Outage(1, 8)]


@pytest.mark.parametrize(
    ("pattern", "since", "expected"),
    [
        ("", 0, False),
        ("...", 0, False),
        ("x....", 0, True),
        (".x...", 0, False),
        ("....x", 0, False),
        (".....", 101, True),
        (".....", 102, False),
    ],
)
def test_steady_needs_uninterrupted_answers_after_the_fault(pattern, since, expected):
    assert is_steady(make_probes(pattern), since, 3) is expected


def test_table_gives_ranges_and_marks_open_outages():
    runs = [
        Result({"db": [], "app": [Outage(0, 1.52)]}, 1, 0, 60),
        Result({"db": [Outage(0, 7)], "app": [Outage(0, 3), Outage(58, 60, True)]}, 2, 0, 60),
    ]
    assert format_table({("leak", "none"): runs}).splitlines() == [
        "| Incident | Policy | Runs | db | app | Stops of app | Longest outage | Kernel kills |",
        "|---|---|---|---|---|---|---|---|",
        "| `leak` | `none` | 2 | 0 to 7 | 1.5 to 5+ | 1 to 2 | 1.5 to 7 | 0 |",
    ]


def test_warning_appears_with_the_run_and_below_the_table():
    run = Result({"app": []}, 0, 0, 60, ("the daemon exited",))
    assert format_run(run).endswith("longest outage 0, kernel kills 0; the daemon exited")
    assert format_table({("leak", "evictd"): [run]}).endswith("`evictd`: the daemon exited")
