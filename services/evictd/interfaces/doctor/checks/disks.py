"""Check the state directory, the engine's image storage and the monitored file systems.

Each monitored path is reported with its device and free space, so that an operator can compare it
with `df`. A surprising disk pressure report usually concerns a different file system.

`nodefs`, `imagefs` and `containerfs` are the kubelet's names for the file systems of the node, the
images and the writable layers. A *data disk* is any further file system that containers write to.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from posixpath import normpath

from msgspec import Struct

from evictd.core.signals.data_disks import mount_point_of, signals_of
from evictd.core.signals.disk_levels import LOW_INODES, LOW_SPACE, is_low
from evictd.core.signals.filesystems import NODEFS
from evictd.core.signals.quantities import MIB, format_rounded
from evictd.interfaces.doctor.checks.findings import Finding, note, ok, problem
from evictd.system.mounts import NETWORK_KINDS
from evictd.workers.collector.sources.data_disks import EXCLUDED
from evictd_schemas import SignalReading

FREE_BYTES_MIN = 64 << 20
"""Journals take a few megabytes; with less free space, a burst of evictions can fill the disk."""
VOLATILE_FILESYSTEMS = frozenset({"tmpfs", "ramfs"})
THRESHOLD_NAME_LENGTH_MAX = 50
"""How much of a mount point goes into the name of a suggested threshold."""
IMAGE_CHECK = "image file system"
MOVE_STATE_REMEDY = "set stateFolder (EVICTD_STATEFOLDER) to another directory"


class StateFacts(Struct, frozen=True, kw_only=True):
    """The results of inspecting the state `directory`.

    - `writable`: None if the directory does not exist yet.
    - `may_be_made`: this user can create it.
    - `journals`: an error for each journal that cannot be loaded.
    - `quarantined`: paths of damaged files that were set aside.
    - `kind`: the file system type.
    """

    directory: str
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
    `other_devices` are those of imagefs, and of the data disks that have a threshold.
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
    other_devices: tuple[str | None, ...] = ()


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
        yield note("state folder", f"cannot inspect {facts.directory}: {facts.error}")
    elif facts.writable is None:
        yield _check_missing_directory(facts)
    elif not facts.writable:
        yield note(
            "state folder",
            f"{facts.directory} is not writable by this user",
            means="evictd needs a different state directory to run as this user",
        )
    else:
        yield _check_state_filesystem(facts)


def _check_missing_directory(facts: StateFacts) -> Finding:
    if facts.may_be_made:
        return ok("state folder", f"{facts.directory} does not exist yet; evictd will create it")
    return note(
        "state folder",
        f"{facts.directory} does not exist, and this user cannot create it",
        means="evictd exits at startup when run as this user",
        remedy=f"run evictd as root, or {MOVE_STATE_REMEDY}",
    )


def _check_state_filesystem(facts: StateFacts) -> Finding:
    """Check that the state directory is on local, persistent storage with enough free space."""
    text, means = "", ""
    if facts.kind in NETWORK_KINDS:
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
            "state folder", f"{facts.directory} {text}", means=means, remedy=MOVE_STATE_REMEDY
        )
    free_space = "" if facts.free_bytes is None else f", {facts.free_bytes // MIB} MiB free"
    return ok("state folder", f"{facts.directory} ({facts.kind or 'unknown'}{free_space})")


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


def check_image_storage(facts: ImageFacts) -> Iterator[Finding]:
    """Check that thresholds cover the engine's data root and its layers, which can be apart."""
    if facts.data_root is None:
        return
    covered = {facts.nodefs_device, facts.containerfs_device, *facts.other_devices}
    # Keyed by device, so that paths on the same file system yield one description.
    descriptions = {
        facts.layer_device: f"the writable layer {facts.layer}",
        facts.data_device: f"the data root {facts.data_root}",
    }
    descriptions.pop(None, None)
    if uncovered := [text for device, text in descriptions.items() if device not in covered]:
        yield problem(
            IMAGE_CHECK,
            f"no threshold covers the file system of {' or of '.join(uncovered)}",
            means="evictd reclaims nothing and stops nothing when it fills",
            remedy=_suggest_engine_disks(facts, is_split=len(descriptions) > 1),
        )
    elif descriptions:
        yield ok(IMAGE_CHECK, f"thresholds cover {' and '.join(descriptions.values())}")
    elif facts.imagefs is not None:
        yield ok(IMAGE_CHECK, f"imagefs is {facts.imagefs}; no writable layer to verify it against")
    else:
        yield note(
            IMAGE_CHECK,
            f"{facts.data_root} is not visible to this process",
            means="if the engine's data is on a separate file system, it can fill up unnoticed",
            remedy=(
                "mount a directory from that file system and set sources.fileSystems.imagefs to it"
            ),
        )


