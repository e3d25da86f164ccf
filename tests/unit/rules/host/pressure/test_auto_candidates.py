"""What `candidates: auto` does with a container for which no entry or label decides."""

import pytest
from tests.unit.workers.evictor.harnesses.default_host import HARD, DefaultHost, flat, leak
from tests.unit.workers.evictor.harnesses.pool_host import PoolHost

from evictd.core.protocol.annotations import read_annotations
from evictd.core.workload_rules.processes import Scope, find_scope
from evictd.rules.eviction_manager.eligibility import is_evictable
from evictd.workers.evictor.inputs import CommandUpdate
from evictd_schemas import OperatorCommand

CONTAINER = {"runtime": "docker", "image": "shop/app"}
POSTGRESQL = {"image": "postgres:17"}
LEAK = leak(50, 100, 60, 10)
"""Meets the hard threshold after 280 s, and exhausts the host after 360 s."""


def build_host(fields=None, settings="", *, name="app", other=None, free=3_000):
    pods = {name: CONTAINER | (fields or {}), "other": CONTAINER | (other or {})}
    curves = {name: LEAK, "other": flat(6_000)}
    return DefaultHost(free, curves, pods, f"candidates: auto\n{settings}")


@pytest.mark.parametrize("last_resort", ["none", "steer", "evict"])
@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"runtime": "podman", "managed_by": "systemd unit app.service"},
        {"kind": "SwarmTask", "lacks_restart_policy": True},
    ],
    ids=["container", "Quadlet", "Swarm task"],
)
def test_service_is_stopped_as_the_cause_at_the_hard_threshold(fields, last_resort):
    host = build_host(fields, f"lastResort: {last_resort}")
    assert host.run(340, 5) == ["app"]
    assert host.free < HARD
    reason = host.requests[0].spec.reason
    assert "(covered automatically)" in reason.message
    assert read_annotations(reason).growth.is_automatic


@pytest.mark.parametrize(
    ("fields", "settings"),
    [
        ({"lacks_restart_policy": True}, ""),
        ({"runtime": "systemd"}, ""),
        ({"kind": "Build"}, ""),
        ({"protected": True}, ""),
        ({"label_problems": ("evictd.protcet is unknown",)}, ""),
        ({}, "lastResortExclude: [app]"),
        ({}, "profile: kubelet\nevictionHard: {memory.available: 800Mi}"),
    ],
    ids=str,
)
def test_other_causes_keep_running_and_no_covered_service_yields(fields, settings):
    assert build_host(fields, settings).run(340, 5) == []


def test_hold_covers_it():
    host = build_host()
    topic = "evictd/v1/edge/wishes/acme.io/operator/hold"
    host.harness.deliver(CommandUpdate(topic=topic, command=OperatorCommand(verb="Hold")))
    assert host.run(340, 5) == []


@pytest.mark.parametrize(
    ("name", "fields", "steered"),
    [
        ("app", POSTGRESQL, []),
        ("app", {"image": "nginx"}, ["app"]),
        ("db", {}, []),
        ("vpn", {}, ["vpn"]),
    ],
)
def test_what_init_would_protect_is_at_most_steered_and_gets_no_more_room(name, fields, steered):
    host = build_host(fields, "lastResort: evict", name=name, other={"labelled": True})
    assert host.run(340, 5) == []
    decision = host.harness.state.decision
    assert [cause.pod.name for cause in decision.steered] == steered
    assert "opt it in" not in decision.reason


def test_entry_decides_over_the_guess():
    host = build_host(POSTGRESQL | {"labelled": True})
    assert host.run(340, 5) == ["app"]
    assert "automatically" not in host.requests[0].spec.reason.message


def test_it_stays_unlisted_on_a_full_host():
    host = build_host(free=HARD - 100)
    assert host.run(50, 5) == []
    assert host.harness.state.decision.mode == "act"
    assert not any(is_evictable(host.harness.rules, pod) for pod in host.harness.pods)


@pytest.mark.parametrize(
    ("fields", "settings", "scope"),
    [
        ({}, "", Scope.NONE),
        ({}, "evictProcesses: true", Scope.SERVERS),
        (POSTGRESQL, "evictProcesses: true", Scope.QUERIES),
        (POSTGRESQL, "evictProcesses: true\nlastResortExclude: [app]", Scope.NONE),
        ({"image": "nginx"}, "evictProcesses: true", Scope.NONE),
    ],
)
def test_top_level_process_setting_applies(fields, settings, scope):
    host = build_host(fields, settings)
    host.run(1, 1)
    assert find_scope(host.harness.rules, host.harness.pods[0]) is scope


@pytest.mark.parametrize(
    ("program", "fields", "fallback"), [("gunicorn", {}, ["web"]), ("postgres", POSTGRESQL, [])]
)
def test_failed_process_eviction_stops_an_application_but_no_database(program, fields, fallback):
    host = PoolHost(
        [LEAK, flat(100)],
        settings="candidates: auto\nevictProcesses: true\nlastResort: evict",
        fields=CONTAINER | fields,
        program=program,
    )
    host.obeys = False
    process, *others = host.run(330)
    assert (program in process, others) == (True, fallback)


@pytest.mark.parametrize(
    ("other", "growth", "victim"),
    [
        ({"priority": 1000, "termination_grace_period_seconds": 60}, 30, "app"),
        ({"priority": -1000}, 30, "other"),
        ({"priority": 0}, 60, "app"),
    ],
    ids=["slow to stop", "lower priority", "rival"],
)
@pytest.mark.parametrize("is_listed", [True, False])
def test_covered_cause_gives_the_same_victim_as_a_listed_one(other, growth, victim, is_listed):
    pods = {"app": CONTAINER | {"labelled": is_listed}, "other": {"labelled": True} | other}
    curves = {"app": leak(50, 100, 60, 40), "other": leak(6_000, growth, 60, 40)}
    assert DefaultHost(3_000, curves, pods, "candidates: auto").run(1_000, 5) == [victim]


def test_reason_names_a_larger_growth_that_cannot_be_stopped():
    pods = {"app": CONTAINER, "db": {"protected": True}}
    curves = {"app": leak(50, 25, 60, 10), "db": leak(500, 75, 60, 10)}
    host = DefaultHost(3_000, curves, pods, "candidates: auto")
    assert host.run(340, 5) == ["app"]
    assert "shop/db grew from" in read_annotations(host.requests[0].spec.reason).note
