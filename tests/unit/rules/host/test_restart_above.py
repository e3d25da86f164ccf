"""When a workload with `restartAbove` is restarted, on a host without pressure."""

import pytest
from tests.unit.workers.evictor.harnesses.default_host import MIB, bump, flat, leak, ramp
from tests.unit.workers.evictor.harnesses.restart_above_host import RestartAboveHost

from evictd.core.workload_rules.restart_level import MemoryUse
from evictd.rules.host.state.excess import Excess

FAST = leak(20, 25, 0, 1)
"""Reaches 320Mi after 12 s, and 400Mi after 15.2 s."""


def test_workload_that_stays_above_its_level_is_restarted_softly():
    host = RestartAboveHost(bump(flat(100), 250, 1_000, 100)).run(1_100)
    (spec,) = host.requests
    assert (spec.requester, spec.type) == ("evictd.io/restart-above", "Soft")
    assert spec.grace_period_seconds is None
    assert spec.reason.message == (
        "The workload is restarted: it uses 350Mi, above restartAbove (320Mi) for 30 s. "
    )
    assert host.lifetimes == [pytest.approx(1_031, abs=1)]
    assert host.downtimes == [0]
    assert not host.harness.state.evictions.failures, "the restart was taken for an external one"


@pytest.mark.parametrize("height", [230, 290])
def test_repeated_short_spikes_restart_nothing(height):
    spikes = bump(flat(100), height, 60, 25, period=60)
    assert not RestartAboveHost(lambda age: spikes(age) + age % 1).run(600).requests


def test_file_cache_does_not_count():
    assert not RestartAboveHost(flat(100)).run(100).requests


def test_swap_counts_toward_the_level_but_not_toward_the_limit():
    host = RestartAboveHost(
        leak(100, 1, 0, 1), memory={"swap_bytes": 310 * MIB}, stop_seconds=5
    ).run(37)
    assert [spec.type for spec in host.requests] == ["Soft"]
    assert host.lifetimes == [pytest.approx(36, abs=1)]


@pytest.mark.parametrize(("start", "rate"), [(0, 2), (0.3, 25), (0.7, 25), (0, 50), (64.5, 50)])
@pytest.mark.parametrize("stop_seconds", [0, 90])
def test_leak_is_stopped_before_its_limit(start, rate, stop_seconds):
    host = RestartAboveHost(leak(20, rate, start, 1), stop_seconds=stop_seconds).run(
        start + 500 / rate
    )
    assert host.requests[0].type == "Soft"
    assert 320 < host.peak < 400


def test_leak_in_chunks_that_ignores_sigterm_is_killed_before_its_limit():
    host = RestartAboveHost(lambda age: 25 * int(age), stop_seconds=10).run(20)
    terms = [(spec.type, spec.grace_period_seconds) for spec in host.requests]
    assert terms == [("Soft", None), ("Hard", 0)]
    assert host.peak < 400


def staircase(*usages, seconds=0.25):
    """Stay at 300Mi for 20 s, then take one step in each period of this length."""
    return lambda age: (300, *usages)[min(len(usages), max(0, int((age - 20) / seconds)))]


@pytest.mark.parametrize("is_held", [False, True])
@pytest.mark.parametrize("seconds", [0.25, 0.4, 1])
@pytest.mark.parametrize(
    "usages",
    [(330, 341), (330, 341, 348), (330, 338, 346, 354), (330, 390), (330, 390, 390.2, 390.4)],
)
def test_brief_rise_overrides_neither_a_hold_nor_the_grace_period(usages, seconds, is_held):
    host = RestartAboveHost(staircase(*usages, seconds=seconds), stop_seconds=60, protected=True)
    if is_held:
        host.harness.command("Hold", "shop/app")
    types = [spec.type for spec in host.run(60).requests]
    assert types == ([] if is_held else ["Soft"])


@pytest.mark.parametrize("interval", [0.1, 0.25, 1])
@pytest.mark.parametrize(
    "usages",
    [(330, 341), (330, 330, 330, 360, 395), (330, 390, 330, 390, 330, 390), (330, 331, 332, 390)],
)
def test_kill_is_not_imminent_without_growth_in_three_periods(usages, interval):
    excess = Excess()
    for index, usage in enumerate(usages):
        use = MemoryUse(usage=usage, level=320, headroom=400 - usage)
        excess = excess.with_sample(use, index * interval)
        assert not excess.is_kill_imminent(use)


