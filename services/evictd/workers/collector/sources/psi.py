"""Read pressure stall information (PSI) for the same host or cgroup as the memory signal.

`/proc/pressure` always covers the whole host. If a container has a virtualized `meminfo`, the two
do not match, and the PSI signals are omitted.
"""

import re
from contextlib import suppress
from pathlib import Path

from evictd.core.errors import HostError
from evictd.core.text.host_features import suggest_psi_remedy
from evictd.runtimes.cgroup.mounts import Hierarchies, try_read_text
from evictd.system.files import split_lines
from evictd.workers.collector.sources import kernel_files, memory
from evictd_schemas import SignalReading

CAPACITY = 100
"""PSI signals are 100 minus the stall percentage, so that lower is worse, as for other signals."""


def read(proc: Path, hierarchies: Hierarchies, scope: str | None) -> dict[str, SignalReading]:
    """Read the `avg10` of `psi.memory.some`, `psi.memory.full` and `psi.io.full`, if present."""
    paths = pressure_files(proc, hierarchies, scope)
    if not paths:
        return {}
    signals = _read_resource(paths["memory"], "memory", ("some", "full"))
    with suppress(HostError):  # The informational I/O signal must not disable the memory signals.
        signals |= _read_resource(paths["io"], "io", ("full",))
    return signals


def _read_resource(path: Path, resource: str, kinds: tuple[str, ...]) -> dict[str, SignalReading]:
    content = kernel_files.read_optional(path)
    if content is None:
        return {}
    return {
        f"psi.{resource}.{kind}.avg10": build_reading(percent, _parse_total_seconds(content, kind))
        for kind, percent in parse(content, path).items()
        if kind in kinds
    }


def read_cgroup_stall_percent(cgroup: Path | str, kind: str = "full") -> float | None:
    """Return a cgroup's `avg10` for memory, or None if it is missing or unreadable."""
    try:
        content = kernel_files.read_optional(f"{cgroup}/memory.pressure", is_single_record=True)
        return None if content is None else parse(content).get(kind)
    except HostError:
        return None  # The workload's other statistics are still needed for ranking.


def read_cgroup_io_seconds(cgroup: str) -> float | None:
    """Return for how long any of a cgroup's tasks has waited for I/O; None if that is unknown."""
    try:
        content = kernel_files.read_optional(f"{cgroup}/io.pressure", is_single_record=True)
    except HostError:
        return None
    return None if content is None else _parse_total_seconds(content, "some") or 0.0


def _parse_total_seconds(content: str, kind: str) -> float | None:
    """Return the cumulative stall time of `some` or `full`, or None if none has been counted."""
    match = re.search(rf"^{kind} .* total=([1-9][0-9]{{0,19}})$", content, re.MULTILINE)
    return None if match is None else int(match[1]) / 1e6


def pressure_files(proc: Path, hierarchies: Hierarchies, scope: str | None) -> dict[str, Path]:
    """Return the memory and I/O PSI files of the cgroup `scope`, or of the host if it is None.

    The result is empty if the cgroup is missing, or if `/proc/meminfo` describes only a container.
    """
    if scope is not None:
        cgroup = kernel_files.find_cgroup(hierarchies.unified, scope)
        if cgroup is None:
            return {}
        return {name: cgroup / f"{name}.pressure" for name in ("memory", "io")}
    if memory.is_meminfo_virtualized(proc):
        return {}
    return {name: proc / "pressure" / name for name in ("memory", "io")}


def suggest_remedy(proc: Path, hierarchies: Hierarchies, scope: str | None) -> str:
    """Say how to get the memory signals, given that `read` has returned none."""
    path = pressure_files(proc, hierarchies, scope).get("memory", proc / "pressure/memory")
    return suggest_psi_remedy(
        has_file=try_read_text(path) is not None,
        is_system_container=memory.is_meminfo_virtualized(proc),
        has_cgroup=scope is not None,
        boot_parameter=read_boot_parameter(proc),
    )


def read_boot_parameter(proc: Path) -> str | None:
    """Return the last `psi=` parameter on the kernel command line, or None."""
    parameters = (try_read_text(proc / "cmdline") or "").split()
    return next((item for item in reversed(parameters) if item.startswith("psi=")), None)


def parse(content: str, source: object = "pressure file") -> dict[str, float]:
    """Parse a PSI file into the `avg10` percentages of `some` and `full`.

    Raises a `HostError` that names `source` if the content is malformed.
    """
    averages = {}
    for line in split_lines(content):
        kind, _, rest = line.partition(" ")
        name, _, value = rest.split(" ")[0].partition("=")
        try:
            averages[kind] = float(value)
        except ValueError:
            raise HostError(f"{source}: cannot parse PSI line {line[:80]!r}") from None
        if name != "avg10" or not 0 <= averages[kind] <= CAPACITY:
            raise HostError(f"{source}: PSI line {line[:80]!r} has no valid avg10")
    return averages


def build_reading(percentage: float, stall_seconds: float | None = None) -> SignalReading:
    """Convert a stall percentage to a signal: 100 minus the percentage, to two decimals."""
    return SignalReading(
        available=round(CAPACITY - percentage, 2), capacity=CAPACITY, stall_seconds=stall_seconds
    )
