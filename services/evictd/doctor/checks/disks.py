"""Check the state directory, the engine's image storage and the monitored file systems.

Each monitored path is reported with its device and free space, so that an operator can compare it
with `df`. A surprising disk pressure report usually concerns a different file system.
"""

from collections.abc import Iterable, Iterator

from msgspec import Struct

from evictd.core.signals.filesystems import NODEFS
from evictd.core.signals.quantities import format_rounded
from evictd.doctor.checks.findings import Finding, note, ok, problem
from evictd_schemas import SignalReading

FREE_BYTES_MIN = 64 << 20
"""Journals take a few megabytes; with less free space, a burst of evictions can fill the disk."""
NETWORK_FILESYSTEMS = frozenset(
    {"nfs", "nfs4", "cifs", "smb3", "9p", "fuse.sshfs", "ceph", "glusterfs"}
)
VOLATILE_FILESYSTEMS = frozenset({"tmpfs", "ramfs"})
MIB = 1 << 20
MOVE_STATE_REMEDY = "set stateFolder (EVICTD_STATEFOLDER) to another directory"


class StateFacts(Struct, frozen=True, kw_only=True):
    """The results of inspecting the state directory, `folder`.

    - `writable`: None if the directory does not exist yet.
    - `may_be_made`: this user can create it.
    - `journals`: an error for each journal that cannot be loaded.
    - `quarantined`: paths of damaged files that were set aside.
    - `kind`: the file system type.
    """

    folder: str
    writable: bool | None = None
    may_be_made: bool = True
    journals: tuple[str, ...] = ()
    quarantined: tuple[str, ...] = ()
    free_bytes: int | None = None
    kind: str = ""
    error: str = ""


class ImageFacts(Struct, frozen=True, kw_only=True):
    """The engine's storage paths and the monitored paths, with their devices from mountinfo.

    A device is None if its path is not visible. `imagefs` is the configured path. `layer` is one
    container's writable layer, which is outside `data_root` with the containerd image store.
    """

    data_root: str | None = None
    data_device: str | None = None
    nodefs: str = "/"
    nodefs_device: str | None = None
    imagefs: str | None = None
    layer: str | None = None
    layer_device: str | None = None
    containerfs: str = "/"
    containerfs_device: str | None = None


def check_state_directory(facts: StateFacts) -> Iterator[Finding]:
    """Check that the state directory can store the journals needed for crash recovery."""
    yield from (_report_journal_error(error) for error in facts.journals)
    for path in facts.quarantined:
        yield problem(
            "damaged state",
            f"a damaged file was set aside as {path}",
            means="evictd continues without the damaged data; history may be incomplete, and a "
            "stopped workload may not be restored",
            remedy="check the disk and the stopped workloads, then delete the file (under Compose "
            "with `docker compose exec WORKER`, in /var/lib/evictd)",
        )
    if facts.error:
        yield note("state folder", f"cannot inspect {facts.folder}: {facts.error}")
    elif facts.writable is None:
        yield _check_missing_directory(facts)
    elif not facts.writable:
        yield note(
            "state folder",
            f"{facts.folder} is not writable by this user",
            means="evictd needs a different state directory to run as this user",
        )
    else:
        yield _check_state_filesystem(facts)


def _check_missing_directory(facts: StateFacts) -> Finding:
    if facts.may_be_made:
        return ok("state folder", f"{facts.folder} does not exist yet; evictd will create it")
    return note(
        "state folder",
        f"{facts.folder} does not exist, and this user cannot create it",
        means="evictd exits at startup when run as this user",
        remedy=f"run evictd as root, or {MOVE_STATE_REMEDY}",
    )


def _check_state_filesystem(facts: StateFacts) -> Finding:
    """Check that the state directory is on local, persistent storage with enough free space."""
    text, means = "", ""
    if facts.kind in NETWORK_FILESYSTEMS:
        text = f"is on {facts.kind}"
        means = "journal locking and latency are unreliable on a network file system"
    elif facts.kind in VOLATILE_FILESYSTEMS:
        text = f"is on {facts.kind}, which is erased on reboot"
        means = "after a reboot, evictd has no record of the workloads it stopped"
    elif facts.free_bytes is not None and facts.free_bytes < FREE_BYTES_MIN:
        text = f"has only {facts.free_bytes // MIB} MiB free"
        means = "journal writes may fail; evictd continues, but a crash loses evictions in progress"
    if text:
        return problem(
            "state folder", f"{facts.folder} {text}", means=means, remedy=MOVE_STATE_REMEDY
        )
    free_space = "" if facts.free_bytes is None else f", {facts.free_bytes // MIB} MiB free"
    return ok("state folder", f"{facts.folder} ({facts.kind or 'unknown'}{free_space})")


