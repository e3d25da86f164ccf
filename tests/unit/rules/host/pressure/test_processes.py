"""When `evictProcesses` ends one process, and what follows if that fails."""

import pytest
from msgspec import convert, structs
from tests.unit.workers.evictor.harnesses.default_host import (
    DAY,
    HARD,
    HOUR,
    DefaultHost,
    flat,
    leak,
    ramp,
)
from tests.unit.workers.evictor.harnesses.pool_host import PoolHost

from evictd.core.text.plain_words import describe_evicted
from evictd.interfaces.views.predictions.ranking import format_ranking
from evictd.rules.eviction_manager.inputs import EvictionUpdate, PressureUpdate
from evictd.rules.host.selection.explanation import NodeSnapshot, explain_ranking
from evictd.rules.host.warnings.forecast.descriptions import describe_forecast
from evictd.workers.evictor.inputs import CommandUpdate, RegistrationUpdate
from evictd_schemas import DeclaredResponder, Eviction, OperatorCommand, Registration
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

RUNAWAY = leak(100, 50, 60, 1)
"""Meets the hard threshold after 104 s, and exhausts the host after 120 s."""
ONE_GROWS = [flat(100), RUNAWAY, flat(100)]
WORKER = "web.gunicorn-12"
PROTECTED = {"protected": True, "evict_processes": True}


def list_outcomes(host):
    return [data["outcome"] for data in host.find_events("ProcessEvictionFailed")]


def test_growing_worker_is_ended_rather_than_the_largest():
    host = PoolHost([flat(3_000), RUNAWAY, flat(100)])
    assert host.run(130) == [WORKER]
    assert (
        "gunicorn (PID 12) in shop/web grew from 100Mi to 2.2"
        in host.requests[0].spec.reason.message
    )
    assert (list_outcomes(host), host.harness.state.victims.processes) == ([], ())
    assert not host.harness.state.restores.plans


@pytest.mark.parametrize(("rate", "grace_seconds"), [(10, 10), (60, 3), (400, 0)])
def test_grace_period_leaves_time_for_the_fallback(rate, grace_seconds):
    host = PoolHost([flat(100), leak(100, rate, 60, 1)])
    assert host.run(62 + 2_200 / rate) == [WORKER]
    assert host.requests[0].spec.grace_period_seconds == grace_seconds


@pytest.mark.parametrize(("period", "until"), [(40, 1_200), (8 * HOUR, 8 * DAY)])
def test_even_leak_costs_one_worker_at_a_time_and_never_becomes_the_baseline(period, until):
    host = PoolHost([leak(100, 100, 2 * period, period)] * 4)
    host.successor = lambda start: leak(100, 100, start, period)
    victims = host.run(until, period / 10)
    assert len(victims) > 6
    assert victims == [f"web.gunicorn-{pid}" for pid in range(11, 11 + len(victims))]
    assert len(host.find_events("EvictionLoop")) == (period < HOUR)


def test_same_incident_again_ends_the_next_worker():
    host = PoolHost(ONE_GROWS)
    host.successor = lambda start: leak(100, 50, start + 30, 1)
    assert host.run(270) == [WORKER, "web.gunicorn-14", "web.gunicorn-15"]
    (loop,) = host.find_events("EvictionLoop")
    assert loop["message"].startswith("3 processes of shop/web were ended in ")


def test_workload_is_stopped_if_one_worker_would_buy_no_time():
    assert PoolHost([leak(100, 10, 60, 1)] * 20).run(100) == ["web"]


def test_workload_is_stopped_if_no_process_holds_its_growth():
    host = PoolHost([flat(100), ramp(100, 300, 60, 30)])
    host.other = leak(0, 50, 60, 1)
    assert host.run(130) == ["web"]


@pytest.mark.parametrize(
    "fields",
    [
        {"group": "pair"},
        {"termination_grace_period_seconds": 11},
        {"eviction_responders": (DeclaredResponder(name="acme.io/drain", priority=20_000),)},
    ],
)
def test_workload_with_its_own_way_of_stopping_needs_its_own_setting(fields):
    assert set(PoolHost(ONE_GROWS, fields=fields).run(130)) in ({"web"}, {"batch"})
    own = PoolHost(ONE_GROWS, fields=fields | {"evict_processes": True}, settings="")
    assert own.run(130) == [WORKER]


def test_registered_responder_counts_like_a_declared_one():
    host = PoolHost(ONE_GROWS)
    registration = Registration(status="ready")
    host.harness.deliver(RegistrationUpdate(name="acme.io/drain", registration=registration))
    assert host.run(130) in (["web"], ["batch"])


@pytest.mark.parametrize(
    ("settings", "fields", "victim"),
    [
        ("", {}, "web"),
        ("evictProcesses: true", {"evict_processes": False}, "web"),
        ("evictProcesses: true\ncandidates: labelled\nlastResort: evict", {}, "web"),
        ("evictProcesses: true", {"protected": True}, "batch"),
        ("", PROTECTED | {"protected_reason": "managed by Nomad"}, "batch"),
        ("", {"evict_processes": True, "kind": "Build"}, "web"),
        ("profile: kubelet", {"evict_processes": True}, "batch"),
        ("", PROTECTED, WORKER),
    ],
)
def test_reach_of_the_setting(settings, fields, victim):
    assert PoolHost(ONE_GROWS, settings=settings, fields=fields).run(130) == [victim]


