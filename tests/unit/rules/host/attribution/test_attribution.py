"""Incidents that are easy to blame on the wrong workload, and invariants of the attribution."""

from array import array

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from tests.unit.workers.evictor.harnesses.default_host import (
    DAY,
    HARD,
    HOUR,
    MIB,
    MINUTE,
    DefaultHost,
    StallingHost,
    bump,
    flat,
    leak,
    ramp,
    started,
)

from evictd.core.usage.history import Series, UsageHistory
from evictd.core.workloads.pods import COMPOSE_SERVICE_LABEL
from evictd.rules.host.attribution.growth import Measurement

MEMORY = "memory.available"
PROTECTED = {"protected": True}


def priorities(**values):
    return {name: {"priority": value} for name, value in values.items()}


def run_fast_from(host, start, seconds=10 * MINUTE, slow_step=HOUR, step=5):
    """Sample sparsely up to `start` without any eviction, and return the victims after it."""
    assert host.run(start - slow_step, step=slow_step) == []
    assert host.run(start, step=max(1, start - host.harness.seconds)) == []
    return host.run(start + seconds, step=step)


def rule_of(host):
    return host.harness.state.decision.shortfall.rule


@pytest.mark.parametrize(("db", "job"), [(1000, -1000), (0, 0)])
def test_old_drift_does_not_hide_a_new_leak(db, job):
    curves = {"db": ramp(2000, 2000, 0, 10 * DAY), "job": leak(100, 15, 10 * DAY, 1)}
    host = DefaultHost(HARD + 2800, curves, priorities(db=db, job=job))
    assert run_fast_from(host, 10 * DAY) == ["job"]


def test_old_drift_of_a_lower_priority_does_not_share_the_blame():
    curves = {"queue": ramp(280, 520, 0, 6 * DAY), "api": leak(250, 15, 6 * DAY, 1)}
    host = DefaultHost(HARD + 1420, curves, priorities(api=100))
    assert run_fast_from(host, 6 * DAY) == ["api"]


def test_brief_rise_does_not_outweigh_a_large_slow_leak():
    curves = {"db": leak(2000, 400, 0, DAY), "job": ramp(100, 350, 10 * DAY, MINUTE)}
    host = DefaultHost(HARD + 4300, curves, priorities(job=-100))
    assert run_fast_from(host, 10 * DAY) == ["db"]


@pytest.mark.parametrize("pause", [HOUR, 10 * HOUR, 30 * HOUR])
@pytest.mark.parametrize("daily_peak", [0, 250])
def test_leak_between_two_steps_outweighs_a_neighbors_noise(pause, daily_peak):
    now = 5 * DAY + 20 * HOUR
    web = bump(bump(flat(250), 900, now - pause - 12 * HOUR, 9 * DAY), 900, now - pause, 9 * DAY)
    mail = bump(ramp(240, 320, now, 5 * MINUTE), daily_peak, 2 * HOUR, 4 * HOUR, DAY)
    host = DefaultHost(HARD + 2100, {"web": web, "mail": mail})
    assert run_fast_from(host, now, step=30) == ["web"]


@pytest.mark.parametrize("leaked", [1500, 2000])
def test_rare_peaks_hide_no_part_of_a_leak(leaked):
    search = leak(700, leaked, 78 * HOUR, 30 * HOUR)
    search = bump(bump(search, 1800, 13 * HOUR, 30 * MINUTE), 1800, 50 * HOUR, 30 * MINUTE)
    outside = ramp(0, 2000 - leaked, 51 * HOUR, 1)
    curves = {"search": search, "batch": flat(900)}
    host = DefaultHost(HARD + 2000, curves, priorities(batch=-100), outside=outside)
    assert host.run(110 * HOUR, step=30 * MINUTE) == ["search"]


def nightly(shape, duration, skipped=()):
    """Return the curve of a job that runs every night, except those with a number in `skipped`."""

    def usage(seconds):
        night, age = divmod(seconds - 23 * HOUR, DAY)
        return shape(age) if night >= 0 and age < duration and night not in skipped else None

    return usage


def run_nights(host, nights, duration):
    """Sample each night's job from its start to its end, and return the victims."""
    for night in range(nights):
        start = night * DAY + 23 * HOUR
        if run_fast_from(host, start - 1, duration + 60, slow_step=3 * HOUR, step=duration / 6):
            break
    return host.victims