def _report_journal_error(error: str) -> Finding:
    return problem(
        "journal",
        error,
        means=(
            "evictd sets damaged data aside at startup, "
            "but does not start with a newer journal format"
        ),
        remedy="check the disk and restart evictd; for a newer format, upgrade or move the file",
    )


def _check_layer_device(facts: ImageFacts) -> Finding:
    watched = f"the file system of {facts.containerfs}"
    if facts.layer_device == facts.containerfs_device:
        return ok("image file system", f"writable layers are on {watched}")
    return problem(
        "image file system",
        f"writable layers, such as {facts.layer}, are not on {watched}",
        means="evictd monitors the wrong disk, so containers can fill theirs unnoticed",
        remedy="set sources.fileSystems.imagefs (and containerfs, if set) to a permanent directory "
        "on the layers' file system; in a container, set the variable EVICTD_IMAGEFS",
    )


def check_image_storage(facts: ImageFacts) -> Iterator[Finding]:
    """Check that evictd monitors the engine's file system, which often fills before `/`."""
    if facts.data_root is None:
        return
    if facts.layer_device and facts.containerfs_device:
        yield _check_layer_device(facts)
        return
    if facts.imagefs is not None:
        yield ok(
            "image file system",
            f"imagefs is {facts.imagefs}; no writable layer to verify it against",
        )
        return
    if facts.data_device is None or facts.nodefs_device is None:
        yield note(
            "image file system",
            f"{facts.data_root} is not visible to this process",
            means="if the engine's data is on a separate file system, it can fill up unnoticed",
            remedy=(
                "mount a directory from that file system and set sources.fileSystems.imagefs to it"
            ),
        )
        return
    if facts.data_device != facts.nodefs_device:
        yield problem(
            "image file system",
            f"{facts.data_root} and {facts.nodefs} are on different file systems",
            means="images and writable layers can fill their file system unnoticed",
            remedy=f"sources: {{fileSystems: {{imagefs: {facts.data_root}}}}}",
        )
        return
    yield ok("image file system", f"{facts.data_root} is on the same file system as {facts.nodefs}")


class FileSystemFacts(Struct, frozen=True, kw_only=True):
    """The free space and inodes of the monitored directory `place`.

    `names` lists its roles, such as `nodefs`, and `met` the thresholds currently met. A reading is
    None if it failed, if the file system is `read_only` or, for inodes, if it has no inode limit.
    """

    names: tuple[str, ...]
    place: str
    device: str | None = None
    space: SignalReading | None = None
    inodes: SignalReading | None = None
    met: tuple[str, ...] = ()
    read_only: bool = False


def check_filesystems(every: Iterable[FileSystemFacts]) -> Iterator[Finding]:
    """Report each file system's free space. `check_config` reports the unreadable ones."""
    for facts in every:
        check = " ".join(("file system", *facts.names))
        if facts.read_only:
            yield _report_read_only(check, facts)
        if facts.space is None:
            continue
        text = _format_free_space(facts, facts.space)
        if not facts.met:
            yield ok(check, f"{text}; no threshold is met")
            continue
        yield note(
            check,
            f"{text}; thresholds met: {', '.join(facts.met)}",
            means=(
                "under disk pressure, evictd reclaims space and evicts workloads that fill the disk"
            ),
            remedy=(
                "run `evictd status` for current actions and `evictd rank` for usage by workload"
            ),
        )


def _report_read_only(check: str, facts: FileSystemFacts) -> Finding:
    name = facts.names[0]
    remedy = f"set sources.fileSystems.{name} to a directory on a writable disk"
    if name == NODEFS:
        remedy += "; in a container, set EVICTD_FOLDER (with the Docker snap, to /var/snap)"
    return note(
        check,
        f"{facts.place} is on a read-only file system",
        means="its thresholds are never met",
        remedy=remedy,
    )


def _format_free_space(facts: FileSystemFacts, space: SignalReading) -> str:
    device = "" if facts.device is None else f" (device {facts.device})"
    signal = f"{facts.names[0]}.available"
    free, total = (format_rounded(signal, amount) for amount in (space.available, space.capacity))
    inodes = "" if facts.inodes is None else f", {_format_percent(facts.inodes)} of inodes free"
    return f"{facts.place}{device}: {free} of {total} free ({_format_percent(space)}){inodes}"


def _format_percent(reading: SignalReading) -> str:
    return f"{100 * reading.available / reading.capacity:.0f} %" if reading.capacity else "none"
