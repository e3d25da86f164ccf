"""Read each workload's memory usage, process count and OOM kills from cgroups and procfs.

The container engine reports the same statistics, but takes about a second per container, while
kernel files take microseconds.

A workload is starved if it waits to reread pages that the kernel took from it. One with `parts`
consists of several cgroups, whose usage is added up.
"""

import time
from collections.abc import Callable, Collection, Iterable, Sequence
from pathlib import Path

from msgspec import Struct

from evictd.core import structs
from evictd.core.errors import HostError
from evictd.core.signals.quantities import AMOUNT_MAX
from evictd.core.usage.starvation import SQUEEZED_FRACTION, is_at_own_limit
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import MEMORY
from evictd.runtimes import Workload, WorkloadPaths
from evictd.system.files import parse_number, parse_pid
from evictd.system.procfs import ProcessStatus
from evictd.workers.collector.sources import kernel_files, psi
from evictd.workers.collector.sources.memory import V1_USAGE, V2_USAGE, read_cgroup_usage
from evictd.workers.collector.sources.pids import RefusalMeter, read_reached_limit
from evictd.workers.collector.sources.starvation import StarvationMeter, count_refaults
from evictd.workers.collector.sources.swap_limit import read_swap_limit
from evictd_schemas import (
    ContainerStatistics,
    MemoryStatistics,
    Pod,
    PodStatistics,
    ProcessStatistics,
)

PROCESSES_MAX = 20_000
"""Maximum number of processes read per workload when there is no cgroup accounting."""


def read_host_oom_kills(proc: Path) -> int | None:
    """Return the number of OOM kills since boot, or None before Linux 4.13."""
    content = kernel_files.read_optional(proc / "vmstat")
    _, found, rest = f"\n{content or ''}".partition("\noom_kill ")
    value = rest.partition("\n")[0].strip()
    return parse_number(value, "vmstat: oom_kill", AMOUNT_MAX) if found else None


def read_cgroup_oom_counts(memory_group: Path | str) -> tuple[int | None, int | None]:
    """Return the OOM kills in a cgroup's tree and, on cgroup v2, how often a limit caused one."""
    if (content := kernel_files.read_optional(path := f"{memory_group}/memory.events")) is not None:
        counters = kernel_files.parse_counters(content, path)
        return counters.get("oom_kill"), counters.get("oom")
    files = (
        f"{item}/memory.oom_control" for item in kernel_files.list_cgroup_tree(f"{memory_group}")
    )
    found = (kernel_files.parse_counters(kernel_files.read_optional(f) or "", f) for f in files)
    kills = [counters["oom_kill"] for counters in found if "oom_kill" in counters]
    # Cgroup v1 does not count how often a limit caused a kill.
    return sum(kills) if kills else None, None


class MeasuredWorkload(Struct, frozen=True, kw_only=True):
    """A running workload with its statistics and its cgroup's OOM counts.

    `problem` is the error message if the statistics could not be read. `is_rereading` means that
    it may soon be starved, and is None if that cannot be measured.
    """

    pod: Pod
    kill_count: int | None = None
    breach_count: int | None = None
    memory_cgroup: str | None = None
    problem: str | None = None
    is_rereading: bool | None = None


def measure(workloads: Sequence[Workload], proc: Path) -> tuple[MeasuredWorkload, ...]:
    """Measure the workloads, skipping those that have exited since they were listed."""
    return WorkloadMeter(proc).measure(workloads)


