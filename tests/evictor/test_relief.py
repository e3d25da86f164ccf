"""Memory and PID evictions on a host whose free resources react to each stop."""

from typing import Any

import pytest
from msgspec import structs
from tests.evictor.stage import Stage, pod_of, round_trip, rules_of

from evictd.evictor.inputs import PressureUpdate
from evictd.evictor.selection.explanation import NodeSnapshot, explain_ranking
from evictd.views.ranking import format_explanation, format_ranking
from evictd_schemas import HostProcess, Pod, PodStatistics, ProcessStatistics

MIB = 1 << 20
OUTSIDE = "a host process"
SIGNALS = ("memory.available", "pid.available")


class Host:
    """A node with a capacity of 16384 and a hard threshold of 1024. Amounts are in units of 1Mi."""

    def __init__(self, free: int, signal: str = SIGNALS[0], release_seconds: int = 0) -> None:
        self.stage = Stage(rules_of(f"{signal}<1Gi", "psi.memory.full.avg10<60"))
        self.free, self.signal, self.release_seconds = free, signal, release_seconds
        self.unstalled_percent = 100
        self.usage: dict[str, int] = {}
        self.fields: dict[str, dict[str, Any]] = {}
        self.releases: dict[float, int] = {}
        self.victims: list[str] = []
        self.reports: list[str] = []

    def add(self, names: str, usage: int, **fields: Any) -> "Host":
        for name in names.split():
            self.usage[name], self.fields[name] = usage, fields
        return self

    def run(self, seconds: int, leaker: str = OUTSIDE, rate: int = 0, **fields: Any) -> list[str]:
        """Sample once per second, and return all victims so far."""
        stage = self.stage
        for _ in range(seconds):
            if leaker in self.usage:
                self.usage[leaker] += rate
            self.free += self.releases.pop(stage.seconds, 0) - rate * (leaker not in self.victims)
            assert self.free >= 0
            stage.pods = [self._build_pod(name) for name in self.usage]
            signals = {
                self.signal: f"{self.free}Mi",
                "psi.memory.full.avg10": str(self.unstalled_percent),
            }
            result = stage.observe(after=1, signals=signals, **fields)
            self.reports += [data["message"] for data in result.event_data if "shortfall" in data]
            for name in result.victims:
                self.victims.append(name)
                self.releases[stage.seconds + self.release_seconds] = self.usage.pop(name)
                stage.answer(name)
        return self.victims

    def _build_pod(self, name: str) -> Pod:
        pod = pod_of(name, uses=f"{self.usage[name]}Mi", **self.fields[name])
        if self.signal == SIGNALS[0]:
            return pod
        count = ProcessStatistics(process_count=self.usage[name] * MIB)
        return structs.replace(pod, stats=PodStatistics(process_stats=count))


@pytest.mark.parametrize("signal", SIGNALS)
@pytest.mark.parametrize(("rate", "victims"), [(20, []), (2, ["a"])])
@pytest.mark.parametrize(("leaker", "named"), [(OUTSIDE, "outside all"), ("vault", "shop/vault")])
def test_exempt_leak_is_named_and_costs_at_most_one_eviction(
    signal: str, rate: int, victims: list[str], leaker: str, named: str
) -> None:
    host = Host(1024 + 5 * rate, signal).add("a b c d e f", 30)
    host.add("db", 9000, protected=True).add("vault", 100, protected=True)
    assert host.run(55, leaker, rate) == victims
    (report,) = host.reports
    assert named in report


@pytest.mark.parametrize("leaker", [OUTSIDE, "vault"])
@pytest.mark.parametrize(("priority", "victims"), [(0, "a"), (-10, "ab")])
def test_exempt_leak_does_not_work_through_large_candidates(
    leaker: str, priority: int, victims: str
) -> None:
    host = Host(1500).add("a b c d", 2000, priority=priority).add("vault", 100, protected=True)
    assert host.run(14 + 20 * len(victims), leaker, 100) == [*victims]
    assert "growth used up" in host.reports[-1]


@pytest.mark.parametrize("signal", SIGNALS)
def test_slow_leak_is_preferred_to_a_larger_steady_candidate(signal: str) -> None:
    host = Host(1100, signal).add("db", 5000).add("leaker", 900)
    assert host.run(85, "leaker", 1) == ["leaker"]


def test_first_stop_names_the_exempt_consumer() -> None:
    host = Host(1500).add("a", 2000).add("vault", 100, protected=True)
    assert host.run(5, "vault", 100) == ["a"]
    assert host.stage.state.decision is not None
    assert "shop/vault uses 600Mi and cannot be evicted" in host.stage.state.decision.reason


def test_report_is_repeated_once_when_host_processes_become_known() -> None:
    host = Host(300).add("a", 30)
    host.run(3)
    host.run(3, processes=(HostProcess(name="java", pid=7, memory_bytes=12288 * MIB),))
    assert ["java (PID 7, 12Gi)" in report for report in host.reports] == [False, True]


@pytest.mark.parametrize("signal", SIGNALS)
@pytest.mark.parametrize("free", [1023, 700])
def test_small_candidates_are_skipped(signal: str, free: int) -> None:
    host = Host(free, signal).add("a b c", 1, priority=-10).add("search", 6000)
    assert host.run(5) == ["search"]


def test_small_candidates_that_suffice_together_spare_an_important_one() -> None:
    host = Host(550).add("a b c d e f", 100).add("db", 6000, priority=10)
    assert host.run(20) == [*"abcde"]


def test_group_counts_with_its_total_usage() -> None:
    host = Host(700).add("sidecar", 1, group="app", depends_on=("shop/app",))
    host.add("app", 500, group="app").add("db", 6000, priority=10)
    assert host.run(10) == ["sidecar", "app"]