@pytest.mark.parametrize("skipped", [(), (2, 3)], ids=["daily", "after a weekend"])
@pytest.mark.parametrize("duration", [2 * MINUTE, 30 * MINUTE, 90 * MINUTE])
@pytest.mark.parametrize("rise", [0.1, 0.8], ids=["levels off", "grows until it exits"])
def test_job_that_always_fitted_is_not_blamed_for_a_leak(skipped, duration, rise):
    job = nightly(ramp(1, 2000, 0, duration * rise), duration, skipped)
    curves = {"web": ramp(300, 900, 4 * DAY + 2 * HOUR, 20 * HOUR), "job": job}
    assert run_nights(DefaultHost(HARD + 2800, curves), 5, duration) == ["web"]


@pytest.mark.parametrize("night", [1, 2, 4])
def test_without_a_cause_the_workload_furthest_above_its_median_is_evicted(night):
    curves = {
        "backup": bump(flat(275), 900, 23 * HOUR, HOUR, DAY),
        "media": ramp(2000, 120, night * DAY + 6 * HOUR, 1),
    }
    host = DefaultHost(HARD + 1000, curves)
    assert run_nights(host, night + 1, HOUR) == ["backup"]
    assert "shop/backup grew from 275Mi to 1.1Gi" in host.requests[0].spec.reason.message


@pytest.mark.parametrize(("age", "victim"), [(5 * HOUR, "new"), (2 * DAY, "db")])
def test_without_a_cause_a_newcomer_goes_before_a_larger_workload(age, victim):
    curves = {"db": flat(6000), "new": started(HOUR, flat(1000))}
    host = DefaultHost(HARD + 1050, curves, outside=ramp(0, 100, HOUR + age, 1))
    assert run_fast_from(host, HOUR + age) == [victim]
    assert rule_of(host) == "Full"


@pytest.mark.parametrize("bursts", [(1200, 1800), (2000, 1000), (1000, 1000, 1000)])
@pytest.mark.parametrize("gap", [20, 4 * MINUTE])
def test_bursts_outside_the_workloads_stop_no_equal_priority(bursts, gap):
    def outside(seconds):
        return sum(size for index, size in enumerate(bursts) if seconds > HOUR + index * gap)

    host = DefaultHost(HARD + 2950, {"wiki": flat(700), "media": flat(1500)}, outside=outside)
    assert run_fast_from(host, HOUR, 20 * MINUTE, MINUTE, step=10) == []
    assert rule_of(host) == "ExemptCause"


@pytest.mark.parametrize("step", [0.5, 10])
def test_single_step_outside_the_workloads_is_a_full_host_however_it_is_sampled(step):
    host = DefaultHost(HARD + 2950, {"media": flat(1500)}, outside=ramp(0, 3000, HOUR, 2))
    assert run_fast_from(host, HOUR, 30, MINUTE, step) == ["media"]


def test_step_outside_the_workloads_that_fitted_does_not_excuse_a_later_leak_there():
    outside = bump(leak(0, 10, 2 * HOUR, 1), 3000, HOUR, DAY)
    host = DefaultHost(HARD + 3500, {"media": flat(1500)}, outside=outside)
    assert run_fast_from(host, 2 * HOUR, 70, 10 * MINUTE) == []


def build_host_with_a_jump(last_resort, kind="unlisted", gain=280):
    """`import` takes 6,000Mi in 15 s, which just fits. A minute later, `web` gains a little."""
    jump = {"import": ramp(100, 6000, HOUR, 15)}
    curves = {"web": ramp(300, gain, HOUR + 65, 10)} | ({} if kind == "process" else jump)
    fields = {
        "web": {"labelled": True, "priority": 100},
        "import": {"labelled": kind == "listed", "protected": kind == "protected"},
    }
    text = f"candidates: labelled\nlastResort: {last_resort}"
    processes = jump if kind == "process" else None
    return DefaultHost(HARD + 5990 + gain, curves, fields, text, processes=processes)


@pytest.mark.parametrize("kind", ["listed", "unlisted", "process"])
def test_settled_jump_outweighs_a_small_gain_whether_or_not_it_is_listed(kind):
    (victim,) = run_fast_from(build_host_with_a_jump("evict", kind), HOUR, 90, MINUTE)
    assert victim.startswith("import")


