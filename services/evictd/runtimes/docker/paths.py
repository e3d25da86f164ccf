"""Locate a container's cgroups and writable layer."""

from pathlib import Path

from msgspec import Struct

from evictd.runtimes.cgroup.mounts import Hierarchies, is_directory, try_read_text
from evictd.runtimes.docker.cgroup_search import CgroupSearch
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.interface import WorkloadPaths, WritableMount
from evictd.system.mounts import parse_mountinfo
from evictd.system.procfs import parse_cgroups


def find_writable_layer(container: ContainerDetails, proc: Path) -> str | None:
    """Return the container's overlay upper directory, or None if there is none.

    Falls back to mountinfo, because engines using the containerd image store do not report it.
    """
    data = (container.graph_driver.data if container.graph_driver else None) or {}
    return data.get("UpperDir") or _read_overlay_upperdir(container.state.pid, proc)


def _read_overlay_upperdir(process_id: int, proc: Path) -> str | None:
    """Return the upper directory of the overlay mounted as the process's root."""
    if not process_id:
        return None
    for mount in parse_mountinfo(try_read_text(proc / str(process_id) / "mountinfo")):
        if mount.is_overlay_root:
            return mount.get_option("upperdir")
    return None


def find_workload_paths(
    container: ContainerDetails,
    driver: str,
    hierarchies: Hierarchies,
    proc: Path,
    search: CgroupSearch | None = None,
) -> WorkloadPaths:
    """Locate a container's cgroups, writable layer and log. Missing paths are None.

    Pass the same `search` for all of an engine's containers, so that they share its results.
    """
    search = search or CgroupSearch()
    kernel_paths = _read_cgroup_paths(container, proc)
    guesses = _guess_cgroup_paths(container, driver)

    def find_directory(root: Path | None, controller: str) -> str | None:
        if root is None:
            return None
        unified = root == hierarchies.unified
        paths = (kernel_paths.get("" if unified else controller), *guesses)
        directories = (root / path.strip("/") for path in paths if path is not None)
        found = next(filter(is_directory, directories), None) or search.find(root, container)
        return None if found is None else str(found)

    return WorkloadPaths(
        memory_cgroup=find_directory(hierarchies.memory, "memory"),
        pids_cgroup=find_directory(hierarchies.pids, "pids"),
        unified_cgroup=find_directory(hierarchies.unified, ""),
        main_process_id=container.state.pid or None,
        writable_layer=find_writable_layer(container, proc),
        log_file=container.log_path or None,
        mounts=list_writable_mounts(container),
    )


def list_writable_mounts(container: ContainerDetails) -> tuple[WritableMount, ...]:
    """Return a container's writable volumes and bind mounts.

    The engine's `containers` directory is left out: the logs in it count for their own containers.
    """
    logs = container.log_path.partition(f"/{container.id}/")[0]
    return tuple(
        WritableMount(
            source=mount.source, destination=mount.destination, is_bind=not mount.is_volume
        )
        for mount in container.mounts or ()
        if mount.is_writable and mount.source.startswith("/") and mount.source != logs
    )


def _read_cgroup_paths(container: ContainerDetails, proc: Path) -> dict[str, str]:
    """Map each controller (empty for v2) to the container's cgroup, from `/proc/PID/cgroup`.

    Paths are cut at the container's level, since the process may have moved to a child cgroup.
    Paths outside this cgroup namespace are ignored.
    """
    memberships = try_read_text(proc / str(container.state.pid) / "cgroup")
    paths: dict[str, str] = {}
    for controllers, path in parse_cgroups(memberships).items():
        container_path = _truncate_at_container(path, container.id)
        if container_path is not None and not path.startswith("/.."):
            paths |= dict.fromkeys(controllers.split(","), container_path)
    return paths


def _truncate_at_container(path: str, container_id: str) -> str | None:
    """Truncate a cgroup path after the component that contains the container ID."""
    levels = path.split("/")
    for depth, level in enumerate(levels):
        if container_id in level:
            return "/".join(levels[: depth + 1])
    return None


def _guess_cgroup_paths(container: ContainerDetails, driver: str) -> tuple[str, ...]:
    """Return the cgroup paths that Docker and Podman use with the given cgroup driver."""
    parent = container.host_config.cgroup_parent or ""
    if driver == "systemd":
        slices = (_slice_path(parent),) if parent else ("system.slice", "machine.slice")
        scopes = (f"docker-{container.id}.scope", f"libpod-{container.id}.scope")
        return tuple(f"{slice_path}/{scope}" for slice_path in slices for scope in scopes)
    if parent:
        return (f"{parent}/{container.id}", f"{parent}/libpod-{container.id}")
    return (f"docker/{container.id}", f"libpod_parent/libpod-{container.id}")


def _slice_path(name: str) -> str:
    """Expand a systemd slice name to its cgroup path: `a-b.slice` becomes `a.slice/a-b.slice`."""
    if not name.endswith(".slice"):
        return name
    words = name.removesuffix(".slice").split("-")
    slices = ("-".join(words[: depth + 1]) + ".slice" for depth in range(len(words)))
    return "/".join(slices)


class DockerPaths(Struct, frozen=True, kw_only=True):
    """Locations of the host's file systems, which differ when running in a container."""

    cgroup: Path = Path("/sys/fs/cgroup")
    proc: Path = Path("/proc")
    own_process: Path = Path("/proc/self")
    root: Path = Path("/")
