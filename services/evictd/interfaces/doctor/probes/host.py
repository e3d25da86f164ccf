"""Probe the host's clock, file systems, cgroups, sysctls, PSI and container environment."""

import ctypes
import errno
import os
from collections.abc import Collection, Iterable, Iterator, Mapping
from datetime import UTC, datetime
from itertools import islice
from pathlib import Path
from typing import Any

from evictd.bus.broker.directory import BrokerDirectory
from evictd.core.errors import HostError
from evictd.core.signals.data_disks import mount_point_of
from evictd.core.signals.filesystems import CONTAINERFS, filesystem_paths, path_for_signal
from evictd.framework.journal import store
from evictd.interfaces.doctor.checks.disks import FileSystemFacts, ImageFacts, StateFacts
from evictd.interfaces.doctor.checks.host import (
    BOOT_FILES,
    CgroupFacts,
    CgroupPidLimit,
    ClockFacts,
    EnvironmentFacts,
    PsiFacts,
    Sysctls,
)
from evictd.interfaces.doctor.probes.processes import read_apparmor_profile
from evictd.interfaces.views.configuration.effective import ThresholdRow
from evictd.interfaces.views.reports.history import find_journal
from evictd.rules.eviction_requests.state import TargetState
from evictd.runtimes.cgroup.mounts import Hierarchies, exists, locate, try_read_text
from evictd.system.files import (
    find_quarantined,
    modification_time,
    read_kernel_file,
    try_parse_number,
)
from evictd.system.mounts import find_mount, parse_mounts
from evictd.workers.collector.schedule import (
    STALL_MICROSECONDS,
    SYSTEM_PRESSURE,
    WINDOWS_MICROSECONDS,
)
from evictd.workers.collector.sources import disk, memory, psi
from evictd.workers.collector.sources.kernel_files import is_host_root, is_nested_host
from evictd.workers.collector.sources.starvation import count_refaults
from evictd.workers.responder.policy.state import StopState
from evictd_schemas import Observation
from evictd_schemas.sources import Sources
from evictd_schemas.topics import WORKERS, Role

TIMESYNC_MARKER = Path("/run/systemd/timesync/synchronized")
TIMEX_BYTES = 512
"""Larger than `struct timex` on any platform. A zeroed buffer makes adjtimex(2) read-only."""
TIME_ERROR = 5
"""Returned by adjtimex(2) when the clock is not synchronized."""

JOURNAL_STATE_TYPES: Mapping[Role, type[Any]] = {
    Role.CONTROLLER: TargetState,
    Role.RESPONDER: StopState,
}
"""The state type stored by each worker that has a journal."""
CONTAINER_MARKERS = (("/.dockerenv", "docker"), ("/run/.containerenv", "podman"))
"""Marker files that Docker and Podman create inside their containers."""


def probe_clock(state_directory: Path) -> ClockFacts:
    """Read the current time, its synchronization status and the time of the last state write."""
    return ClockFacts(
        now=datetime.now(UTC),
        synchronised=is_clock_synchronized(),
        newest_file=latest_modification_time(state_directory),
    )


def is_clock_synchronized() -> bool | None:
    """Query adjtimex(2), falling back to systemd-timesyncd's marker file; None if unknown."""
    try:
        state = int(ctypes.CDLL(None).adjtimex(ctypes.create_string_buffer(TIMEX_BYTES)))
    except OSError, AttributeError:
        state = -1
    if state < 0:
        return True if TIMESYNC_MARKER.exists() else None
    return state != TIME_ERROR


def latest_modification_time(directory: Path) -> datetime | None:
    """Return the newest modification time in a directory; None if it is empty or unreadable."""
    try:
        return max((modification_time(entry) for entry in directory.iterdir()), default=None)
    except OSError:
        return None


def probe_state_directory(directory: Path, proc: Path) -> StateFacts:
    """Inspect the state directory, or its nearest existing ancestor if it is missing."""
    try:
        exists = directory.is_dir()
        existing = next(path for path in (directory, *directory.parents) if path.is_dir())
        stats = os.statvfs(existing)
    except OSError as error:
        return StateFacts(directory=str(directory), error=error.strerror or str(error))
    writable = os.access(existing, os.W_OK | os.X_OK)
    return StateFacts(
        directory=str(directory),
        writable=writable if exists else None,
        may_be_made=writable,
        free_bytes=stats.f_bavail * stats.f_frsize,
        kind=filesystem_type(
            try_read_text(proc / "self/mountinfo") or "", os.path.realpath(existing)
        ),
        journals=tuple(_find_journal_errors(directory)),
        quarantined=tuple(map(str, _find_all_quarantined(directory))),
    )


