"""The cgroup runtime: ownership detection and reading of each cgroup layout."""

import os
import shutil
from pathlib import Path

import pytest
from tests.unit.runtimes.cgroup_tree import Tree, listed

from evictd.core.effects import StartResult
from evictd.runtimes.cgroup import mounts, owners
from evictd.runtimes.cgroup.runtime import UNWATCHED, CgroupPaths, CgroupRuntime
from evictd.runtimes.settings import WorkloadSettings
from evictd.system.concurrency import in_thread


@pytest.fixture
def tree(tmp_path: Path) -> Tree:
    return Tree(tmp_path)


@pytest.mark.parametrize(
    ("path", "owner"),
    [
        ("/docker", "docker"),
        ("/system.slice/docker-abc.scope", "systemd"),
        ("/e2e/docker-abc.scope", "docker"),
        ("/libpod_parent", "podman"),
        ("/machine.slice", "machined"),
        ("/kubepods.slice/kubepods-burstable.slice", "kubelet"),
        ("/kubepods/besteffort", "kubelet"),
        ("/containerd", "containerd"),
        ("/user.slice/user-1000.slice", "systemd"),
        ("/init.scope", "systemd"),
        ("/lxc.payload.web", "machined"),
        ("/buildkit", "docker"),
        ("/pods/web", None),
        ("/pods/dockerish", None),
        ("/pods/system", None),
    ],
)
def test_owner_is_detected_from_cgroup_name(path: str, owner: str | None) -> None:
    assert owners.find_owner(path, systemd_booted=False) == owner


def test_unit_suffix_implies_systemd_only_if_booted_with_it(tmp_path: Path) -> None:
    assert not owners.is_systemd_booted(tmp_path)
    assert owners.find_owner("/pods/web.service", systemd_booted=False) is None
    (tmp_path / "systemd" / "system").mkdir(parents=True)
    assert owners.is_systemd_booted(tmp_path)
    assert owners.find_owner("/pods/web.service", systemd_booted=True) == "systemd"


def test_each_populated_child_of_the_parent_is_a_workload(tree: Tree) -> None:
    """Nested processes count. Empty cgroups and those of container engines are skipped."""
    tree.group("pods/web", 7, memory_max="67108864\n", memory_low="1048576\n")
    tree.group("pods/batch", 8, memory_max="max\n", memory_low="0\n")
    tree.group("pods/deep/inside", 9)
    tree.group("pods/idle")
    tree.group("pods/docker", 10)
    tree.group("elsewhere", 11)
    listing = listed(tree.runtime())
    pods = {workload.pod.name: workload.pod for workload in listing.workloads}
    assert sorted(pods) == ["batch", "deep", "web"]
    assert (pods["web"].limits, pods["web"].requests) == (
        {"memory": 67108864},
        {"memory": 1048576},
    )
    assert (pods["batch"].limits, pods["batch"].requests) == ({}, {})
    assert {pod.namespace for pod in pods.values()} == {"pods"}


@pytest.mark.parametrize(
    ("files", "request_mib"),
    [
        ({"memory.low": "1048576\n", "memory.min": "67108864\n"}, 64),
        ({"memory.low": "134217728\n", "memory.min": "67108864\n"}, 128),
        ({"memory.low": "0\n", "memory.min": "67108864\n"}, 64),
        ({"memory.low": "max\n", "memory.min": "67108864\n"}, 64),
        ({"memory.soft_limit_in_bytes": "33554432\n"}, 32),
        ({"memory.soft_limit_in_bytes": "9223372036854771712\n"}, None),
    ],
)
def test_request_is_largest_memory_protection(
    tree: Tree, files: dict[str, str], request_mib: int | None
) -> None:
    directory = tree.group("pods/web", 7)
    for name, text in files.items():
        (directory / name).write_text(text)
    (web,) = listed(tree.runtime()).workloads
    assert web.pod.requests == ({} if request_mib is None else {"memory": request_mib << 20})


def test_the_uid_follows_the_oldest_process(tree: Tree) -> None:
    """A younger process keeps the UID; repopulating the cgroup changes it."""

    def uid() -> str:
        return listed(tree.runtime()).workloads[0].pod.uid

    tree.group("pods/web", 7)
    first = uid()
    tree.group("pods/web", 7, 30)
    assert uid() == first
    tree.group("pods/web", 30, ticks=5000)
    assert uid() != first