def test_batch_jobs_yield_to_a_growing_protected_database() -> None:
    host = Host(1500).add("db", 8000, protected=True).add("a b", 2000, priority=-10).add("web", 50)
    assert host.run(40, "db", 100) == ["a", "b"]


def test_growing_candidate_is_evicted_although_it_cannot_cover_the_deficit() -> None:
    host = Host(300).add("a b leaker", 30)
    assert host.run(5) == []
    assert host.run(20, "leaker", 10) == ["leaker"]


def test_growing_candidate_is_preferred_to_a_larger_one_of_equal_priority() -> None:
    assert Host(1100).add("db", 5000).add("leaker", 900).run(20, "leaker", 10) == ["leaker"]


def test_priority_decides_between_candidates_of_similar_size() -> None:
    host = Host(1300).add("a b", 1000, priority=-10).add("web", 2000)
    assert host.run(35, rate=50) == ["a", "b"]


def test_recently_started_workloads_are_not_blamed_for_an_exempt_leak() -> None:
    host = Host(1450)
    host.run(2)
    host.add("a b c", 100).free -= 300
    assert host.run(20, rate=20) == []


def test_delayed_release_causes_no_second_eviction() -> None:
    host = Host(700, release_seconds=8).add("a b", 1000)
    assert host.run(20) == ["a"]
    (relief,) = host.stage.state.reliefs
    assert (relief.state, relief.expected, relief.actual) == ("Effective", 1000 * MIB, 1000 * MIB)


def test_wait_for_release_ends_before_exhaustion() -> None:
    host = Host(700, release_seconds=1000).add("a", 1000).add("leaker", 100)
    host.run(2)
    assert host.run(8, "leaker", 100) == ["a", "leaker"]


def test_ineffective_evictions_stop_until_a_candidate_grows() -> None:
    host = Host(700, release_seconds=1000).add("a b c d e", 1000)
    assert host.run(30) == ["a", "b"]
    assert "the last 2 evictions had no effect" in host.reports[0]
    host.stage.restart()
    assert host.run(15) == ["a", "b"]
    assert host.run(5, "e", 20) == ["a", "b", "e"]


def test_evictions_stop_if_stalls_persist() -> None:
    host = Host(2000).add("a b c d e", 400)
    host.unstalled_percent = 20
    assert host.run(50) == ["a", "b"]


@pytest.mark.parametrize(("usage", "victims"), [(0, "ab"), (120, "abc")])
def test_unmeasured_workloads_are_evicted_while_that_helps(usage: int, victims: str) -> None:
    host = Host(700).add("small", 1).add("a b c d", usage, stats=None)
    assert host.run(20) == [*victims]


def test_rank_and_explain_agree_with_the_evictor() -> None:
    host = Host(1034).add("a b c d e f", 30)
    host.run(30, rate=2)
    stage = host.stage
    stage.state = structs.replace(stage.state, decision=round_trip(stage.state.decision))
    stage.restart()
    assert stage.pressure is not None
    assert stage.view is not None
    update = PressureUpdate(pressure=stage.pressure, observation=stage.view)
    snapshot = NodeSnapshot(rules=stage.rules, state=stage.state, update=update, now=stage.now)
    explanation = explain_ranking(snapshot)
    ranking = "\n".join(format_ranking(snapshot, explanation))
    assert ranking.count("Skipped") == 5
    assert "stopping shop/a freed 30Mi (expected 30Mi)" in ranking
    assert "consumer:    usage outside all measured workloads" in ranking
    assert "  expected relief: 30Mi" in format_explanation(snapshot, explanation, 0)


def test_modest_difference_in_size_does_not_overrule_priority() -> None:
    host = Host(1500).add("report", 700, priority=-20).add("batch", 1500, priority=-10)
    assert host.run(5, rate=100) == ["report"]


def test_jump_that_spans_two_samples_is_not_continued_growth() -> None:
    host = Host(1100).add("a b c", 400)
    for _ in range(3):
        host.run(5)
        host.run(1, rate=50)
        host.run(1, rate=350)
    assert host.victims == ["a", "b", "c"]


@pytest.mark.parametrize(("priority", "victims"), [(0, []), (-10, ["a"])])
def test_only_low_priority_work_is_stopped_to_gain_seconds(
    priority: int, victims: list[str]
) -> None:
    assert Host(1500).add("a", 1300, priority=priority).run(10, rate=100) == victims


@pytest.mark.parametrize(("priority", "victim"), [(0, "large"), (10, "small")])
def test_exempt_growth_gets_the_victim_that_lasts(priority: int, victim: str) -> None:
    host = Host(1100).add("small", 500).add("large", 4000, asks="5Gi", priority=priority)
    assert host.run(10, rate=20) == [victim]


@pytest.mark.parametrize(
    ("name", "free", "unstalled_percent", "victims"),
    [
        ("default", 600, 100, "a"),
        ("default", 200, 100, "ab"),
        ("default", 600, 20, "ab"),
        (None, 600, 100, "ab"),
    ],
)
def test_ended_growth_costs_a_second_eviction_only_if_the_pressure_is_intolerable(
    name: str | None, free: int, unstalled_percent: int, victims: str
) -> None:
    host = Host(1500).add("a b c", 2000)
    rules = host.stage.rules
    thresholds = tuple(structs.replace(item, name=name) for item in rules.thresholds)
    host.stage = Stage(structs.replace(rules, thresholds=thresholds))
    assert host.run((3500 - free) // 100, rate=100) == ["a"]
    host.unstalled_percent = unstalled_percent
    assert host.run(35) == [*victims]
