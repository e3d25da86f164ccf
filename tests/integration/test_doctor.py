"""`evictd doctor` as a subprocess, and its broker probe."""

import asyncio
import json
import os
import signal
import socket
from dataclasses import replace
from pathlib import Path

import pytest
from tests.integration.deployment import Deployment
from tests.integration.doctor_runs import NODE, parse_findings, run_cli
from tests.sockets import bind

from evictd.bus.address import parse_address
from evictd.bus.broker import OwnedBroker, access_list
from evictd.client import connect
from evictd.interfaces.doctor.probes import broker_connection
from evictd.interfaces.doctor.probes.broker_connection import probe_broker
from evictd_schemas import Registration, WorkerStatus, topics
from lab.mosquitto import Mosquitto

AS_UNPRIVILEGED_USER = """
import anyio, os, evictd.interfaces.cli.doctor, evictd.interfaces.cli.status
anyio.run(anyio.sleep, 0)
if os.geteuid() == 0:
    os.setgroups([]), os.setgid(65534), os.setuid(65534)
evictd.interfaces.cli.main()
"""
"""Runs the CLI without root. Imports come first because only root may be able to read them."""


def test_checks_run_without_engine_or_broker(tmp_path: Path) -> None:
    result = run_cli(tmp_path, "-o", "json")
    findings = parse_findings(result)
    assert (result.returncode, result.stderr) == (1, "")
    assert findings["engine"][0]["text"] == f"{tmp_path}/engine.sock does not exist"
    assert findings["broker"][0]["state"] == "problem"
    checks = {"configuration", "surroundings", "cgroups", "sysctls", "state folder", "clock"}
    assert checks <= set(findings)


def test_every_problem_has_impact_and_remedy(tmp_path: Path) -> None:
    for findings in parse_findings(run_cli(tmp_path, "-o", "json")).values():
        for finding in findings:
            assert finding["state"] in ("ok", "note", "problem")
            assert finding["state"] != "problem" or (finding["means"] and finding["remedy"])


def test_findings_go_to_stdout_and_summary_to_stderr(tmp_path: Path) -> None:
    result = run_cli(tmp_path)
    lines = result.stdout.splitlines()
    states = [line.split()[0] for line in lines if not line.startswith(" ")]
    assert states == sorted(states, key=["problem", "note", "ok"].index)
    assert any(line.startswith("ok       configuration ") for line in lines)
    labels = {line[9:].partition("  ")[0] for line in lines}
    assert {"environment", "state directory", "OOM protection of evictd"} <= labels
    index = next(i for i, line in enumerate(lines) if line.startswith("problem  engine "))
    assert lines[index + 1].startswith("         impact: containers cannot be monitored")
    assert lines[index + 2].startswith("         fix: ")
    assert result.stderr.split()[1] == "problems,"


