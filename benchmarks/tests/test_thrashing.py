"""The thrashing benchmark's accounting, from the probes and `pgbench` to the table."""

from dataclasses import replace

import pytest

from benchmarks.outcomes.docker.disk.scoring import Stop
from benchmarks.outcomes.docker.outages import Outage
from benchmarks.outcomes.docker.thrashing.report import format_run, format_table
from benchmarks.outcomes.docker.thrashing.scoring import Load, Result, parse_load

CONTROL = Result(
    is_harmful=False,
    seconds=100,
    median_latency_ms=4,
    worst_latency_ms=1800,
    least_available_mib=300,
)
RELIEVED = replace(
    CONTROL, is_harmful=True, outages=(Outage(20, 25), Outage(26, 41)), stops=(Stop("worker", 35),)
)
SLOW = replace(RELIEVED, outages=(Outage(20, 25), Outage(50, 51)))


def test_isolated_answer_counts_as_available_but_not_as_recovery():
    assert RELIEVED.availability == pytest.approx(80)
    assert RELIEVED.disruption == Outage(20, 41)


@pytest.mark.parametrize(
    ("result", "is_right"),
    [
        (CONTROL, True),
        (replace(CONTROL, outages=(Outage(15, 60),)), True),
        (replace(CONTROL, stops=(Stop("worker", 35),)), False),
        (RELIEVED, True),
        (replace(RELIEVED, outages=()), True),
        (replace(RELIEVED, stops=()), False),
        (replace(RELIEVED, stops=(Stop("worker", 35), Stop("idle", 40))), False),
        (replace(RELIEVED, outages=(Outage(90, 100, is_open=True),)), False),
        (SLOW, False),
        (replace(SLOW, is_recurring=True), True),
    ],
)
def test_only_the_harmful_job_may_stop_and_the_database_must_recover(result, is_right):
    assert result.is_right is is_right


def test_latency_leaves_out_the_wait_for_a_connection():
    log = (
        "pgbench: error: client 3 aborted in command 0 (SQL) of script 0\n"
        "progress: 1012.000 s, 11.0 tps, lat 2750.500 ms stddev 210.113, 0 failed,"
        " lag 950.250 ms, 17 skipped\n"
    )
    assert parse_load(log, 1000) == [Load(12, 11, 1800.25, 17)]


def test_report_shows_stops_and_marks_an_outage_that_outlasted_its_run():
    starved = replace(RELIEVED, outages=(Outage(22, 100, is_open=True),), stops=())
    assert format_run(RELIEVED).endswith("stopped: worker at 35 s")
    row = format_table({("squeeze", "evictd"): [RELIEVED, starved]}).splitlines()[-1]
    assert "| 1/2 | 20 to 22 | 21 to 78+ | 20 to 78+ | 22 to 80 |" in row
