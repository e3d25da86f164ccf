"""No automatic start takes an address that a proxy has for another stopped service."""

from datetime import timedelta

import pytest
from tests.unit.workers.evictor.harnesses.restore import only_order, restore_harness, restored_names

from evictd.interfaces.problems import NodeState, find_problems
from evictd.interfaces.problems.model import Severity
from evictd_schemas.orders import RestoreWait

TOO_LARGE = {"used": "20Gi"}


def at(number, network="front"):
    return {"addresses": {network: f"10.0.0.{number}"}}


def stop_both(web=None, api=None, proxy=None):
    """Stop `web`, and later `api`, which has the higher address and is due at once."""
    harness = restore_harness()
    harness.pod("edge", **at(9) | {"image": "nginx"} | (proxy or {}))
    harness.observe_healthy()
    harness.record_stop("web", **at(2) | (web or {}))
    harness.observe("500Mi")
    harness.record_stop("api", **at(3) | {"restart_pending": True} | (api or {}))
    return harness


def run_restores(harness):
    """Return the workloads that start within 20 s, in order."""
    started = []
    for _ in range(20):
        result = harness.observe_healthy(after=1)
        if names := restored_names(result):
            started += names
            harness.status(only_order(result), "Finished")
    return started


def list_urgent(harness):
    stopped = {name: item.stopped for name, item in harness.state.restores.stopped.items()}
    decision = harness.state.decision
    state = NodeState(node=decision.node, time=harness.now.utc, decision=decision, stopped=stopped)
    return [item for item in find_problems(state) if item.severity is Severity.URGENT]


@pytest.mark.parametrize("web", [{}, {"depends_on": ("shop/api",)}])
def test_owner_starts_first_without_its_wait(web):
    assert run_restores(stop_both(web)) == ["web", "api"]


def test_wait_for_an_owner_that_is_starting_is_not_urgent():
    harness = stop_both()
    assert restored_names(harness.observe_healthy(after=1)) == ["web"]
    assert list_urgent(harness) == []


@pytest.mark.parametrize(
    "web", [TOO_LARGE, {"restore": "manual"}, {"signal": None}, {"attempts": 1}], ids=str
)
def test_start_waits_until_the_operator_overrides_it(web):
    harness = stop_both(web)
    assert run_restores(harness) == []

    (problem,) = (item for item in list_urgent(harness) if item.subject == "shop/api")
    assert problem.detail == "it would take the address that shop/edge has for the stopped shop/web"
    assert "`evictd restore shop/api`" in problem.remedy
    assert restored_names(harness.command("Restore", "shop/api")) == ["api"]


def test_responders_wait_for_an_address_is_urgent_too():
    wait = RestoreWait(code="Address", message="it would take an address")
    harness = stop_both(at(5), {"wait": wait})
    assert "api" not in run_restores(harness)

    (problem,) = list_urgent(harness)
    assert (problem.subject, problem.detail) == ("shop/api", wait.message)
    assert restored_names(harness.command("Restore", "shop/api")) == ["api"]


def test_held_owner_is_not_started():
    harness = stop_both()
    harness.command("Hold", "shop/web", until=harness.now.utc + timedelta(hours=1))
    assert run_restores(harness) == []
    harness.command(None)
    assert run_restores(harness) == ["web", "api"]


def test_higher_address_is_at_risk_if_the_own_one_is_taken():
    harness = stop_both(TOO_LARGE | at(4))
    harness.pod("newcomer", **at(3))
    assert run_restores(harness) == []


def test_address_that_a_running_workload_has_taken_is_not_at_risk():
    harness = stop_both(TOO_LARGE)
    harness.pod("newcomer", **at(2))
    assert run_restores(harness) == ["api"]


@pytest.mark.parametrize(
    ("web", "api", "proxy"),
    [
        (at(4), {}, {}),
        (at(2, "back"), {}, {}),
        ({"service": "app"}, {"service": "app"}, {}),
        ({"labels": {"com.docker.compose.oneoff": "True"}}, {}, {}),
        ({}, {"runtime": "podman"}, {}),
        ({}, {}, at(9, "back")),
        ({}, {}, {"resolves_names": True}),
        ({}, {}, {"image": "traefik"}),
        ({}, {}, {"image": "jc21/nginx-proxy-manager"}),
    ],
    ids=str,
)
def test_nothing_waits_if_no_request_can_go_astray(web, api, proxy):
    assert run_restores(stop_both(TOO_LARGE | web, api, proxy)) == ["api"]


def test_proxy_that_started_after_the_stop_has_no_old_address():
    harness = stop_both(TOO_LARGE)
    harness.gone("edge")
    harness.pod("edge", image="nginx", start_time=harness.now.utc, **at(9))
    assert run_restores(harness) == ["api"]


def test_pending_restart_needs_no_automatic_restore():
    harness = stop_both(api={"signal": None, "restore": "manual"})
    assert run_restores(harness) == ["web", "api"]
