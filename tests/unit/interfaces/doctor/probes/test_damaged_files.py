"""Doctor probes tolerate corrupt kernel files and other programs' invalid configurations."""

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from msgspec import Struct
from tests.corruption import FileWriter, random_corruptions, single_corruptions, write_files

from evictd.interfaces.doctor.checks import broker, oom
from evictd.interfaces.doctor.checks.oom import HardThresholds, OomKiller
from evictd.interfaces.doctor.probes import host, processes
from evictd.interfaces.doctor.probes.processes import FILE_BYTES_MAX, read_regular_file
from evictd_schemas.sources import Sources

pytestmark = pytest.mark.slow

FIXTURES = Path(__file__).parents[4] / "fixtures"
BROKER_FILES = {path.name: path.read_text() for path in (FIXTURES / "mosquitto").glob("*.conf")}
THRESHOLDS = HardThresholds(
    memory_percent=5.0, memory_total_mib=4096.0, stall_percent=40.0, swap=True
)
MOUNTS = "21 1 8:2 / / rw shared:1 - ext4 /dev/sda2 rw\n41 21 8:3 / /var rw - xfs /dev/sda3 rw\n"
FILES = {
    "cgroup/cgroup.controllers": "memory pids\n",
    "cgroup/pods/pids.max": "1000\n",
    "cgroup/pods/memory.low": "1048576\n",
    "proc/cmdline": "console=tty1 psi=1\n",
    "proc/meminfo": "MemTotal: 4096 kB\nSwapTotal: 1024 kB\n",
    "proc/pressure/memory": "some avg10=0.00 avg60=0.00 avg300=0.00 total=0\n",
    "proc/self/mountinfo": MOUNTS,
    "proc/sys/kernel/pid_max": "4194304\n",
    "proc/sys/kernel/osrelease": "6.1.0\n",
    "proc/sys/vm/panic_on_oom": "0\n",
    "proc/7/comm": "evictd\n",
    "proc/7/cmdline": "python\0evictd\0up\0--node=edge\0",
    "proc/7/environ": "EVICTD_STATEFOLDER=/var/lib/evictd\0HOME=/\0",
    "proc/7/cgroup": "0::/pods\n",
    "proc/7/oom_score_adj": "-900\n",
    "proc/7/status": "Name:\tevictd\nNSpid:\t7\nVmLck:\t  12 kB\nVmSwap:\t  0 kB\n",
    "proc/8/comm": "earlyoom\n",
    "proc/8/cmdline": "earlyoom\0-m\x004,2\0-M\x00204800\0",
    "proc/9/comm": "nohang\n",
    "proc/9/cmdline": "nohang\0--config\0/etc/own.conf\0",
    "etc/own.conf": "soft_threshold_min_mem = 5 %\n",
    "etc/systemd/oomd.conf": "[OOM]\nSwapUsedLimit=90%\nDefaultMemoryPressureLimit=60%\n",
}


class Reader(Struct, frozen=True, kw_only=True):
    """A probe and the files that it reads."""

    files: tuple[str, ...]
    read: Callable[[Path], Any]


def sources(root: Path) -> Sources:
    return Sources(proc_path=str(root / "proc"), cgroup_path=str(root / "cgroup"))


def probe_processes(root: Path) -> Any:
    running = processes.list_processes(root / "proc")
    killers = processes.find_oom_killers(running, root)
    return (
        [*oom.check_oom_killers(killers, THRESHOLDS)],
        [*processes.find_essential_processes(running, root / "proc", root / "cgroup")],
        [*processes.find_evictd_instances(running)],
    )


def files(*prefixes: str) -> tuple[str, ...]:
    return tuple(name for name in FILES if name.startswith(prefixes))