@pytest.mark.parametrize(
    ("backends", "victim"),
    [(ONE_GROWS, "web.postgres-12"), ([RUNAWAY, leak(100, 45, 60, 1)], "batch")],
)
def test_only_a_single_growing_backend_is_ended(backends, victim):
    host = PoolHost(backends, fields=PROTECTED, program="postgres")
    host.successor = None
    assert (host.run(130), list_outcomes(host)) == ([victim], [])


@pytest.mark.parametrize("leader", [leak(100, 17, 60, 1), flat(100)])
def test_parallel_query_is_ended_through_its_leader(leader):
    worker = leak(100, 20, 60, 1)
    host = PoolHost([flat(100), leader, worker, worker], fields=PROTECTED, program="postgres")
    host.successor = None
    host.titles = dict.fromkeys((13, 14), "postgres: 17/main: parallel worker for PID 3 ")
    assert (host.run(130), list_outcomes(host)) == (["web.postgres-12"], [])
    assert "(PID 12) in shop/web grew from 100Mi to 2." in host.requests[0].spec.reason.message


def test_neither_of_two_even_parallel_queries_is_ended():
    host = PoolHost([leak(100, 12, 60, 1)] * 4, fields=PROTECTED, program="postgres")
    host.titles = {pid: f"postgres: parallel worker for PID {pid - 11} " for pid in (13, 14)}
    assert host.run(130) == ["batch"]


@pytest.mark.parametrize("restarts", [False, True])
def test_backend_is_not_blamed_for_growth_that_was_not_seen_in_it(restarts):
    query = ramp(20, 200, 20 * HOUR + 600, 10)
    host = PoolHost([flat(20), query, flat(20)], fields=PROTECTED, program="postgres")
    host.successor, host.other = None, ramp(0, 2_050, 10 * HOUR, 10 * HOUR)
    host.run(20 * HOUR, 600)
    if restarts:
        host.restart_collector()
        host.restart_evictor()
    assert host.run(20 * HOUR + 640, 2) == ["batch"]


@pytest.mark.parametrize("is_added_in_growth", [True, False])
def test_pool_needs_no_successor_if_it_is_as_large_as_before_the_growth(is_added_in_growth):
    host = PoolHost([flat(100), leak(100, 50, 30, 1), flat(100)])
    host.successor = None
    host.run(40 if is_added_in_growth else 10)
    host.add_worker(flat(0))
    assert host.run(100) == ([WORKER] if is_added_in_growth else [WORKER, "web"])


@pytest.mark.parametrize("program", ["apache2", "httpd"])
def test_surplus_child_of_apache_needs_no_successor(program):
    host = PoolHost(ONE_GROWS, program=program)
    host.successor = None
    assert (host.run(130), list_outcomes(host)) == ([f"web.{program}-12"], [])


def test_surplus_child_of_a_server_that_forks_on_demand_needs_no_successor():
    host = PoolHost([flat(100), leak(100, 50, 100, 1), flat(100)])
    host.successor = None
    host.run(70)
    host.add_worker(flat(0))
    assert (host.run(170), list_outcomes(host)) == ([WORKER], [])


def test_apache_without_any_worker_is_not_intact():
    host = PoolHost([RUNAWAY], program="apache2")
    host.successor = None
    assert (host.run(130), list_outcomes(host)) == (["web.apache2-11", "web"], ["NotReplaced"])


@pytest.mark.parametrize("rate", [10, 50, 400])
def test_bystander_yields_in_time_if_a_protected_process_ignores_sigterm(rate):
    host = PoolHost([flat(100), leak(100, rate, 60, 1)], fields=PROTECTED)
    host.obeys = False
    host.run(60)
    assert host.run(400, 40 / rate) == [WORKER, "batch"]
    assert host.free > HARD / 2
    assert list_outcomes(host) == ["StillRunning"]


@pytest.mark.parametrize(("delay", "victims"), [(6, [WORKER]), (8, [WORKER, "web"])])
def test_server_may_replace_its_worker_after_a_health_check_has_timed_out(delay, victims):
    host = PoolHost(ONE_GROWS)
    host.successor = None
    assert host.run(104) == [WORKER]
    if host.run(104 + delay) == [WORKER]:
        host.add_worker(flat(100))
        host.run(130)
    assert host.victims == victims


@pytest.mark.parametrize("restarts", [False, True])
def test_unreplaced_worker_gets_the_workload_evicted_without_pressure(restarts):
    host = PoolHost(ONE_GROWS)
    host.successor = None
    assert host.run(105) == [WORKER]
    if restarts:
        host.restart_evictor()
    assert host.run(112) == [WORKER, "web"]
    assert host.free > 3 * HARD
    assert host.harness.state.restores.plans["shop/web"].is_cause
    message = describe_evicted("shop/web", host.requests[-1].spec.reason, is_restart=False)
    assert message.endswith("was ended, but not replaced, so shop/web was evicted")


