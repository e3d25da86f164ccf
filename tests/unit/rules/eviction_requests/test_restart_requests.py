"""Requests with `restart`."""

import pytest
from msgspec import structs
from tests.unit.rules.eviction_requests.harness import WEB, TargetHarness

from evictd_schemas import Reason


@pytest.mark.parametrize("reason", [None, Reason(signal="memory.available")])
def test_stop_wins_with_its_own_reason_until_it_is_withdrawn(reason):
    harness = TargetHarness()
    harness.request(restart=True, reason=Reason(signal="restartAbove", message="new settings"))
    assert harness.eviction().status.restart
    harness.request("stop", "acme.io/other", reason=reason)
    status = harness.eviction().status
    assert (status.restart, status.reason) == (False, reason)
    harness.withdraw("stop", "acme.io/other")
    assert harness.eviction().status.restart


def test_restart_outlasts_a_late_withdrawal():
    harness = TargetHarness()
    harness.request(restart=True)
    harness.report(point_of_no_return=True)
    harness.withdraw()
    assert harness.states()[0] == "Active"
    assert harness.eviction().status.restart


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"protected": True, "restart_above": "80%"}, "is protected"),
        ({"critical": True}, "is critical"),
        ({"restore": "never"}, "`restore: never`"),
        ({"runtime": "kubernetes"}, "kubectl rollout restart"),
        ({"runtime": "cgroup"}, "cannot start"),
        ({"kind": "SwarmTask"}, "docker service update"),
        ({"action": "webhook"}, "webhook"),
    ],
)
def test_refusal_comes_before_any_responder(fields, text):
    harness = TargetHarness(structs.replace(WEB, **fields))
    harness.request(restart=True)
    assert not harness.state.evictions
    assert text in harness.request_result()[1]
