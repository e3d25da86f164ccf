"""Warnings of workloads that hang at their own memory or PID limit."""

import pytest
from tests.unit.workers.evictor.harnesses.default_host import MIB
from tests.unit.workers.evictor.harnesses.evictor import NODE, EvictorHarness, pod_of

from evictd.config import load_text, rules_of
from evictd_schemas import MemoryStatistics, PodStatistics, ProcessStatistics


def make_harness(settings=""):
    loaded = load_text(f"mode: act\ncandidates: all\n{settings}", "test")
    return EvictorHarness(rules_of(loaded.configuration, NODE))


def run(harness, seconds, usage=255, pid_limit=None, free="8Gi", **stalls):
    stats = PodStatistics(
        memory=MemoryStatistics(usage_bytes=usage * MIB, working_set_bytes=usage * MIB, **stalls),
        process_stats=ProcessStatistics(process_count=50, reached_limit=pid_limit),
    )
    harness.pods = [pod_of("app", stats=stats, limits={"memory": 256 * MIB})]
    results = [
        harness.observe(free, after=10, signals={"pid.available": "8Gi"})
        for _ in range(seconds // 10)
    ]
    assert not any(result.requests for result in results)
    events = (data for result in results for data in result.event_data)
    return [data["message"] for data in events if data["reason"] == "StuckAtLimit"]


@pytest.mark.parametrize(
    ("state", "limit", "remedy"),
    [
        ({"starved_percent": 70, "stall_percent": 3}, "256Mi", "`restartAbove: 80%`"),
        ({"stall_percent": 80}, "256Mi", "`mem_limit: 512m`"),
        ({"pid_limit": 50}, "50 PIDs", "`pids_limit: 100`"),
    ],
)
def test_hang_is_reported_once_despite_pauses_and_a_restart(state, limit, remedy):
    harness = make_harness()
    assert run(harness, 50, **state) + run(harness, 10) == []
    (message,) = run(harness, 40, **state)
    assert message.startswith(f"shop/app is stuck at its own limit of {limit}")
    assert remedy in message
    harness.restart()
    assert run(harness, 30) + run(harness, 100, **state) == []
    assert [item.message for item in harness.state.decision.stuck] == [message]
    run(harness, 60)
    assert harness.state.decision.stuck == ()


@pytest.mark.parametrize(
    ("settings", "state"),
    [
        pytest.param("", {"stall_percent": 4}, id="full of cache"),
        pytest.param("", {"usage": 100, "starved_percent": 90}, id="starved by the host"),
        pytest.param("profile: kubelet", {"starved_percent": 90}, id="kubelet"),
    ],
)
def test_no_warning(settings, state):
    assert run(make_harness(settings), 120, **state) == []


def test_short_bursts_do_not_add_up():
    harness = make_harness()
    assert not any(run(harness, 30, pid_limit=50) + run(harness, 40) for _ in range(5))


@pytest.mark.parametrize(
    ("free", "remedy"), [("3100Mi", "set `mem_limit: 350m`"), ("3010Mi", "add memory, because")]
)
def test_suggested_limit_keeps_the_host_above_its_threshold(free, remedy):
    harness = make_harness("evictionHard: {memory.available: 3000Mi}")
    (message,) = run(harness, 80, free=free, stall_percent=80)
    assert remedy in message
