"""Which workload the default thresholds evict, among healthy ones that are larger or noisy."""

import math
from hashlib import sha256

import pytest
from tests.unit.workers.evictor.harnesses.default_host import (
    DAY,
    HARD,
    HOUR,
    MINUTE,
    DefaultHost,
    bump,
    flat,
    leak,
    ramp,
    started,
)

from evictd.workers.evictor.inputs import CommandUpdate
from evictd_schemas import OperatorCommand

DB = flat(6000)


def noisy(curve, amount, seed):
    return lambda seconds: (
        curve(seconds) + amount * sha256(f"{seed} {seconds}".encode()).digest()[0] / 255
    )


def daily(size, amount):
    return lambda seconds: size + amount * (1 - math.cos(2 * math.pi * seconds / DAY)) / 2


def stepped(curve, period):
    return lambda seconds: curve(seconds // period * period)


def sawtooth(size, amount, period):
    return lambda seconds: size + amount * (seconds % period) / period


@pytest.mark.parametrize("duration", [MINUTE, 4 * HOUR, 7 * DAY])
@pytest.mark.parametrize("steps", [None, 6])
@pytest.mark.parametrize("neighbor", ["noise", "garbage collection"])
def test_leak_is_found_whatever_its_speed_and_shape(duration, steps, neighbor):
    curve = leak(100, 1000, duration, duration)
    db = noisy(DB, 500, 1) if neighbor == "noise" else sawtooth(6000, 1200, duration / 7.3)
    free = HARD + (1500 if neighbor == "noise" else 2000)
    host = DefaultHost(
        free, {"db": db, "app": stepped(curve, duration / steps) if steps else curve}
    )
    assert host.run(3 * duration) == ["app"]


@pytest.mark.parametrize("db", [daily(6000, 2000), bump(DB, 2000, 2 * HOUR, 2 * HOUR, DAY)])
def test_daily_peak_that_is_larger_than_the_leak_is_not_blamed(db):
    host = DefaultHost(HARD + 2700, {"db": db, "app": leak(100, 300, 0, DAY)})
    assert host.run(4 * DAY, step=20 * MINUTE) == ["app"]


def test_rise_that_fits_does_not_outweigh_a_larger_leak():
    curves = {"db": DB, "app": leak(100, 1000, 0, HOUR), "proxy": ramp(100, 600, 2 * HOUR, 1)}
    assert DefaultHost(HARD + 2500, curves).run(3 * HOUR) == ["app"]


@pytest.mark.parametrize("ago", [4 * HOUR, 3 * DAY])
def test_larger_growth_that_has_ended_is_not_blamed_for_a_new_leak(ago):
    start = 2 * HOUR + ago
    curves = {"db": ramp(3000, 3000, HOUR, HOUR), "app": leak(100, 800, start, MINUTE)}
    host = DefaultHost(HARD + 3800, curves)
    assert host.run(start - 1, step=(start - 1) / 300 + 1e-6) == []
    assert host.run(start + 2 * MINUTE, step=5) == ["app"]


@pytest.mark.parametrize(
    ("spike_start", "spike_seconds", "leak_start"),
    [(0, 10 * MINUTE, HOUR), (HOUR, 20 * MINUTE, 4 * HOUR), (DAY, 3 * HOUR, 10 * DAY)],
)
def test_single_earlier_spike_does_not_hide_a_leak(spike_start, spike_seconds, leak_start):
    app = bump(leak(100, 1000, leak_start, leak_start), 3000, spike_start, spike_seconds)
    db = bump(DB, -3000, 0, spike_start + spike_seconds)
    host = DefaultHost(HARD + 1000 + 3000 * bool(spike_start), {"db": db, "app": app})
    assert host.run(2.1 * leak_start) == ["app"]
    assert host.harness.state.decision.shortfall.rule == "Cause"


@pytest.mark.parametrize("seed", range(5))
def test_leak_that_was_running_before_evictd_is_found(seed):
    curves = {"db": noisy(DB, 30, seed), "app": leak(2000, 80, 0, 5 * MINUTE)}
    assert DefaultHost(HARD + 100, curves).run(20 * MINUTE, step=10) == ["app"]


@pytest.mark.parametrize(
    "curve",
    [
        flat(2100),
        ramp(10, 2100, HOUR, 30),
        lambda seconds: 2010 - 2000 * math.exp((HOUR - seconds) / 30),
    ],
)
def test_new_workload_that_is_too_large_is_the_victim(curve):
    host = DefaultHost(HARD + 2000, {"db": DB, "new": started(HOUR, lambda s: curve(max(s, HOUR)))})
    assert host.run(HOUR - 60, step=60) == []
    assert host.run(HOUR + 400, step=5) == ["new"]


def test_new_workload_that_fits_is_not_blamed_for_a_smaller_leak():
    curves = {"new": started(50, flat(3000)), "app": leak(100, 500, 0, 60)}
    assert DefaultHost(HARD + 3500, curves).run(70, step=1) == ["app"]


def test_redeployed_workload_may_return_to_its_usual_size():
    host = DefaultHost(HARD + 1000, {"db": DB, "app": leak(100, 1000, 0, 10 * HOUR)})
    host.run(9.5 * HOUR)
    host.redeploy("db", ramp(100, 5900, 9.5 * HOUR, 40 * MINUTE))
    assert host.run(11 * HOUR, step=60) == ["app"]


def test_recurring_leak_is_found_in_every_instance():
    host = DefaultHost(HARD + 1000, {"db": DB, "app": leak(100, 1000, 0, 100)})
    for count in range(1, 5):
        assert host.run(10 * HOUR, step=5) == ["app"] * count
        host.run(host.harness.seconds + 70, step=10)
        host.redeploy("app", leak(100, 1000, host.harness.seconds, 100))


def test_history_survives_a_restart_of_the_evictor():
    curves = {"db": bump(DB, 600, HOUR, 600, HOUR), "app": leak(100, 1000, 0, 5 * HOUR)}
    host = DefaultHost(HARD + 1500, curves)
    assert host.run(4.9 * HOUR, step=120) == []
    host.restart_evictor()
    assert host.run(6 * HOUR, step=120) == ["app"]


def test_several_causes_are_evicted_in_turn_and_by_priority():
    curves = {"db": DB, "api": leak(100, 10, 0, 1), "job": leak(100, 7, 0, 1)}
    host = DefaultHost(HARD + 1000, curves, {"job": {"priority": -1}})
    assert host.run(200, step=1) == ["job"]
    assert host.run(200, step=1) == ["job", "api"]


def test_growth_of_a_group_is_added_up():
    members = {f"worker-{index}": leak(100, 300, 0, HOUR) for index in range(4)}
    fields = {name: {"group": "workers"} for name in members}
    host = DefaultHost(HARD + 1600, {"db": leak(6000, 400, 0, HOUR), **members}, fields)
    assert host.run(1.2 * HOUR)[0] in members


def test_held_cause_costs_no_bystander_and_is_evicted_at_the_hard_threshold():
    settings = (
        "evictionSoft: {memory.available: 2Gi}\nevictionSoftGracePeriod: {memory.available: 5s}"
    )
    curves = {"batch": DB, "app": leak(100, 20, 0, 1)}
    host = DefaultHost(2500, curves, {"batch": {"priority": -1}, "app": {"priority": -1}}, settings)
    hold = OperatorCommand(verb="Hold", target="shop/app")
    host.harness.deliver(
        CommandUpdate(topic="evictd/v1/edge/wishes/acme.io/ann/hold", command=hold)
    )
    assert host.run(60, step=1) == []
    assert host.harness.state.decision.shortfall.rule == "HeldCause"
    assert host.run(120, step=1) == ["app"]
    assert host.requests[0].spec.type == "Hard"


def test_request_names_the_cause_and_its_figures():
    host = DefaultHost(HARD + 700, {"db": DB, "ml": ramp(84, 706, 10, 40)})
    assert host.run(60, step=1) == ["ml"]
    reason = host.requests[0].spec.reason
    assert "Cause: shop/ml grew from 84Mi to 790Mi in 40 s." in reason.message
    assert reason.annotations["cause"] == "shop/ml"


@pytest.mark.parametrize("protected", [True, False])
def test_inferred_dependent_neither_shields_the_cause_nor_stops_with_it(protected):
    names = ("shop/app", "shop/db")
    proxy = {"depends_on": names, "inferred_dependencies": names, "protected": protected}
    curves = {"db": DB, "proxy": flat(50), "app": leak(100, 10, 0, 1)}
    host = DefaultHost(HARD + 500, curves, {"proxy": proxy})
    host.run(100, step=1)
    assert host.run(100, step=1) == ["app"]


def test_inferred_dependent_still_shields_a_bystander():
    proxy = {"depends_on": ("shop/db",), "inferred_dependencies": ("shop/db",), "protected": True}
    curves = {"db": DB, "web": flat(900), "proxy": flat(50)}
    host = DefaultHost(HARD + 500, curves, {"proxy": proxy}, outside=ramp(0, 600, 20, 1))
    assert host.run(40, step=1) == ["web"]


@pytest.mark.parametrize(("protected", "victims"), [(False, ["proxy", "app"]), (True, [])])
def test_explicit_dependent_stops_with_the_cause_or_exempts_it(protected, victims):
    proxy = {"depends_on": ("shop/app",), "protected": protected}
    curves = {"db": DB, "proxy": flat(50), "app": leak(100, 10, 0, 1)}
    host = DefaultHost(HARD + 500, curves, {"proxy": proxy})
    host.run(70, step=1)
    assert host.run(70, step=1) == victims


@pytest.mark.parametrize(("pause", "victim"), [(15 * MINUTE, "db"), (3 * HOUR, "app")])
def test_larger_warm_up_outweighs_a_leak_until_it_has_settled(pause, victim):
    end = 5000 + pause
    curves = {"db": ramp(1500, 5000, 0, 5000), "app": leak(2200, 900, 3000, end - 3000)}
    assert DefaultHost(HARD + 5900, curves).run(2 * end, step=60) == [victim]


def test_start_up_spike_does_not_hide_a_leak_that_follows_at_once():
    app = bump(leak(400, 2, 700, 1), 6000, 0, 600)
    curves = {"app": app, "db": ramp(3000, 3400, 660, 1)}
    assert DefaultHost(HARD + 1400, curves).run(HOUR, step=20) == ["app"]


def test_leak_in_irregular_steps_goes_before_a_slight_drift():
    steps = ((1000, 1800), (1500, 1600), (2000, 1400), (9000, 600))
    curves = {
        "app": lambda seconds: 1400 + sum(size for start, size in steps if seconds > start),
        "db": leak(8000, 0.2, 9500, 1),
    }
    assert DefaultHost(HARD + 5580, curves).run(4 * HOUR, step=60) == ["app"]


def test_large_workload_that_started_recently_does_not_outweigh_a_small_leak():
    curves = {"db": started(100, flat(9000)), "app": leak(100, 300, 200, 300)}
    assert DefaultHost(HARD + 9300, curves).run(HOUR, step=10) == ["app"]


def test_warm_up_of_a_protected_workload_is_not_named_as_the_cause_of_a_full_host():
    curves = {"db": started(100, flat(9000)), "app": started(400, flat(500))}
    outside = ramp(0, 60, 800, 1)
    host = DefaultHost(HARD + 9550, curves, {"db": {"protected": True}}, outside=outside)
    assert host.run(900, step=10) == ["app"]
    assert host.requests[0].spec.reason.annotations["cause"] == "shop/app"


def test_leak_that_slows_down_is_still_the_cause():
    def app(seconds):
        return 100 + 30 * min(seconds, 100) + 2 * max(0, seconds - 100)

    host = DefaultHost(
        HARD + 3300, {"db": DB, "batch": flat(200), "app": app}, {"batch": {"priority": -1}}
    )
    assert host.run(400, step=2) == ["app"]


@pytest.mark.parametrize("drifting", ["db", "host"])
def test_weeks_of_exempt_drift_do_not_hide_a_smaller_but_faster_leak(drifting):
    drift, start = leak(0, 3000, 0, 10 * DAY), 10 * DAY
    curves = {
        "db": lambda seconds: 3000 + drift(seconds) * (drifting == "db"),
        "search": flat(3000),
        "app": leak(100, 1000, start, HOUR),
    }
    outside = drift if drifting == "host" else flat(0)
    host = DefaultHost(HARD + 4000, curves, {"db": {"protected": True}}, outside=outside)
    assert host.run(start, step=HOUR) == []
    assert host.run(start + 1.2 * HOUR, step=60) == ["app"]
