"""Reloading the configuration of running workers, in one process and in one each."""

import json
import re
import signal

import pytest
from tests.integration.deployment import ROLES, Deployment, until
from tests.integration.fake_cgroups import create_cgroups

TYPO = '{"mode": "observe", "workloads": {"web": {"priorty": 1}}}'


@pytest.fixture
def cgroups(tmp_path):
    with create_cgroups(tmp_path) as tree:
        tree.start("db").set_usage(300)
        tree.start("web").set_usage(100)
        yield tree


@pytest.fixture
def node(tmp_path, cgroups, broker):
    """Configure a 1Gi node that would evict `db` first."""
    settings = {
        "profile": "kubelet",
        "sources": cgroups.sources,
        "evictionHard": {"memory.available": "200Mi"},
    }
    return Deployment(directory=tmp_path, settings=settings, broker=broker.url)


def edit(node, **settings):
    (node.directory / "evictd.yaml").write_text(json.dumps(node.settings | settings))


def await_observation(node):
    until("the host is observed", lambda: node.subscriber.latest(f"{node.root}/decision"))
    node.await_workloads()


def evicted(node):
    return [event["subject"] for event in node.subscriber.events(node.node, "Evicted")]


@pytest.mark.parametrize("workers", [("up",), ROLES], ids=["one process", "separate"])
def test_reload_applies_the_mode_a_threshold_and_a_protection(node, cgroups, workers):
    with node.running(*workers):
        await_observation(node)
        epochs = [node.status(worker)["epoch"] for worker in workers]
        assert "warning:" not in node.call("status").stdout
        edit(node, mode="act", workloads={"db": {"protect": True}}, serve=["other-*"])
        assert "has changed since the workers read it" in node.call("status").stdout

        assert node.call("reload").stdout.splitlines() == [
            f"{node.node}: reloaded {node.directory}/evictd.yaml",
            "applied:       mode: default -> act",
            "applied:       workloads: added db",
            "needs restart: serve",
        ]
        status = node.call("status").stdout
        assert "has changed" not in status
        assert "restart evictd to apply the changes to serve" in status

        node.settings |= {"mode": "act", "workloads": {"db": {"protect": True}}}
        edit(node, evictionHard={"memory.available": "650Mi"})
        result = json.loads(node.call("reload", "-o", "json").stdout)
        assert (result["changes"], result["needsRestart"]) == (["evictionHard: changed"], [])
        until("a workload is evicted", lambda: evicted(node))
        assert evicted(node) == ["pods/web"]
        assert cgroups.workloads["db"].sigterm_count == 0
        until("it is explained", lambda: "stopped by evictd" in node.ends("explain", "web").stderr)
        assert [node.status(worker)["epoch"] for worker in workers] == epochs


def test_reload_warns_about_a_protection_that_matches_nothing(node):
    with node.running("up"):
        await_observation(node)
        edit(node, workloads={"pods/bd": {"protect": True}})
        assert "protects nothing; did you mean pods/db?" in node.call("reload").stderr
        assert "'pods/bd' matches no running workload" in node.call("status").stdout
        edit(node, workloads={"pods/db": {"protect": True}})
        assert "protects nothing" not in node.call("reload").stderr


def test_invalid_file_leaves_the_protection_in_place(node, cgroups):
    node.settings["mode"] = "act"
    with node.running("up"):
        await_observation(node)
        (node.directory / "evictd.yaml").write_text(TYPO)
        result = node.ends("reload")
        assert result.returncode == 3
        assert "did you mean priority?" in result.stderr
        assert "the running configuration is unchanged" in result.stderr

        (node.directory / "evictd.yaml").write_text("")
        assert "is empty" in node.ends("reload").stderr

        (node.directory / "evictd.yaml").write_text(TYPO)
        node.processes["up"].send_signal(signal.SIGHUP)
        until("the worker reports the typo", lambda: "priorty" in node.status("up")["message"])
        result = node.call("status")
        assert "mode act" in result.stdout
        assert result.stderr.count("using the last valid configuration instead") == 1
        node.call("admit")
        cgroups.workloads["db"].set_usage(800)
        until("the leak is evicted", lambda: evicted(node) == ["pods/db"])
        until("the history lists it", lambda: "db" in node.call("history").stdout)

        edit(node, mode="observe")
        node.processes["up"].send_signal(signal.SIGHUP)
        until("the problem is gone", lambda: not node.status("up")["message"])
        assert node.status("up")["configuration"]["changes"] == ["mode: act -> observe"]

        text = json.dumps(node.settings | {"workloads": None}).replace("null", "")
        (node.directory / "evictd.yaml").write_text(text)
        node.processes["up"].send_signal(signal.SIGHUP)
        until("the empty section is logged", lambda: "has no entries" in node.log("up"))


def test_restart_with_an_invalid_file_keeps_the_last_valid_one_if_asked_to(node, cgroups):
    node.settings["mode"] = "act"
    with node.running("up"):
        epoch = node.status("up")["epoch"]
        node.end()
        (node.directory / "evictd.yaml").write_text(TYPO)
        assert node.ends("up").returncode == 3

        node.start("up", EVICTD_KEEP_LAST_VALID_CONFIG="true")
        node.await_ready("up", after_epoch=epoch)
        until("the worker reports the typo", lambda: "priorty" in node.status("up")["message"])
        cgroups.workloads["db"].set_usage(800)
        until("the leak is evicted", lambda: evicted(node) == ["pods/db"])


