"""Parse a process's `stat`, `status` and `cgroup` files; see proc(5). `mounts` parses `mountinfo`.

Callers read the files, because they differ in how they deal with a process that has exited.
"""

import re

from msgspec import Struct

from evictd.core.errors import HostError
from evictd.system.files import parse_number, printable_path, split_lines, try_parse_number

PARENT_FIELD, FLAGS_FIELD, THREADS_FIELD, START_FIELD, PENDING_SIGNALS_FIELD = 1, 6, 17, 19, 28
"""Positions in `/proc/PID/stat`, counted from the state, which follows the process's name."""
KIBIBYTES_MAX = 1 << 46
"""Far above any real size, but small enough that a sum of sizes fits a message."""
MASK = re.compile(r"[0-9a-f]{1,32}")


class ProcessStat(Struct, frozen=True, kw_only=True):
    """The content of `/proc/PID/stat`. A property is 0 if its field is missing or malformed.

    `start_ticks` counts from boot. With the PID, it identifies a process even if the PID is reused.
    """

    name: str
    state: str
    start_ticks: int
    fields: list[str]

    @property
    def parent_pid(self) -> int:
        return self._get_number(PARENT_FIELD)

    @property
    def flags(self) -> int:
        """The kernel's `PF_*` bits."""
        return self._get_number(FLAGS_FIELD)

    @property
    def threads(self) -> int:
        return self._get_number(THREADS_FIELD)

    @property
    def pending_signals(self) -> int:
        """A bit mask, in which signal 1 is the lowest bit."""
        return self._get_number(PENDING_SIGNALS_FIELD)

    def _get_number(self, index: int) -> int:
        return (try_parse_number(self.fields[index]) or 0) if index < len(self.fields) else 0


def parse_process_stat(text: str, source: object) -> ProcessStat:
    """Parse `/proc/PID/stat`, or raise a `HostError` that names `source`.

    The process's name may contain spaces and parentheses.
    """
    start, _, rest = text.rpartition(")")
    fields = rest.split()
    if len(fields) <= START_FIELD:
        raise HostError(f"{printable_path(source)}: the process start time is missing")
    start_ticks = parse_number(fields[START_FIELD], f"{source}: start time")
    name = start.partition("(")[2]
    return ProcessStat(name=name, state=fields[0], start_ticks=start_ticks, fields=fields)


class ProcessStatus:
    """The content of `/proc/PID/status`. It is searched on demand, since few keys are needed."""

    def __init__(self, text: str | None) -> None:
        self._lines = f"\n{text or ''}\n"

    def get(self, key: str) -> str | None:
        """Return a key's value, or None if it is absent."""
        lines = self._lines
        start = lines.find(f"\n{key}:") + 1  # 0 if the key is absent
        return lines[start + len(key) + 1 : lines.find("\n", start)].strip() if start else None

    def get_number(self, key: str) -> int | None:
        """Return the first number of a value, or None if it is absent or malformed."""
        words = (self.get(key) or "").split()
        return try_parse_number(words[0]) if words else None

    def get_mask(self, key: str) -> int | None:
        """Return a hexadecimal bit mask, or None if it is absent or malformed."""
        digits = self.get(key) or ""
        return int(digits, 16) if MASK.fullmatch(digits) else None

    def parse_count(self, key: str, default: int) -> int:
        """Return a number without its unit, or `default` if it is absent. Raises `HostError`."""
        if (value := self.get(key)) is None:
            return default
        return parse_number(value.removesuffix(" kB"), f"status: {key}", KIBIBYTES_MAX)

    def parse_bytes(self, key: str) -> int:
        """Return a size; 0 if it is absent, as for kernel threads. Raises `HostError`."""
        return self.parse_count(key, 0) * 1024

    @property
    def is_nested(self) -> bool:
        """Whether the process's PID namespace is below that of the procfs mount."""
        return len((self.get("NSpid") or "").split()) > 1


def parse_cgroups(text: str | None) -> dict[str, str]:
    """Map each hierarchy in `/proc/PID/cgroup` to the process's cgroup in it.

    A key lists the hierarchy's controllers with commas, and is empty for cgroup v2.
    """
    rows = (line.split(":", 2) for line in split_lines(text or ""))
    return {row[1]: row[2] for row in rows if len(row) == 3}
