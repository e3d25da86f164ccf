"""Doctor checks of the container engine's connectivity, permissions and accounting."""

from pathlib import Path
from typing import Any

import msgspec
import pytest

from evictd.interfaces.doctor.checks import engine
from evictd.interfaces.doctor.checks.engine import REQUIRED_ENDPOINTS, EngineFacts, SocketFacts
from evictd.interfaces.doctor.checks.findings import Finding, Severity
from evictd.interfaces.doctor.probes.engine_api import (
    EndpointResult,
    EngineCapabilities,
    EngineProbe,
    EngineVersion,
)

FIXTURES = Path(__file__).parents[4] / "fixtures" / "docker"
SOCKET = "/var/run/docker.sock"
PODMAN = "/run/podman/podman.sock"
PROXY = "tcp://engine-to-read:2375"


def endpoint_results(**statuses: int) -> tuple[EndpointResult, ...]:
    """Return 200 for every endpoint, except those whose name contains a key of `statuses`."""
    return tuple(
        EndpointResult(
            endpoint=name, status=next((n for w, n in statuses.items() if w in name), 200)
        )
        for name in REQUIRED_ENDPOINTS
    )


def findings_by_check(facts: EngineFacts) -> dict[str, Finding]:
    return {item.check: item for item in engine.check_engine(facts)}


def load_engine_info(name: str) -> EngineProbe:
    """Build a probe result from a recorded `/info` response."""
    read = msgspec.json.decode((FIXTURES / name).read_bytes(), type=EngineCapabilities)
    return EngineProbe(information=read)


@pytest.mark.parametrize(("version", "advised"), [("1", True), (None, True), ("2", False)])
def test_swap_accounting_is_advised_only_without_cgroup_v2(
    version: str | None, *, advised: bool
) -> None:
    probe = EngineProbe(information=EngineCapabilities(cgroup_version=version, swap_limit=False))
    assert any("swapaccount" in item.remedy for item in engine.check_engine_info(probe)) == advised


@pytest.mark.parametrize(
    "facts",
    [
        EngineFacts(has_podman=True),
        EngineFacts(has_podman=True, wanted=True),
        EngineFacts(address=f"unix://{SOCKET}", socket=SocketFacts(path=SOCKET), has_podman=True),
        EngineFacts(address=f"unix://{PODMAN}", socket=SocketFacts(path=PODMAN)),
        EngineFacts(
            address=f"unix://{PODMAN}", socket=SocketFacts(path=PODMAN, exists=True, usable=True)
        ),
    ],
    ids=["not found", "wanted", "enabled", "named", "left over"],
)
def test_podman_without_a_socket_leads_to_its_unit(facts: EngineFacts) -> None:
    assert "systemctl enable --now podman.socket" in findings_by_check(facts)["engine"].remedy


def test_missing_engine_is_a_problem_only_if_configured() -> None:
    assert findings_by_check(EngineFacts())["engine"].state is Severity.NOTE
    wanted = findings_by_check(EngineFacts(wanted=True))["engine"]
    assert wanted.state is Severity.PROBLEM
    assert "DOCKER_HOST" in wanted.remedy


@pytest.mark.parametrize(
    ("socket", "named", "expected"),
    [
        (SocketFacts(path=SOCKET), True, ["does not exist", "socket path comes from DOCKER_HOST"]),
        (
            SocketFacts(path=SOCKET, exists=True, group="docker"),
            False,
            ["anna has no permission", "group docker", "usermod -aG docker"],
        ),
        (SocketFacts(path=SOCKET, exists=True, usable=True), False, ["refused the connection"]),
        (None, True, ["refused the connection", "address comes from DOCKER_HOST", "proxy"]),
    ],
)
def test_unreachable_engine_reports_cause(
    socket: SocketFacts | None, named: bool, expected: list[str]
) -> None:
    probe = EngineProbe(
        answers=(EndpointResult(endpoint="GET /version", why="refused the connection"),)
    )
    facts = EngineFacts(address=PROXY, named=named, socket=socket, probe=probe, user="anna")
    (finding,) = engine.check_engine(facts)
    assert finding.state is Severity.PROBLEM
    text = f"{finding.text} {finding.remedy}"
    assert not [word for word in expected if word not in text]


def test_unrestricted_engine_passes() -> None:
    probe = EngineProbe(answers=endpoint_results(), version=EngineVersion(version="27.0.1"))
    socket = SocketFacts(path=SOCKET, exists=True, usable=True)
    findings = [
        *engine.check_engine(EngineFacts(address=f"unix://{SOCKET}", socket=socket, probe=probe))
    ]
    assert {item.state for item in findings} == {Severity.OK}
    assert findings[0].text == f"Docker 27.0.1 at unix://{SOCKET}"


def test_untested_prune_endpoints_are_noted_behind_a_proxy() -> None:
    prunes = findings_by_check(
        EngineFacts(address=PROXY, probe=EngineProbe(answers=endpoint_results()))
    )["engine prunes"]
    assert prunes.state is Severity.NOTE
    assert "not tested" in prunes.text