@pytest.mark.parametrize(
    "change", [{"workloads": {"db": {"protect": True}}}, {"mode": "observe"}], ids=str
)
def test_workload_whose_eviction_has_begun_is_spared(node, cgroups, change):
    """The responder waits for a file, so the reload comes between the request and the stop."""
    gate = node.directory / "gate"
    wait = ["sh", "-c", f"until [ -e {gate} ]; do sleep 0.05; done"]
    node.settings |= {
        "mode": "act",
        "responders": [{"name": "acme.io/wait", "command": wait, "selector": {}}],
    }

    def has_ended():
        requests = node.subscriber.below(f"{node.root}/evictions/")
        conditions = (
            condition
            for eviction in requests.values()
            for condition in eviction.get("status", {}).get("conditions", ())
        )
        return any(condition["status"] == "True" for condition in conditions)

    with node.running("up"):
        await_observation(node)
        registration = f"{node.root}/responders/acme.io/wait"
        until(
            "the responder is ready",
            lambda: (node.subscriber.latest(registration) or {}).get("status") == "ready",
        )
        node.call("request", "db")
        until("it is active", lambda: node.subscriber.events(node.node, "ResponderActive"))
        edit(node, **change)
        node.call("reload")
        gate.touch()
        until("the eviction ends", has_ended)
        assert cgroups.workloads["db"].sigterm_count == 0
        assert evicted(node) == []


def test_running_eviction_survives_a_reload(node, cgroups):
    stubborn = cgroups.start("stubborn", ignores_sigterm=True)
    node.settings["mode"] = "act"
    with node.running("up"):
        await_observation(node)
        node.call("request", "stubborn")
        until("it is signalled", lambda: stubborn.sigterm_count)
        edit(node, workloads={"web": {"priority": 5}})
        node.call("reload")
        stubborn.kill()
        until("the eviction ends", lambda: evicted(node) == ["pods/stubborn"])
        assert stubborn.sigterm_count == 1
        assert len(node.subscriber.events(node.node, "EvictionRequested")) == 1


def test_wait_names_missing_workers_and_then_the_mode(node):
    with node.running(*ROLES[:-1]):
        result = node.ends("wait", "--timeout", "5")  # also limits the time to connect
        assert (result.returncode, "not running: " in result.stderr) == (6, True)
        node.start(ROLES[-1])
        assert node.call("wait").stdout == f"evictd is ready on node {node.node} in mode observe\n"
        edit(node, mode="act", profile="host")
        node.call("reload")
        assert "in mode observe, until a workload is opted in" in node.call("wait").stdout
        assert "mode observe, until a workload is opted in" in node.call("status").stdout
        (node.directory / "evictd.yaml").write_text(TYPO)
        result = node.ends("wait", "--config-only")
        assert (result.returncode, result.stderr.count("unknown key")) == (3, 1)
        assert "keeps running with the last valid configuration on node" in result.stderr
        result = node.call("status")
        assert (result.stdout + result.stderr).count("unknown key") == 1
        assert "is invalid and not in effect" in result.stdout
        node.ends("reload")
        result = node.call("status")
        assert not re.search(
            r"unknown key|warning: +\w+: .*configuration|has changed", result.stdout
        )


def test_reload_without_workers_says_so(node):
    edit(node)
    result = node.ends("reload")
    assert (result.returncode, "start evictd" in result.stderr) == (5, True)


def test_malformed_keep_entry_fails_only_the_check_and_suspends_its_step(node):
    def keep(*entries):
        return {"deadContainers": {"enabled": True, "keep": entries}}

    warning = "reclaim.deadContainers is suspended until you correct its keep entry 'a, b'"
    node.settings |= {"profile": "host", "reclaim": keep("a, b")}
    with node.running("up"):
        assert warning in node.call("wait").stderr
        assert node.call("status").stdout.count(warning) == 1
        check = node.ends("config", "check")
        assert check.returncode == 3
        assert "deadContainers.keep[0]: 'a, b' can never match a container" in check.stderr

        edit(node, reclaim=keep("a", "b"))
        assert node.call("reload").stdout.endswith(" reclaim.deadContainers.keep: changed\n")
        assert "warning:" not in node.call("status").stdout

        edit(node)
        assert warning in node.call("reload").stderr
        assert warning in node.call("status").stdout


def test_command_that_cannot_work_is_reported_everywhere_but_does_not_prevent_the_start(node):
    node.settings["workloads"] = {"pods/web": {"reloadCommand": ["nginx -s reload"]}}
    with node.running("up"):
        results = (node.call("config", "check"), node.ends("doctor"), node.call("reload"))
        for output in (node.log("up"), *(result.stdout + result.stderr for result in results)):
            assert "write [nginx, -s, reload]" in " ".join(output.split())


def test_reload_says_that_another_file_is_not_read(node):
    with node.running("up"):
        await_observation(node)
        assert "does not read" not in node.call("reload").stderr
        other = node.directory / "other.yaml"
        other.write_text(json.dumps(node.settings | {"mode": "act"}))
        assert f"evictd does not read {other}" in node.call("reload", "--config", str(other)).stderr
