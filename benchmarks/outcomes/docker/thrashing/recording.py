"""Record the kernel's statistics of the host and of each container once a second."""

import csv
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from benchmarks.outcomes.docker.thrashing.project import SERVICES, Project
from benchmarks.outcomes.host import MIB, Host, read_counters
from lab.cgroups import CGROUPS

Row = dict[str, float]


def read_row(host: Host, project: Project) -> Row:
    """Return columns such as `db.io_some`. A stopped container has none."""
    groups = {"host": _read_pressure(CGROUPS / "unified" / host.name)}
    groups["host"]["available_mib"] = round(host.available_mib())
    for service in SERVICES:
        with suppress(OSError):
            groups[service] = _read_pressure(project.find_cgroup("unified", service))
            groups[service] |= _read_memory(project.find_cgroup("memory", service))
    return {f"{group}.{key}": value for group, row in groups.items() for key, value in row.items()}


def write_rows(rows: Sequence[Mapping[str, float]], path: Path) -> None:
    with path.open("w", newline="") as file:
        writer = csv.DictWriter(file, list(dict.fromkeys(key for row in rows for key in row)))
        writer.writeheader()
        writer.writerows(rows)


def _read_pressure(cgroup: Path) -> Row:
    """Return each `avg10` in percent, and each total in microseconds."""
    row: Row = {}
    for resource in ("memory", "io", "cpu"):
        for line in (cgroup / f"{resource}.pressure").read_text().splitlines():
            kind, average, *_, total = (word.rpartition("=")[2] for word in line.split())
            row |= {f"{resource}_{kind}": float(average), f"{resource}_{kind}_total": int(total)}
    return row


def _read_memory(cgroup: Path) -> Row:
    counters = read_counters(cgroup / "memory.stat")
    usage = int((cgroup / "memory.usage_in_bytes").read_text())
    sizes = {
        "usage": usage,
        "anonymous": counters["rss"],
        "shared": counters["shmem"],
        "cache": counters["active_file"] + counters["inactive_file"],
        "working_set": usage - counters["inactive_file"],
        "limit": counters["hierarchical_memory_limit"],
    }
    return {
        **{f"{name}_mib": round(size / MIB) for name, size in sizes.items()},
        "refaults": counters["workingset_refault_file"],
        "major_faults": counters["pgmajfault"],
    }
