"""evictd reaches a pod's native responders with a native EvictionRequest."""

from tests.integration.native_api.clients import BACKUP, DRAIN, NODE, PODS
from tests.integration.native_api.cluster import Call, Switches
from tests.integration.native_api.node import FIRST, LOW_BYTES, Node

SHOW_EVICTIONS = ("get", "evictions", "-ojson")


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
        node.wait_for_report(f"{DRAIN}: 3 connections left")
        node.wait_for_output(request["metadata"]["name"], *SHOW_EVICTIONS)
        assert "deletionTimestamp" not in pod["metadata"]

        node.report(FIRST, DRAIN, "completionTime")
        node.wait_for_termination(pod)
        node.wait_for_report("terminated gracefully")
        assert node.list_intents() == ["Eviction"]
        node.send(Call("DELETE", f"{PODS}/web"))
        node.wait_for_output("PodDeleted", *SHOW_EVICTIONS)
    assert node.list_direct_evictions() == []
    assert node.list_intents() == []


def test_deadline_evicts_directly_without_canceling_the_responder(node: Node) -> None:
    pod = node.create_pod(DRAIN)
    with node.started(evictionSoftDeadlineSeconds=4):
        node.server.available_bytes = LOW_BYTES
        node.wait_for_state(FIRST, DRAIN, "Active")
        node.wait_for_termination(pod)
        assert node.list_intents() == ["Eviction"]
        # Once evictd has seen the pod terminate, even its shutdown leaves the request.
        node.wait_for_output("deletionTime", "get", "workloads", "-ojson")
    assert node.list_direct_evictions() == [201]
    assert node.list_intents() == ["Eviction"]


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


def test_configured_budget_counts_a_pod_that_is_being_drained(node: Node) -> None:
    for name in ("web", "web-2"):
        pod = node.create_pod(DRAIN, name=name, labels={"app": "web"})
        pod["status"]["conditions"] = [{"type": "Ready", "status": "True"}]
    budget = {"name": "web", "selector": {"matchLabels": {"app": "web"}}, "minAvailable": 1}
    with node.started(budgets=[budget]):
        node.request_drain()
        node.workers.call("request", "shop/web-2")
        node.wait_for_output("cause=budget", *SHOW_EVICTIONS)
        assert node.list_intents() == ["Eviction"]