def test_settled_jump_of_an_unlisted_workload_is_steered():
    host = build_host_with_a_jump("steer")
    assert run_fast_from(host, HOUR, 90, MINUTE) == []
    assert [cause.pod.name for cause in host.harness.state.steering.steered] == ["import"]


def test_leak_with_a_quarter_of_an_unlisted_jumps_weight_is_evicted():
    host = build_host_with_a_jump("steer", gain=400)
    assert run_fast_from(host, HOUR, 90, MINUTE) == ["web"]


def test_settled_jump_costs_no_bystander_once_a_later_leak_is_stopped():
    """The writer's files stay in a tmpfs, so the breach outlasts it."""
    curves = {
        "import": ramp(100, 2000, HOUR, 15),
        "writer": ramp(10, 1000, 2 * HOUR, MINUTE),
        "batch": flat(1000),
    }
    fields = {"writer": {"labelled": True}, "batch": {"labelled": True, "priority": -1}}
    files = ramp(0, 1010, 2 * HOUR + MINUTE, 1)
    host = DefaultHost(HARD + 2990, curves, fields, "candidates: labelled", files)
    assert run_fast_from(host, 2 * HOUR, MINUTE, MINUTE) == ["writer"]
    assert host.run(2 * HOUR + 4 * MINUTE, step=5) == ["writer"]
    assert rule_of(host) == "Settled"


def test_settled_jump_of_a_protected_workload_shields_no_leak():
    host = build_host_with_a_jump("evict", "protected")
    assert run_fast_from(host, HOUR, 90, MINUTE) == ["web"]
    assert rule_of(host) == "Cause"


@pytest.mark.parametrize("duration", [MINUTE, 10 * MINUTE])
def test_priority_decides_when_everything_grows_together(duration):
    sizes = {"search": 2600, "db": 1500, "api": 1200, "batch": 900, "wiki": 1100}
    curves = {name: started(20, ramp(1, size, 20, duration)) for name, size in sizes.items()}
    fields = priorities(search=100, api=100, batch=-100) | {"db": PROTECTED}
    host = DefaultHost(HARD + sum(sizes.values()) - 30, curves, fields)
    assert host.run(40 + duration, step=duration / 12) == ["batch"]


def test_workload_that_used_nothing_at_first_is_the_cause_of_its_jump():
    curves = {"app": ramp(0, 1000, MINUTE, 1), "batch": flat(200)}
    host = DefaultHost(HARD + 900, curves, priorities(batch=-1))
    assert host.run(2 * MINUTE, step=10) == ["app"]


def test_replicas_that_leak_together_are_the_cause():
    curves = {f"web-{number}": leak(100, 300, HOUR, HOUR) for number in range(4)}
    fields = {name: {"labels": {COMPOSE_SERVICE_LABEL: "web"}} for name in curves}
    host = DefaultHost(HARD + 1200, {**curves, "batch": flat(200)}, fields | priorities(batch=-1))
    assert host.run(3 * HOUR)[0] in curves


def test_leak_slower_than_the_baseline_costs_no_workload_that_covers_only_its_last_days():
    curves = {"web": leak(100, 400, 4 * DAY, DAY), "batch": flat(1800)}
    host = DefaultHost(HARD + 4000, curves, priorities(batch=-1))
    assert host.run(15 * DAY, step=2 * HOUR) == ["web"]


def test_new_workload_that_makes_the_host_stall_is_the_cause():
    curves = {"llm": started(HOUR, ramp(10, 4000, HOUR, 6)), "batch": flat(500)}
    host = StallingHost(
        HARD + 1000, curves, fields=priorities(batch=-1), swap=8192, stall_start=HOUR + 90
    )
    assert run_fast_from(host, HOUR, 3 * MINUTE, MINUTE, step=2) == ["llm"]


def test_leak_that_was_killed_at_its_own_limit_is_found_again():
    fields = {"app": {"limits": {"memory": 1100 * MIB}}} | priorities(batch=-1)
    curves = {"app": leak(100, 1000, 0, 10 * MINUTE), "batch": flat(300)}
    host = DefaultHost(HARD + 1050, curves, fields, outside=ramp(0, 200, 55 * MINUTE, 1))
    for start in range(10 * MINUTE, HOUR, 10 * MINUTE):
        assert host.run(start, step=20) == []
        host.redeploy("app", leak(100, 1000, start, 10 * MINUTE))
    assert host.run(HOUR, step=20) == ["app"]


