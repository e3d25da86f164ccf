"""Which cause `lastResort` steers the kernel toward, and which one it evicts."""

from itertools import pairwise

import pytest
from tests.unit.workers.evictor.harnesses.default_host import (
    HARD,
    HOUR,
    bump,
    flat,
    leak,
    ramp,
    started,
)
from tests.unit.workers.evictor.harnesses.listed_host import FREE, PROTECTED, host_with, steered

from evictd.core.workloads.host_processes import explain_exemption
from evictd.workers.evictor.inputs import CommandUpdate
from evictd_schemas import OperatorCommand, TrackedProcess

LEAK = leak(50, 100, 60, 10)
"""Meets the hard threshold after 280 s, and exhausts the host after 360 s."""


def test_host_process_is_chosen_by_growth_and_only_near_the_threshold():
    host = host_with(processes={"java": flat(4_000), "script": LEAK})
    host.run(150, 1)
    assert steered(host) == []
    assert host.run(350, 1) == []
    assert steered(host) == ["script-101"]
    assert "host/script-101 grew from 50Mi" in host.harness.state.decision.reason


@pytest.mark.parametrize(
    ("fields", "expected"), [({}, ["app"]), (PROTECTED, []), ({"critical": True}, [])]
)
def test_workload_is_steered_unless_it_is_protected(fields, expected):
    host = host_with({"app": LEAK}, fields={"app": fields})
    host.run(270, 1)
    assert steered(host) == expected


def test_candidate_is_steered_before_its_eviction():
    host = host_with({"app": LEAK}, fields={"app": {"labelled": True}})
    assert (host.run(270, 1), steered(host)) == ([], ["app"])
    assert host.run(350, 1) == ["app"]


def test_fast_leak_is_steered_before_memory_is_low():
    host = host_with(processes={"script": leak(50, 1_000, 5, 1)})
    host.run(5.7, 0.1)
    assert host.free > 2.5 * HARD
    assert steered(host) == ["script-100"]


@pytest.mark.parametrize("setting", ["steer", "evict"])
@pytest.mark.parametrize("target", [None, "shop/app"])
def test_held_cause_is_left_alone(setting, target):
    host = host_with({"app": LEAK}, f"lastResort: {setting}")
    host.harness.deliver(
        CommandUpdate(topic="wishes/one", command=OperatorCommand(verb="Hold", target=target))
    )
    assert (host.run(350, 1), steered(host)) == ([], [])


@pytest.mark.parametrize(
    "settings", ["lastResort: none", "lastResort: evict\nlastResortExclude: [app, 'scr*']"]
)
@pytest.mark.parametrize("cause", [{"curves": {"app": LEAK}}, {"processes": {"script": LEAK}}])
def test_operator_can_turn_it_off_or_exclude_names(settings, cause):
    host = host_with(settings=settings, **cause)
    assert (host.run(350, 1), steered(host)) == ([], [])


@pytest.mark.parametrize(
    ("cause", "victim"),
    [({"curves": {"app": LEAK}}, "app"), ({"processes": {"script": LEAK}}, "script-100")],
)
def test_evict_stops_the_cause_at_the_hard_threshold_and_nothing_else(cause, victim):
    host = host_with(settings="lastResort: evict", **cause)
    assert host.run(350, 1) == [victim]
    assert HARD - 20 < host.free < HARD
    assert host.requests[0].spec.type == "Hard"
    assert (host.run(400, 1), steered(host)) == ([victim], [])
    assert [relief.state for relief in host.harness.state.victims.reliefs] == ["Effective"]


@pytest.mark.parametrize(("setting", "victims"), [("steer", []), ("evict", ["app"])])
def test_node_without_candidates_is_covered(setting, victims):
    host = host_with({"app": LEAK}, f"lastResort: {setting}", {"web": {}})
    host.run(270, 1)
    assert (steered(host), host.run(350, 1)) == (["app"], victims)


