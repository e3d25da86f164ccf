"""CLI subcommands against `evictd up`, without connection flags."""

import json
import re
import signal
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.integration.cli_user import DB, ROOT, CliUser
from tests.integration.deployment import LOCAL_NODE, TIMEOUT_SECONDS, Deployment, until
from tests.integration.fake_cgroups import PARENT, FakeCgroups, create_cgroups
from tests.integration.scenarios.conftest import DEMO, settings

DRAIN = {"name": "acme.io/drain", "priority": 10000}


@pytest.fixture(scope="module")
def deployment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """One `evictd up` process shared by this module; each test uses a separate workload."""
    instance = Deployment(directory=tmp_path_factory.mktemp("host"), settings=settings())
    with instance.running("up"):
        yield instance


@pytest.fixture
def user(deployment: Deployment) -> CliUser:
    """A CLI user whose demo node has one ordinary and one critical workload."""
    cli_user = CliUser(deployment)
    cli_user.observe(cli_user.web, DB)
    return cli_user


def test_no_flag_is_needed_where_evictd_runs(user: CliUser) -> None:
    plain, status = user.run(), user.run("status")
    assert plain.returncode == status.returncode == 0
    assert plain.stdout.startswith(f"{LOCAL_NODE}: mode observe, observed ")
    assert DEMO not in plain.stdout
    nodes = {row["node"]: row for row in user.run_json("get", "nodes")}
    assert nodes[DEMO]["workloads"] == 2
    assert user.run("get", "workloads", "-o", "name").stdout == f"shop/{user.name}\nshop/db\n"


def test_get_lists_each_resource_kind(user: CliUser) -> None:
    for kind in ("signals", "conditions", "workloads", "responders", "workers", "nodes"):
        result = user.run("get", kind, "-o", "wide")
        assert (result.returncode, result.stderr) == (0, ""), kind
        assert len(result.stdout.splitlines()) > 1, kind
    assert user.run("get", "nodes", "-o", "yaml").stdout.startswith("- node: ")


def test_piped_output_is_plain_data(user: CliUser) -> None:
    result = user.run("get", "evictions", "--node", LOCAL_NODE)
    assert (result.stdout, result.stderr) == ("", f"no evictions of node {LOCAL_NODE}\n")
    assert "\x1b" not in user.run("get", "workloads", "-o", "wide").stdout


def test_request_waits_for_eviction_and_appears_in_history(user: CliUser) -> None:
    flags = ("--wait", "--reason", "host maintenance", "--timeout", "40")
    with user.spawn("request", f"shop/{user.name}", *flags) as process:
        until("the Eviction is created", lambda: user.deployment.subscriber.latest(user.eviction))
        shown = user.run("describe", "eviction", f"pod-1-{user.name}")
        assert re.search(r"^Reason: +host maintenance$", shown.stdout, re.MULTILINE)
        assert "imperative-eviction.k8s.io/evictor" in shown.stdout
        topics = [row["topic"] for row in user.run_json("get", "requests")]
        assert user.request in topics
        user.observe(DB)
        out, err = process.communicate(timeout=TIMEOUT_SECONDS)
    assert (process.returncode, out) == (0, "")
    assert err.splitlines()[0] == f"requested the eviction of shop/{user.name} on {DEMO}"
    assert "19m" not in err
    assert "built-in responder is active" in err
    assert err.splitlines()[-1].startswith(f"shop/{user.name} was evicted after ")
    until("the request is cleared", lambda: not user.deployment.subscriber.latest(user.request))
    (record,) = user.run_json("history", "--node", DEMO, "--workload", user.name, "--evicted")
    assert record["status"]["reason"]["message"] == "host maintenance"


def test_refused_request_fails_immediately(user: CliUser) -> None:
    refused = user.request_and_await_reply("shop/db")
    assert refused.returncode == 1
    assert refused.stderr.splitlines()[1:] == ["refused: shop/db is critical and is never evicted."]
    rejected = user.request_and_await_reply(user.name, "--type", "Hard")
    assert rejected.returncode == 1
    assert "evictd.io/cli may not request a Hard eviction" in rejected.stderr
    until("the request is cleared", lambda: not user.deployment.subscriber.latest(user.request))


def test_withdraw_clears_request(user: CliUser) -> None:
    result = user.request_and_await_reply(user.name, "--deadline", "600")
    assert result.returncode == 0
    assert "is active" in result.stderr
    assert user.run("withdraw", user.name).stdout == f"{user.request}\n"
    until("the request is cleared", lambda: not user.deployment.subscriber.latest(user.request))
    assert user.run("withdraw", user.name).returncode == 4


def test_timeout_and_ctrl_c_leave_request_pending(user: CliUser) -> None:
    timed_out = user.run("request", user.name, "--wait", "--timeout", "0.5")
    assert timed_out.returncode == 6
    assert f"`evictd withdraw shop/{user.name}-" in timed_out.stderr
    user.deployment.await_subscribed()
    assert user.deployment.subscriber.latest(user.request)
    with user.spawn("request", user.name, "--wait") as process:
        assert process.stderr is not None
        assert process.stderr.readline().startswith("requested the eviction of ")
        process.send_signal(signal.SIGINT)
        _, err = process.communicate(timeout=TIMEOUT_SECONDS)
    assert process.returncode == 130
    assert err.splitlines()[-1].startswith("the request is still pending; ")


