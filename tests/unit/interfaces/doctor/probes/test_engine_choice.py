"""Doctor and a reload notice an engine whose containers the running evictd does not see."""

import asyncio
import os
import socket
from pathlib import Path

import pytest
from tests.unit.interfaces.doctor.host_processes import write_podman_monitor

from evictd.app import host_discovery
from evictd.app.detected_engine import SOCKET_KEY, EngineReportingReloader
from evictd.app.live_configuration import LiveConfiguration
from evictd.interfaces.doctor.checks.engine_choice import check_engine_choice
from evictd.interfaces.doctor.checks.findings import Severity
from evictd.interfaces.doctor.probes.engine_choice import probe_engine_choice
from evictd.interfaces.doctor.probes.processes import list_processes
from evictd_schemas import ConfigurationStatus, ReloadRequest, WorkerStatus
from evictd_schemas.configuration import Configuration
from evictd_schemas.sources import DockerSource, RuntimeSources, Sources

ROOTFUL, ROOTLESS = "podman.sock", "user/1000/podman/podman.sock"


@pytest.fixture(autouse=True)
def configuration(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Configuration:
    """The default settings, with every place that detection searches moved to `tmp_path`."""
    docker = str(tmp_path / "docker.sock")
    monkeypatch.setattr(host_discovery, "DOCKER_SOCKET", docker)
    monkeypatch.setattr(host_discovery, "PODMAN_SOCKET", str(tmp_path / ROOTFUL))
    monkeypatch.setattr(host_discovery, "USER_RUNTIME_ROOT", tmp_path / "user")
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.chdir(tmp_path)  # A socket's absolute path would be too long.
    return Configuration(
        sources=Sources(runtimes=RuntimeSources(docker=DockerSource(socket=docker)))
    )


def create_socket(name: str) -> str:
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(name)
    return f"unix://{Path(name).absolute()}"


def list_remedies(configuration: Configuration, detected: str | None = None) -> list[str]:
    status = ConfigurationStatus(detected_engine=detected)
    workers = [WorkerStatus(worker="all", status="ready", configuration=status)]
    facts = probe_engine_choice(configuration, list_processes(Path("proc")), workers)
    findings = list(check_engine_choice(facts))
    assert all(finding.state is Severity.PROBLEM for finding in findings)
    return [finding.remedy for finding in findings]


def test_podman_leads_to_its_socket_and_then_to_a_restart(configuration: Configuration) -> None:
    write_podman_monitor(Path("proc"), uid=1000)
    assert list_remedies(configuration, "") == []
    write_podman_monitor(Path("proc"))
    assert "enable --now podman.socket" in list_remedies(configuration, "")[0]
    rootless = create_socket(ROOTLESS)
    assert "enable --now podman.socket" in list_remedies(configuration, rootless)[0]
    rootful = create_socket(ROOTFUL)
    for detected in ("", rootless):
        assert "systemctl restart evictd" in list_remedies(configuration, detected)[0]
    assert list_remedies(configuration, rootful) == list_remedies(configuration, None) == []


def test_link_to_the_same_engine_needs_no_restart(configuration: Configuration) -> None:
    rootful = create_socket(ROOTFUL)
    Path("docker.sock").symlink_to(ROOTFUL)
    assert list_remedies(configuration, rootful) == []


def test_selected_engine_is_not_questioned(
    configuration: Configuration, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_podman_monitor(Path("proc"))
    monkeypatch.setenv("DOCKER_HOST", create_socket(ROOTLESS))
    assert list_remedies(configuration, "") == []


class IdleReloader:
    status = ConfigurationStatus(needs_restart=("broker",))

    async def reload(self, request: ReloadRequest) -> None:
        del request


def test_reload_asks_for_a_restart_once_an_engine_has_appeared(
    configuration: Configuration,
) -> None:
    reloader = EngineReportingReloader(IdleReloader(), LiveConfiguration(configuration, "vm"), "")
    asyncio.run(reloader.reload(ReloadRequest(uid="1")))
    assert (reloader.status.detected_engine, reloader.status.needs_restart) == ("", ("broker",))
    create_socket(ROOTFUL)
    asyncio.run(reloader.reload(ReloadRequest(uid="2")))
    assert reloader.status.needs_restart == ("broker", SOCKET_KEY)