def _suggest_engine_disks(facts: ImageFacts, *, is_split: bool) -> str:
    if facts.data_device and (not is_split or facts.layer_device == facts.nodefs_device):
        return (
            f"set sources: {{fileSystems: {{imagefs: {facts.data_root}}}}}; in a container, remove "
            "the variable EVICTD_IMAGEFS instead"
        )
    return (
        "set sources.fileSystems.imagefs (in a container, EVICTD_IMAGEFS) to a permanent directory "
        "there, or add the thresholds that the check of that data disk prints"
    )


class FileSystemFacts(Struct, frozen=True, kw_only=True):
    """The free space and inodes of the monitored directory `path`.

    `names` lists its roles, such as `nodefs`, and `met` the thresholds currently met. A reading is
    None if it failed, if the file system is `read_only` or, for inodes, if it has no inode limit.
    """

    names: tuple[str, ...]
    path: str
    device: str | None = None
    space: SignalReading | None = None
    inodes: SignalReading | None = None
    met: tuple[str, ...] = ()
    read_only: bool = False
    is_enforced: bool = True
    """False for a data disk without a threshold."""


def check_filesystems(every: Iterable[FileSystemFacts]) -> Iterator[Finding]:
    """Report each file system's free space. `check_config` reports the unreadable ones."""
    for facts in every:
        check = (
            "data disk"
            if mount_point_of(facts.names[0])
            else " ".join(("file system", *facts.names))
        )
        if facts.read_only:
            yield _report_read_only(check, facts)
        if facts.space is None:
            continue
        text = _format_free_space(facts, facts.space)
        if not facts.is_enforced:
            yield _report_unenforced(check, facts, text)
            continue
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


def _report_unenforced(check: str, facts: FileSystemFacts, text: str) -> Finding:
    space, inodes = signals_of(facts.names[0])
    name = (
        re.sub(r"[^A-Za-z0-9]+", "-", facts.path)[-THRESHOLD_NAME_LENGTH_MAX:].strip("-") or "root"
    )
    entries = [f'{{name: {name}-low, signal: "{space}", below: "{LOW_SPACE}"}}']
    if facts.inodes is not None:
        entries.append(f'{{name: {name}-inodes-low, signal: "{inodes}", below: {LOW_INODES}}}')
    remedy = f"to let evictd act there, add or extend `thresholds: [{', '.join(entries)}]`"
    readings = ((space, facts.space), (inodes, facts.inodes))
    if any(reading and is_low(signal, reading) for signal, reading in readings):
        text += "; it is low"
        remedy = (
            "free space, or list it in sources.fileSystems.exclude if it is full by design; "
            + remedy
        )
    means = "evictd warns when it fills, but deletes nothing and stops nothing for it"
    return note(check, text, means=means, remedy=remedy)


def check_unwatched(reasons: Mapping[str, str], excluded: Iterable[str]) -> Iterator[Finding]:
    """Name the file systems that containers write to, but that have no signals."""
    for point, reason in reasons.items():
        text = f"{point} is not watched: {reason}"
        if reason == EXCLUDED:
            yield ok("data disk", text)
        else:
            yield note("data disk", text, means="it can fill up unnoticed")
    for entry in excluded:
        if normpath(entry) not in reasons:
            yield note(
                "data disk",
                f"{entry} in sources.fileSystems.exclude has no effect",
                remedy="list the mount point of a data disk that has no threshold",
            )


def _report_read_only(check: str, facts: FileSystemFacts) -> Finding:
    name = facts.names[0]
    remedy = f"set sources.fileSystems.{name} to a directory on a writable disk"
    if name == NODEFS:
        remedy += "; in a container, set EVICTD_FOLDER (with the Docker snap, to /var/snap)"
    return note(
        check,
        f"{facts.path} is on a read-only file system",
        means="its thresholds are never met",
        remedy=remedy,
    )


def _format_free_space(facts: FileSystemFacts, space: SignalReading) -> str:
    device = "" if facts.device is None else f" (device {facts.device})"
    signal = f"{facts.names[0]}.available"
    free, total = (format_rounded(signal, amount) for amount in (space.available, space.capacity))
    inodes = "" if facts.inodes is None else f", {_format_percent(facts.inodes)} of inodes free"
    return f"{facts.path}{device}: {free} of {total} free ({_format_percent(space)}){inodes}"


def _format_percent(reading: SignalReading) -> str:
    return f"{100 * reading.available / reading.capacity:.0f} %" if reading.capacity else "none"