@pytest.mark.parametrize("status", [200, 204, 304, 404, 409])
def test_engine_response_means_endpoint_is_allowed(status: int) -> None:
    answer = EndpointResult(endpoint="POST /containers/{id}/stop", status=status)
    assert engine.check_endpoint(answer, acts=True).state is Severity.OK


@pytest.mark.parametrize("status", [401, 403, 405])
@pytest.mark.parametrize("endpoint", list(REQUIRED_ENDPOINTS))
def test_refused_endpoint_names_proxy_variable(endpoint: str, status: int) -> None:
    finding = engine.check_endpoint(EndpointResult(endpoint=endpoint, status=status), acts=True)
    is_optional = endpoint == "GET /containers/{id}/stats"
    assert finding.state is (Severity.NOTE if is_optional else Severity.PROBLEM)
    assert finding.check == f"engine {endpoint}"
    assert REQUIRED_ENDPOINTS[endpoint].variables[0] in finding.remedy
    assert f"-allow{endpoint.split(maxsplit=1)[0]}" in finding.remedy
    assert finding.means


def test_a_refused_stop_is_a_note_until_the_mode_is_act() -> None:
    answer = EndpointResult(endpoint="POST /containers/{id}/stop", status=403)
    assert engine.check_endpoint(answer, acts=False).state is Severity.NOTE
    assert "ALLOW_STOP" in engine.check_endpoint(answer, acts=False).remedy
    assert engine.check_endpoint(answer, acts=True).state is Severity.PROBLEM


def test_image_list_is_optional_without_image_removal() -> None:
    answer = EndpointResult(endpoint="GET /images/json", status=403)
    finding = engine.check_endpoint(answer, acts=True, images=False)
    assert finding.state is Severity.NOTE
    assert "dangling images cannot be found" in finding.means
    assert engine.check_endpoint(answer, acts=True).state is Severity.PROBLEM
    assert (
        engine.check_endpoint(answer, acts=False).means
        == "in act mode, unused images cannot be found"
    )


def test_read_only_worker_needs_no_stop_permission() -> None:
    """The collector's socket proxy deliberately rejects stops."""
    answer = EndpointResult(endpoint="POST /containers/{id}/stop", status=403)
    finding = engine.check_endpoint(answer, acts=True, stops=False)
    assert finding.state is Severity.OK
    assert "not needed" in finding.text
    denied_list = EndpointResult(endpoint="GET /containers/json", status=403)
    assert engine.check_endpoint(denied_list, acts=True, stops=False).state is Severity.PROBLEM


@pytest.mark.parametrize("answer", [{"status": 500, "why": "broken"}, {"why": "no answer"}])
def test_failed_or_hung_request_is_a_problem(answer: dict[str, Any]) -> None:
    finding = engine.check_endpoint(EndpointResult(endpoint="GET /info", **answer), acts=False)
    assert finding.state is Severity.PROBLEM
    assert "log" in finding.remedy


def test_slow_request_is_a_note() -> None:
    slow = EndpointResult(endpoint="GET /containers/json", status=200, seconds=2.5)
    facts = EngineFacts(address=PROXY, probe=EngineProbe(answers=(slow,)))
    assert findings_by_check(facts)["engine speed"].text == "GET /containers/json took 2.5 s"


def test_podman_is_recognised() -> None:
    version = msgspec.json.decode(
        (FIXTURES / "podman-version.json").read_bytes(), type=EngineVersion
    )
    probe = EngineProbe(answers=endpoint_results(), version=version)
    assert engine.is_podman(probe)
    assert findings_by_check(EngineFacts(address=PROXY, probe=probe))["engine"].text.startswith(
        "Podman "
    )


def test_disabled_memory_accounting_is_a_problem() -> None:
    findings = {
        item.check: item
        for item in engine.check_engine_info(load_engine_info("info-no-memory-cgroup.json"))
    }
    assert findings["engine memory"].state is Severity.PROBLEM
    assert "memory cgroup" in findings["engine memory"].remedy
    assert findings["engine swap"].state is Severity.NOTE


def test_many_unused_images_are_a_note() -> None:
    (finding,) = engine.check_engine_info(load_engine_info("info-many-images.json"))
    assert (finding.state, finding.text) == (Severity.NOTE, "508 images for 14 containers")


def test_unreported_capabilities_are_skipped() -> None:
    assert [*engine.check_engine_info(EngineProbe())] == []
    assert [*engine.check_engine_info(EngineProbe(information=EngineCapabilities()))] == []
    good = EngineCapabilities(memory_limit=True, swap_limit=True, pids_limit=False)
    checks = {
        item.check: item.state for item in engine.check_engine_info(EngineProbe(information=good))
    }
    assert checks == {"engine memory": Severity.OK, "engine pids": Severity.NOTE}