def test_non_utf8_process_name_is_tolerated(tree: Tree) -> None:
    """The kernel cuts names at 15 bytes, even within a character."""
    tree.group("pods/web", 7)
    stat = tree.paths.proc / "7" / "stat"
    stat.write_bytes(stat.read_bytes().replace(b"name", b"stra\xc3"))
    (tree.paths.cgroup / "pods" / os.fsdecode(b"\xff")).mkdir()
    (workload,) = listed(tree.runtime()).workloads
    assert (workload.pod.name, workload.paths.main_process_id) == ("web", 7)


def test_parent_owned_by_an_engine_is_ignored(tree: Tree) -> None:
    tree.group("docker/web", 7)
    listing = listed(tree.runtime("/docker"))
    assert listing.workloads == ()
    assert listing.problems == (f"{UNWATCHED}: cgroup /docker belongs to docker",)


def test_missing_cgroup_mount_makes_listing_incomplete(tmp_path: Path) -> None:
    paths = CgroupPaths(cgroup=tmp_path / "none", proc=tmp_path, run=tmp_path)
    runtime = CgroupRuntime("/pods", own_process_id=1, paths=paths)
    listing = listed(runtime)
    assert not listing.complete
    assert listing.problems == (
        f"{UNWATCHED}: no cgroup file system is mounted at {tmp_path / 'none'}",
    )


def test_cgroup_containing_evictd_is_always_protected(tree: Tree) -> None:
    tree.group("pods/web", 7)
    tree.group("pods/tools/evictd", 42)
    runtime = CgroupRuntime(
        "/pods",
        own_process_id=42,
        paths=tree.paths,
        settings_for=lambda _, __: WorkloadSettings(protect=False, restore="auto"),
    )
    pods = {workload.pod.name: workload.pod for workload in listed(runtime).workloads}
    assert pods["tools"].protected
    assert pods["tools"].managed_by == "evictd"
    assert pods["web"].labelled
    assert not pods["web"].protected
    assert pods["web"].restore == "never", "a cgroup cannot be started"


def test_v1_v2_and_hybrid_hierarchies_are_located(tmp_path: Path) -> None:
    v2, v1, hybrid = (tmp_path / name for name in ("v2", "v1", "hybrid"))
    for root in (v1, hybrid):
        for name in ("memory", "pids"):
            (root / name).mkdir(parents=True)
            (root / name / "cgroup.procs").touch()
    for root in (v2, hybrid / "unified"):
        root.mkdir(parents=True)
    (v2 / "cgroup.controllers").write_text("cpu memory pids")
    (hybrid / "unified" / "cgroup.controllers").write_text("hugetlb")
    assert mounts.locate(v2).roots == (v2,)
    assert mounts.locate(v1).roots == (v1 / "memory", v1 / "pids")
    assert mounts.locate(hybrid).roots == (
        hybrid / "memory",
        hybrid / "pids",
        hybrid / "unified",
    )


@pytest.fixture
def pods(tree: Tree) -> CgroupRuntime:
    """A runtime with one populated cgroup."""
    tree.group("pods/web", 42)
    return tree.runtime()


async def test_cgroup_cannot_be_started(pods: CgroupRuntime) -> None:
    outcomes = {
        name: await pods.start(namespace, name, f"/{namespace}/{name}")
        for namespace, name in (("pods", "web"), ("pods", "ended"), ("shop", "other"))
    }
    assert {name: outcome.result for name, outcome in outcomes.items()} == {
        "web": StartResult.RUNNING,
        "ended": StartResult.REFUSED,
        "other": StartResult.NOT_FOUND,
    }
    assert outcomes["ended"].why == (
        "evictd cannot start a plain cgroup; restart its processes manually"
    )


async def test_stopped_cgroup_exists_until_its_directory_is_removed(
    tree: Tree, pods: CgroupRuntime
) -> None:
    directory = await in_thread(lambda: tree.group("pods/job"))
    assert await pods.exists("pods", "job", "/pods/job") is True
    await in_thread(lambda: shutil.rmtree(directory))
    assert await pods.exists("pods", "job", "/pods/job") is False
    assert await pods.exists("pods", "job", "/other/pods/job") is None
    await in_thread(lambda: shutil.rmtree(tree.paths.cgroup))
    assert await pods.exists("pods", "job", "/pods/job") is None
