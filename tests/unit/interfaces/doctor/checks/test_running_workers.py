"""Doctor checks of the running installation."""

import errno
import os
from contextlib import chdir
from datetime import UTC, datetime
from pathlib import Path

import msgspec
import pytest
from tests.unit.interfaces.views.bus import NODE, NOW, FakeBus

from evictd.core.compiled_config import Budget
from evictd.interfaces.doctor.checks import broker, disks, oom, running_workers
from evictd.interfaces.doctor.checks.findings import Severity, note
from evictd.interfaces.doctor.checks.running_workers import StackFacts
from evictd.interfaces.doctor.probes import host
from evictd.interfaces.doctor.probes.broker_connection import BrokerProbe
from evictd.interfaces.doctor.probes.config import probe_unread_file
from evictd.interfaces.problems import NodeState, find_problems
from evictd.interfaces.views.health.problems import read_node_state
from evictd.system.files import quarantine_path
from evictd_schemas import ConfigurationStatus, Pod, WorkerStatus, topics
from evictd_schemas.sources import FileSystemSources, Sources

READY = WorkerStatus(worker="all", status="ready")
LOST = WorkerStatus(worker="responder", status="lost")


@pytest.mark.parametrize(
    ("workers", "state"),
    [
        ((READY,), Severity.OK),
        ((READY, LOST), Severity.OK),
        ((WorkerStatus(worker="collector", status="ready"), LOST), Severity.PROBLEM),
        ((LOST,), Severity.NOTE),
    ],
)
def test_every_role_needs_a_running_worker(
    workers: tuple[WorkerStatus, ...], state: Severity
) -> None:
    bus = FakeBus()
    bus.publish_pressure("False")
    for worker in workers:
        bus.publish(topics.WORKER, msgspec.to_builtins(worker), worker=worker.worker)
    problems = find_problems(read_node_state(bus.cache, NODE, NOW))

    findings = running_workers.check_stack(
        StackFacts(node=NODE, workers=workers, problems=problems)
    )
    assert [item.state for item in findings] == [state]


def test_center_of_a_fleet_needs_only_a_gateway():
    gateway = WorkerStatus(worker="gateway", status="ready")
    (running,) = running_workers.check_stack(StackFacts(node="fleet-center", workers=(gateway,)))
    assert running.state is Severity.OK

    (absent,) = running_workers.check_stack(StackFacts(node="fleet-center"))
    assert absent.state is Severity.NOTE
    assert absent.remedy.startswith("run `evictd run gateway`")


def test_unknown_disk_usage_is_reported_with_its_reason() -> None:
    pod = Pod(namespace="shop", name="web", uid="u", disk_usage_error="permission denied")
    _, finding = running_workers.check_stack(
        StackFacts(node="vm", workers=(READY,), pods=(pod, pod))
    )
    assert finding.text == "shop/web (and 1 more): permission denied"


@pytest.mark.parametrize(("namespace", "texts"), [("shop", []), (None, ["blog and shop together"])])
def test_budget_that_spans_projects_names_them(namespace, texts):
    pods = tuple(Pod(namespace=project, name="app", uid=project) for project in ("shop", "blog"))
    budgets = (Budget(name="app", namespace=namespace),)
    _, *findings = running_workers.check_stack(
        StackFacts(node="vm", workers=(READY,), pods=pods, budgets=budgets)
    )
    assert [item.text.partition("it counts ")[2] for item in findings] == texts


def test_invisible_workers_are_not_reported_as_stopped() -> None:
    (finding,) = oom.check_oom_protection(oom.ProtectionFacts(on_bus=True))
    assert "not visible" in finding.text


