"""The figures from which advice on the cause of memory pressure is made."""

from array import array

import pytest
from tests.unit.workers.evictor.harnesses.default_host import (
    DAY,
    HOUR,
    MIB,
    DefaultHost,
    flat,
    leak,
    ramp,
    started,
)
from tests.unit.workers.evictor.harnesses.pool_host import PoolHost

from evictd.core.protocol.annotations import read_annotations
from evictd.core.text.advice import advise
from evictd.core.usage.history import Series, UsageHistory
from evictd.rules.host.attribution.growth import Timeline


def find_offender(host):
    return read_annotations(host.requests[-1].spec.reason).offender


def step_then_leak(seconds):
    return ramp(300, 2_000, HOUR, 60)(seconds) + leak(0, 5, 4 * HOUR, 1)(seconds)


@pytest.mark.parametrize(
    ("curve", "quiet_seconds", "step", "normal"),
    [
        pytest.param(leak(200, 50, HOUR, 1), HOUR, 1, 200, id="leak after an hour"),
        pytest.param(leak(200, 100, 3 * DAY, HOUR), 3 * DAY, HOUR / 2, 200, id="slow leak"),
        pytest.param(step_then_leak, 4 * HOUR, 10, 2_300, id="leak after a step"),
        pytest.param(started(HOUR, leak(1, 200, HOUR, 1)), HOUR, 1, None, id="fast from the start"),
        pytest.param(started(HOUR, leak(1, 1, HOUR, 1)), HOUR, 20, None, id="slow from the start"),
    ],
)
def test_normal_usage_is_the_highest_steady_one(curve, quiet_seconds, step, normal):
    host = DefaultHost(3_600, {"app": curve, "db": flat(4_000)})
    host.run(quiet_seconds, quiet_seconds / 60)
    assert host.run(quiet_seconds + 200 * step, step) == ["app"]
    offender = find_offender(host)
    assert offender.normal == (normal and pytest.approx(normal * MIB, rel=0.05))
    assert ("normally" in advise(offender)) == bool(normal)
    assert offender.ceiling < offender.peak + host.free * MIB


@pytest.mark.parametrize(("steady_seconds", "normal"), [(0, None), (HOUR, 200 * MIB)])
def test_next_instances_inherit_only_a_usage_that_was_steady(steady_seconds, normal):
    app = started(600, leak(200, 200, 600 + steady_seconds, 1))
    host = DefaultHost(3_600, {"app": app, "db": flat(4_000)})
    host.run(600 + steady_seconds, 100)
    for count in range(1, 4):
        assert len(host.run(host.harness.seconds + 30, 1)) == count
        assert find_offender(host).normal == normal
        host.run(host.harness.seconds + 20, 5)
        host.restart_evictor()
        host.redeploy("app", leak(200, 200, host.harness.seconds, 1))


@pytest.mark.parametrize("rate", [2, 7])
def test_leak_below_an_inherited_baseline_is_not_steady(rate):
    host = DefaultHost(3_600, {"app": leak(200, rate, 0, 1), "db": flat(4_000)})
    for count in range(1, 4):
        assert len(host.run(host.harness.seconds + 4_000 / rate, 10)) == count
        assert find_offender(host).normal is None
        host.run(host.harness.seconds + 2, 1)
        host.redeploy("app", leak(200, rate, host.harness.seconds, 1))


@pytest.mark.parametrize("exit_usage", [(), (380,), (500, 250), (3,)])
@pytest.mark.parametrize(("pause_seconds", "normal"), [(0, None), (600, 300)])
def test_samples_during_the_exit_do_not_change_the_steady_usage(exit_usage, pause_seconds, normal):
    usage = array("f", [*range(50, 300), *[300] * pause_seconds, *range(300, 570), *exit_usage])
    series = Series(uid="app", usage=usage, since_seconds=0, initial=60)
    history = UsageHistory(times=tuple(range(len(usage))), series={"app": series})
    steady = Timeline(history, "app").find_steady(below=510)
    assert steady == (normal and pytest.approx(normal, rel=0.15))


def test_pool_that_adds_workers_is_no_runaway_process():
    host = PoolHost([flat(5), flat(5)], fields={"priority": -1})
    host.run(120, 10)
    for pid in range(100, 160):
        host.workers[pid] = host.harness.seconds, flat(70)
        if host.run(host.harness.seconds + 4, 2):
            break
    assert host.victims == ["web"]
    assert advise(find_offender(host)).endswith(
        "limit the number of processes in the settings of gunicorn"
    )


def test_workers_that_leak_evenly_need_a_limit_per_process():
    host = PoolHost([leak(100, 1, 60, 1)] * 12)
    host.run(300, 5)
    assert host.victims[0].startswith("web.gunicorn-")
    assert "limit the memory per process" in advise(find_offender(host))