def _find_all_quarantined(state_directory: Path) -> Iterator[Path]:
    directories = {find_journal(state_directory, role).parent for role in WORKERS}
    for directory in (*sorted(directories), BrokerDirectory(state_directory).path):
        yield from find_quarantined(directory)


def _find_journal_errors(directory: Path) -> Iterator[str]:
    """Yield an error for each journal that is accessible but cannot be loaded."""
    for role, state in JOURNAL_STATE_TYPES.items():
        journal = find_journal(directory, role)
        if os.access(journal, os.R_OK) and (error := store.journal_problem(journal, state)):
            yield error


def filesystem_type(mountinfo: str, path: str) -> str:
    """Return the type of the file system containing a path, or an empty string if unknown."""
    mount = find_mount(parse_mounts(mountinfo), path)
    return "" if mount is None else mount.kind


def probe_image_storage(
    sources: Sources,
    data_root: str | None,
    layer: str | None = None,
    enforced: Iterable[str] = (),
    watched: Iterable[str | None] = (),
) -> ImageFacts:
    """Find the devices that contain the engine's data and the monitored file systems.

    `data_root` is the directory reported by the engine, which may be on another host. `layer` is
    the host path of any container's writable layer (the overlay's `upperdir`). `enforced` has the
    mount points of the data disks with a threshold, and `watched` the devices that a sample
    found to have one.
    """
    settings = sources.file_systems
    mounts = try_read_text(Path(sources.proc_path) / "self/mountinfo") or ""
    containerfs = filesystem_paths(sources)[CONTAINERFS]
    return ImageFacts(
        data_root=data_root,
        data_device=_host_device(sources, mounts, data_root),
        nodefs=settings.nodefs,
        nodefs_device=_device(mounts, settings.nodefs),
        imagefs=settings.imagefs,
        layer=layer,
        layer_device=_host_device(sources, mounts, layer),
        containerfs=containerfs,
        containerfs_device=_device(mounts, containerfs),
        other_devices=(
            _device(mounts, settings.imagefs),
            *watched,
            *(
                disk.find_device(mounts, sources.root_path.rstrip("/") + point)
                for point in enforced
            ),
        ),
    )


def _host_device(sources: Sources, mounts: str, path: str | None) -> str | None:
    """Return the device of a host path, using the host's mount table if it is not visible."""
    if path is None:
        return None
    if device := _device(mounts, str(Path(sources.root_path, path.lstrip("/")))):
        return device
    if sources.proc_path == "/proc":  # process 1 may be a container's
        return None
    return disk.find_device(try_read_text(Path(sources.proc_path, "1/mountinfo")) or "", path)


def _device(mounts: str, path: str | None) -> str | None:
    """Return a directory's device, or None if the directory is not visible to this process."""
    try:
        visible = path is not None and Path(path).is_dir()
    except OSError:
        visible = False
    return None if path is None or not visible else disk.find_device(mounts, os.path.realpath(path))


def probe_filesystems(
    sources: Sources, observation: Observation, thresholds: Collection[ThresholdRow]
) -> Iterator[FileSystemFacts]:
    """Yield the free space, free inodes and met thresholds of each monitored directory."""
    directories = filesystem_paths(sources, observation.layout)
    for name in observation.layout.data_disks if observation.layout else ():
        directories[name] = path_for_signal({}, name, sources.root_path) or ""
    devices = disk.mounted_devices(directories, Path(sources.proc_path))
    mounts = parse_mounts(try_read_text(Path(sources.proc_path, "self/mountinfo")) or "")
    met = [row for row in thresholds if row.state == "met"]
    signals = {*row.signals for row in thresholds}
    for directory in dict.fromkeys(directories.values()):
        names = tuple(name for name, path in directories.items() if path == directory)
        prefixes = tuple(f"{name}." for name in names)
        mount = find_mount(mounts, os.path.realpath(directory))
        point = mount_point_of(names[0])
        yield FileSystemFacts(
            names=names,
            path=point or directory,
            device=devices.get(names[0]),
            space=observation.signals.get(f"{names[0]}.available"),
            inodes=observation.signals.get(f"{names[0]}.inodesFree"),
            met=tuple(row.text for row in met if row.signals[0].startswith(prefixes)),
            read_only=mount is not None and mount.read_only,
            is_enforced=not point or any(signal.startswith(prefixes[0]) for signal in signals),
        )