@pytest.mark.parametrize("is_held", [False, True])
@pytest.mark.parametrize("phase", [0, 0.2, 0.5, 0.8])
@pytest.mark.parametrize(("rate", "chunk"), [(2, 1), (25, 5), (25, 25), (15, 30), (40, 1)])
@pytest.mark.parametrize("size", [20, 300])
def test_leak_that_ignores_sigterm_is_killed_in_time(size, rate, chunk, phase, is_held):
    def curve(age):
        return size + chunk * int(max(0, age - 15 - phase) * rate / chunk)

    host = RestartAboveHost(curve, stop_seconds=1_000)
    if is_held:
        host.harness.command("Hold", "shop/app")
    assert host.run(17 + (400 - size) / rate).requests[-1].type == "Hard"
    assert host.peak < 400


@pytest.mark.parametrize("rate", [100, 150, 190])
def test_very_fast_leak_under_a_large_limit_is_killed_in_time(rate):
    host = RestartAboveHost(
        leak(20, rate, 0, 1), stop_seconds=1_000, limits={"memory": 8_000 * MIB}
    )
    host.harness.command("Hold", "shop/app")
    assert [spec.type for spec in host.run(8_100 / rate).requests] == ["Hard"]
    assert host.peak < 8_000


def test_workload_that_can_swap_keeps_its_grace_period():
    host = RestartAboveHost(FAST, stop_seconds=10, swap=400).run(30)
    assert [spec.type for spec in host.requests] == ["Soft"]
    assert host.lifetimes == [pytest.approx(23, abs=1)]


@pytest.mark.parametrize("is_held", [False, True])
def test_leak_is_killed_just_before_it_has_filled_its_swap(is_held):
    host = RestartAboveHost(FAST, stop_seconds=1_000, swap=400)
    if is_held:
        host.harness.command("Hold", "shop/app")
    assert host.run(33).requests[-1].type == "Hard"
    assert 750 < host.peak < 800


def test_request_stays_soft_unless_hard_requesters_allows_otherwise():
    settings = "{mode: act, hardRequesters: [evictd.io/node-pressure]}"
    assert [
        spec.type for spec in RestartAboveHost(FAST, settings, stop_seconds=9).run(20).requests
    ] == ["Soft"]


@pytest.mark.parametrize("lacks_restart_policy", [False, True])
def test_recurring_leak_is_restarted_at_once_every_time(lacks_restart_policy):
    host = RestartAboveHost(FAST, lacks_restart_policy=lacks_restart_policy).run(200)
    assert host.downtimes[:10] == [0] * 10
    assert host.messages("EvictionLoop")


def test_container_backs_off_as_in_a_crash_loop():
    host = RestartAboveHost(leak(220, 25, 0, 1)).run(250)
    assert max(host.downtimes[:7]) < 10 < host.downtimes[7] < 20
    assert host.peak < 400


@pytest.mark.parametrize(
    ("settings", "runtime"),
    [
        ("", "systemd"),
        ("profile: kubelet", "docker"),
        ("evictionPressureTransitionPeriod: 1m", "docker"),
    ],
)
def test_back_off_delays_the_start_and_never_the_stop(settings, runtime):
    host = RestartAboveHost(leak(220, 25, 0, 1), f"mode: act\n{settings}", runtime=runtime).run(
        1_100
    )
    assert list(map(round, host.downtimes[:7])) == [10, 20, 40, 80, 160, 300, 300]
    assert host.peak < 400


def test_instance_that_ran_for_ten_minutes_is_restarted_without_back_off():
    assert RestartAboveHost(leak(20, 25, 600, 1)).run(3_200).downtimes == [0] * 5


@pytest.mark.parametrize(("limits", "raised"), [({}, "385Mi"), ({"memory": 400 * MIB}, "375Mi")])
def test_workload_that_needs_more_than_its_level_is_restarted_only_once(limits, raised):
    host = RestartAboveHost(flat(350), restart_above="320Mi", limits=limits).run(1_000)
    assert len(host.requests) == 1
    (message,) = host.messages("RestartAboveIgnored")
    assert message == (
        "shop/app is not restarted above 320Mi: it needs 350Mi even after a restart, "
        f"so this instance may use {raised}; raise the setting"
    )
    host.curve = ramp(350, 40, 1_000, 100)
    assert len(host.run(1_300).lifetimes) > 1


def test_leak_without_a_limit_is_restarted_every_time():
    host = RestartAboveHost(leak(20, 10, 0, 1), restart_above="300Mi", limits={}).run(230)
    assert len(host.lifetimes) == 3


