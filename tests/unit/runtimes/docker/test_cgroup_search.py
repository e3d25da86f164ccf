"""Cgroups in places that the engine does not report, seen from a private cgroup namespace."""

import anyio
import msgspec
import pytest

from evictd.runtimes.cgroup.mounts import locate
from evictd.runtimes.docker import DockerRuntime, Engine, cgroup_search
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.docker.paths import DockerPaths, find_workload_paths

ID = "a" * 64
USER = "user.slice/user-1000.slice/user@1000.service"


@pytest.fixture
def root(tmp_path):
    (root := tmp_path / "cgroup").mkdir()
    (root / "cgroup.controllers").write_text("memory pids")
    return root


@pytest.mark.parametrize(
    ("driver", "path"),
    [
        ("systemd", f"{USER}/user.slice/docker-{ID}.scope"),
        ("systemd", f"{USER}/user.slice/libpod-{ID}.scope"),
        ("systemd", f"{USER}/user.slice/user-libpod_pod_{'b' * 64}.slice/libpod-{ID}.scope"),
        ("systemd", f"apps.slice/docker-{ID}.scope"),
        ("cgroupfs", f"limited/{ID}"),
        ("cgroupfs", f"limited/libpod-{ID}"),
    ],
)
def test_cgroup_is_found_by_the_container_id(tmp_path, root, driver, path):
    for name in (f"{path}/init", f"libpod-conmon-{ID}.scope", f"other/{'c' * 64}"):
        (root / name).mkdir(parents=True)
    (tmp_path / "77").mkdir()
    (tmp_path / "77/cgroup").write_text(f"0::/../{path.rpartition('/')[2]}/init\n")
    container = msgspec.convert({"Id": ID, "State": {"Pid": 77}}, ContainerDetails)
    found = find_workload_paths(container, driver, locate(root), tmp_path)
    assert {found.memory_cgroup, found.pids_cgroup, found.unified_cgroup} == {str(root / path)}


async def test_hierarchy_is_searched_again_only_for_a_new_parent(
    double, tmp_path, root, monkeypatch
):
    searches, list_parents = [], cgroup_search._list_parents
    monkeypatch.setattr(
        cgroup_search, "_list_parents", lambda root: searches.append(root) or list_parents(root)
    )
    docker = DockerRuntime(Engine(double.address), paths=DockerPaths(cgroup=root, proc=tmp_path))

    async def start(**parents):
        for number, parent in parents.items():
            double.inspections[double.add(number, number)]["State"]["Pid"] = 77
            if parent:
                await anyio.Path(root, parent, number * 64).mkdir(parents=True)
        listed = (await docker.list()).workloads
        return "".join(item.pod.name for item in listed if item.paths.memory_cgroup)

    assert (await start(a="apps", b=None, c=None), len(searches)) == ("a", 1)
    assert (await start(d="apps"), len(searches)) == ("ad", 1)
    assert (await start(e="jobs"), len(searches)) == ("ade", 2)
    await docker.close()