@pytest.mark.parametrize("limit", [None, 1100])
@pytest.mark.parametrize("exit_samples", [(), (0,), (400, 1, 1)])
def test_leak_is_found_again_if_samples_fell_within_its_exit(limit, exit_samples):
    """It is killed at its own limit or the host's, and the engine lists it a while longer."""
    fields = {"app": {"limits": {"memory": limit * MIB} if limit else {}}}
    curves = {"app": started(1, leak(20, 40, 1, 1)), "batch": flat(300)}
    host = DefaultHost(HARD + (5000 if limit else 900), curves, fields, "candidates: labelled")
    host.run(27, step=1)
    for usage in exit_samples:
        host.curves["app"] = flat(usage)
        host.run(host.harness.seconds + 1, step=1)
    del host.curves["app"]
    host.run(400, step=10)
    host.redeploy("app", leak(20, 40, host.harness.seconds, 1))
    host.run(host.harness.seconds + 20, step=1)
    assert host.harness.state.usage.growth[MEMORY].growth_of("shop/app").amount > 500 * MIB


@pytest.mark.parametrize("merged", [0, 1, 2])
def test_peak_of_an_evicted_instance_does_not_settle_the_next_leak(merged):
    """As the history ages, the last sample of one instance can merge with the next one's first."""
    times = [hour * HOUR for hour in range(22)]
    usage = [100, 4000, *range(200, 4200, 200)]
    for _ in range(merged):
        del times[1], usage[2]
    series = Series(uid="app", usage=array("f", usage), since_seconds=HOUR + 0.0005, initial=100)
    history = UsageHistory(times=tuple(times), series={"shop/app": series})
    growth = Measurement(history=history).growth_of("shop/app")
    assert growth.unsettled > 2000


LEVELS = st.lists(st.integers(1, 1200), min_size=4, max_size=4)
CURVES = st.fixed_dictionaries(dict.fromkeys(("a", "b", "c"), LEVELS))


def run_levels(levels, fields, settings_text=""):
    """Follow four levels for an hour each, and end with a met threshold."""
    curves = {name: lambda s, own=own: own[min(3, int(s // HOUR))] for name, own in levels.items()}
    rise = sum(own[-1] - own[0] for own in levels.values())
    host = DefaultHost(4000, curves, fields, settings_text, ramp(0, 3600 - rise, 3.4 * HOUR, 1))
    host.run(3.4 * HOUR + 1, step=HOUR / 2)
    return host.harness.state


@settings(max_examples=20)
@given(CURVES, st.sets(st.sampled_from("abc")))
def test_protection_does_not_change_the_measured_growth(levels, protected):
    states = [run_levels(levels, dict.fromkeys(names, PROTECTED)) for names in ((), protected)]
    first, second = (
        [s.usage.growth[MEMORY].growth_of(f"shop/{n}") for n in levels] for s in states
    )
    assert first == second


@settings(max_examples=20)
@given(CURVES)
def test_last_resort_does_not_change_the_causes(levels):
    fields, text = {"a": {"labelled": True}}, "candidates: labelled\nlastResort: "
    none, steer = (run_levels(levels, fields, text + setting) for setting in ("none", "steer"))
    assert none.decision.shortfall is not None
    assert none.decision.shortfall == steer.decision.shortfall


@settings(max_examples=15)
@given(st.integers(MINUTE, 20 * HOUR), st.integers(300, 3000), st.sampled_from([0, 200]))
def test_peak_that_recurred_without_pressure_is_no_growth(duration, amount, idle):
    job = bump(flat(idle), amount, 23 * HOUR, duration, DAY)
    host = DefaultHost(8000, {"job": lambda seconds: job(seconds) or None})
    for night in range(4):
        host.run(night * DAY + 23 * HOUR, step=night * DAY + 23 * HOUR - host.harness.seconds)
        assert night < 2 or host.harness.state.usage.growth[MEMORY].growth_of("shop/job") is None
        host.run(host.harness.seconds + duration + 1, step=(duration + 1) / 2)
