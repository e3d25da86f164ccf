"""Warnings of leaks, long before a threshold is met."""

import re
from datetime import datetime

import pytest
from tests.unit.workers.evictor.harnesses.default_host import (
    DAY,
    HARD,
    HOUR,
    MIB,
    MINUTE,
    DefaultHost,
    bump,
    flat,
    leak,
    ramp,
)
from tests.unit.workers.evictor.harnesses.evictor import START


def warnings_of(host):
    return [(seconds, data) for seconds, data in host.events if data["reason"] == "LeakSuspected"]


@pytest.mark.parametrize("duration", [3 * HOUR, 12 * HOUR, 7 * DAY])
@pytest.mark.parametrize("steps", [1000, 20])
def test_leak_is_reported_once_with_its_expected_time(duration, steps):
    curve, period = leak(100, 4000, 0, duration), duration / steps
    host = DefaultHost(
        HARD + 4000, {"db": flat(6000), "app": lambda s: curve(s // period * period)}
    )
    assert host.run(0.75 * duration) == []
    host.restart_evictor()
    assert host.run(0.97 * duration) == []
    ((seconds, data),) = warnings_of(host)
    assert duration / 4 <= duration - seconds <= 2.5 * DAY
    expected = (datetime.fromisoformat(data["expectedTime"]) - START).total_seconds()
    assert expected == pytest.approx(duration, rel=0.1)
    assert data["message"].startswith("shop/app grew from ")
    assert [item.pod.name for item in host.harness.state.decision.leaks] == ["app"]


def test_dips_in_a_leak_do_not_repeat_its_warning():
    curve = leak(100, 4000, 0, 20 * HOUR)
    host = DefaultHost(HARD + 4000, {"app": lambda s: 100 if s % HOUR > 3000 else curve(s)})
    assert host.run(18.5 * HOUR, step=5 * MINUTE) == []
    assert len(warnings_of(host)) == 1


@pytest.mark.parametrize(("size", "pattern"), [(900, r"\d\d0Mi"), (40_000, r"\d\dGi")])
def test_suggested_restart_level_is_a_round_size(size, pattern):
    host = DefaultHost(HARD + size, {"app": leak(100, size, 0, 20 * HOUR)})
    host.run(18 * HOUR, step=5 * MINUTE)
    ((_, data),) = warnings_of(host)
    assert re.fullmatch(pattern, data["message"].rpartition("set restartAbove: ")[2])


def test_leak_toward_the_workloads_own_limit_is_reported():
    fields = {"app": {"limits": {"memory": 1024 * MIB}, "protected": True}}
    host = DefaultHost(8000, {"app": leak(100, 900, 3 * DAY, DAY)}, fields)
    host.run(3 * DAY, step=HOUR)
    assert host.run(4 * DAY, step=5 * MINUTE) == []
    ((_, data),) = warnings_of(host)
    assert data["message"].startswith("shop/app grew from 100Mi to ")
    assert data["message"].endswith(
        "will reach its limit of 1Gi in about 12 h; to restart it in time, set restartAbove: 80%"
    )


@pytest.mark.parametrize(
    "curve",
    [
        ramp(100, 3500, HOUR, 10 * MINUTE),
        ramp(100, 1500, HOUR, 6 * HOUR),
        bump(flat(100), 3500, HOUR, 4 * HOUR, DAY),
        leak(100, 4000, 0, 30 * DAY),
    ],
)
def test_warm_up_cycle_or_distant_exhaustion_is_not_reported(curve):
    host = DefaultHost(HARD + 4000, {"app": curve})
    host.run(2 * HOUR, step=MINUTE)
    host.run(3 * DAY, step=15 * MINUTE)
    assert warnings_of(host) == []


@pytest.mark.parametrize("duration", [14 * HOUR, 2 * DAY, 7 * DAY])
@pytest.mark.parametrize("steps", [4, 6, 10])
@pytest.mark.parametrize("start", [0, 4 * DAY])
def test_leak_in_a_few_steps_is_reported_before_its_last_one(duration, steps, start):
    curve, period = leak(100, 4000, 0, duration), duration / steps
    host = DefaultHost(HARD + 3900, {"app": lambda s: curve((s - start) // period * period)})
    host.run(start, step=4 * HOUR)
    assert host.run(start + duration * 0.92, step=duration / 100) == []
    assert len(warnings_of(host)) == 1


@pytest.mark.parametrize("ending", ["plateau", "restart"])
def test_warning_ends_with_the_growth_or_the_instance(ending):
    host = DefaultHost(HARD + 4000, {"app": ramp(100, 3000, 0, 6 * HOUR)})
    host.run(6 * HOUR)
    assert host.harness.state.decision.leaks
    if ending == "restart":
        host.redeploy("app", flat(100))
    host.run(13 * HOUR if ending == "plateau" else 6.1 * HOUR, step=5 * MINUTE)
    assert host.harness.state.decision.leaks == ()
    assert len(warnings_of(host)) == 1


def test_slight_drift_is_not_reported_when_another_leak_has_used_up_the_headroom():
    host = DefaultHost(HARD + 3000, {"db": leak(6000, 250, 0, DAY), "app": leak(100, 2750, 0, DAY)})
    assert host.run(1.01 * DAY) == ["app"]
    assert [data["pod"]["name"] for _, data in warnings_of(host)] == ["app"]


@pytest.mark.parametrize("leaker", ["app", "host process"])
def test_lesser_growth_is_not_blamed_for_the_headroom_that_a_leak_took(leaker):
    curves = {"db": leak(2000, 600, 0, DAY), "app": leak(100, 3000, 0, DAY)}
    outside = flat(0) if leaker == "app" else curves.pop("app")
    host = DefaultHost(HARD + 3600, curves, outside=outside)
    assert host.run(0.98 * DAY) == []
    assert [data["pod"]["name"] for _, data in warnings_of(host)] == ["app"] * (leaker == "app")


@pytest.mark.parametrize("name", ["script", "dockerd"])
@pytest.mark.parametrize("steps", [1000, 6])
def test_leaking_host_process_is_reported_until_it_ends(name, steps):
    curve, period = leak(100, 4000, 0, DAY), DAY / steps
    processes = {
        name: lambda s: curve(s // period * period) if s < 0.9 * DAY else None,
        "java": flat(5000),
    }
    host = DefaultHost(HARD + 3900, {"db": leak(2000, 200, 0, DAY)}, processes=processes)
    assert host.run(0.7 * DAY, step=10 * MINUTE) == []
    host.restart_evictor()
    assert host.run(0.88 * DAY, step=10 * MINUTE) == []
    assert [item.pod.name for item in host.harness.state.decision.leaks] == [f"{name}-100"]
    host.run(DAY, step=10 * MINUTE)
    assert host.harness.state.decision.leaks == ()
    ((_, data),) = warnings_of(host)
    assert data["message"].startswith(f"host/{name}-100 grew from ")


@pytest.mark.parametrize("days", [28, pytest.param(90, marks=pytest.mark.slow)])
@pytest.mark.parametrize("fields", [{}, {"protected": True}, {"limits": {"memory": 4200 * MIB}}])
def test_leak_that_outlasts_the_history_is_reported_days_ahead(days, fields):
    free = 8000 if "limits" in fields else HARD + 3900
    host = DefaultHost(free, {"app": leak(300, 3900, 0, days * DAY)}, {"app": fields})
    assert host.run(days * DAY - 12 * HOUR, step=6 * HOUR) == []
    ((seconds, data),) = warnings_of(host)
    assert 1 <= days - seconds / DAY <= 2.1
    expected = (datetime.fromisoformat(data["expectedTime"]) - START).total_seconds()
    assert expected / DAY == pytest.approx(days, abs=0.2)
