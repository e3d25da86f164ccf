"""Memory and PID evictions on a host whose free resources react to each stop."""

from typing import Any

import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.evictor import (
    EvictorHarness,
    pod_of,
    round_trip,
    rules_of,
    uid_of,
)

from evictd.interfaces.views.predictions.ranking import format_explanation, format_ranking
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.host.selection.explanation import NodeSnapshot, explain_ranking
from evictd_schemas import HostProcess, Pod, PodStatistics, ProcessStatistics
from evictd_schemas.values.decision import Candidates

MIB = 1 << 20
OUTSIDE = "a host process"
SIGNALS = ("memory.available", "pid.available")


class ReliefHost:
    """A node with a capacity of 16384 and a hard threshold of 1024. Amounts are in units of 1Mi."""

    def __init__(self, free: int, signal: str = SIGNALS[0], release_seconds: int = 0) -> None:
        self.harness = EvictorHarness(rules_of(f"{signal}<1Gi", "psi.memory.full.avg10<60"))
        self.free, self.signal, self.release_seconds = free, signal, release_seconds
        self.unstalled_percent = 100
        self.usage: dict[str, int] = {}
        self.fields: dict[str, dict[str, Any]] = {}
        self.releases: dict[float, int] = {}
        self.victims: list[str] = []
        self.reports: list[str] = []

    def add(self, names: str, usage: int, **fields: Any) -> ReliefHost:
        for name in names.split():
            self.usage[name], self.fields[name] = usage, fields
        return self

    def run(self, seconds: int, leaker: str = OUTSIDE, rate: int = 0, **fields: Any) -> list[str]:
        """Sample once per second, and return all victims so far."""
        harness = self.harness
        for _ in range(seconds):
            if leaker in self.usage:
                self.usage[leaker] += rate
            self.free += self.releases.pop(harness.seconds, 0) - rate * (leaker not in self.victims)
            assert self.free >= 0
            harness.pods = [self._build_pod(name) for name in self.usage]
            signals = {
                self.signal: f"{self.free}Mi",
                "psi.memory.full.avg10": str(self.unstalled_percent),
            }
            result = harness.observe(after=1, signals=signals, **fields)
            self.reports += [data["message"] for data in result.event_data if "shortfall" in data]
            for name in result.victims:
                self.victims.append(name)
                self.releases[harness.seconds + self.release_seconds] = self.usage.pop(name)
                harness.answer(name)
        return self.victims

    def _build_pod(self, name: str) -> Pod:
        pod = pod_of(name, uses=f"{self.usage[name]}Mi", **self.fields[name])
        if self.signal == SIGNALS[0]:
            return pod
        count = ProcessStatistics(process_count=self.usage[name] * MIB)
        return structs.replace(pod, stats=PodStatistics(process_stats=count))


