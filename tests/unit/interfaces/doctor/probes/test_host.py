"""Doctor probes of the kernel, processes, disks and clock, using fake file trees."""

import os
import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from evictd.framework.journal.store import Store
from evictd.interfaces.doctor.checks.engine import EngineFacts, check_engine
from evictd.interfaces.doctor.checks.host import check_psi
from evictd.interfaces.doctor.checks.oom import OomKiller
from evictd.interfaces.doctor.probes import config, engine, host, processes
from evictd.workers.collector.schedule import WINDOWS_MICROSECONDS
from evictd_schemas.configuration import Configuration
from evictd_schemas.sources import FileSystemSources, MemorySource, Sources

WriteTree = Callable[..., Path]


@pytest.fixture
def write_tree(tmp_path: Path) -> WriteTree:
    """Return a function that writes files under the temporary directory."""

    def write(files: dict[str, str]) -> Path:
        for name, content in files.items():
            file = tmp_path / name
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(content)
        return tmp_path

    return write


def sources(root: Path, **fields: object) -> Sources:
    """Build source settings that point into a fake file tree."""
    return Sources(proc_path=str(root / "proc"), cgroup_path=str(root / "cgroup"), **fields)


V2 = {"cgroup/cgroup.controllers": "cpu memory pids\n", "cgroup/cgroup.procs": ""}
V1 = {
    "cgroup/memory/cgroup.procs": "",
    "cgroup/memory/release_agent": "",
    "cgroup/pids/cgroup.procs": "",
}
PI = {
    "cgroup/pids/cgroup.procs": "",
    "cgroup/pids/release_agent": "",
    "proc/device-tree/model": "Raspberry Pi 4 Model B Rev 1.4\0",
    "boot/firmware/cmdline.txt": "console=tty1 root=/dev/mmcblk0p2",
    "proc/cmdline": "console=tty1 cgroup_disable=memory\n",
}


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({}, (None, False, False, None)),
        (V2, ("v2", True, True, None)),
        (
            {
                **V2,
                "cgroup/a.slice/memory.current": "0",
                "cgroup/a.slice/memory.swap.max": "max",
            },
            ("v2", True, True, True),
        ),
        ({**V2, "cgroup/a.slice/memory.current": "0"}, ("v2", True, True, False)),
        ({"cgroup/cgroup.controllers": "cpu\n"}, ("v2", False, False, None)),
        (V1, ("v1", True, True, False)),
        ({**V1, "cgroup/memory/memory.memsw.limit_in_bytes": ""}, ("v1", True, True, True)),
        ({**V1, "cgroup/unified/cgroup.controllers": ""}, ("hybrid", True, True, False)),
        (PI, ("v1", False, True, None)),
    ],
)
def test_cgroup_version_and_controllers_are_detected(
    write_tree: WriteTree, files: dict[str, str], expected: tuple[object, ...]
) -> None:
    root = write_tree(files)
    result = host.probe_cgroups(sources(root), root)
    assert (result.version, result.memory, result.pids, result.swap) == expected
    assert result.machine_root


def test_raspberry_pi_model_and_boot_file_are_detected(write_tree: WriteTree) -> None:
    root = write_tree(PI)
    result = host.probe_cgroups(sources(root), root)
    assert result.model.startswith("Raspberry Pi")
    assert result.boot_file == "/boot/firmware/cmdline.txt"
    assert "cgroup_disable=memory" in result.boot_words


def test_container_cgroup_root_is_distinguished_from_host_root(write_tree: WriteTree) -> None:
    """Only the host's root cgroup lacks `cgroup.events`."""
    root = write_tree({**V2, "cgroup/cgroup.events": "populated 1\n"})
    assert not host.probe_cgroups(sources(root), root).machine_root


def test_system_container_with_its_own_cgroups_is_a_host(write_tree: WriteTree) -> None:
    files = {"cgroup/cgroup.events": "populated 1\n", "cgroup/docker/cgroup.procs": ""}
    root = write_tree(V2 | files)
    assert host.probe_cgroups(sources(root), root).machine_root


def test_missing_or_invalid_sysctls_are_none(write_tree: WriteTree) -> None:
    root = write_tree({"proc/sys/vm/panic_on_oom": "1\n", "proc/sys/kernel/pid_max": "odd"})
    result = host.probe_sysctls(root / "proc")
    assert (result.panic_on_oom, result.pid_max, result.overcommit_memory) == (1, None, None)


