"""The downtime benchmark's accounting, from the probes to the table."""

import json
from dataclasses import replace

import pytest

from benchmarks.outcomes.docker.downtime.logs import add_log_counts
from benchmarks.outcomes.docker.downtime.report import format_run, format_table
from benchmarks.outcomes.docker.downtime.scoring import score
from benchmarks.outcomes.docker.outages import Outage, Probe, find_outages, is_steady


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


def test_table_gives_ranges_and_marks_lasting_harm():
    swapped = [Probe(0, ["web"]), Probe(1, ["web", "api"], ["web", "api"])]
    results = {
        ("node-leaks", "evictd"): [
            score(run, ["api"], 0, []) for run in (make_probes("x."), swapped)
        ],
        ("node-leaks", "earlyoom"): [],
        ("node-leaks", "none"): [score(make_probes(".."), ["redis"], 1, [])],
    }
    assert format_table(results).splitlines() == [
        "| Incident | evictd | earlyoom | No daemon |",
        "|---|---|---|---|",
        "| Node.js leaks | 2+ (0 to 2 misdirected) |  | 0 † |",
    ]


@pytest.mark.parametrize(
    ("loss", "cell"), [({"lost_keys": 1}, "| 0 † |"), ({"has_lost_job": True}, "| 0 ‡ |")]
)
def test_table_marks_a_loss_that_fails_no_request(loss, cell):
    run = replace(score(make_probes(".."), [], 0, []), **loss)
    assert format_table({("large-job", "mem-limit"): [run]}).endswith(cell)


def test_run_reports_ended_processes_and_crash_recoveries(tmp_path):
    events = [{"reason": "ProcessEvicted", "program": "php-fpm"}] * 2 + [{"reason": "Evicted"}]
    lines = ({"event": {"data": data}} for data in events)
    (tmp_path / "events.jsonl").write_text("\n".join(map(json.dumps, lines)))
    (tmp_path / "earlyoom.log").write_text(
        'sending SIGTERM to process 9 uid 0 "node": badness 680, VmRSS 400 MiB\n'
        'sending SIGKILL to process 9 uid 0 "node": badness 690, VmRSS 500 MiB\n'
    )
    (tmp_path / "services.log").write_text(
        "LOG:  database system was not properly shut down; automatic recovery in progress"
    )
    assert format_run(add_log_counts(score(make_probes(".."), ["api"], 1, []), tmp_path)) == (
        "0; failed: none; ended processes: php-fpm 2, node 1; stops: api 1; lost keys: 0;"
        " kernel kills: 1; PostgreSQL crash recoveries: 1; 1 s"
    )


def test_stalled_client_is_reported_with_the_run_and_below_the_table():
    run = score([Probe(0, []), Probe(2.5, [])], [], 0, [])
    assert "the client stalled for 2.5 s" in format_run(run)
    assert "`evictd`: the client stalled" in format_table({("node-leaks", "evictd"): [run]})