def test_a_dry_run_makes_an_eviction_that_stops_nothing(user: CliUser) -> None:
    assert user.run("request", user.name, "--dry-run").returncode == 0
    until("the Eviction is created", lambda: user.deployment.subscriber.latest(user.eviction))
    eviction = user.deployment.subscriber.latest(user.eviction)
    assert eviction["status"]["dryRun"]


def test_plan_matches_actual_responder_chain(user: CliUser) -> None:
    user.observe({**user.web, "evictionResponders": [DRAIN]}, DB)
    plan = user.run_json("plan", f"shop/{user.name}")
    assert [responder["name"] for responder in plan["chain"]] == [
        "acme.io/drain",
        "imperative-eviction.k8s.io/evictor",
    ]
    assert (plan["handoverSecondsMax"], plan["graceSeconds"]) == (2400, 30)
    user.run("request", user.name)
    until("the Eviction is created", lambda: user.deployment.subscriber.latest(user.eviction))
    chain = user.deployment.subscriber.latest(user.eviction)["status"]["targetResponders"]
    assert [item["name"] for item in chain] == [responder["name"] for responder in plan["chain"]]
    assert user.run("plan", "missing").returncode == 4


def test_watch_streams_events_and_evictions(user: CliUser) -> None:
    with (
        user.spawn("watch", "events", "-o", "json") as events,
        user.spawn("watch", "evictions") as evictions,
    ):
        assert evictions.stdout is not None
        assert events.stdout is not None
        assert evictions.stdout.readline().startswith("NODE")  # printed after subscribing
        probe = {"specversion": "1.0", "id": "1", "source": "test", "type": "evictd.Probe.v1"}
        received = threading.Event()
        thread = threading.Thread(target=lambda: (events.stdout.readline(), received.set()))
        thread.start()
        topic = f"{ROOT}/events/gateway/Probe"
        time = "2026-11-30T08:00:00Z"

        def is_subscribed() -> bool:
            user.deployment.publish(topic, {**probe, "time": time, "data": {}})
            return received.wait(0.1)

        until("the event watcher is subscribed", is_subscribed)
        thread.join(TIMEOUT_SECONDS)
        user.run("request", user.name)
        assert any(f"shop/pod-1-{user.name} " in line for line in evictions.stdout)
        decoded = (json.loads(line) for line in events.stdout)
        event = next(event for event in decoded if event.get("subject") == f"shop/{user.name}")
        assert event["data"]["reason"] == "EvictionRequested"
        evictions.send_signal(signal.SIGINT)
        assert evictions.wait(TIMEOUT_SECONDS) == 130


def test_watch_exits_on_timeout(user: CliUser) -> None:
    result = user.run("watch", "events", "--timeout", "0.2")
    assert (result.returncode, result.stderr) == (0, "")


def test_status_and_history_work_after_shutdown(tmp_path: Path) -> None:
    deployment = Deployment(directory=tmp_path, settings=settings())
    with deployment.running("up"):
        user = CliUser(deployment)
        user.observe(user.web)
        with user.spawn("request", user.name, "--wait") as process:
            until("the Eviction is created", lambda: deployment.subscriber.latest(user.eviction))
            user.observe(DB)
            process.communicate(timeout=TIMEOUT_SECONDS)
        assert process.returncode == 0
    status = user.run("status")
    assert status.returncode == 5
    assert "none running on this host" in status.stdout
    assert "evicted:     nothing in the last day" in status.stdout  # Only a demo node had one.
    assert user.run("history", "-o", "name").stdout == f"shop/pod-1-{user.name}\n"
    nodes = user.run("get", "nodes", "--timeout", "0.5")
    assert nodes.returncode == 5
    assert "no broker at mqtt://127.0.0.1:" in nodes.stderr


@pytest.fixture
def cgroups(tmp_path: Path) -> Iterator[FakeCgroups]:
    with create_cgroups(tmp_path) as tree:
        yield tree


@pytest.mark.parametrize("mode", ["act", "observe"])
def test_workload_is_stopped_only_in_act_mode(
    mode: str, cgroups: FakeCgroups, tmp_path: Path
) -> None:
    config = settings(mode=mode, profile="kubelet", sources=cgroups.sources)
    deployment = Deployment(directory=tmp_path, settings=config)
    web = cgroups.start("web")
    with deployment.running("up"):
        user = CliUser(deployment)
        until("the workload is observed", lambda: "web" in user.run("get", "workloads").stdout)
        result = user.run("request", "web", "--wait", "--timeout", "15", "--reason", "moving")
        if mode == "observe":
            assert result.returncode == 1
            assert result.stderr.splitlines()[-1].endswith("mode is observe")
            assert web.is_running
            return
        assert result.returncode == 0, result.stderr
        assert (web.is_running, web.sigterm_count) == (False, 1)
        status = user.run("status").stdout
        assert f"stopped:     {PARENT}/web for " in status, status
        (record,) = user.run_json("history", "--evicted")
        assert record["status"]["targetResponders"][-1]["state"] == "Completed"
        assert record["status"]["requesters"][0]["name"] == "evictd.io/cli"