def test_psi_file_matches_monitored_memory_scope(write_tree: WriteTree) -> None:
    text = "some avg10=0.00 avg60=0.00 avg300=0.00 total=0\n"
    root = write_tree({**V2, "proc/pressure/memory": text, "cgroup/pods/memory.pressure": text})
    host_wide = host.probe_psi(sources(root))
    assert (host_wide.path, host_wide.exists, host_wide.error) == (
        str(root / "proc/pressure/memory"),
        True,
        None,
    )
    group = host.probe_psi(sources(root, memory=MemorySource(cgroup="/pods")))
    assert (group.path, group.group) == (str(root / "cgroup/pods/memory.pressure"), "/pods")


def test_host_psi_is_not_attributed_to_a_cgroup(write_tree: WriteTree) -> None:
    root = write_tree({**V2, "proc/pressure/memory": ""})
    (finding,) = check_psi(host.probe_psi(sources(root, memory=MemorySource(cgroup="/v1-only"))))
    assert "cgroup /v1-only has no PSI" in str(finding)


def test_disabled_engine_is_not_reported_as_missing() -> None:
    (finding,) = check_engine(EngineFacts(disabled=True))
    assert "docker.enabled is false" in str(finding)


def test_missing_psi_is_reported_with_kernel_parameter(write_tree: WriteTree) -> None:
    root = write_tree({"proc/cmdline": "quiet psi=0\n"})
    result = host.probe_psi(sources(root))
    assert (result.exists, result.boot_word, result.trigger_seconds) == (False, "psi=0", None)


def test_trigger_probe_closes_its_descriptor(write_tree: WriteTree) -> None:
    """A regular file accepts any write, so the first and shortest window succeeds."""
    path = write_tree({"proc/pressure/memory": ""}) / "proc/pressure/memory"
    before = len(os.listdir("/proc/self/fd"))  # noqa: PTH208 - the listing itself opens one each time
    assert host.probe_trigger_window(path) == WINDOWS_MICROSECONDS[0] / 1_000_000
    assert len(os.listdir("/proc/self/fd")) == before  # noqa: PTH208 - as above


LXCFS = "620 601 0:67 /proc/meminfo {proc}/meminfo rw - fuse.lxcfs lxcfs rw\n"


@pytest.mark.parametrize(
    ("files", "container"),
    [
        ({}, ""),
        ({".dockerenv": ""}, "docker"),
        ({"run/.containerenv": ""}, "podman"),
        ({"run/systemd/container": "lxc\n", ".dockerenv": ""}, "lxc"),
        ({"proc/1/environ": "A=b\0container=systemd-nspawn\0"}, "systemd-nspawn"),
    ],
)
def test_container_type_is_detected_from_marker_files(
    write_tree: WriteTree, files: dict[str, str], container: str
) -> None:
    root = write_tree(files)
    assert host.probe_environment(sources(root), root).container == container


def test_lxcfs_meminfo_is_detected(write_tree: WriteTree) -> None:
    root = write_tree({})
    write_tree({"proc/self/mountinfo": LXCFS.format(proc=root / "proc")})
    assert host.probe_environment(sources(root)).private_memory


def process(pid: int, name: str, *arguments: str, **files: str) -> dict[str, str]:
    """Return the `/proc` files of a fake process."""
    path = f"proc/{pid}"
    common = {
        f"{path}/comm": f"{name}\n",
        f"{path}/cmdline": "\0".join((*arguments, "")) if arguments else "",
    }
    return common | {f"{path}/{kind}": content for kind, content in files.items()}


def test_kernel_threads_are_skipped(write_tree: WriteTree) -> None:
    root = write_tree(process(2, "kthreadd"))
    assert processes.list_processes(root / "proc") == ()


def test_invalid_utf8_does_not_hide_processes(write_tree: WriteTree) -> None:
    root = write_tree({**process(7, "odd", "odd", "X"), **process(8, "earlyoom", "earlyoom")})
    (root / "proc/7/cmdline").write_bytes(b"odd\0\xff\0")
    (root / "proc/7/environ").write_bytes(b"A=\xc3\0EVICTD_NODE=edge\0")
    result = {item.pid: item for item in processes.list_processes(root / "proc")}
    assert result.keys() == {7, 8}
    assert result[7].environment == {"EVICTD_NODE": "edge"}


