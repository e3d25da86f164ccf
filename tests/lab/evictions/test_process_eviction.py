"""`evictProcesses` against real servers: what is ended, and that every service works afterwards."""

import time
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest
from tests.lab.servers.cases import CASES, GUNICORN
from tests.lab.servers.host import THRESHOLD_MIB, Server, ServerHost, run_servers

from evictd.interfaces.doctor.checks.process_coverage import Gap
from lab.servers import CRASH_RECOVERY

pytestmark = pytest.mark.timeout(180, func_only=True)

ALL_CASES = CASES | {
    "twice": GUNICORN,
    "refused": replace(GUNICORN, ends=None, restarts=True, failure="Refused"),
}


@pytest.fixture(scope="module")
def host(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ServerHost]:
    """Run the containers of the selected tests."""
    tests = (item for item in request.session.items if item.path == request.path)
    names = (test.callspec.params["server"] for test in tests)
    cases = {name: ALL_CASES[name] for name in names}
    with run_servers(cases, tmp_path_factory.mktemp("servers")) as running:
        yield running


@pytest.fixture
def server(request: pytest.FixtureRequest, host: ServerHost) -> Iterator[Server]:
    """Provide a case's container. Afterwards, save its messages beside evictd's logs."""
    server, seen = host.servers[request.param], len(host.list_events())
    first = len(host.node.subscriber.messages)
    yield server
    lines = (
        b"%s %s\n" % (m.topic.encode(), m.payload) for m in host.node.subscriber.messages[first:]
    )
    (host.node.directory / f"{server.name}.messages").write_bytes(b"".join(lines))
    events = (f"{event['reason']}: {event['message']}" for event in host.list_events()[seen:])
    print(*events, *server.read_log().splitlines()[-15:], sep="\n")  # noqa: T201 - shown on failure
    host.engine.docker("rm", "--force", server.name)
    host.node.until("the container is gone", lambda: not host.node.pod(server.name))


def play_incident(host: ServerHost, server: Server) -> None:
    """Start the fault, wait until evictd is done and the service works, and check what ended."""
    node, case = host.node, server.case
    stopped = [server.name] * case.restarts + ["bystander"] * case.bystander_yields
    host.leave_headroom()
    began, seen = time.time(), len(host.list_events())

    def list_events(reason: str) -> list[dict[str, Any]]:
        return [event for event in host.list_events()[seen:] if event["reason"] == reason]

    def list_containers(event: str) -> list[str]:
        period = (f"--since={began:f}", f"--until={time.time():f}")
        selection = (f"--filter=event={event}", "--format={{.Actor.Attributes.name}}")
        return host.engine.docker("events", *period, *selection).split()

    def has_settled() -> bool:
        attempts = node.subscriber.newest("decision").get("processEvictions", ())
        is_checking = any(attempt["outcome"] == "Pending" for attempt in attempts)
        return host.read_available() > THRESHOLD_MIB << 20 and not is_checking

    server.start_script(case.fault)
    node.until("memory runs low", lambda: list_events("EvictionThresholdMet"))
    node.until("memory recovers, and evictd has checked the result", has_settled)
    if stopped:
        node.until("the container is restored", lambda: list_events("Restored"))
    server.wait_for(case.verify)
    server.wait_for(case.probe)
    node.wait_for_observations(1)

    assert list_containers("oom") == []
    assert not any(event["victims"] for event in list_events("SystemOOM"))
    assert CRASH_RECOVERY not in server.read_log()
    assert case.logs in server.read_log()
    assert list_containers("die") == list_containers("start") == stopped
    ended = [event["message"] for event in list_events("ProcessEvicted")]
    assert len(ended) == bool(case.ends)
    assert all(text.startswith(case.ends) and f"_/{server.name} grew" in text for text in ended)
    failures = [event["outcome"] for event in list_events("ProcessEvictionFailed")]
    assert failures == ([case.failure] if case.failure else [])
    if case.failure != "WorkloadExited":
        evicted = [event["pod"]["name"] for event in list_events("Evicted")]
        assert evicted == stopped


@pytest.mark.parametrize("server", CASES, indirect=True)
def test_service_works_after_its_incident(host: ServerHost, server: Server) -> None:
    play_incident(host, server)
    case, coverage = server.case, host.coverage[server.name]
    assert bool(coverage.programs) is bool(case.ends or case.is_covered)
    assert (coverage.gap is Gap.SERVER) is case.gets_advice


@pytest.mark.parametrize("server", ["twice"], indirect=True)
def test_repeated_incident_again_ends_one_process(host: ServerHost, server: Server) -> None:
    play_incident(host, server)
    play_incident(host, server)
    assert host.node.call("history", server.name).stdout.count("Process ended") == 2


@pytest.mark.parametrize("server", ["refused"], indirect=True)
def test_responder_without_cap_kill_stops_the_container(host: ServerHost, server: Server) -> None:
    host.restart_responder("setpriv", "--bounding-set=-kill", "--inh-caps=-kill")
    try:
        play_incident(host, server)
    finally:
        host.restart_responder()
