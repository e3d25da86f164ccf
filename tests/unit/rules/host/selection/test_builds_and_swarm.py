"""The victim when a build or a Swarm task is involved."""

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

from evictd.core.workloads.kinds import SWARM_SERVICE_LABEL

LOW = -1000
BUILD = {"kind": "Build", "priority": LOW}
TASK = {"kind": "SwarmTask", "labelled": True}


def host_with(free, curves, settings="", build=None, **options):
    fields = {
        "db": {"protected": True},
        "worker": {"labelled": True, "priority": LOW},
        "web": {"labelled": True},
        "build": BUILD | (build or {}),
    }
    curves = {"db": flat(6000), "worker": flat(3000), "web": flat(500)} | curves
    return DefaultHost(free, curves, fields, f"candidates: labelled\n{settings}", **options)


def steered(host):
    return [cause.pod.name for cause in host.harness.state.decision.steered]


GROWING = {"build": started(60, leak(0, 10, 60, 1))}


def test_unlisted_build_is_steered_and_costs_no_worker():
    host = host_with(HARD + 900, GROWING)
    assert (host.run(220, 1), steered(host)) == ([], ["build"])
    advice = host.harness.state.decision.shortfall.consumer
    assert '"build/*"' in advice
    assert "label" not in advice


@pytest.mark.parametrize(
    "options", [{"settings": "lastResort: evict"}, {"build": {"labelled": True}}]
)
def test_build_goes_before_a_larger_worker_of_its_priority(options):
    assert host_with(HARD + 900, GROWING, **options).run(220, 1) == ["build"]


@pytest.mark.parametrize("build", [{"priority": 0}, {"protected": True}])
def test_worker_yields_to_a_build_that_the_operator_prefers(build):
    assert host_with(HARD + 900, GROWING, build=build).run(220, 1) == ["worker"]


def test_build_that_fitted_every_day_is_the_cause_when_it_no_longer_fits():
    daily = bump(flat(0), 900, 12 * HOUR, 20 * MINUTE, DAY)
    curves = {"build": lambda seconds: daily(seconds) or None, "db": ramp(6000, 60, 4 * DAY, HOUR)}
    host = host_with(HARD + 930, curves)
    assert host.run(4 * DAY + 12 * HOUR + 15 * MINUTE, 5 * MINUTE) == []
    assert (host.free < HARD, steered(host)) == (True, ["build"])


def test_long_step_does_not_settle():
    curves = {"build": started(60, ramp(0, 850, 60, 10)), "db": ramp(6000, 100, 1800, 60)}
    host = host_with(HARD + 900, curves)
    assert (host.run(2000, 5), steered(host)) == ([], ["build"])


def test_idle_builder_does_not_hide_a_leak():
    curves = {"build": ramp(10, 2000, 60, 600), "web": leak(500, 1, 3 * HOUR, 1)}
    host = host_with(HARD + 2300, curves, "lastResort: evict")
    host.fields["worker"] = {"labelled": True}
    assert host.run(4 * HOUR, 30) == ["web"]


def test_replacement_of_a_leaking_task_is_evicted_again_instead_of_a_worker():
    curves = {"app": leak(100, 20, 60, 1), "worker": flat(1500)}
    host = DefaultHost(HARD + 600, curves, {"app": TASK})
    assert host.run(200, 1) == ["app"]
    host.run(host.harness.seconds + 5, 1)
    host.redeploy("app", leak(100, 20, host.harness.seconds, 1))
    assert host.run(host.harness.seconds + 20, 1) == ["app"]
    assert not host.harness.state.evictions.failures
    assert host.run(300, 1) == ["app", "app"]


def test_task_that_only_made_room_is_not_evicted_in_a_loop():
    fields = {"app": TASK | {"priority": LOW}, "db": {"protected": True}}
    host = DefaultHost(HARD + 200, {"app": flat(2000), "db": leak(3000, 2, 60, 1)}, fields)
    assert host.run(200, 1) == ["app"]
    host.run(host.harness.seconds + 5, 1)
    host.redeploy("app", flat(2000))
    assert host.run(host.harness.seconds + 50, 1) == ["app"]


def test_replicas_of_a_swarm_service_that_leak_together_are_the_cause():
    names = [f"app-{number}" for number in range(5)]
    fields = dict.fromkeys(names, TASK | {"labels": {SWARM_SERVICE_LABEL: "app"}})
    curves = dict.fromkeys(names, leak(100, 1, 60, 1)) | {"worker": flat(200)}
    host = DefaultHost(HARD + 2000, curves, fields | {"worker": {"priority": LOW}})
    assert host.run(600, 5)[0] in names