def test_killers_are_found_with_their_arguments_and_files(write_tree: WriteTree) -> None:
    root = write_tree(
        {
            **process(10, "earlyoom", "/usr/bin/earlyoom", "-m", "4"),
            **process(11, "systemd-oomd", "/lib/systemd/systemd-oomd"),
            **process(
                12, "python3", "/usr/bin/python3", "/usr/bin/nohang", "--config", "/a/n.conf"
            ),
            **process(13, "low-memory-moni", "/usr/libexec/low-memory-monitor"),
            **process(14, "bash", "bash", "-c", "grep earlyoom"),
            **process(15, "kubelet", "/usr/bin/kubelet", "--v=2", "--config=/a/kubelet.yaml"),
            "etc/systemd/oomd.conf": "DefaultMemoryPressureLimit=50%",
            "etc/systemd/oomd.conf.d/10.conf": "DefaultMemoryPressureLimit=20%",
            "a/n.conf": "soft_threshold_min_mem = 7 %",
            "a/kubelet.yaml": "evictionHard: {memory.available: 300Mi}",
        }
    )
    result = {
        item.name: item
        for item in processes.find_oom_killers(processes.list_processes(root / "proc"), root)
    }
    assert sorted(result) == [
        "earlyoom",
        "kubelet",
        "low-memory-monitor",
        "nohang",
        "systemd-oomd",
    ]
    assert result["earlyoom"] == OomKiller(name="earlyoom", arguments=("-m", "4"))
    assert result["systemd-oomd"].configuration.splitlines()[-1].endswith("=20%")
    assert result["nohang"].configuration == "soft_threshold_min_mem = 7 %"
    assert result["kubelet"].configuration.endswith("300Mi}")


def test_evictd_broker_and_engine_are_essential_processes(write_tree: WriteTree) -> None:
    root = write_tree(
        {
            **V2,
            **process(
                20,
                "evictd",
                "/opt/evictd/bin/python3",
                "/opt/evictd/bin/evictd",
                "up",
                oom_score_adj="-900\n",
                status="Name:\tevictd\nVmLck:\t  0 kB\nVmSwap:\t 2048 kB\n",
                cgroup="0::/system.slice/evictd.service\n",
            ),
            "cgroup/system.slice/evictd.service/memory.low": "134217728\n",
            "cgroup/system.slice/evictd.service/memory.min": "0\n",
            **process(21, "mosquitto", "mosquitto", "-c", "/m.conf", oom_score_adj="0"),
            **process(24, "mosquitto", "mosquitto", "-c", "/other.conf", oom_score_adj="0"),
            **process(22, "dockerd", "/usr/bin/dockerd", status="Name:\t²\nVmSwap:\t² kB\n"),
            **process(23, "evictd", "/bin/python3", "-m", "evictd", "doctor"),
        }
    )
    running = processes.list_processes(root / "proc")
    brokers = [item for item in running if item.pid == 21]
    result = {
        item.part: item
        for item in processes.find_essential_processes(
            running, root / "proc", root / "cgroup", brokers
        )
    }
    assert {part: item.pid for part, item in result.items()} == {
        "evictd": 20,
        "broker": 21,
        "engine": 22,
    }
    evictd = result["evictd"]
    assert (evictd.oom_score_adj, evictd.swapped_kib, evictd.reserved_bytes) == (
        -900,
        2048,
        134217728,
    )
    assert (result["broker"].oom_score_adj, result["engine"].oom_score_adj) == (0, None)
    shutil.rmtree(root / "proc/21")
    left = processes.find_essential_processes(running, root / "proc", root / "cgroup", brokers)
    assert {item.part for item in left} == {"evictd", "engine"}, "exited processes are skipped"


def test_only_processes_that_stop_workloads_count_as_instances(write_tree: WriteTree) -> None:
    environ = "EVICTD_STATEFOLDER=/a\0EVICTD_NODE=edge\0HOME=/root\0"
    python = "/bin/python3"
    root = write_tree(
        {
            **process(30, "evictd", python, "/bin/evictd", "up", environ=environ),
            **process(31, "evictd", python, "/bin/evictd", "run", "responder", "--node", "b"),
            **process(32, "evictd", python, "/bin/evictd", "run", "collector"),
            **process(33, "evictd", python, "-m", "evictd", "up", cgroup=f"0::/d/{'a' * 64}\n"),
            **process(34, "vim", "vim", "evictd.yaml"),
        }
    )
    running = processes.list_processes(root / "proc")
    instances = {item.pid: item for item in processes.find_evictd_instances(running)}
    assert sorted(instances) == [30, 31, 33]
    assert (instances[30].state_directory, instances[30].node) == ("/a", "edge")
    assert (instances[31].node, instances[33].container) == ("b", "a" * 64)
    assert processes.has_separate_workers(running)


