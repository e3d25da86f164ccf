"""evictd's configured responders serve native Evictions."""

import json
from contextlib import closing
from datetime import timedelta
from typing import Any

import pytest
from tests.integration.native_api.clients import (
    BACKUP,
    DRAIN,
    REQUESTS,
    build_intent,
    build_pod,
    build_request,
)
from tests.integration.native_api.cluster import Call
from tests.integration.native_api.node import FIRST, REQUESTER_RULES, SECOND, Node
from tests.integration.native_api.processes import FAULT

from lab.worker_processes import MosquittoSubscriber, until

RESPONDER_RULES = REQUESTER_RULES | {"evictions/status": ["patch"]}


@pytest.fixture
def node(node: Node) -> Node:
    node.cluster.rules = RESPONDER_RULES
    (node.directory / "runs").touch()
    return node


def build_hook(node: Node, name: str = DRAIN, script: str = "") -> dict[str, Any]:
    """Return a responder that logs its runs. By default it works until the file `go` exists."""
    runs, go = node.directory / "runs", node.directory / "go"
    wait = f"echo working; for i in $(seq 600); do test -e {go} && break; sleep 0.1; done"
    log = f"echo {name} $EVICTION_NAME $EVICTION_RESUMED >> {runs}"
    return {
        "name": name,
        "command": ["sh", "-c", f"{log}; {script or wait}"],
        "undo": ["sh", "-c", f"echo undo $EVICTION_NAME >> {runs}"],
    }


def read_runs(node: Node) -> list[str]:
    return (node.directory / "runs").read_text().splitlines()


def wait_for_runs(node: Node, *runs: str) -> None:
    until(f"the runs {runs}", lambda: read_runs(node) == [*runs])


def read_entry(node: Node, index: int = 0) -> Any:
    with node.server.lock:
        return node.cluster.objects["evictions", "shop", FIRST]["status"]["responders"][index]


def wait_for_message(node: Node, message: str) -> None:
    node.wait(message, lambda: read_entry(node).get("message") == message)


@pytest.mark.parametrize("skew_seconds", [-300, 300])
def test_two_responders_run_once_each_by_the_servers_clock(node: Node, skew_seconds: int) -> None:
    node.cluster.clock_offset = timedelta(seconds=skew_seconds)
    pod = node.create_pod(DRAIN, BACKUP)
    remote = node.send(build_pod(DRAIN, name="remote", nodeName="n2"))
    failing = build_hook(node, BACKUP, "printf 'é%.0s' $(seq 3000); printf %3000d 1; exit 3")
    with node.started(serves_natively=True, responders=[build_hook(node), failing]):
        node.send(build_request(remote, "remote"))
        node.send(build_request(pod, requester=DRAIN))
        wait_for_message(node, "working")
        assert read_entry(node)["expectedCompletionTime"] > node.cluster.timestamp(500)

        (node.directory / "go").touch()
        node.wait_for_termination(pod)
    assert read_runs(node) == [f"{DRAIN} {FIRST}", f"{BACKUP} {FIRST}"]
    assert read_entry(node, 1)["message"].startswith("failed: HostError: sh exited with 3: éé")
    assert {code for _, code in node.list_native_calls()} == {200}


def test_silent_handler_sends_heartbeats_and_a_failed_write_is_repeated(node: Node) -> None:
    pod = node.create_pod(DRAIN)
    with node.started(serves_natively=True, responders=[build_hook(node)]):
        node.send(build_request(pod))
        wait_for_message(node, "working")

        # evictd learns of the new time from the next response.
        node.cluster.clock_offset = timedelta(seconds=90)
        node.send(build_request(node.create_pod(DRAIN, name="other"), "other"))
        node.wait(
            "a heartbeat", lambda: read_entry(node)["heartbeatTime"] > node.cluster.timestamp(-30)
        )

        node.server.failing_writes = 4
        (node.directory / "go").touch()
        node.wait_for_termination(pod)
    assert read_runs(node).count(f"{DRAIN} {FIRST}") == 1


def test_withdrawal_and_deletion_undo_the_work(node: Node) -> None:
    pod = node.create_pod(DRAIN, BACKUP)
    first, second = [f"{DRAIN} {FIRST}", f"undo {FIRST}"], [f"{DRAIN} {SECOND}", f"undo {SECOND}"]
    with node.started(serves_natively=True, responders=[build_hook(node)]):
        node.send(build_request(pod))
        wait_for_message(node, "working")
        node.send(build_intent("Withdrawn"))
        wait_for_runs(node, *first)

        # This Eviction vanishes after the handler has completed, and is never seen as canceled.
        (node.directory / "go").touch()
        node.send(build_intent("Eviction"))
        node.wait_for_state(SECOND, BACKUP, "Active")
        node.send(Call("DELETE", f"{REQUESTS}/admin"))
        wait_for_runs(node, *first, *second)

        node.send(build_request(pod))
        node.wait_for_state(FIRST, DRAIN, "Completed")
    assert read_runs(node) == [*first, *second, first[0]]