def test_evict_spares_an_unlisted_workload_that_is_not_the_cause():
    host = host_with({"app": flat(2_000), "db": leak(6_000, 100, 60, 10)}, "lastResort: evict")
    assert host.run(350, 1) == ["web"]


def test_process_that_happens_to_grow_is_not_blamed_for_the_kernel():
    options = {"processes": {"cron": leak(50, 10, 60, 10)}, "outside": leak(500, 90, 60, 10)}
    host = host_with(settings="lastResort: evict", **options)
    assert (host.run(350, 1), steered(host)) == ([], [])


def test_several_leaking_processes_are_all_steered():
    host = host_with(processes=dict.fromkeys("abc", leak(50, 33, 60, 10)))
    host.run(350, 1)
    assert sorted(steered(host)) == ["a-100", "b-101", "c-102"]


@pytest.mark.parametrize(
    ("drift", "cause", "name"),
    [
        ({"outside": leak(500, 1_000, 0, 100 * HOUR)}, "curves", "x"),
        ({"outside": leak(500, 1_000, 0, 100 * HOUR)}, "processes", "x-100"),
        ({"curves": {"db": leak(6_000, 1_000, 0, 100 * HOUR)}}, "processes", "x-100"),
    ],
)
def test_long_drift_does_not_hide_a_new_leak(drift, cause, name):
    start = 180 * HOUR
    host = host_with(**drift, **{cause: {"x": leak(50, 100, start, 10)}})
    host.run(start)
    host.run(start + 50, 1)
    assert name in steered(host)


def test_leak_that_has_exhausted_the_host_costs_no_bystander():
    host = host_with(processes={"script": ramp(50, FREE - 20, 60, 300)})
    assert (host.run(900, 1), steered(host)) == ([], ["script-100"])


def test_cause_stays_steered_until_memory_recovers():
    curves = {"app": ramp(50, 1_800, 60, 100), "db": ramp(6_000, -3_000, 600, 1)}
    host = host_with(curves)
    assert (host.run(590, 1), steered(host)) == ([], ["app"])
    assert (host.run(620, 1), steered(host)) == ([], [])


def count_raises(host, until):
    states = [bool(steered(host)) for end in range(5, until, 5) if not host.run(end, 5)]
    return sum(now and not before for before, now in pairwise((False, *states)))


@pytest.mark.parametrize(("swing", "raises"), [(100, 1), (1_000, 2)])
def test_memory_that_hovers_near_the_level_does_not_change_the_score_again_and_again(swing, raises):
    cache = bump(flat(6_000), -swing, 200, 40, period=80)
    host = host_with({"app": ramp(50, 1_400, 60, 100), "db": cache})
    assert (count_raises(host, 1_800), steered(host)) == (raises, ["app"])


def test_cause_that_keeps_freeing_and_regaining_its_growth_is_released_only_once():
    def app(seconds):
        return 50 + 1_500 * (seconds % 100) / 100 + seconds / 2

    assert count_raises(host_with({"app": app}), 1_000) == 2


def test_score_is_restored_ten_minutes_after_memory_has_settled_just_above_the_level():
    host = host_with({"app": ramp(50, 1_400, 60, 100), "db": ramp(6_000, -100, 200, 1)})
    assert (host.run(790, 5), steered(host)) == ([], ["app"])
    assert (host.run(820, 5), steered(host)) == ([], [])


def test_cause_that_shrinks_while_a_threshold_is_met_remains_the_cause():
    rise, drop = ramp(50, 2_300, 60, 100), ramp(0, 1_500, 200, 10)
    host = host_with({"app": lambda seconds: rise(seconds) - drop(seconds)}, outside=drop)
    assert (host.run(400, 5), steered(host)) == ([], ["app"])