def test_nested_pid_namespace_identifies_a_container(
    write_tree: WriteTree,
) -> None:
    """Inside a cgroup namespace, the cgroup path is `/` and contains no container ID."""
    command = ("/bin/python3", "/bin/evictd", "up")
    status = "Name:\tevictd\nNSpid:\t40\t1\n"
    root = write_tree(process(40, "evictd", *command, cgroup="0::/\n", status=status))
    (only,) = processes.list_processes(root / "proc")
    assert only.container == processes.UNKNOWN_CONTAINER


@pytest.mark.parametrize(
    ("login", "container", "expected"),
    [
        (None, "docker", (True, True)),
        ("collector", "docker", (False, True)),
        ("responder", "docker", (True, False)),
        ("evaluator", "docker", (False, False)),
        ("operator", "docker", (False, False)),
        ("all", "docker", (True, True)),
        ("shop", "docker", (True, True)),
        ("operator", "", (True, True)),
    ],
)
def test_broker_username_determines_required_access_in_a_container(
    login: str | None, container: str, expected: tuple[bool, bool]
) -> None:
    configuration = Configuration(broker_user=login)
    needed = (
        engine.needs_stop_permission(configuration, container),
        engine.needs_host_access(configuration, container),
    )
    assert needed == expected


def test_worker_config_argument_is_used_in_its_container(
    write_tree: WriteTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = write_tree({"evictd.yaml": "mode: dry-run\n"})
    monkeypatch.setenv("EVICTD_STATEFOLDER", str(root / "state"))
    command = ("/bin/evictd", "run", "collector", "--config")
    write_tree(process(1, "evictd", "python", *command, f"{root}/evictd.yaml"))
    first = processes.read_process(root / "proc/1")
    assert config.resolve_config(None, None, first).loaded.configuration.mode == "dry-run"
    write_tree(process(1, "systemd", "/sbin/init"))
    assert config.resolve_config(None, None, processes.read_process(root / "proc/1")).source == ""


def test_deepest_mount_determines_filesystem_type() -> None:
    mounts = (
        "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n"
        "30 22 0:40 / /var/lib/evictd rw shared:1 - tmpfs tmpfs rw\n"
    )
    assert host.filesystem_type(mounts, "/var/lib/evictd") == "tmpfs"
    assert host.filesystem_type(mounts, "/var/lib/other") == "ext4"
    assert host.filesystem_type("", "/") == ""


def test_missing_state_directory_reports_ancestor_free_space(tmp_path: Path) -> None:
    result = host.probe_state_directory(tmp_path / "not" / "there", Path("/proc"))
    assert result.writable is None
    assert result.free_bytes is not None
    assert host.probe_state_directory(tmp_path, Path("/proc")).writable is True


def test_damaged_and_newer_journals_are_reported(tmp_path: Path) -> None:
    """Valid journals and files that belong to no worker are not reported."""
    (tmp_path / "controller.journal").write_text("no database " * 100)
    (tmp_path / "other.journal").write_text("no database " * 100)
    responders = Store(tmp_path / "responder.journal")
    responders.open()
    responders.write([("a", b"{}", b"[]")], {}, None)
    responders.close()
    (error,) = host.probe_state_directory(tmp_path, Path("/proc")).journals
    assert (
        error == f"the journal {tmp_path}/controller.journal cannot be read: file is not a database"
    )
    with closing(sqlite3.connect(tmp_path / "responder.journal")) as connection:
        connection.execute("PRAGMA user_version = 99")
    _, newer = host.probe_state_directory(tmp_path, Path("/proc")).journals
    assert newer.endswith("newer version of evictd (format 99; this version supports 1)")


def test_invisible_data_root_has_no_device(write_tree: WriteTree) -> None:
    root = write_tree(
        {"data/x": "", "proc/self/mountinfo": "22 1 8:1 / / rw - ext4 /dev/sda1 rw\n"}
    )
    settings = sources(root, file_systems=FileSystemSources(nodefs=str(root)))
    facts = host.probe_image_storage(settings, str(root / "data"))
    assert (facts.data_device, facts.nodefs_device) == ("8:1", "8:1")
    assert host.probe_image_storage(settings, "/not/here").data_device is None
    assert host.probe_image_storage(settings, None).data_root is None


def test_clock_probe_reads_status_and_modification_time(tmp_path: Path) -> None:
    assert host.is_clock_synchronized() in (True, False, None)
    assert host.latest_modification_time(tmp_path / "none") is None
    (tmp_path / "journal").write_text("")
    assert host.probe_clock(tmp_path).newest_file is not None