@pytest.mark.parametrize(("rate", "grace_seconds"), [(10, 10), (200, 2)])
def test_fallback_gets_the_grace_period_that_the_pressure_would_have_left(rate, grace_seconds):
    host = PoolHost([flat(100), leak(100, rate, 60, 1)])
    host.successor = None
    assert host.run(300) == [WORKER, "web"]
    assert host.requests[-1].spec.grace_period_seconds == grace_seconds


def test_protected_workload_is_not_stopped_for_a_missing_worker_and_gets_no_second_attempt():
    host = PoolHost([leak(100, 50, 200, 1), RUNAWAY], fields=PROTECTED)
    host.successor = None
    assert host.run(130) == [WORKER]
    assert host.find_events("ProcessEvictionFailed")[0]["needsOperator"]
    assert host.run(300) == [WORKER, "batch"]


def test_workload_is_evicted_at_once_if_it_regains_the_memory():
    host = PoolHost([leak(100, 10, 60, 1)] * 8)
    assert len(host.run(88)) == 1
    host.other = leak(0, 700, 88, 1)
    assert host.run(89, 0.1)[1:] == ["web"]
    assert list_outcomes(host) == ["StillGrowing"]
    assert host.free > HARD / 2


def test_workload_that_exits_after_the_signal_returns_like_a_cause():
    host = PoolHost(ONE_GROWS)
    host.run(105)
    del host.curves["web"]
    assert (host.run(110), list_outcomes(host)) == ([WORKER], ["WorkloadExited"])
    assert host.harness.state.restores.plans["shop/web"].is_cause


def deliver_eviction(host, name, uid, **status):
    document = {
        "metadata": {"namespace": "shop", "name": name},
        "spec": {"target": {"pod": {"name": name, "uid": uid}}},
        "status": status,
    }
    update = EvictionUpdate(namespace="shop", name=name, eviction=convert(document, Eviction))
    return host.harness.deliver(update)


def test_stop_by_an_operator_is_not_taken_for_a_result_of_the_signal():
    host = PoolHost(ONE_GROWS)
    host.run(105)
    deliver_eviction(host, "web", host.harness.pods[0].uid)
    del host.curves["web"]
    assert (host.run(115), list_outcomes(host)) == ([WORKER], [])


def test_refusal_stops_the_workload_without_another_sample():
    host = PoolHost(ONE_GROWS)
    host.obeys = False
    host.run(104)
    retryable_failure = {"cause": "Refused", "attempts": 1, "nextTryTime": "2026-01-01T00:02:00Z"}
    retryable_failure["causeDetail"] = "no rights"
    entry = {
        "name": DEFAULT_RESPONDER,
        "message": f"shop/{WORKER}: no rights",
        "setback": retryable_failure,
    }
    result = deliver_eviction(
        host, WORKER, host.requests[0].spec.target.pod.uid, responders=[entry]
    )
    assert (result.victims, result.withdrawn) == (["web"], [WORKER])
    assert "was not ended (no rights)" in result.event_messages[-1]


@pytest.mark.parametrize("fields", [{}, PROTECTED])
@pytest.mark.parametrize("include_hard", [False, True])
def test_hold_on_the_workload_covers_its_processes(fields, include_hard):
    host = PoolHost(ONE_GROWS, fields=fields)
    hold = OperatorCommand(verb="Hold", target="shop/web", include_hard=include_hard)
    host.harness.deliver(CommandUpdate(topic="wishes/one", command=hold))
    assert (WORKER in host.run(110)) is not include_hard


def test_observe_mode_names_the_process_once_and_so_do_the_forecast_and_rank():
    host = PoolHost(ONE_GROWS)
    harness = host.harness
    harness.rules = structs.replace(harness.rules, mode=Mode.OBSERVE)
    host.run(90)
    (forecast,) = harness.state.decision.forecasts
    assert forecast.outcome == "EndProcess"
    assert "would end its runaway gunicorn process" in describe_forecast(forecast, 10).summary
    assert host.run(112) == []
    assert [data["pod"]["name"] for data in host.find_events("WouldEvict")] == [WORKER]
    harness.restart()
    update = PressureUpdate(pressure=harness.pressure, observation=harness.view)
    snapshot = NodeSnapshot(
        rules=harness.rules, state=harness.state, update=update, now=harness.now
    )
    text = "\n".join(format_ranking(snapshot, explain_ranking(snapshot)))
    assert "process:     gunicorn (PID 12) in shop/web grew from 100Mi" in text
    assert "Next" not in text


@pytest.mark.parametrize(("rate", "is_shared"), [(0.1, False), (40, True)])
def test_only_replicas_that_share_the_growth_are_reported_with_it(rate, is_shared):
    curves = {"web-1": RUNAWAY, "web-2": leak(100, rate, 60, 1)}
    host = DefaultHost(3_000, curves, {name: {"service": "web"} for name in curves})
    assert host.run(130, 1) == ["web-1"]
    assert ("one of 2 replicas" in host.requests[0].spec.reason.message) is is_shared