def probe_cgroups(sources: Sources, directory: Path = Path("/")) -> CgroupFacts:
    """Detect the cgroup version and controllers. Boot files are looked up under `directory`."""
    root, proc = Path(sources.cgroup_path), Path(sources.proc_path)
    hierarchies = locate(root)
    roots = hierarchies.roots
    boot_file = next((name for name in BOOT_FILES if exists(directory / name[1:])), None)
    return CgroupFacts(
        version=_version(root, hierarchies),
        root=str(root),
        machine_root=not roots or any(is_host_root(path) or is_nested_host(path) for path in roots),
        memory=hierarchies.memory is not None,
        pids=hierarchies.pids is not None,
        swap=_has_swap_accounting(hierarchies),
        swap_total=read_swap_total(proc),
        boot_words=read_kernel_parameters(proc),
        boot_file=boot_file,
        thread_budgets=tuple(_find_pid_limits(hierarchies.pids, sources)),
        model=(try_read_text(proc / "device-tree/model") or "").strip("\0"),
    )


def _version(root: Path, hierarchies: Hierarchies) -> str | None:
    if hierarchies.unified == root:
        return "v2"
    has_v1 = any(root.glob("*/release_agent")) or hierarchies.memory is not None
    if hierarchies.unified is not None:
        return "hybrid" if has_v1 else "v2"
    return "v1" if has_v1 or hierarchies.pids is not None else None


def _has_swap_accounting(hierarchies: Hierarchies) -> bool | None:
    """Return whether cgroups account for swap; None if there is no memory cgroup to inspect."""
    if hierarchies.memory is None:
        return None
    if hierarchies.memory != hierarchies.unified:
        return exists(hierarchies.memory / "memory.memsw.limit_in_bytes")
    groups = [*_memory_children(hierarchies.memory)]
    return any(exists(group / "memory.swap.max") for group in groups) if groups else None


def _find_pid_limits(root: Path | None, sources: Sources) -> Iterator[CgroupPidLimit]:
    """Yield the top-level cgroups whose `pids.max` is below the host's `pid_max`.

    One without children, such as systemd's `init.scope`, has no workloads that share its limit.
    """
    host_limit = _read_number(Path(sources.proc_path) / "sys/kernel/pid_max")
    for file in () if root is None else sorted(root.glob("*/pids.max")):
        threads, group = _read_number(file), f"/{file.parent.name}"
        if threads is not None and (host_limit is None or threads < host_limit):
            watched = (sources.pids.cgroup or "").rstrip("/") == group
            if watched or any(file.parent.glob("*/cgroup.procs")):
                yield CgroupPidLimit(group=group, threads=threads, watched=watched)


def _memory_children(group: Path) -> Iterator[Path]:
    """Yield the child cgroups with memory accounting; the root cgroup has no limit files."""
    try:
        children = [entry for entry in group.iterdir() if exists(entry / "memory.current")]
    except OSError:
        return
    yield from children


def read_kernel_parameters(proc: Path) -> tuple[str, ...]:
    """Return the parameters on the kernel command line."""
    return tuple((try_read_text(proc / "cmdline") or "").split())


def read_swap_total(proc: Path) -> int:
    """Return the total swap in bytes, or 0 if there is none or it cannot be read."""
    try:
        return memory.parse_meminfo(try_read_text(proc / "meminfo") or "").get("SwapTotal", 0)
    except HostError:
        return 0