class WorkloadMeter:
    """Measures workloads repeatedly, reusing the last result for those that were inactive."""

    def __init__(self, proc: Path, seconds: Callable[[], float] = time.monotonic) -> None:
        self._proc = proc
        self._seconds = seconds
        self._meters: dict[str, StarvationMeter] = {}
        self._refusals: dict[str, RefusalMeter] = {}
        self._known: dict[str, tuple[object, MeasuredWorkload | None]] = {}
        """By UID, a fingerprint of the workload and its counters, and its last measurement."""

    def measure(
        self, workloads: Sequence[Workload], first: Collection[str] = ()
    ) -> tuple[MeasuredWorkload, ...]:
        """Measure the UIDs in `first` before the others. The result keeps the given order.

        A later partial sample compares their exact usage with this result, so it is read even if
        their counters show no activity.
        """
        ordered = sorted(workloads, key=lambda workload: workload.pod.uid not in first)
        results = {id(workload): self._update(workload, first) for workload in ordered}

        self._known = {workload.pod.uid: results[id(workload)] for workload in workloads}
        self._meters = {uid: meter for uid, meter in self._meters.items() if uid in self._known}
        self._refusals = {uid: item for uid, item in self._refusals.items() if uid in self._known}
        return tuple(filter(None, (results[id(workload)][1] for workload in workloads)))

    def _update(
        self, workload: Workload, first: Collection[str]
    ) -> tuple[object, MeasuredWorkload | None]:
        """Return a workload's fingerprint and measurement, which is None if it has exited."""
        counters = _read_counters(workload.paths)
        activity = None if counters is None else hash(counters)
        fingerprint, result = self._known.get(workload.pod.uid, (None, None))
        refusals = self._refusals.setdefault(workload.pod.uid, RefusalMeter(self._seconds))

        is_idle = activity is not None and fingerprint == (workload, activity)
        if is_idle and workload.pod.uid in first:
            is_idle = _has_same_usage(workload.paths, result)

        if not (is_idle and _is_reusable(result)) or refusals.is_following:
            result = _measure(workload, self._proc, refusals, counters)
            refaults = None if counters is None else count_refaults(counters.memory_stat)
            if result is not None and refaults is not None:
                result = self._add_starvation(workload, result, refaults)
        return (workload, activity), result

    def _add_starvation(
        self, workload: Workload, result: MeasuredWorkload, refaults: int
    ) -> MeasuredWorkload:
        cgroup = workload.paths.unified_cgroup
        statistics = result.pod.stats
        if cgroup is None or statistics is None or statistics.memory is None:
            return result

        meter = self._meters.setdefault(workload.pod.uid, StarvationMeter(cgroup))
        pod = result.pod
        memory = statistics.memory
        cache = (memory.usage_bytes or 0) - (memory.rss_bytes or 0) - (memory.shmem_bytes or 0)
        cache -= memory.huge_pages_bytes or 0
        is_squeezed = is_at_own_limit(pod) and cache < SQUEEZED_FRACTION * pod.limits[MEMORY]

        if percent := meter.measure(refaults, cache, self._seconds(), is_squeezed=is_squeezed):
            memory = structs.replace(memory, starved_percent=percent)
            pod = structs.replace(pod, stats=structs.replace(statistics, memory=memory))

        is_rereading = meter.is_rereading and not is_at_own_limit(pod)
        return structs.replace(
            result, pod=pod, is_rereading=is_rereading if meter.is_available else None
        )


class _Counters(Struct, frozen=True):
    """What changes with a cgroup's page faults, usage or tasks."""

    memory_stat: str
    tasks: int | None


def _read_counters(paths: WorkloadPaths) -> _Counters | None:
    """Read the counters that show a cgroup's activity, or return None if it has none."""
    memory, pids = paths.memory_cgroup, paths.pids_cgroup
    if not memory:
        return None

    try:
        text = kernel_files.read_optional(f"{memory}/memory.stat", is_single_record=True)
        if not text or "pgfault " not in text:
            return None
        return _Counters(text, kernel_files.read_amount(f"{pids}/pids.current") if pids else None)
    except HostError:
        return None


def _is_reusable(result: MeasuredWorkload | None) -> bool:
    """Return whether an inactive workload's last result still applies.

    It does not if it lacks memory statistics, or shows a stall, which ends without any activity.
    """
    if result is None or (stats := result.pod.stats) is None or (memory := stats.memory) is None:
        return False
    return not (memory.stall_percent or memory.starved_percent or result.is_rereading)


