"""Locate the host's cgroup v1 and v2 hierarchies and read their files.

On hybrid hosts, v1 accounts for memory and PIDs, while the v2 cgroup at the same path provides PSI
and `cgroup.kill`.
"""

import os
from pathlib import Path

from msgspec import Struct

from evictd.system.files import parse_number, read_kernel_file

LIMIT_MAX = 1 << 62
"""Larger limits mean unlimited: the kernel reports 2^63 minus a page, and engines 2^64 - 1."""


class Hierarchies(Struct, frozen=True, kw_only=True):
    """The root directory of each cgroup hierarchy, or None if absent. Identical on cgroup v2."""

    memory: Path | None = None
    pids: Path | None = None
    unified: Path | None = None

    @property
    def roots(self) -> tuple[Path, ...]:
        """The root directories, without duplicates."""
        return unique_paths(self.memory, self.pids, self.unified)


def unique_paths(*directories: Path | None) -> tuple[Path, ...]:
    """Return the paths in order, dropping None and duplicates."""
    return tuple(dict.fromkeys(directory for directory in directories if directory is not None))


def locate(root: Path) -> Hierarchies:
    """Find the hierarchies below a cgroup mount point such as `/sys/fs/cgroup`."""
    candidates = (root, root / "unified")
    unified = next((path for path in candidates if exists(path / "cgroup.controllers")), None)
    return Hierarchies(
        memory=_find_controller_root("memory", root, unified),
        pids=_find_controller_root("pids", root, unified),
        unified=unified,
    )


def _find_controller_root(name: str, root: Path, unified: Path | None) -> Path | None:
    if (
        unified is not None
        and name in (try_read_text(unified / "cgroup.controllers") or "").split()
    ):
        return unified
    return root / name if exists(root / name / "cgroup.procs") else None


def exists(path: Path) -> bool:
    """Return whether the path exists, treating an inaccessible path as missing."""
    try:
        return path.exists()
    except OSError:
        return False


def is_directory(path: Path) -> bool:
    """Return whether the path is a directory, treating an inaccessible path as missing."""
    try:
        return path.is_dir()
    except OSError:
        return False


def is_leaf(directory: Path) -> bool:
    """Return whether the link count rules out subdirectories, which saves listing many files."""
    try:
        return directory.stat().st_nlink == 2
    except OSError:
        return False


def list_subtree(directory: Path) -> list[Path]:
    """Return a cgroup's directory and those of its descendants."""
    return [directory] if is_leaf(directory) else [Path(path) for path, _, _ in os.walk(directory)]


def try_read_text(path: Path) -> str | None:
    """Read a kernel file, or return None if it is missing or unreadable."""
    try:
        return read_kernel_file(path)
    except OSError, ValueError:  # ValueError: the path contains NUL
        return None


def read_limit_bytes(group: Path, *names: str) -> int | None:
    """Read a limit from the first of the named files that exists; None if unlimited or absent.

    Raises `HostError` if the file contains neither `max` nor a number.
    """
    for name in names:
        if (content := try_read_text(group / name)) is not None:
            value = content.strip()
            return None if value == "max" else normalize_limit(parse_number(value, group / name))
    return None


def normalize_limit(amount: int) -> int | None:
    """Return the byte count, or None for zero and for values that mean unlimited."""
    return amount if 0 < amount <= LIMIT_MAX else None
