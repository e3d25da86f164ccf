"""What a list of open problems amounts to."""

import pytest

from evictd.interfaces.problems import Code, Problem, Severity, assess_health

STATES = {
    Code.SILENT: "Unknown",
    Code.PRESSURE: "Pressure",
    Code.WORKER_FAULT: "Degraded",
    Code.STUCK: "Workload stuck",
    Code.START_FAILED: "Restart failed",
    Code.KILLED: "Workload down",
    Code.DRAINED: "Drained",
    Code.STOPPED: "Workload stopped",
    Code.DATA_DISK_LOW: "Data disk low",
    Code.NO_CANDIDATES: "Needs attention",
    Code.GROWTH: "At risk",
    Code.STARTING: "Workload starting",
    Code.RECOVERING: "Recovering",
}


def build_problems(*codes, severity=Severity.URGENT):
    fields = {"subject": "", "since": None, "message": "", "remedy": ""}
    return [Problem(code=code, severity=severity, **fields) for code in codes]


@pytest.mark.parametrize("first", range(len(STATES)))
def test_most_important_problem_gives_the_headline(first):
    codes = list(STATES)[first:]
    assert assess_health(build_problems(*reversed(codes))).headline == STATES[codes[0]]


def test_only_a_node_without_problems_has_the_headline_healthy():
    assert assess_health([]).headline == "Healthy"
    assert "Healthy" not in {assess_health(build_problems(code)).headline for code in Code}


@pytest.mark.parametrize(
    ("routine", "health", "headline"),
    [
        (Code.DRAINED, "Degraded", "Needs attention"),
        (Code.RECOVERING, "Degraded", "Needs attention"),
        (Code.PRESSURE, "Pressure", "Pressure"),
    ],
)
def test_only_pressure_comes_before_an_urgent_problem(routine, health, headline):
    problems = build_problems(routine, severity=Severity.ROUTINE) + build_problems(Code.DISK_FULL)
    assessment = assess_health(problems)
    assert (assessment.health, assessment.headline, assessment.exit_code) == (health, headline, 1)
