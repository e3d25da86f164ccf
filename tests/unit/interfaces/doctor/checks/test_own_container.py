"""What `doctor` finds about the container in which evictd runs."""

from pathlib import Path

import msgspec
import pytest

from evictd.interfaces.doctor.checks.engine import check_cpu_quota, check_duplicate_instances
from evictd.interfaces.doctor.probes import processes
from evictd.interfaces.doctor.probes.engine_api import Container, EngineProbe


def probe(**settings: int) -> EngineProbe:
    response = {
        "Id": "a" * 64,
        "Name": "/evictd",
        "State": {"Running": True, "Pid": 707},
        "Config": {"Image": "evictd:local", "Cmd": ["up"]},
        "HostConfig": settings,
    }
    return EngineProbe(containers=(msgspec.convert(response, Container),))


@pytest.mark.parametrize(
    ("pid", "parent", "state"),
    [(707, 690, "ok"), (720, 707, "ok"), (720, 1, "problem")],
    ids=["main process", "under docker-init", "on the host"],
)
def test_own_process_is_no_second_instance(
    tmp_path: Path, pid: int, parent: int, state: str
) -> None:
    (directory := tmp_path / str(pid)).mkdir()
    (directory / "cgroup").write_text("0::/\n")
    (directory / "status").write_text(f"PPid:\t{parent}\nNSpid:\t{pid}\n")
    (directory / "comm").write_text("evictd\n")
    (directory / "cmdline").write_text("python3\0/opt/evictd/bin/evictd\0up\0")
    running = processes.list_processes(tmp_path)
    (finding,) = check_duplicate_instances(probe(), [*processes.find_evictd_instances(running)])
    assert finding.state == state


@pytest.mark.parametrize(
    ("settings", "states"),
    [
        ({"CpuShares": 262144, "CpuQuota": 0}, ["note"]),
        ({"CpuShares": 262144, "CpuQuota": -1}, ["note"]),
        ({"CpuShares": 262144, "CpuQuota": 80000}, []),
        ({"CpuShares": 262144, "NanoCpus": 800_000_000}, []),
        ({"CpuShares": 4096}, []),
    ],
)
def test_high_cpu_weight_needs_a_quota(settings: dict[str, int], states: list[str]) -> None:
    assert [finding.state for finding in check_cpu_quota(probe(**settings))] == states
