"""Discovery of container names, cgroups, writable layers and evictd's own container."""

import json
from pathlib import Path
from typing import Any

import msgspec
import pytest

from evictd.runtimes.cgroup import mounts
from evictd.runtimes.docker import paths
from evictd.runtimes.docker.models.containers import ContainerDetails, ContainerSummary
from evictd.runtimes.docker.naming import assign_names
from evictd.runtimes.own_container import parse_own_container_id

FIXTURES = Path(__file__).parents[3] / "fixtures" / "docker"
ID = "ab" * 32


def test_names_derive_from_compose_project_and_service() -> None:
    """Only scaled services get a number. One-off containers keep their container name."""
    listing = msgspec.convert(
        json.loads((FIXTURES / "containers-list-compose.json").read_text()),
        tuple[ContainerSummary, ...],
    )
    result = {f"{name.namespace}/{name.name}" for name in assign_names(listing).values()}
    assert {"foo/words", "foo/db", "harbor/postgresql", "foo/job"} <= result
    first = listing[0]
    labels = first.labels or {}
    second = msgspec.structs.replace(
        first, id="9" * 64, labels={**labels, "com.docker.compose.container-number": "2"}
    )
    one_off = msgspec.structs.replace(
        first,
        id="8" * 64,
        names=("/foo-words-run-77",),
        labels={**labels, "com.docker.compose.oneoff": "True"},
    )
    plain = ContainerSummary(id="7" * 64, names=("/plain",))
    several = assign_names((first, second, one_off, plain))
    assert [f"{name.namespace}/{name.name}" for name in several.values()] == [
        "foo/words-1",
        "_/plain",
        "foo/foo-words-run-77",
        "foo/words-2",
    ]


def test_container_mounts_on_host_do_not_imply_running_in_a_container() -> None:
    shared = f"1 2 3:4 / /var/lib/docker/containers/{ID}/mounts/shm rw - tmpfs shm rw"
    assert parse_own_container_id({"mountinfo": shared, "cgroup": "0::/init.scope"}) is None
    assert parse_own_container_id({"cgroup": f"4:memory:/docker/{ID}\n0::/"}) == ID


def container(**host: Any) -> ContainerDetails:
    """Return an inspected container that has a main process."""
    return msgspec.convert(
        {"Id": ID, "State": {"Pid": 77, "Running": True}, "HostConfig": host}, ContainerDetails
    )


@pytest.mark.parametrize(
    ("driver", "parent", "path"),
    [
        ("cgroupfs", "", f"docker/{ID}"),
        ("cgroupfs", "/e2e", f"e2e/{ID}"),
        ("cgroupfs", "", f"libpod_parent/libpod-{ID}"),
        ("systemd", "", f"system.slice/docker-{ID}.scope"),
        ("systemd", "", f"machine.slice/libpod-{ID}.scope"),
        ("systemd", "a-b.slice", f"a.slice/a-b.slice/docker-{ID}.scope"),
    ],
)
def test_cgroups_fall_back_to_driver_and_parent(
    tmp_path: Path, driver: str, parent: str, path: str
) -> None:
    (tmp_path / "cgroup.controllers").write_text("memory pids")
    (tmp_path / path).mkdir(parents=True)
    result = paths.find_workload_paths(
        container(CgroupParent=parent), driver, mounts.locate(tmp_path), tmp_path / "proc"
    )
    wanted = str(tmp_path / path)
    assert (result.memory_cgroup, result.pids_cgroup, result.unified_cgroup) == (wanted,) * 3


def test_cgroups_come_from_main_process_on_hybrid_host(tmp_path: Path) -> None:
    for path in (f"memory/odd/{ID}", f"unified/other/{ID}"):
        (tmp_path / path).mkdir(parents=True)
    (tmp_path / "memory" / "cgroup.procs").touch()
    (tmp_path / "unified" / "cgroup.controllers").write_text("")
    (tmp_path / "proc" / "77").mkdir(parents=True)
    content = f"4:memory:/odd/{ID}\n0::/other/{ID}/inside\n"
    (tmp_path / "proc" / "77" / "cgroup").write_text(content)
    result = paths.find_workload_paths(
        container(), "cgroupfs", mounts.locate(tmp_path), tmp_path / "proc"
    )
    assert result.memory_cgroup == str(tmp_path / "memory" / "odd" / ID)
    assert result.unified_cgroup == str(tmp_path / "unified" / "other" / ID)
    assert result.pids_cgroup is None


ROOT_MOUNT = (
    "1250 1180 0:71 / / rw,relatime master:412 - overlay overlay rw,lowerdir=/s/41/fs:/s/2/fs,"
    "upperdir=/var/lib/a\\040b/snapshots/42/fs,workdir=/s/42/work,nouserxattr\n"
)


@pytest.mark.parametrize(
    ("driver", "content", "layer"),
    [
        (None, ROOT_MOUNT, "/var/lib/a b/snapshots/42/fs"),
        ({"Name": "vfs", "Data": None}, ROOT_MOUNT, "/var/lib/a b/snapshots/42/fs"),
        ({"Name": "overlay2", "Data": {"UpperDir": "/o/diff"}}, ROOT_MOUNT, "/o/diff"),
        (None, "1250 1180 8:1 / / rw - ext4 /dev/sda1 rw\n", None),
        (None, ROOT_MOUNT.replace(" / / ", " / /inside "), None),
        (None, ROOT_MOUNT.replace("upperdir=", "lowerdir+="), None),
        (None, "garbage\n - overlay\n", None),
        (None, "", None),
    ],
)
def test_writable_layer_falls_back_to_mountinfo(
    tmp_path: Path, driver: dict[str, Any] | None, content: str, layer: str | None
) -> None:
    """Engines using the containerd image store do not report the path."""
    (tmp_path / "77").mkdir()
    (tmp_path / "77" / "mountinfo").write_text(content)
    result = msgspec.convert(
        {"Id": ID, "State": {"Pid": 77, "Running": True}, "GraphDriver": driver}, ContainerDetails
    )
    assert paths.find_writable_layer(result, tmp_path) == layer


def test_writable_layer_is_unknown_without_visible_process(tmp_path: Path) -> None:
    assert paths.find_writable_layer(container(), tmp_path) is None
    assert paths.find_writable_layer(ContainerDetails(id=ID), tmp_path) is None
