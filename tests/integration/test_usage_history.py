"""The saved usage history and leak warnings, with real worker processes."""

import json
from array import array

import pytest
from msgspec import structs
from tests.integration.deployment import until
from tests.integration.gateway_api import fetch
from tests.integration.monitored_node import run_monitored_node, run_webhook

from evictd.core.usage import history as usage_history

MIB = 1 << 20
MEMORY = "memory.available"


def restart(deployment, between):
    """Stop evictd in order, call `between` with the path of its history, and start it again."""
    process = deployment.processes.pop("up")
    process.terminate()
    assert process.wait(timeout=30) == 0
    between(deployment.directory / "state/usage-history")
    deployment.start("up")


def wait_for_usage(deployment, mib):
    def has_been_evaluated():
        observation = deployment.subscriber.latest(f"{deployment.root}/observation") or {}
        decision = deployment.subscriber.latest(f"{deployment.root}/decision") or {}
        is_current = decision.get("sequence") == observation.get("sequence")
        return is_current and f'"rssBytes": {mib * MIB}' in json.dumps(observation)

    until("the evictor has seen the usage", has_been_evaluated)


def add_six_hours_of_growth(path):
    """Replace the saved history with one in which `pods/job` has grown to its last usage."""
    history = usage_history.decode(path.read_bytes())[MEMORY]
    series = {}
    for name, saved in history.series.items():
        last = saved.usage[-1]
        usage = [last * step / 36 if name == "pods/job" else last for step in range(37)]
        series[name] = usage_history.Series(uid=saved.uid, usage=array("f", usage), since_seconds=0)
    history = structs.replace(history, times=tuple(range(0, 21_601, 600)), series=series)
    path.write_bytes(usage_history.encode({MEMORY: history}))


@pytest.mark.timeout(180)
def test_saved_history_reveals_a_leak_in_every_place(tmp_path):
    with (
        run_webhook() as (url, messages),
        run_monitored_node(tmp_path, notifications={"urls": [url], "events": ["leak"]}) as node,
    ):
        deployment = node.deployment
        node.workload.set_usage(600)
        wait_for_usage(deployment, 600)
        restart(deployment, add_six_hours_of_growth)
        until("the notification arrives", lambda: messages, seconds=100)
        status = deployment.ends("status").stdout
        metrics = fetch(node.port, "/metrics")
        assert node.workload.is_running

    assert [item["title"] for item in messages] == ["pods/job may be leaking memory (edge-7)"]
    assert (
        "leak:        pods/job grew from 116.7Mi to 600Mi in 5 h, and at that rate will" in status
    )
    (metric,) = (
        line
        for line in metrics.splitlines()
        if line.startswith("evictd_leak_exhaustion_timestamp_seconds{")
    )
    assert 'workload="pods/job"' in metric


def test_damaged_history_is_reported_and_does_not_prevent_an_eviction(tmp_path):
    with run_monitored_node(tmp_path) as node:
        node.workload.set_usage(300)
        wait_for_usage(node.deployment, 300)
        restart(node.deployment, lambda path: path.write_bytes(path.read_bytes()[:40]))
        until("it is reported", lambda: "file set aside" in node.deployment.log("up"))
        node.workload.set_usage(950)
        until("the workload is stopped", lambda: not node.workload.is_running)