def _has_same_usage(paths: WorkloadPaths, result: MeasuredWorkload | None) -> bool:
    """Return whether the cgroup is still charged as much as in `result`.

    The kernel charges pages ahead for each CPU, and returns them without a trace in `memory.stat`.
    In a small workload, that difference would look like an exit.
    """
    if result is None or (stats := result.pod.stats) is None or stats.memory is None:
        return False
    files = (f"{paths.memory_cgroup}/{name}" for name in (V2_USAGE, V1_USAGE))
    try:
        return stats.memory.usage_bytes in map(kernel_files.read_amount, files)
    except HostError:
        return False


def has_exited(paths: WorkloadPaths, proc: Path) -> bool:
    """Return whether a workload's cgroups and main process are gone; False if either is unknown."""
    if paths.parts:
        cgroups = [*_cgroup_directories(part) for part in paths.parts]
        return not any(map(kernel_files.is_directory, cgroups))
    cgroups = _cgroup_directories(paths)
    if not cgroups or any(kernel_files.is_directory(cgroup) for cgroup in cgroups):
        return False
    process = paths.main_process_id
    return process is not None and not kernel_files.is_directory(proc / str(process))


def read_memory_statistics(
    paths: WorkloadPaths, proc: Path, memory_stat: str | None = None
) -> MemoryStatistics | None:
    """Read a workload's memory from its cgroup or else its processes. Return None if both fail."""
    if paths.parts:
        return _sum_memory([read_memory_statistics(part, proc) for part in paths.parts])
    if paths.memory_cgroup is not None:
        memory = read_cgroup_usage(paths.memory_cgroup, memory_stat)
        if memory is not None:
            return MemoryStatistics(
                usage_bytes=memory.usage_bytes,
                working_set_bytes=memory.working_set_bytes,
                rss_bytes=memory.anonymous_bytes,
                shmem_bytes=memory.shared_bytes,
                swap_bytes=memory.swap_bytes,
                huge_pages_bytes=memory.huge_pages_bytes or None,
                stall_percent=psi.read_cgroup_stall_percent(
                    paths.unified_cgroup or paths.memory_cgroup
                ),
            )
    return sum_process_memory(list_pids(paths, proc), proc)


def _sum_memory(parts: Sequence[MemoryStatistics | None]) -> MemoryStatistics | None:
    """Add up the parts that still exist. An amount is unknown if any of them lacks it."""
    measured = list(filter(None, parts))
    if not measured:
        return None

    def total(amounts: Iterable[int | None]) -> int | None:
        known = [amount for amount in amounts if amount is not None]
        return sum(known) if len(known) == len(measured) else None

    return MemoryStatistics(
        usage_bytes=total(part.usage_bytes for part in measured),
        working_set_bytes=total(part.working_set_bytes for part in measured),
        rss_bytes=total(part.rss_bytes for part in measured),
        shmem_bytes=total(part.shmem_bytes for part in measured),
        swap_bytes=total(part.swap_bytes for part in measured),
        huge_pages_bytes=sum(part.huge_pages_bytes or 0 for part in measured) or None,
        estimated=any(part.estimated for part in measured),
        summed_processes=sum(part.summed_processes or 0 for part in measured) or None,
    )


def sum_process_memory(processes: Sequence[int], proc: Path) -> MemoryStatistics | None:
    """Sum the processes' anonymous and swapped memory.

    Shared memory segments are left out, but pages shared after a fork count once per process.
    """
    statuses = [
        ProcessStatus(status)
        for process in processes[:PROCESSES_MAX]
        if (status := kernel_files.read_optional(proc / str(process) / "status")) is not None
    ]
    if not statuses:
        return None
    sizes = [status.parse_bytes("RssAnon") for status in statuses]
    anonymous = sum(sizes)
    return MemoryStatistics(
        working_set_bytes=anonymous,
        rss_bytes=anonymous,
        swap_bytes=sum(status.parse_bytes("VmSwap") for status in statuses),
        estimated=True,
        summed_processes=sum(map(bool, sizes)),  # a zombie has no memory
    )


def count_processes(paths: WorkloadPaths, proc: Path) -> int | None:
    """Return a workload's thread count from its pids cgroup, or else its number of processes."""
    if paths.parts:
        return sum(count_processes(part, proc) or 0 for part in paths.parts) or None
    for directory in (paths.pids_cgroup, paths.unified_cgroup):
        if directory is not None:
            count = kernel_files.read_amount(f"{directory}/pids.current")
            if count is not None:
                return count
    processes = list_pids(paths, proc)
    return len(processes) if processes else None


