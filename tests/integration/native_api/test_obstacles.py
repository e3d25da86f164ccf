"""evictd calls `pods/eviction` if the cluster does not carry out a native request."""

import pytest
from tests.integration.native_api.clients import DRAIN
from tests.integration.native_api.cluster import Switches
from tests.integration.native_api.controllers import BUILT_IN
from tests.integration.native_api.node import FIRST, LOW_BYTES, REQUESTER_RULES, Node
from tests.integration.native_api.processes import STALL


@pytest.fixture
def node(node: Node) -> Node:
    node.workers.timers[STALL] = 3
    return node


def test_refusing_budget_is_revealed_and_the_request_withdrawn(node: Node) -> None:
    pod = node.create_pod(DRAIN)
    node.cluster.guarded.add("web")
    with node.started():
        node.server.available_bytes = LOW_BYTES
        node.wait_for_state(FIRST, DRAIN, "Active")
        node.report(FIRST, DRAIN, "completionTime")
        node.wait_for_state(FIRST, BUILT_IN, "Canceled")
    assert node.list_direct_evictions() == [429]
    assert "deletionTimestamp" not in pod["metadata"]


@pytest.mark.parametrize(
    ("switches", "rules", "remedy"),
    [
        (Switches(runtime_config=False), REQUESTER_RULES, "--runtime-config=lifecycle.k8s.io"),
        (Switches(controller_gate=False), REQUESTER_RULES, "on kube-controller-manager"),
        (Switches(), {"evictionrequests": ["create"]}, "cannot list evictionrequests: HTTP 403"),
        (Switches(), REQUESTER_RULES | {"evictions": []}, "cannot list evictions: HTTP 403"),
        (
            Switches(),
            REQUESTER_RULES | {"evictionrequests": ["list", "watch"]},
            "cannot create evictionrequests: HTTP 403",
        ),
    ],
    ids=["api", "controller", "watch-requests", "watch-evictions", "create"],
)
def test_obstacle_is_reported_once_a_victim_meets_it(
    node: Node, switches: Switches, rules: dict[str, list[str]], remedy: str
) -> None:
    node.cluster.switches, node.cluster.rules = switches, rules
    pod = node.create_pod(DRAIN)
    with node.started():
        node.wait("the first call", node.list_native_calls)
        assert "native" not in node.workers.ends("status").stdout

        node.workers.call("request", "shop/web")
        node.wait_for_termination(pod)
        node.wait_for_output("cannot reach the native responders of shop/web", "status")
        node.wait_for_output(remedy, "status")
    assert node.list_direct_evictions() == [201]


def test_missing_default_responder_is_covered(node: Node) -> None:
    node.cluster.switches.built_in_responder = False
    pod = node.create_pod(DRAIN)
    with node.started():
        node.request_drain()
        node.report(FIRST, DRAIN, "completionTime")
        node.wait_for_termination(pod)
    assert node.list_direct_evictions() == [201]
