"""Doctor checks evictd's broker, and no other Mosquitto."""

import shutil
from pathlib import Path

import pytest
from tests.unit.interfaces.doctor.host_processes import write_process, write_service

from evictd.bus.broker.directory import BrokerDirectory
from evictd.interfaces.doctor.checks.broker import check_broker_user
from evictd.interfaces.doctor.checks.findings import Severity
from evictd.interfaces.doctor.probes.broker import read_broker_config
from evictd.interfaces.doctor.probes.broker_processes import find_broker_processes
from evictd.interfaces.doctor.probes.processes import Process, list_processes
from evictd.runtimes import Listing, Workload
from evictd_schemas import Pod
from evictd_schemas.configuration import Configuration
from evictd_schemas.sources import Sources

OWN, OTHER = "a" * 64, "b" * 64


def write_broker(proc: Path, pid: int, port: int, **options: object) -> None:
    (file := proc / f"{port}.conf").write_text(f"listener {port}\n")
    write_process(proc, pid, "mosquitto", "-c", str(file), **options)
    for name in ("fd", "net"):
        (proc / str(pid) / name).mkdir()
    (proc / f"{pid}/fd/4").symlink_to(f"socket:[{port}]")
    rows = (f"0: 0100007F:{item:04X} 0:0 0A 0 0 0 102 0 {item}\n" for item in (1883, 1884, 18830))
    (proc / f"{pid}/net/tcp").write_text("".join(("header\n", *rows)))


def configure(proc: Path, broker: str | None) -> Configuration:
    sources = Sources(proc_path=str(proc))
    return Configuration(broker=broker, state_directory=str(proc / "state"), sources=sources)


@pytest.fixture
def running(tmp_path: Path) -> tuple[Process, ...]:
    """Two managed brokers, two of the host's own, and two in containers."""
    write_service(tmp_path, Path("/etc/evictd/evictd.yaml"))
    write_broker(tmp_path, 11, 18830, parent=10)
    BrokerDirectory(tmp_path / "state").keep_record(port=18830, pid=11, started=11)
    write_process(tmp_path, 20, "evictd", "up")
    write_broker(tmp_path, 21, 18831, parent=20)
    write_broker(tmp_path, 30, 1883)
    write_broker(tmp_path, 31, 1884)
    write_broker(tmp_path, 40, 1, cgroup=f"0::/docker/{OWN}")
    write_broker(tmp_path, 41, 2, cgroup=f"0::/docker/{OTHER}")
    return list_processes(tmp_path)


@pytest.mark.parametrize(
    ("broker", "pids"),
    [
        (None, [11]),
        ("mqtt://127.0.0.1", [30]),
        ("mqtt://localhost:1884", [31]),
        ("mqtt://127.0.0.1:1885", []),
        ("mqtt://broker.example.com", []),
    ],
)
def test_only_the_configured_broker_is_found(
    tmp_path: Path, running: tuple[Process, ...], broker: str | None, pids: list[int]
) -> None:
    found = find_broker_processes(configure(tmp_path, broker), running, None)
    assert [process.pid for process in found] == pids


def test_broker_that_has_exited_since_the_listing_is_not_found(tmp_path, running):
    shutil.rmtree(tmp_path / "31")
    found = find_broker_processes(configure(tmp_path, "mqtt://127.0.0.1"), running, None)
    assert [process.pid for process in found] == [30]


def test_broker_of_a_stack_is_told_from_other_containers(
    tmp_path: Path, running: tuple[Process, ...]
) -> None:
    pods = (
        Pod(namespace="evictd", name="bus", uid="1", runtime_id=OWN, managed_by="evictd's broker"),
        Pod(namespace="_", name="home", uid="2", runtime_id=OTHER),
    )
    listing = Listing(workloads=tuple(Workload(pod=pod) for pod in pods))
    found = find_broker_processes(configure(tmp_path, "mqtt://bus"), running, listing)
    assert [process.pid for process in found] == [40]


def test_file_of_the_configured_broker_is_read(
    tmp_path: Path, running: tuple[Process, ...]
) -> None:
    configuration = configure(tmp_path, "mqtt://127.0.0.1:1884")
    brokers = find_broker_processes(configuration, running, None)
    assert read_broker_config(configuration, None, brokers)[0] == "listener 1884\n"


@pytest.mark.parametrize(
    ("uids", "states"), [((0,), [Severity.PROBLEM]), ((102,), [Severity.OK]), ((), [])]
)
def test_root_broker_is_a_problem(uids: tuple[int, ...], states: list[Severity]) -> None:
    assert [finding.state for finding in check_broker_user(uids)] == states