def test_inaccessible_engine_socket_is_reported(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as listener:
        bind(listener, tmp_path / "engine.sock")
        (tmp_path / "engine.sock").chmod(0)
        missing = str(tmp_path / "none")
        result = run_cli(
            tmp_path, "-o", "json", program=AS_UNPRIVILEGED_USER, EVICTD_STATEFOLDER=missing
        )
    assert (result.returncode, result.stderr) == (1, "")
    findings = parse_findings(result)
    assert findings["user"][0]["state"] == "note"
    assert "has no permission to use" in findings["engine"][0]["text"]
    assert findings["cgroups"][0]["state"] in ("ok", "problem")


def test_unreadable_state_directory_suggests_sudo(tmp_path: Path) -> None:
    locked = tmp_path / "state"
    locked.mkdir()
    for name in ("broker-record.json", "controller.journal", "responder.journal"):
        (locked / name).write_text("{}")
    locked.chmod(0)
    result = run_cli(tmp_path, "-o", "json", program=AS_UNPRIVILEGED_USER, subcommand="status")
    assert (result.returncode, "Traceback" in result.stderr) == (5, False)
    if os.geteuid() == 0:  # a non-root user owns the directory and may get a different hint
        assert "try sudo" in result.stderr
    assert json.loads(result.stdout)["journal"].startswith("missing or unreadable")
    findings = parse_findings(run_cli(tmp_path, "-o", "json", program=AS_UNPRIVILEGED_USER))
    assert findings["state folder"][0]["state"] == "note"
    assert "journal" not in findings
    locked.chmod(0o700)


def test_invalid_config_does_not_stop_other_checks(
    tmp_path: Path,
) -> None:
    (tmp_path / "evictd.yaml").write_text("evictionHrd: {memory.available: 5%}\nmode: acct\n")
    result = run_cli(tmp_path, "-o", "json", "--config", str(tmp_path / "evictd.yaml"))
    findings = parse_findings(result)
    assert [finding["state"] for finding in findings["configuration"]] == ["problem", "problem"]
    assert "evictd.yaml:1:1" in findings["configuration"][0]["text"]
    assert "cgroups" in findings


def test_broker_file_option(tmp_path: Path) -> None:
    fixture = Path(__file__).parents[1] / "fixtures" / "mosquitto" / "websockets-on-1883.conf"
    findings = parse_findings(run_cli(tmp_path, "-o", "json", "--broker-file", str(fixture)))
    assert findings["broker file"][0]["text"] == "port 1883 is configured for WebSockets"
    assert run_cli(tmp_path, "--broker-file", str(tmp_path / "none")).returncode == 2


def test_anonymous_local_broker_is_noted(broker: Mosquitto, tmp_path: Path) -> None:
    findings = parse_findings(run_cli(tmp_path, "-o", "json", "--broker", broker.url))
    assert findings["broker"][0]["state"] == "ok"
    assert findings["broker list"][0]["state"] == "ok"
    assert findings["broker access"][0]["state"] == "ok"
    assert findings["broker strangers"][0]["state"] == "note"
    assert findings["broker place"][0]["text"] == "the broker runs on this host"
    assert findings["node name"][0]["state"] == "ok"


def test_running_instance_with_healthy_and_hung_broker(
    tmp_path: Path,
) -> None:
    """Other evictd instances may run on the host, so only this test's process is checked."""
    deployment = Deployment(directory=tmp_path, settings={})
    with deployment.running("up"):
        pid = deployment.processes["up"].pid
        findings = parse_findings(run_cli(tmp_path, "-o", "json", **deployment.environment))
        for check in ("broker", "broker list", "broker access", "broker strangers", "broker file"):
            assert [finding["state"] for finding in findings[check]] == ["ok"], findings[check]
        output = str(findings["protection of evictd"])
        assert str(pid) in output or " more: " in output
        assert f"process {pid}" in findings["second evictd"][0]["text"]
        broker = json.loads((tmp_path / "state" / "broker-record.json").read_text())["pid"]
        os.kill(broker, signal.SIGSTOP)
        try:
            findings = parse_findings(run_cli(tmp_path, "-o", "json", **deployment.environment))
            status = run_cli(tmp_path, "-o", "json", subcommand="status", **deployment.environment)
        finally:
            os.kill(broker, signal.SIGCONT)
    assert "kill the hung broker" in findings["broker"][0]["remedy"]
    assert status.returncode == 5
    output = json.loads(status.stdout)
    assert (output["source"], "responder" in output["workers"]) == ("machine", True)


async def test_owned_broker_requires_credentials(tmp_path: Path) -> None:
    async with OwnedBroker(tmp_path / "state") as broker:
        operator = await probe_broker(broker.address("operator"))
        assert operator.failure is None
        assert operator.came_back
        viewer = await probe_broker(broker.address("viewer"))
        assert (viewer.failure, viewer.came_back) == (None, False)
        anonymous = await probe_broker(parse_address(broker.url))
        assert anonymous.failure is not None
        assert "uthor" in anonymous.failure


async def test_probe_leaves_no_retained_messages(broker: Mosquitto) -> None:
    """Check one client that connects before the probe and one that connects after it."""
    async with connect(broker.url) as before:
        await probe_broker(parse_address(broker.url))
        async with connect(broker.url) as after:
            for cache in (before, after):
                assert [*cache.objects(topics.WORKER)] == []
    assert (await probe_broker(parse_address(broker.url))).listed == 0


async def test_probe_reports_workers_and_machine_ids(broker: Mosquitto) -> None:
    async with connect(broker.url) as cache:
        status = WorkerStatus(worker="all", status="ready", machine="m1", epoch=1)
        cache.publish(topics.WORKER, status, NODE, worker="all")
    (worker,) = (await probe_broker(parse_address(broker.url))).workers
    assert (worker.node, worker.worker, worker.status, worker.machine) == (
        NODE,
        "all",
        "ready",
        "m1",
    )


def test_probe_detects_truncated_snapshot(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A broker with a small per-client queue silently drops part of the retained snapshot."""
    monkeypatch.setattr(broker_connection, "RECOUNT_THRESHOLD", 20)
    broker = Mosquitto(tmp_path)
    broker.start(queued_max=20, inflight_max=5)
    try:
        asyncio.run(_publish_retained_messages(broker.url))
        result = asyncio.run(probe_broker(parse_address(broker.url)))
    finally:
        broker.kill()
    assert result.listed_in_parts is not None
    assert result.listed < result.listed_in_parts


async def _publish_retained_messages(url: str) -> None:
    """Publish two worker statuses and one responder registration for each of 20 nodes."""
    async with connect(url) as cache:
        for number in range(20):
            node = f"n-{number}"
            for worker in ("collector", "evaluator"):
                status = WorkerStatus(worker=worker, status="ready")
                cache.publish(topics.WORKER, status, node, worker=worker)
            registration = Registration(status="ready")
            cache.publish(topics.REGISTRATION, registration, node, domain="acme.io", key="drain")


@pytest.mark.parametrize("resolvable", [True, False])
async def test_probe_reports_unreachable_broker(
    unreachable_url: str, monkeypatch: pytest.MonkeyPatch, *, resolvable: bool
) -> None:
    def fail_lookup(*_: object, **__: object) -> None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    if not resolvable:
        monkeypatch.setattr(socket, "getaddrinfo", fail_lookup)
    result = await probe_broker(parse_address(unreachable_url))
    assert result.failure
    assert not result.came_back


@pytest.mark.parametrize(
    ("text", "came_back"),
    [(access_list(), False), ("user viewer\ntopic readwrite evictd/v1/#\n", True)],
)
def test_probe_detects_unenforced_acl(tmp_path: Path, text: str, *, came_back: bool) -> None:
    """The viewer cannot publish under the generated ACL, but can under a permissive one."""
    broker = Mosquitto(tmp_path)
    broker.start(acl=text)
    try:
        viewer = replace(parse_address(broker.url), username="viewer", password="any")  # noqa: S106 - this broker ignores passwords
        assert asyncio.run(probe_broker(viewer)).came_back is came_back
    finally:
        broker.kill()