@pytest.mark.parametrize("signal", SIGNALS)
@pytest.mark.parametrize("rate", [20, 5])
@pytest.mark.parametrize(("leaker", "named"), [(OUTSIDE, "outside all"), ("vault", "shop/vault")])
def test_exempt_leak_is_named_and_costs_no_small_workload(signal, rate, leaker, named):
    host = ReliefHost(1400, signal).add("a b c d e f", 30)
    host.add("db", 9000, protected=True).add("vault", 100, protected=True)
    assert host.run(1000 // rate, leaker, rate) == []
    (report,) = host.reports
    assert named in report


@pytest.mark.parametrize(
    ("leaker", "fields", "priority", "victims"),
    [
        (OUTSIDE, {}, 0, ""),
        (OUTSIDE, {}, -10, "ab"),
        ("vault", {"protected": True}, 1000, "ab"),
        ("vault", {"critical": True}, 1000, "ab"),
        ("vault", {"labelled": False}, 0, ""),
        ("vault", {"labelled": False}, -1, "ab"),
    ],
)
def test_at_most_two_lower_priorities_yield_to_an_exempt_leak(leaker, fields, priority, victims):
    host = ReliefHost(1600).add("a b c d", 2000, priority=priority, labelled=True)
    host.add("vault", 100, **fields)
    host.harness.rules = structs.replace(host.harness.rules, candidates=Candidates.LABELLED)
    assert host.run(70 + 100 * len(victims), leaker, 20) == [*victims]
    reason = host.harness.state.decision.reason
    assert ("already been evicted" if victims else "only a lower priority") in reason
    assert " grew from " in host.reports[-1].partition(", and available memory fell to ")[0]
    assert "; nothing else is evicted for it. " in host.reports[-1]


def start_again(host, name, usage, **fields):
    host.add(name, usage, uid=uid_of(f"{name} 2"), **fields)
    host.free -= usage
    host.victims.remove(name)


def test_workload_that_yields_again_counts_once():
    host = ReliefHost(1600).add("a b c", 2000, priority=-10).add("vault", 100, protected=True)
    assert host.run(35, "vault", 20) == ["a"]
    host.run(1, "vault", -700)
    host.run(70)
    start_again(host, "a", 2000, priority=-20)
    host.run(70)
    assert host.run(175, "vault", 20) == ["a", "b"]


def test_redeployed_victim_is_stopped_at_once_if_it_leaks():
    host = ReliefHost(1600).add("a", 2000, priority=-10).add("vault", 100, protected=True)
    assert host.run(35, "vault", 20) == ["a"]
    host.run(1, "vault", -700)
    start_again(host, "a", 2000, priority=-10)
    assert host.run(8, "a", 100) == ["a"]


def test_limit_of_two_survives_a_restart():
    host = ReliefHost(1600).add("a b c d", 2000, priority=-10)
    assert host.run(175, rate=20) == ["a", "b"]
    host.harness.restart()
    assert host.run(95, rate=20) == ["a", "b"]


def test_growth_outside_the_measured_workloads_may_be_that_of_an_unmeasured_one():
    host = ReliefHost(1500).add("db", 5000).add("opaque", 0, stats=None)
    assert host.run(6, rate=100) == ["opaque"]


@pytest.mark.parametrize("signal", SIGNALS)
def test_slow_leak_is_preferred_to_a_larger_steady_candidate(signal: str) -> None:
    host = ReliefHost(1100, signal).add("db", 5000).add("leaker", 900)
    assert host.run(85, "leaker", 1) == ["leaker"]


def test_first_stop_names_the_exempt_consumer() -> None:
    host = ReliefHost(1500).add("a", 2000).add("vault", 100, protected=True)
    assert host.run(5, "vault", 100) == ["a"]
    assert host.harness.state.decision is not None
    assert "shop/vault uses 600Mi and cannot be evicted" in host.harness.state.decision.reason


def test_report_is_repeated_once_when_host_processes_become_known() -> None:
    host = ReliefHost(300).add("a", 30)
    host.run(3)
    host.run(3, processes=(HostProcess(name="java", pid=7, memory_bytes=12288 * MIB),))
    assert ["java (PID 7, 12Gi)" in report for report in host.reports] == [False, True]


@pytest.mark.parametrize("signal", SIGNALS)
@pytest.mark.parametrize("free", [1023, 700])
def test_small_candidates_are_skipped(signal: str, free: int) -> None:
    host = ReliefHost(free, signal).add("a b c", 1, priority=-10).add("search", 6000)
    assert host.run(5) == ["search"]


def test_small_candidates_that_suffice_together_spare_an_important_one() -> None:
    host = ReliefHost(550).add("a b c d e f", 100).add("db", 6000, priority=10)
    assert host.run(20) == [*"abcde"]


def test_group_counts_with_its_total_usage() -> None:
    host = ReliefHost(700).add("sidecar", 1, group="app", depends_on=("shop/app",))
    host.add("app", 500, group="app").add("db", 6000, priority=10)
    assert host.run(10) == ["sidecar", "app"]


def test_batch_jobs_yield_to_a_growing_protected_database() -> None:
    host = (
        ReliefHost(1500)
        .add("db", 8000, protected=True)
        .add("a b", 2000, priority=-10)
        .add("web", 50)
    )
    assert host.run(40, "db", 100) == ["a", "b"]


def test_growing_candidate_is_evicted_although_it_cannot_cover_the_deficit() -> None:
    host = ReliefHost(300).add("a b leaker", 30)
    assert host.run(5) == []
    assert host.run(25, "leaker", 10) == ["leaker"]


def test_growing_candidate_is_preferred_to_a_larger_one_of_equal_priority() -> None:
    assert ReliefHost(1100).add("db", 5000).add("leaker", 900).run(20, "leaker", 10) == ["leaker"]


def test_priority_decides_between_candidates_of_similar_size() -> None:
    host = ReliefHost(1600).add("a b", 1000, priority=-10).add("web", 2000)
    assert host.run(170, rate=10) == ["a", "b"]


def test_recently_started_workloads_are_not_blamed_for_an_exempt_leak() -> None:
    host = ReliefHost(1450)
    host.run(2)
    host.add("a b c", 100).free -= 300
    host.free += 400
    assert host.run(40, rate=20) == []


def test_delayed_release_causes_no_second_eviction() -> None:
    host = ReliefHost(700, release_seconds=8).add("a b", 1000)
    assert host.run(20) == ["a"]
    (relief,) = host.harness.state.victims.reliefs
    assert (relief.state, relief.expected, relief.actual) == ("Effective", 1000 * MIB, 1000 * MIB)


def test_wait_for_release_ends_before_exhaustion() -> None:
    host = ReliefHost(700, release_seconds=1000).add("a", 1000).add("leaker", 100)
    host.run(2)
    assert host.run(8, "leaker", 100) == ["a", "leaker"]


def test_ineffective_evictions_stop_until_a_candidate_grows() -> None:
    host = ReliefHost(700, release_seconds=1000).add("a b c d e", 1000)
    assert host.run(30) == ["a", "b"]
    assert "the last 2 evictions had no effect" in host.reports[0]
    host.harness.restart()
    assert host.run(15) == ["a", "b"]
    assert host.run(12, "e", 20) == ["a", "b", "e"]


def test_evictions_stop_if_stalls_persist() -> None:
    host = ReliefHost(2000).add("a b c d e", 400)
    host.unstalled_percent = 20
    assert host.run(50) == ["a", "b"]


@pytest.mark.parametrize(("usage", "victims"), [(0, "ab"), (120, "abc")])
def test_unmeasured_workloads_are_evicted_while_that_helps(usage: int, victims: str) -> None:
    host = ReliefHost(700).add("small", 1).add("a b c d", usage, stats=None)
    assert host.run(20) == [*victims]


def test_rank_and_explain_agree_with_the_evictor() -> None:
    host = ReliefHost(1500).add("a", 900, priority=-1).add("b c d e f", 30)
    host.run(145, rate=10)
    harness = host.harness
    harness.state = structs.replace(harness.state, decision=round_trip(harness.state.decision))
    harness.restart()
    assert harness.pressure is not None
    assert harness.view is not None
    update = PressureUpdate(pressure=harness.pressure, observation=harness.view)
    snapshot = NodeSnapshot(
        rules=harness.rules, state=harness.state, update=update, now=harness.now
    )
    explanation = explain_ranking(snapshot)
    ranking = "\n".join(format_ranking(snapshot, explanation))
    assert ranking.count("Skipped") == 5
    assert "stopping shop/a freed 900Mi (expected 900Mi)" in ranking
    assert "cause:       usage outside all workloads grew from" in ranking
    assert "consumer:    usage outside all measured workloads" in ranking
    assert "  expected relief: 30Mi" in format_explanation(snapshot, explanation, 0)


@pytest.mark.parametrize(("size", "victim"), [(1000, "report"), (700, "batch")])
def test_workload_yields_to_exempt_growth_only_if_it_leaves_a_reserve(size, victim):
    host = ReliefHost(1500).add("report", size, priority=-20).add("batch", 1500, priority=-10)
    assert host.run(50, rate=10) == [victim]


@pytest.mark.parametrize(
    ("leaker", "rate", "victims"),
    [(OUTSIDE, 10, ["batch"]), (OUTSIDE, 30, []), ("db", 10, ["batch"]), ("db", 30, ["batch"])],
)
def test_workload_yields_only_if_that_buys_a_minute_or_the_cause_is_protected(
    leaker, rate, victims
):
    host = ReliefHost(1600).add("batch", 1000, priority=-10).add("db", 100, protected=True)
    assert host.run(900 // rate, leaker, rate) == victims


@pytest.mark.parametrize("fields", [{"protected": True}, {"labelled": False}])
@pytest.mark.parametrize(("size", "victims"), [(900, ["a", "b"]), (500, [])])
def test_two_lower_priorities_yield_to_an_exempt_jump_if_they_suffice_together(
    fields, size, victims
):
    host = ReliefHost(1100).add("a b c", size, priority=-10, labelled=True).add("db", 100, **fields)
    host.harness.rules = structs.replace(host.harness.rules, candidates=Candidates.LABELLED)
    host.run(5)
    host.run(1, "db", 1050)
    assert host.run(10) == victims


def test_single_jump_outside_the_workloads_leaves_the_choice_to_the_ranking():
    host = ReliefHost(1100).add("a b c", 400)
    host.run(5)
    host.run(1, rate=50)
    host.run(1, rate=350)
    assert host.run(5) == ["a"]


@pytest.mark.parametrize(("size", "victims"), [(500, ["leaker"]), (2000, ["batch"])])
def test_lower_priority_goes_first_only_if_it_covers_a_minute_more_of_the_growth(size, victims):
    host = ReliefHost(1500).add("batch", size, priority=-10).add("leaker", 100)
    assert host.run(50, "leaker", 10) == victims


@pytest.mark.parametrize(
    ("name", "further_loss", "unstalled_percent", "victims"),
    [
        ("default", 0, 100, ["writer"]),
        ("default", 600, 100, ["writer", "a"]),
        ("default", 0, 20, ["writer", "a"]),
        (None, 0, 100, ["writer", "a"]),
    ],
)
def test_others_are_spared_once_the_cause_is_stopped(
    name, further_loss, unstalled_percent, victims
):
    """The writer's files stay in a tmpfs, so the breach outlasts it."""
    host = ReliefHost(1500, release_seconds=1000).add("a b", 2000).add("writer", 10)
    rules = host.harness.rules
    thresholds = tuple(structs.replace(item, name=name) for item in rules.thresholds)
    host.harness = EvictorHarness(structs.replace(rules, thresholds=thresholds))
    assert host.run(6, "writer", 100) == ["writer"]
    host.release_seconds, host.unstalled_percent = 0, unstalled_percent
    host.run(4)
    host.free -= further_loss
    assert host.run(14) == victims
