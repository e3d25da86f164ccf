"""Find the deleted files that workloads still have open, whose space no directory shows.

A descriptor's link and `fdinfo` come from the kernel's memory. The file itself is examined only if
the mount table puts it on a monitored file system, so a hung mount cannot block this. Reading
another user's descriptors needs `CAP_SYS_PTRACE`.
"""

# ruff: noqa: PTH115, PTH116 - Path objects would take longer than the system calls

import os
import stat
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

from msgspec import Struct

from evictd.core.signals.filesystems import CONTAINERFS
from evictd.runtimes import Workload, WorkloadPaths
from evictd.runtimes.cgroup.mounts import list_subtree, try_read_text
from evictd.system.files import split_lines
from evictd.system.mounts import parse_mountinfo
from evictd.workers.collector.sources.host_paths import HostPaths
from evictd.workers.collector.sources.tree_walk import BLOCK_BYTES

PROCESSES_MAX = 1_000
DESCRIPTORS_MAX = 20_000
"""Number of descriptors read per workload, about a tenth of a second of work."""
SUFFIX = " (deleted)"


class DeletedFile(Struct, frozen=True, kw_only=True):
    """A deleted file that the workload `uid` has open. `identity` is its device and inode."""

    uid: str
    identity: tuple[int, int]
    file_system: str
    used_bytes: int
    is_writable: bool


def find_deleted_files(workload: Workload, proc: Path, host: HostPaths) -> list[DeletedFile] | None:
    """Return a workload's deleted files, or None if its descriptors may not be read. Blocking."""
    files: dict[tuple[tuple[int, int], bool], DeletedFile] = {}
    file_systems: dict[str, str | None] = {}  # By mount ID; None if it is not monitored.
    pids = list(islice(list_pids(workload.paths), PROCESSES_MAX))
    denied: list[str] = []

    for process, number in islice(_list_descriptors(proc, pids, denied), DESCRIPTORS_MAX):
        link = f"{process}/fd/{number}"
        with suppress(OSError, LookupError, ValueError):  # closed meanwhile
            if not os.readlink(link).endswith(SUFFIX):
                continue

            text = try_read_text(Path(process, "fdinfo", number)) or ""
            details = dict(line.partition(":\t")[::2] for line in split_lines(text))
            if (mount := details["mnt_id"]) not in file_systems:
                file_systems[mount] = _find_file_system(process, mount, workload.paths, host)
            if (file_system := file_systems[mount]) is None:
                continue

            stats = os.stat(link)
            # A file with another link, or in an image's layer, is counted there.
            if stat.S_ISREG(stats.st_mode) and not stats.st_nlink:
                file = DeletedFile(
                    uid=workload.pod.uid,
                    identity=(stats.st_dev, stats.st_ino),
                    file_system=file_system,
                    used_bytes=stats.st_blocks * BLOCK_BYTES,
                    is_writable=int(details["flags"], 8) & os.O_ACCMODE != os.O_RDONLY,
                )
                files[file.identity, file.is_writable] = file

    return None if denied and not files else list(files.values())


def assign_to_holders(files: Iterable[DeletedFile]) -> list[DeletedFile]:
    """Keep each file once, for a workload that can write to it if there is one."""
    # Writers sort last, and the last entry for a file wins.
    ordered = sorted(files, key=lambda file: (file.is_writable, file.uid))
    return list({file.identity: file for file in ordered}.values())


def list_pids(paths: WorkloadPaths) -> Iterator[str]:
    for part in paths.parts:
        yield from list_pids(part)
    cgroup = paths.pids_cgroup or paths.memory_cgroup or paths.unified_cgroup
    if cgroup is not None:
        for directory in list_subtree(Path(cgroup)):
            yield from filter(
                str.isdigit, (try_read_text(directory / "cgroup.procs") or "").split()
            )
    elif paths.main_process_id is not None:
        yield str(paths.main_process_id)


def _list_descriptors(
    proc: Path, pids: Iterable[str], denied: list[str]
) -> Iterator[tuple[str, str]]:
    """Yield each process's directory with each descriptor, and add the unreadable to `denied`."""
    for pid in pids:
        process = f"{proc}/{pid}"
        try:
            with os.scandir(f"{process}/fd") as entries:
                for index, entry in enumerate(entries):
                    if index == 0:  # Try one link: root can list them even if it may not read them.
                        with suppress(FileNotFoundError):
                            os.readlink(entry.path)
                    yield process, entry.name
        except PermissionError:
            denied.append(pid)
        except OSError:  # exited
            continue


def _find_file_system(
    process: str, mount_id: str, paths: WorkloadPaths, host: HostPaths
) -> str | None:
    """Return the monitored file system that stores the files of a process's mount, if any."""
    for mount in parse_mountinfo(try_read_text(Path(process, "mountinfo"))):
        if mount.id != mount_id:
            continue
        if mount.is_overlay_root and paths.writable_layer is not None:
            if host.is_unmonitored(paths.writable_layer):
                return None
            layer = host.locate(paths.writable_layer)
            default = host.file_systems.get(host.devices.get(CONTAINERFS, ""))
            return default if layer is None else layer.file_system
        return host.file_systems.get(mount.device)
    return None