def test_workload_that_evictd_cannot_start_is_only_stopped():
    host = RestartAboveHost(FAST, restore="never").run(100)
    assert (len(host.lifetimes), host.downtimes) == (1, [])
    assert host.requests[0].reason.message.startswith("The workload is stopped: it uses ")


def test_swarm_task_is_said_to_be_replaced():
    reason = RestartAboveHost(FAST, restore="never", kind="SwarmTask").run(100).requests[0].reason
    assert reason.message.startswith("The task is stopped, and Swarm replaces it: it uses ")


def test_setting_overrides_the_owners_protection():
    assert RestartAboveHost(FAST, protected=True).run(20).downtimes == [0]


@pytest.mark.parametrize(
    ("fields", "why"),
    [
        ({"limits": {}}, "it has no memory limit; set one, or use a size such as 500Mi"),
        ({"restart_above": "1Gi"}, "that is not below its memory limit; use a value such as 80%"),
        ({"critical": True}, "the workload is critical"),
        ({"protected": True, "managed_by": "evictd"}, "evictd never stops it: managed by evictd"),
        ({"protected": True, "protected_reason": "--rm"}, "evictd never stops it: --rm"),
        (
            {"protected": True, "annotations": {"evictd.io/protected": "sshd"}},
            "evictd never stops it: sshd",
        ),
        (
            {"memory": {"includes_cache": True}},
            "its usage includes file cache; let evictd read the host's cgroups",
        ),
    ],
)
def test_setting_without_effect_is_reported_once(fields, why):
    host = RestartAboveHost(FAST, **fields).run(100)
    (message,) = host.messages("RestartAboveIgnored")
    assert message.partition(": ")[2] == why
    assert not host.requests


def test_observe_mode_only_reports():
    host = RestartAboveHost(flat(350), "mode: observe").run(200)
    assert host.messages("WouldEvict") == [
        "Would restart shop/app: it uses 350Mi, above restartAbove (320Mi) for 30 s"
    ]
    assert not host.requests


def test_dry_run_is_requested_once_and_cleared_when_usage_has_fallen():
    host = RestartAboveHost(bump(flat(100), 250, 0, 100), "mode: dry-run").run(40)
    host.harness.answer("app", "Failed", "DryRun")
    assert [spec.dry_run for spec in host.run(100).requests] == [True]
    assert not host.run(140).harness.retained


@pytest.mark.parametrize(
    ("curve", "include_hard", "types"),
    [(flat(350), False, []), (FAST, False, ["Hard"]), (FAST, True, [])],
)
def test_hold_lasts_until_the_kernel_is_about_to_kill(curve, include_hard, types):
    host = RestartAboveHost(curve)
    host.harness.command("Hold", "shop/app", include_hard=include_hard)
    assert [spec.type for spec in host.run(20 if types else 100).requests] == types


@pytest.mark.parametrize("change", ["hold", "falls", "unset"])
def test_waiting_request_is_withdrawn(change):
    host = RestartAboveHost(flat(350), stop_seconds=1_000).run(40)
    if change == "hold":
        host.harness.command("Hold", "shop/app")
    elif change == "falls":
        host.curve = flat(100)
    else:
        host.fields["restart_above"] = ""
    assert [spec.intent for spec in host.run(75).requests] == ["Eviction", "Withdrawn"]


def test_request_survives_a_restart_of_the_evictor():
    host = RestartAboveHost(flat(350), stop_seconds=60).run(40)
    host.harness.restart()
    assert len(host.run(100).requests) == len(host.lifetimes) == 1


def test_failed_restart_is_retried_after_ten_minutes():
    host = RestartAboveHost(flat(350), stop_seconds=10_000).run(40)
    host.harness.answer("app", "Failed", "NoFurtherResponder")
    assert len(host.run(630).requests) == 1
    assert len(host.run(650).requests) == 2


@pytest.mark.parametrize(
    ("usage", "fields", "seconds"),
    [
        (350, {"restart_above": ""}, 10),
        (350, {"restart_above": "300Mi", "limits": {}}, 10),
        (100, {"limits": {"memory": 4_000 * MIB}}, 10),
        (100, {}, 10),
        (300, {}, 10),
        (330, {}, 0.35),
        (390, {}, 0.25),
    ],
)
def test_sampling_interval_shrinks_near_the_limit(usage, fields, seconds):
    assert RestartAboveHost(flat(usage), **fields).run(0.1).interval == seconds