def list_pids(paths: WorkloadPaths, proc: Path) -> list[int]:
    """List the PIDs in a workload's cgroup tree, or else its main process and descendants."""
    if paths.parts:
        return [*list_pids(part, proc) for part in paths.parts]
    for cgroup in _cgroup_directories(paths):
        pids = [
            *_read_pids(f"{directory}/cgroup.procs")
            for directory in kernel_files.list_cgroup_tree(cgroup)
        ]
        if pids:
            return pids
    main = paths.main_process_id
    return [] if main is None else list_process_tree(main, proc)


def list_process_tree(process: int, proc: Path) -> list[int]:
    """List a process and its descendants, to track a workload that has no cgroup."""
    pids = [process]
    pending = [process]
    while pending and len(pids) < PROCESSES_MAX:
        threads = proc / str(pending.pop()) / "task"
        for thread in kernel_files.list_directory(threads):
            children = _read_pids(threads / thread / "children")
            pids += children
            pending += children
    return pids


def _read_pids(file: Path | str) -> list[int]:
    """Read a file of whitespace-separated PIDs."""
    return [parse_pid(word, file) for word in (kernel_files.read_optional(file) or "").split()]


def _measure(
    workload: Workload, proc: Path, refusals: RefusalMeter, counters: _Counters | None
) -> MeasuredWorkload | None:
    paths = workload.paths
    pod = workload.pod
    group = paths.memory_cgroup
    try:
        memory = read_memory_statistics(paths, proc, counters.memory_stat if counters else None)
        if (memory is None or memory.estimated) and has_exited(paths, proc):
            return None

        processes = _read_process_statistics(
            paths, proc, refusals, counters.tasks if counters else None
        )
        kills, breaches = (None, None) if group is None else read_cgroup_oom_counts(group)

        swap_limit = None
        if memory is not None and pod.restart_above and MEMORY in pod.limits:
            swap_limit = read_swap_limit(group, memory.swap_bytes or 0, proc)
    except HostError as error:
        problem = (
            f"evictd cannot measure {qualified_name(pod)}, and so cannot tell if it grows. It "
            f"still measures the host and the other workloads. The error was: {error}"
        )
        return MeasuredWorkload(pod=pod, problem=problem)

    return MeasuredWorkload(
        pod=_with_statistics(pod, memory, processes, swap_limit),
        kill_count=kills,
        breach_count=breaches,
        memory_cgroup=None if kills is None else group,
    )


def _read_process_statistics(
    paths: WorkloadPaths, proc: Path, refusals: RefusalMeter, tasks: int | None
) -> ProcessStatistics | None:
    if (count := tasks or count_processes(paths, proc)) is None:
        return None
    cgroup = paths.pids_cgroup or paths.unified_cgroup
    limit = read_reached_limit(cgroup, count, refusals) if cgroup else None
    return ProcessStatistics(process_count=count, reached_limit=limit)


def _with_statistics(
    pod: Pod,
    memory: MemoryStatistics | None,
    processes: ProcessStatistics | None,
    swap_limit: int | None,
) -> Pod:
    """Add statistics to a pod. Unknown values stay None instead of becoming zero."""
    if memory is None and processes is None:
        return pod
    statistics = structs.replace(
        pod.stats or PodStatistics(),
        memory=memory,
        process_stats=processes,
        swap_limit_bytes=swap_limit,
    )
    if not statistics.containers and len(pod.containers) <= 1:
        name = pod.containers[0].name if pod.containers else pod.name
        statistics = structs.replace(
            statistics, containers=(ContainerStatistics(name=name, memory=memory),)
        )
    return structs.replace(pod, stats=statistics)


def _cgroup_directories(paths: WorkloadPaths) -> list[str]:
    directories = (
        paths.memory_cgroup,
        paths.pids_cgroup,
        paths.unified_cgroup,
    )
    return [directory for directory in dict.fromkeys(directories) if directory is not None]