def test_restarts_resume_the_handler_and_its_undo(node: Node) -> None:
    pod = node.create_pod(DRAIN, BACKUP)
    settings = {"serves_natively": True, "responders": [build_hook(node)]}
    runs = [f"{DRAIN} {FIRST}", f"{DRAIN} {FIRST} true"]
    with node.started(**settings):
        node.send(build_request(pod))
        wait_for_message(node, "working")

    (node.directory / "go").touch()
    with node.started(**settings):
        node.wait_for_state(FIRST, DRAIN, "Completed")
    assert read_runs(node) == runs

    node.send(build_intent("Withdrawn"))
    with node.started(**settings):
        wait_for_runs(node, *runs, f"undo {FIRST}")
        node.send(build_intent("Eviction"))
        node.wait_for_state(SECOND, DRAIN, "Completed")

    # Neither the completed handler nor the undo of the superseded Eviction runs again.
    with node.started(**settings):
        node.send(build_request(node.create_pod(DRAIN, name="last"), "last"))
        node.wait_for_state("pod-1-last", DRAIN, "Completed")
    assert read_runs(node)[3:] == [f"{DRAIN} {SECOND}", f"{DRAIN} pod-1-last"]


def test_own_eviction_runs_a_native_hook_only_natively(node: Node) -> None:
    pod = node.create_pod(DRAIN)
    hook = build_hook(node, script="true") | {"selector": {"matchLabels": {"app": "web"}}}
    with node.started(serves_natively=True, responders=[hook]):
        node.workers.call("request", "shop/web")
        node.wait_for_termination(pod)
    assert read_runs(node) == [f"{DRAIN} {FIRST}"]
    assert node.list_direct_evictions() == []


def test_topic_responder_reaches_the_broker(node: Node) -> None:
    pod = node.create_pod(DRAIN)
    hook = {"name": DRAIN, "topic": "shop/drain"}
    command = [*node.workers.subscribe_command, "-t", "shop/drain"]
    with (
        closing(MosquittoSubscriber(command, node.workers.environment)) as workload,
        node.started(serves_natively=True, responders=[hook]),
    ):
        node.send(build_request(pod))
        until("the notice", lambda: workload.messages)
        assert "deletionTimestamp" not in pod["metadata"]
        uid = workload.messages[0].content["evictionUid"]
        answer = {"evictionUid": uid, "completionTime": node.cluster.timestamp()}
        node.workers.send("shop/drain/answer", answer, retain=False)
        node.wait_for_termination(pod)


def find_doctors_finding(node: Node) -> tuple[str, str]:
    findings = json.loads(node.workers.ends("doctor", "-ojson").stdout)
    (finding,) = (item for item in findings if item["check"] == "native responders")
    return finding["state"], finding["text"].removeprefix(f"shop/web declares {DRAIN}, ")


def test_missing_right_is_a_problem_until_it_is_granted(node: Node) -> None:
    node.cluster.rules = REQUESTER_RULES
    node.workers.timers[FAULT] = 0.5
    pod = node.create_pod(DRAIN)
    with node.started(serves_natively=True, responders=[build_hook(node, script="true")]):
        denied = "but evictd cannot patch evictions.lifecycle.k8s.io/status"
        assert find_doctors_finding(node) == ("problem", denied)
        node.send(build_request(pod))
        node.wait_for_output("cannot patch evictions/status: HTTP 403", "status")

        node.cluster.rules = RESPONDER_RULES
        node.wait_for_termination(pod)
        assert find_doctors_finding(node)[0] == "ok"
    assert read_runs(node) == [f"{DRAIN} {FIRST}"]


@pytest.mark.parametrize(
    ("settings", "state"),
    [({"serves_natively": False}, "problem"), ({"serves_natively": True, "mode": "dry-run"}, "ok")],
    ids=["off", "dry-run"],
)
def test_serving_needs_the_setting_and_mode_act(node: Node, settings: Any, state: str) -> None:
    node.send(build_request(node.create_pod(DRAIN)))
    with node.started(responders=[build_hook(node)], **settings):
        assert find_doctors_finding(node)[0] == state
    assert read_runs(node) == []
    assert node.list_native_calls("PATCH") == []
