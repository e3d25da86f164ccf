"""Look up paths in the mount table, which unlike the file systems in it cannot hang."""

from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path

from msgspec import Struct

from evictd.infra.files import split_lines

ANONYMOUS_LOCAL_KINDS = frozenset({"bcachefs", "btrfs", "tmpfs", "ubifs", "zfs"})
"""The local file systems whose device number is not that of a block device."""
NETWORK_KINDS = frozenset({"nfs", "nfs4", "cifs", "smb3", "9p", "fuse.sshfs", "ceph", "glusterfs"})


class Mount(Struct, frozen=True, kw_only=True):
    """A mounted file system. `device` is `major:minor`.

    `read_only` describes the file system itself, so it is false for a read-only bind mount of a
    writable disk. `root` is the directory of the file system that is mounted, and `kind` its type.
    """

    device: str
    read_only: bool
    root: str = "/"
    kind: str = ""

    @property
    def is_local(self) -> bool:
        """Whether it stores files on this host, and so cannot hang on a server."""
        return not self.device.startswith("0:") or self.kind in ANONYMOUS_LOCAL_KINDS


@lru_cache(maxsize=1)
def parse_mounts(mountinfo: str) -> Mapping[str, Mount]:
    """Map each mount point to the latest mount on it."""
    return {
        _unescape(words[4]): Mount(
            device=words[2],
            read_only=words[-1].partition(",")[0] == "ro",
            root=_unescape(words[3]),
            kind=line.partition(" - ")[2].partition(" ")[0],
        )
        for line in split_lines(mountinfo)
        if len(words := line.rstrip().split(" ")) >= 5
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


def _unescape(mount_point: str) -> str:
    """Decode the octal escapes that mountinfo uses for whitespace and backslashes."""
    for code, character in (("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")):
        mount_point = mount_point.replace(code, character)
    return mount_point