READERS = {
    "cgroups": Reader(
        files=files("cgroup/", "proc/cmdline", "proc/meminfo", "proc/sys/kernel/pid_max"),
        read=lambda root: host.probe_cgroups(sources(root), root),
    ),
    "settings": Reader(
        files=files("proc/sys/"), read=lambda root: host.probe_sysctls(root / "proc")
    ),
    "stalls": Reader(
        files=files("proc/pressure", "proc/self/mountinfo", "proc/cmdline"),
        read=lambda root: host.probe_psi(sources(root)),
    ),
    "surroundings": Reader(
        files=files("proc/self/mountinfo", "proc/sys/kernel/osrelease"),
        read=lambda root: host.probe_environment(sources(root), root),
    ),
    "processes": Reader(
        files=files("proc/7", "proc/8", "proc/9", "etc/", "cgroup/pods/memory.low"),
        read=probe_processes,
    ),
    "mounts": Reader(
        files=files("proc/self/mountinfo"),
        read=lambda root: host.filesystem_type(
            (root / "proc/self/mountinfo").read_text(), "/var/lib"
        ),
    ),
}


@pytest.fixture
def write(tmp_path: Path) -> FileWriter:
    """Create a fake host file tree and return a function that overwrites one file."""
    return write_files(tmp_path, FILES)


@pytest.mark.parametrize("name", READERS)
def test_probe_tolerates_one_corrupt_file(tmp_path: Path, write: FileWriter, name: str) -> None:
    reader = READERS[name]
    for file in reader.files:
        for text in single_corruptions(FILES[file]):
            write(file, text)
            assert reader.read(tmp_path) is not None
        write(file, FILES[file])


@pytest.mark.parametrize("name", READERS)
@settings(max_examples=60, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(data=st.data())
def test_probe_tolerates_several_corrupt_files(
    tmp_path: Path, write: FileWriter, name: str, data: st.DataObject
) -> None:
    reader = READERS[name]
    for file in reader.files:
        write(file, data.draw(random_corruptions(FILES[file])))
    assert reader.read(tmp_path) is not None


@pytest.mark.parametrize("name", BROKER_FILES)
def test_corrupt_mosquitto_configuration_is_tolerated(name: str) -> None:
    for text in single_corruptions(BROKER_FILES[name]):
        assert [*broker.check_mosquitto_config(text, name)]


@pytest.mark.parametrize("name", sorted(oom.KILLER_CHECKS))
@pytest.mark.parametrize(
    "configuration",
    [
        "",
        "[" * 100_000,
        '{"a":' * 100_000,
        "evictionHard:\n  memory.available: 1e99999999Mi\n",
        "memory.available<" + "9" * 5_000 + "%",
        "soft_threshold_min_mem = " + "9" * 400 + " M",
        "SwapUsedLimit=" + "9" * 400 + "%",
        "DefaultMemoryPressureLimit=\u0663%",
    ],
)
def test_corrupt_oom_killer_configuration_is_tolerated(name: str, configuration: str) -> None:
    killers = (OomKiller(name=name, arguments=("-m", "9" * 5_000), configuration=configuration),)
    assert all(str(finding) for finding in oom.check_oom_killers(killers, THRESHOLDS))


@pytest.mark.parametrize("argument", ["/", "**x", ".", "..", "/etc/[", "x" * 5_000])
def test_invalid_config_argument_is_ignored(
    tmp_path: Path, write: FileWriter, argument: str
) -> None:
    write("proc/9/cmdline", f"nohang\0--config={argument}\0")
    killers = processes.find_oom_killers(processes.list_processes(tmp_path / "proc"), tmp_path)
    assert {killer.name: killer.configuration for killer in killers}["nohang"] == ""


def test_special_files_are_not_read(tmp_path: Path) -> None:
    """Reading a pipe would block forever, and reading /dev/zero would exhaust memory."""
    os.mkfifo(tmp_path / "pipe")
    assert read_regular_file(tmp_path / "pipe") is None
    assert read_regular_file(Path("/dev/zero")) is None
    assert read_regular_file(tmp_path) is None
    assert read_regular_file(Path("/proc/self/status")) is None
    assert read_regular_file(Path("a\0b")) is None


def test_long_file_is_truncated(tmp_path: Path) -> None:
    (tmp_path / "long").write_bytes(b"x" * FILE_BYTES_MAX + b"y\xff")
    assert read_regular_file(tmp_path / "long") == "x" * FILE_BYTES_MAX


def test_far_future_modification_time_is_supported(tmp_path: Path) -> None:
    (tmp_path / "mad").touch()
    os.utime(tmp_path / "mad", ns=(1 << 62, 1 << 62))
    newest = host.latest_modification_time(tmp_path)
    assert newest is not None
    assert newest.year > 2100
