"""evictd reaches a pod's native responders with a native EvictionRequest."""

import pytest
from tests.integration.native_api.clients import BACKUP, DRAIN, NODE, PODS, build_request
from tests.integration.native_api.cluster import Call, Switches
from tests.integration.native_api.controllers import BUILT_IN
from tests.integration.native_api.node import REQUESTER_RULES, Node

from lab.worker_processes import until

FIRST, SECOND = "pod-1-web", "pod-2-web"
LOW_BYTES, AMPLE_BYTES = 5 << 30, 32 << 30
SHOW_EVICTIONS = ("get", "evictions", "-ojson")


def request_drain(node: Node) -> None:
    node.workers.call("request", "shop/web")
    node.wait_for_state(FIRST, DRAIN, "Active")


def test_pressure_runs_the_own_responders_and_then_the_native_ones(node: Node) -> None:
    pod = node.create_pod(DRAIN, annotations={"evictd.io/responders": "acme.io/save"})
    saved = node.directory / "saved"
    with node.started(responders=[{"name": "acme.io/save", "command": ["touch", str(saved)]}]):
        node.server.available_bytes = LOW_BYTES
        node.wait_for_state(FIRST, DRAIN, "Active")
        assert saved.exists()

        (request,) = node.cluster.list("evictionrequests")
        assert request["metadata"]["labels"] == {"evictd.io/node": NODE}
        assert request["metadata"]["ownerReferences"][0]["uid"] == pod["metadata"]["uid"]
        ((call, _),) = node.list_native_calls("POST")
        assert call.query == {"fieldValidation": "Strict"}

        node.report(FIRST, DRAIN, "heartbeatTime", message="3 connections left")
        node.wait_for_output(f"{DRAIN}: 3 connections left", *SHOW_EVICTIONS)
        node.wait_for_output(request["metadata"]["name"], *SHOW_EVICTIONS)
        assert "deletionTimestamp" not in pod["metadata"]

        node.report(FIRST, DRAIN, "completionTime")
        node.wait_for_termination(pod)
        node.wait_for_output("terminated gracefully", *SHOW_EVICTIONS)
        assert node.list_intents() == ["Eviction"]
        node.send(Call("DELETE", f"{PODS}/web"))
        node.wait_for_output("PodDeleted", *SHOW_EVICTIONS)
    assert node.list_direct_evictions() == []
    assert node.list_intents() == []


def test_end_of_pressure_withdraws_the_request_and_later_deletes_it(node: Node) -> None:
    pod = node.create_pod(DRAIN)
    with node.started():
        node.server.available_bytes = LOW_BYTES
        node.wait_for_state(FIRST, DRAIN, "Active")
        node.server.available_bytes = AMPLE_BYTES
        node.wait_for_state(FIRST, DRAIN, "Canceled")
        assert node.list_intents() == ["Withdrawn"]
        until("the request is deleted", lambda: not node.list_intents(), 120, 0.5)
    assert "deletionTimestamp" not in pod["metadata"]


def test_deadline_evicts_directly_without_canceling_the_responder(node: Node) -> None:
    pod = node.create_pod(DRAIN)
    with node.started(evictionSoftDeadlineSeconds=8):
        node.server.available_bytes = LOW_BYTES
        node.wait_for_state(FIRST, DRAIN, "Active")
        node.wait_for_termination(pod)
        assert node.list_intents() == ["Eviction"]
        # Once evictd has seen the pod terminate, even its shutdown leaves the request.
        node.wait_for_output("deletionTime", "get", "workloads", "-ojson")
    assert node.list_direct_evictions() == [201]
    assert node.list_intents() == ["Eviction"]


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


def test_hold_and_protection_withdraw_the_request(node: Node) -> None:
    pod = node.create_pod(DRAIN)
    with node.started():
        request_drain(node)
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
        request_drain(node)
        node.wait_for_output(FIRST + ": " + DRAIN, *SHOW_EVICTIONS)
        node.workers.kill("up")
        node.workers.start("up")
        node.report(FIRST, DRAIN, "heartbeatTime", message="still draining")
        node.wait_for_output("still draining", *SHOW_EVICTIONS)
        assert node.list_native_calls("PATCH") == []
    assert node.list_intents() == ["Withdrawn"]

    with node.started():
        node.wait_for_state(SECOND, DRAIN, "Active")
        assert node.list_intents() == ["Eviction"]


@pytest.mark.parametrize("mode", ["act", "observe"])
def test_start_withdraws_an_abandoned_request(node: Node, mode: str) -> None:
    pod = node.create_pod(DRAIN)
    labels = {"labels": {"evictd.io/node": NODE}}
    node.send(build_request(pod, "abandoned", labels, requester="evictd.io/evictd"))
    node.send(build_request(pod, "foreign", labels))
    with node.started(mode=mode):
        node.wait("the withdrawal", lambda: node.list_intents() == ["Withdrawn", "Eviction"])


def test_command_withdraws_the_requests_of_all_nodes(node: Node) -> None:
    pod = node.create_pod(DRAIN)
    for name in ("n1", "n2"):
        labels = {"labels": {"evictd.io/node": name}}
        node.send(build_request(pod, name, labels, requester="evictd.io/evictd"))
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


def test_only_other_responders_of_a_real_soft_eviction_need_a_request(node: Node) -> None:
    hard, own = node.create_pod(DRAIN), node.create_pod(BACKUP, name="db")
    saved = node.directory / "saved"
    hook = {"name": BACKUP, "command": ["touch", str(saved)]}
    with node.started(responders=[hook], hardRequesters=["evictd.io/cli"]):
        node.workers.call("request", "shop/web", "--dry-run")
        node.wait_for_output("would have stopped shop/web", *SHOW_EVICTIONS)
        node.workers.call("request", "shop/web", "--type=Hard")
        node.workers.call("request", "shop/db")
        node.wait_for_termination(hard)
        node.wait_for_termination(own)
    assert saved.exists()
    assert node.list_native_calls("POST") == []


def test_native_api_is_not_called_unless_a_pod_declares_a_responder(node: Node) -> None:
    node.cluster.switches = Switches(server_gate=False, runtime_config=False)
    pod = node.create_pod(DRAIN)
    with node.started(serves_natively=True, responders=[{"name": DRAIN, "command": ["true"]}]):
        node.workers.call("request", "shop/web")
        node.wait_for_termination(pod)
        assert "native" not in node.workers.ends("status").stdout
    assert node.list_native_calls() == []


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
        request_drain(node)
        node.report(FIRST, DRAIN, "completionTime")
        node.wait_for_termination(pod)
    assert node.list_direct_evictions() == [201]


def test_configured_budget_counts_a_pod_that_is_being_drained(node: Node) -> None:
    for name in ("web", "web-2"):
        pod = node.create_pod(DRAIN, name=name, labels={"app": "web"})
        pod["status"]["conditions"] = [{"type": "Ready", "status": "True"}]
    budget = {"name": "web", "selector": {"matchLabels": {"app": "web"}}, "minAvailable": 1}
    with node.started(budgets=[budget]):
        request_drain(node)
        node.workers.call("request", "shop/web-2")
        node.wait_for_output("cause=budget", *SHOW_EVICTIONS)
        assert node.list_intents() == ["Eviction"]
