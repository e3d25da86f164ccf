"""Read procfs and cgroup files.

Missing files and unlimited values yield None. Any other failure raises `HostError`.
"""

import errno
import os
import re
import stat
from collections.abc import Mapping
from pathlib import Path

from evictd.core.errors import HostError
from evictd.core.signals.quantities import AMOUNT_MAX
from evictd.runtimes.cgroup.mounts import LIMIT_MAX
from evictd.system.files import (
    COUNTER_MAX,
    parse_number,
    printable_path,
    read_kernel_file,
    split_lines,
)
from evictd.system.mounts import Mount, parse_mounts

ABSENT_ERRNOS = frozenset(
    {errno.ENOENT, errno.ENOTDIR, errno.ESRCH, errno.ENODEV, errno.EOPNOTSUPP}
)
"""Errors meaning that a file is missing, vanished during the read, or is unsupported."""
WELL_FORMED_COUNTERS = re.compile(r"(?:[a-z0-9_]+ [0-9]{1,19}\n)*")
WELL_FORMED_NUMBERS = re.compile(r"[0-9]{1,19}(?:\n[0-9]{1,19})*")


def read_optional(path: Path | str, *, is_single_record: bool = False) -> str | None:
    """Return a file's content, or None if it is missing. Raises `HostError` if it is unreadable."""
    try:
        return read_kernel_file(path, is_single_record=is_single_record)
    except ValueError:  # invalid path
        return None
    except OSError as error:
        if error.errno in ABSENT_ERRNOS:
            return None
        raise HostError(f"{printable_path(path)}: {error.strerror}") from error


def read_required(path: Path) -> str:
    """Return a file's content. Raises `HostError` if it is missing or unreadable."""
    content = read_optional(path)
    if content is None:
        raise HostError(f"{path} does not exist")
    return content


def is_directory(path: Path | str) -> bool:
    """Return whether the path is a directory. Raises `HostError` if it is inaccessible."""
    return _stat_directory(path) is not None


def list_cgroup_tree(cgroup: str) -> list[str]:
    """Return a cgroup and its descendants, or [] if it is missing. Raises `HostError`."""
    status = _stat_directory(cgroup)
    if status is None:
        return []
    is_leaf = status.st_nlink == 2  # Each subdirectory adds a link.
    return [cgroup] if is_leaf else [directory for directory, _, _ in os.walk(cgroup)]


def _stat_directory(path: Path | str) -> os.stat_result | None:
    try:
        status = os.stat(path)  # noqa: PTH116 - building a Path costs more than the call
    except ValueError:  # invalid path
        return None
    except OSError as error:
        if error.errno in ABSENT_ERRNOS:
            return None
        raise HostError(f"{printable_path(path)}: {error.strerror}") from error
    return status if stat.S_ISDIR(status.st_mode) else None


def list_directory(directory: Path) -> tuple[str, ...]:
    """Return a directory's sorted entry names, or () if it is missing. Raises `HostError`."""
    try:
        return tuple(sorted(entry.name for entry in directory.iterdir()))
    except OSError as error:
        if error.errno in ABSENT_ERRNOS:
            return ()
        raise HostError(f"{printable_path(directory)}: {error.strerror}") from error


def read_amount(path: Path | str) -> int | None:
    """Read a file that contains one integer.

    Returns None if it is missing or contains `max`, and raises `HostError` if it is malformed.
    """
    content = read_optional(path, is_single_record=True)
    return None if content is None else _parse_amount(content, path, AMOUNT_MAX)


def read_limit(path: Path) -> int | None:
    """Read a cgroup limit file. Return None if it is missing or the value means "unlimited"."""
    content = read_optional(path)
    return None if content is None else parse_limit(content, path)


def parse_limit(content: str, path: Path) -> int | None:
    """Parse the content of a cgroup limit file. Return None for "unlimited"."""
    return normalize_limit(_parse_amount(content, path, COUNTER_MAX))


def normalize_limit(value: int | None) -> int | None:
    """Map the huge values that mean "unlimited" to None. Zero is a real limit."""
    return None if value is None or value > LIMIT_MAX else value


def parse_counters(content: str, path: Path | str) -> dict[str, int]:
    """Parse `key number` lines, as in `memory.stat`. Raises `HostError` for an invalid number."""
    if WELL_FORMED_COUNTERS.fullmatch(content):
        words = content.split()
        return dict(zip(words[::2], map(int, words[1::2]), strict=True))
    counters = {}
    for line in split_lines(content):
        key, _, value = line.partition(" ")
        if value:
            counters[key] = parse_number(value.strip(), f"{path}: {key}")
    return counters


class CounterSelection:
    """Parses only some lines of a file such as `memory.stat`, which has dozens."""

    def __init__(self, *keys: str) -> None:
        self._lines = re.compile(rf"\n({'|'.join(keys)}) (.+)")

    def parse(self, content: str, path: str) -> dict[str, int]:
        """Return the selected counters that are present. Raises `HostError` for an invalid one."""
        found = self._lines.findall(f"\n{content}")
        if WELL_FORMED_NUMBERS.fullmatch("\n".join([value for _, value in found])):
            return {key: int(value) for key, value in found}
        return parse_counters(content, path)


def _parse_amount(content: str, path: Path | str, maximum: int) -> int | None:
    word = content.strip()
    return None if word == "max" else parse_number(word, path, maximum)


def find_cgroup(root: Path | None, path: str) -> Path | None:
    """Return a cgroup's directory, or None if the hierarchy or the cgroup does not exist.

    Raises `HostError` if it is inaccessible.
    """
    if root is None:
        return None
    directory = root / path.strip("/")
    return directory if is_directory(directory) else None


def is_host_root(root: Path) -> bool:
    """Return whether this is the host's root cgroup rather than the root of a cgroup namespace.

    Only the real root has `release_agent` on v1, and only the real root lacks `cgroup.events` on
    v2.
    """
    if (root / "cgroup.controllers").exists():
        return not (root / "cgroup.events").exists()
    return (root / "release_agent").exists()


def is_nested_host(root: Path) -> bool:
    """Return whether this is the root cgroup of a system container, such as LXC.

    Unlike an application container, it has cgroups of its own for services and containers.
    """
    return not is_host_root(root) and any(root.glob("*/cgroup.procs"))


def read_mounts(proc: Path) -> Mapping[str, Mount]:
    """Return this process's mounts by mount point."""
    return parse_mounts(read_optional(proc / "self/mountinfo") or "")