def test_new_cause_replaces_the_earlier_one():
    late = started(600, leak(0, 100, 600, 10))
    host = host_with({"app": ramp(50, 1_500, 60, 100)}, processes={"script": late})
    assert (host.run(590, 1), steered(host)) == ([], ["app"])
    assert (host.run(660, 1), steered(host)) == ([], ["script-100"])


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({}, None),
        ({"unit": "ssh.service"}, None),
        ({"pid": 1}, "PID 1"),
        ({"oom_score_adj": -1}, "negative"),
        ({"name": "sshd-session"}, "login"),
        ({"name": "beam.smp", "unit": "rabbitmq-server.service"}, "broker"),
        ({"unit": "evictd.service"}, "evictd"),
        ({"name": "qemu-system-x86", "unit": "incus.service"}, "guests"),
        ({"name": "virtqemud"}, "guests"),
        ({"unit": "backup.service"}, "lastResortExclude"),
        ({"name": "a-very-long-pro"}, "lastResortExclude"),
    ],
)
def test_exemptions(fields, reason):
    process = TrackedProcess(**{"name": "python3", "pid": 7, "uid": "u"} | fields)
    exemption = explain_exemption(process, ["backup.service", "a-very-long-program"])
    assert exemption is None if reason is None else reason in exemption


def test_growth_that_no_process_explains_does_not_end_the_steering():
    host = host_with({"app": ramp(50, 1_500, 60, 100)}, outside=leak(500, 100, 600, 10))
    assert (host.run(700, 1), steered(host)) == ([], ["app"])


def test_steering_ends_when_the_cause_frees_its_growth():
    def app(seconds):
        return 50 + 500 * min(1, seconds / 100) * (seconds < 200)

    host = host_with({"app": app}, free=2 * HARD - 100)
    assert (host.run(190, 1), steered(host)) == ([], ["app"])
    assert (host.run(205, 1), steered(host)) == ([], [])


def test_drifting_process_is_not_blamed_for_an_untracked_leak():
    options = {"processes": {"agent": leak(50, 300, 0, HOUR)}, "outside": leak(500, 100, HOUR, 10)}
    host = host_with(settings="lastResort: evict", **options)
    host.run(HOUR)
    assert (host.run(HOUR + 230, 1), steered(host)) == ([], [])


def test_leaking_service_is_found_again_after_each_restart():
    def instance(start):
        return lambda seconds: 10 * (seconds - start) if 0 < seconds - start <= 290 else None

    host = host_with(processes={f"leaky{n}": instance(300 * n) for n in range(4)})
    for number in range(4):
        assert host.run(300 * number + 280, 2) == []
        assert steered(host) == [f"leaky{number}-10{number}"]


def test_leaking_pool_is_evicted_one_process_at_a_time_and_costs_no_candidate():
    processes = dict.fromkeys("abcd", leak(10, 25, 60, 10))
    host = host_with(settings="lastResort: evict", processes=processes)
    for _ in processes:
        host.run(2_000, 2)
    assert sorted(host.victims) == ["a-100", "b-101", "c-102", "d-103"]


def test_remedy_does_not_suggest_the_setting_that_is_in_force():
    host = host_with(settings="lastResort: evict", processes={"script": LEAK})
    host.run(270, 1)
    assert "is evicted only as the cause" in host.harness.state.decision.shortfall.consumer


@pytest.mark.parametrize(("include_hard", "victims"), [(False, ["script-100"]), (True, [])])
def test_only_a_hold_on_hard_evictions_covers_a_host_process(include_hard, victims):
    host = host_with(settings="lastResort: evict", processes={"script": LEAK})
    hold = OperatorCommand(verb="Hold", include_hard=include_hard)
    host.harness.deliver(CommandUpdate(topic="wishes/one", command=hold))
    host.run(270, 1)
    assert (steered(host), host.run(350, 1)) == (victims, victims)


def test_node_without_candidates_is_known_to_be_configured_to_act():
    host = host_with(fields={"web": {}})
    host.run(10, 1)
    decision = host.harness.state.decision
    assert (decision.mode, decision.configured_mode) == ("observe", "act")