def probe_sysctls(proc: Path) -> Sysctls:
    """Read the sysctls that affect out-of-memory handling and PID exhaustion."""
    return Sysctls(
        panic_on_oom=_read_number(proc / "sys/vm/panic_on_oom"),
        overcommit_memory=_read_number(proc / "sys/vm/overcommit_memory"),
        oom_kill_allocating_task=_read_number(proc / "sys/vm/oom_kill_allocating_task"),
        pid_max=_read_number(proc / "sys/kernel/pid_max"),
    )


def _read_number(path: Path) -> int | None:
    return try_parse_number((try_read_text(path) or "").strip())


def probe_psi(sources: Sources) -> PsiFacts:
    """Test whether the monitored memory PSI file is readable and takes triggers."""
    root, proc = Path(sources.cgroup_path), Path(sources.proc_path)
    group = sources.memory.cgroup
    path, hierarchies = _find_psi_file(proc, root, group), locate(root)
    return PsiFacts(
        path=str(path),
        exists=exists(path),
        error=_reading_error(path),
        boot_word=psi.read_boot_parameter(proc),
        private_memory=has_virtual_meminfo(proc),
        group=group,
        group_lacks_psi=group is not None and path.is_relative_to(proc),
        trigger_seconds=probe_trigger_window(path),
        apparmor_profile=read_apparmor_profile(proc / "self"),
        has_cgroup_psi=any(_read_near_root(hierarchies.unified, "io.pressure")),
        has_refaults=any(
            count_refaults(text) is not None
            for text in _read_near_root(hierarchies.memory, "memory.stat")
        ),
    )


def _read_near_root(root: Path | None, name: str) -> Iterator[str]:
    """Yield a file of a hierarchy's root and of its children, since the root lacks some files."""
    paths = () if root is None else (root / name, *islice(root.glob(f"*/{name}"), 3))
    yield from filter(None, map(try_read_text, paths))


def _find_psi_file(proc: Path, root: Path, group: str | None) -> Path:
    """Return the path of the monitored cgroup's memory PSI file, defaulting to the host's."""
    host_file = proc / "pressure/memory"
    try:
        paths = psi.pressure_files(proc, locate(root), group)
    except HostError:
        return host_file
    return paths.get("memory", host_file)


def _reading_error(path: Path) -> str | None:
    try:
        read_kernel_file(path)
    except OSError as error:
        return error.strerror
    return None


def probe_trigger_window(path: Path) -> float | None:
    """Return the shortest PSI trigger window accepted, in seconds; None if all are rejected.

    Closing the file descriptor removes the test trigger.
    """
    for window in WINDOWS_MICROSECONDS:
        try:
            descriptor = os.open(path, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
        except OSError as error:
            is_other_mount = path != SYSTEM_PRESSURE and path.match("pressure/memory")
            if error.errno == errno.EROFS and is_other_mount:  # same fallback as the collector's
                return probe_trigger_window(SYSTEM_PRESSURE)
            return None
        try:
            os.write(descriptor, f"some {STALL_MICROSECONDS} {window}\0".encode())
        except OSError:
            continue
        else:
            return window / 1_000_000
        finally:
            os.close(descriptor)
    return None


def has_virtual_meminfo(proc: Path) -> bool:
    """Return whether /proc/meminfo is virtualized, as by lxcfs; False if unknown."""
    try:
        return memory.is_meminfo_virtualized(proc)
    except HostError:
        return False


def probe_environment(sources: Sources, directory: Path = Path("/")) -> EnvironmentFacts:
    """Detect the container type, kernel release and user. Marker files are under `directory`."""
    proc = Path(sources.proc_path)
    return EnvironmentFacts(
        container=detect_container(directory),
        kernel_release=(try_read_text(proc / "sys/kernel/osrelease") or "").strip(),
        private_memory=has_virtual_meminfo(proc),
        group=sources.memory.cgroup,
        root=os.geteuid() == 0,
    )


def detect_container(directory: Path) -> str:
    """Return the type of container this process runs in, or an empty string on the host."""
    declared = try_read_text(directory / "run/systemd/container")
    if declared is not None and declared.strip():
        return declared.strip()
    for marker, kind in CONTAINER_MARKERS:
        if exists(directory / marker[1:]):
            return kind
    variables = (try_read_text(directory / "proc/1/environ") or "").split("\0")  # root only
    return next(
        (variable.partition("=")[2] for variable in variables if variable.startswith("container=")),
        "",
    )
