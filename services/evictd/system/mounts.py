"""Look up paths in the mount table, which unlike the file systems in it cannot hang."""

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from pathlib import Path

from msgspec import Struct

from evictd.system.files import split_lines

ANONYMOUS_LOCAL_KINDS = frozenset({"bcachefs", "btrfs", "tmpfs", "ubifs", "zfs"})
"""The local file systems whose device number is not that of a block device."""
NETWORK_KINDS = frozenset({"nfs", "nfs4", "cifs", "smb3", "9p", "fuse.sshfs", "ceph", "glusterfs"})
OCTAL_ESCAPE = re.compile(r"\\([0-7]{3})")


class Mount(Struct, frozen=True, kw_only=True):
    """A mounted file system. `device` is `major:minor`.

    `read_only` describes the file system itself, so it is false for a read-only bind mount of a
    writable disk. `root` is the directory of the file system that is mounted, and `kind` its type.
    """

    device: str
    read_only: bool
    root: str = "/"
    kind: str = ""
    zfs_pool: str = ""

    @property
    def is_local(self) -> bool:
        """Whether it stores files on this host, and so cannot hang on a server."""
        return not self.device.startswith("0:") or self.kind in ANONYMOUS_LOCAL_KINDS


class MountEntry(Struct, frozen=True, kw_only=True):
    """One line of `/proc/PID/mountinfo`; see proc_pid_mountinfo(5)."""

    id: str
    device: str
    root: str
    point: str
    mount_options: str
    kind: str
    source: str
    file_system_options: str

    @property
    def is_overlay_root(self) -> bool:
        """Whether it is the root file system of a container."""
        return self.point == "/" and self.kind == "overlay"

    def get_option(self, name: str) -> str | None:
        """Return the value of one of the file system's options, or None if it is not set."""
        options = (option.partition("=") for option in self.file_system_options.split(","))
        return next((_unescape(value) for key, _, value in options if key == name), None)


def parse_mountinfo(text: str | None) -> Iterator[MountEntry]:
    """Yield the mounts in the order of the table, and skip malformed lines."""
    for line in split_lines(text or ""):
        if len(words := line.rstrip().split(" ")) >= 5:
            yield MountEntry(
                id=words[0],
                device=words[2],
                root=_unescape(words[3]),
                point=_unescape(words[4]),
                mount_options="".join(words[5:6]),
                kind=line.partition(" - ")[2].partition(" ")[0],
                source=words[-2],
                file_system_options=words[-1],
            )


@lru_cache(maxsize=1)
def parse_mounts(mountinfo: str) -> Mapping[str, Mount]:
    """Map each mount point to the latest mount on it."""
    return {
        entry.point: Mount(
            device=entry.device,
            read_only=entry.file_system_options.partition(",")[0] == "ro",
            root=entry.root,
            kind=entry.kind,
            zfs_pool=entry.source.partition("/")[0] if entry.kind == "zfs" else "",
        )
        for entry in parse_mountinfo(mountinfo)
    }


def find_mount(mounts: Mapping[str, Mount], path: str | Path) -> Mount | None:
    """Return the deepest mount that contains a path. Symbolic links are not resolved."""
    point = find_mount_point(mounts, path)
    return None if point is None else mounts[point]


def find_mount_point(mounts: Mapping[str, Mount], path: str | Path) -> str | None:
    """Return the mount point of `find_mount`. The path must be normalized."""
    point = str(path)
    while point and point not in mounts:
        point = point.rpartition("/")[0]
    return point or ("/" if "/" in mounts else None)


def _unescape(path: str) -> str:
    """Decode the octal escapes that mountinfo uses for separators and backslashes."""
    return OCTAL_ESCAPE.sub(lambda match: chr(int(match[1], 8)), path) if "\\" in path else path