@pytest.mark.parametrize("is_root_mounted", [True, False])
@pytest.mark.parametrize(("device", "state"), [("8:1", Severity.OK), ("8:2", Severity.PROBLEM)])
def test_layers_must_be_on_the_monitored_disk(
    tmp_path: Path, device: str, state: Severity, is_root_mounted: bool
) -> None:
    layer = "/var/lib/containerd/snapshots/7/fs"
    for process, prefix in (("self", tmp_path), ("1", "")):
        (tmp_path / process).mkdir()
        (tmp_path / process / "mountinfo").write_text(
            f"1 0 8:1 / / rw - xfs a rw\n2 1 {device} / {prefix}/var/lib/containerd rw - xfs b rw\n"
        )
    if is_root_mounted:
        Path(f"{tmp_path}{layer}").mkdir(parents=True)
    root = str(tmp_path)
    sources = Sources(proc_path=root, root_path=root, file_systems=FileSystemSources(imagefs=root))
    (finding,) = disks.check_image_storage(host.probe_image_storage(sources, "/data/docker", layer))
    assert finding.state is state


def test_damage_is_found_in_other_workers_volumes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("EVICTD_WORKER_STATE", str(tmp_path))
    (tmp_path / "controller").mkdir()
    copy = quarantine_path(tmp_path / "controller/controller.journal")
    copy.touch()
    assert host.probe_state_directory(tmp_path / "responder", tmp_path).quarantined == (str(copy),)


@pytest.mark.parametrize(
    ("trial", "reported"),
    [(None, True), (BrokerProbe(failure="refused"), True), (BrokerProbe(), False)],
)
def test_apparmor_is_reported_while_the_broker_is_down(
    trial: BrokerProbe | None, reported: bool
) -> None:
    facts = broker.BrokerFacts(trial=trial, apparmor_remedy="add the rule")
    assert ("add the rule" in [item.remedy for item in broker.check_broker(facts)]) == reported


def test_trigger_probe_falls_back_from_a_read_only_mount(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    own, real_open = tmp_path / "memory", os.open
    own.touch()

    def open_file(path: Path, flags: int) -> int:
        if path != own:
            raise OSError(errno.EROFS, "Read-only file system")
        return real_open(path, flags)

    with monkeypatch.context() as patch:
        patch.setattr(host, "SYSTEM_PRESSURE", own)
        patch.setattr(os, "open", open_file)
        assert host.probe_trigger_window(Path("/host/proc/pressure/memory")) == 1
        assert host.probe_trigger_window(Path("/host/cgroup/shop/memory.pressure")) is None


def test_credentials_are_redacted() -> None:
    url = "tcp://me:hunter2@engine:2375"
    assert "hunter2" not in repr(note("engine", url, means=url, remedy=url).redacted())


@pytest.mark.parametrize(
    ("name", "is_given", "text", "states"),
    [
        ("evictd.yaml", False, "mode: act", [Severity.PROBLEM]),
        ("other.yaml", True, "mode: act", [Severity.PROBLEM]),
        ("evictd.yaml", False, "mode: observe", [Severity.NOTE]),
        ("evictd.yaml", False, "mdoe: act", [Severity.NOTE]),
        ("other.yaml", False, "mode: act", []),
        ("service.yaml", True, "mode: act", []),
    ],
)
def test_file_that_the_workers_do_not_read_is_reported(
    tmp_path: Path, name: str, text: str, states: list[Severity], *, is_given: bool
) -> None:
    (tmp_path / "service.yaml").write_text("{}")
    (tmp_path / name).write_text(text)
    status = ConfigurationStatus(file=str(tmp_path / "service.yaml"))
    worker = WorkerStatus(worker="all", status="ready", configuration=status)
    facts = StackFacts(node="vm", workers=(worker,), running_mode="observe")
    with chdir(tmp_path):
        facts = probe_unread_file(facts, Path(name) if is_given else None)
    findings = running_workers.check_stack(facts)
    assert [item.state for item in findings if item.check == "unread file"] == states


def test_no_remedy_sends_the_operator_back_to_doctor() -> None:
    problems = find_problems(NodeState(node="vm", time=datetime.now(UTC), silence="no observation"))
    facts = StackFacts(node="vm", workers=(READY,), problems=problems)
    (remedy,) = (item.remedy for item in running_workers.check_stack(facts) if item.remedy)
    assert "evictd doctor" in problems[0].remedy
    assert remedy == f"start evictd if it is stopped; otherwise {running_workers.LOGS_REMEDY}"
