"""evictd withdraws each native request that it no longer needs, since none expires."""

import pytest
from tests.integration.native_api.clients import DRAIN, NODE, build_request
from tests.integration.native_api.node import AMPLE_BYTES, FIRST, LOW_BYTES, SECOND, Node
from tests.integration.native_api.processes import WITHDRAWN_KEPT

EVICTD = "evictd.io/evictd"
LABELS = {"labels": {"evictd.io/node": NODE}}


def test_end_of_pressure_withdraws_the_request_and_later_deletes_it(node: Node) -> None:
    node.workers.timers[WITHDRAWN_KEPT] = 2
    pod = node.create_pod(DRAIN)
    with node.started():
        node.server.available_bytes = LOW_BYTES
        node.wait_for_state(FIRST, DRAIN, "Active")
        node.server.available_bytes = AMPLE_BYTES
        node.wait_for_state(FIRST, DRAIN, "Canceled")
        assert node.list_intents() == ["Withdrawn"]
        node.wait("the request is deleted", lambda: not node.list_intents())
    assert "deletionTimestamp" not in pod["metadata"]


def test_hold_and_protection_withdraw_the_request(node: Node) -> None:
    pod = node.create_pod(DRAIN)
    with node.started():
        node.request_drain()
        node.workers.call("hold", "1h", "shop/web")
        node.wait_for_state(FIRST, DRAIN, "Canceled")
        node.workers.call("hold", "shop/web", "--end")
        node.wait_for_state(SECOND, DRAIN, "Active")

        with node.server.lock:
            pod["metadata"]["annotations"] = {"evictd.io/protect": "true"}
        node.wait_for_state(SECOND, DRAIN, "Canceled")
    assert "deletionTimestamp" not in pod["metadata"]


def test_crash_keeps_the_native_eviction_and_shutdown_withdraws_it(node: Node) -> None:
    node.create_pod(DRAIN)
    with node.started():
        node.request_drain()
        node.wait_for_report(f"{FIRST}: {DRAIN}")
        node.workers.kill("up")
        node.workers.start("up")
        node.report(FIRST, DRAIN, "heartbeatTime", message="still draining")
        node.wait_for_report("still draining")
        assert node.list_native_calls("PATCH") == []
    assert node.list_intents() == ["Withdrawn"]

    with node.started():
        node.wait_for_state(SECOND, DRAIN, "Active")
        assert node.list_intents() == ["Eviction"]


def test_journal_alone_does_not_renew_a_request(node: Node, unreachable_url: str) -> None:
    pod = node.create_pod(DRAIN)
    with node.started():
        node.request_drain()

    # Without the broker or the controller, nothing shows whether the Eviction was canceled since.
    node.send(build_request(node.create_pod(DRAIN, name="db"), "db", LABELS, requester=EVICTD))
    node.workers.broker, node.workers.without = unreachable_url, ("controller",)
    node.workers.timers[WITHDRAWN_KEPT] = 0.5
    with node.workers.started("up"):
        node.wait("several passes", lambda: node.list_native_calls("DELETE"))
        assert node.list_intents() == ["Withdrawn"]
    assert "deletionTimestamp" not in pod["metadata"]


@pytest.mark.parametrize("mode", ["act", "observe"])
def test_start_withdraws_an_abandoned_request_despite_errors(node: Node, mode: str) -> None:
    pod = node.create_pod(DRAIN)
    node.send(build_request(pod, "abandoned", LABELS, requester=EVICTD))
    node.send(build_request(pod, "foreign", LABELS))
    node.server.failing_lists = 2
    with node.started(mode=mode):
        node.wait("the withdrawal", lambda: node.list_intents() == ["Withdrawn", "Eviction"])


def test_command_withdraws_the_requests_of_all_nodes(node: Node) -> None:
    pod = node.create_pod(DRAIN)
    for name in ("n1", "n2"):
        labels = {"labels": {"evictd.io/node": name}}
        node.send(build_request(pod, name, labels, requester=EVICTD))
    node.send(build_request(pod))
    command = ("withdraw-native", "--kubeconfig", str(node.kubeconfig))
    (node.directory / "evictd.yaml").write_text("{}")

    node.cluster.rules = {"evictionrequests": ["list"]}
    assert "2 request(s) are still open; shop/n1" in node.workers.ends(*command).stderr
    node.cluster.rules = {"evictionrequests": ["list", "patch"]}
    assert node.workers.call(*command).stdout == "shop/n1 withdrawn\nshop/n2 withdrawn\n"
    assert node.list_intents() == ["Withdrawn", "Withdrawn", "Eviction"]

    node.cluster.switches.runtime_config = False
    assert "no open native request" in node.workers.call(*command).stdout
