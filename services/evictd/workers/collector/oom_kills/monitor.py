"""Notice OOM kills in the samples, find their victims in the background, and report them.

The kernel counts kills but does not say whom it killed or why, so that is inferred from cgroup
counters, exits and the runtimes' answers. `victims` finds the workload, `limits` the limit that was
hit, and `reports` builds the events. `missed` covers the time before the first sample.

A steered workload is one whose OOM score evictd has raised. A system container, such as LXC, shares
its kernel and that kernel's count with its neighbors.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import anyio

from evictd.core.compiled_config import Rules
from evictd.core.effects import Emit
from evictd.core.errors import EvictdError, HostError
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.text.advice import compute_ceiling, measure_spare
from evictd.core.workloads.host_processes import is_host_process, process_pod
from evictd.core.workloads.identity import service_key
from evictd.core.workloads.pods import MEMORY, pod_reference
from evictd.runtimes import Runtime, Workload
from evictd.runtimes.cgroup.mounts import locate
from evictd.runtimes.interface import ExitReporter, OomReporter
from evictd.runtimes.processes import PROCESS_ERRORS, open_process
from evictd.system.concurrency import RunBlocking
from evictd.system.kernel_values import read_boot_id
from evictd.workers.collector.oom_kills.limits import (
    AncestorCounts,
    HostMemory,
    read_counts,
    read_local_kills,
)
from evictd.workers.collector.oom_kills.missed import MissedKills
from evictd.workers.collector.oom_kills.reports import KillReporter
from evictd.workers.collector.oom_kills.victims import Instance, RecentPeak, VictimFinder
from evictd.workers.collector.sampler import Sample
from evictd.workers.collector.sources.kernel_files import is_nested_host
from evictd.workers.collector.sources.memory import is_meminfo_virtualized
from evictd.workers.collector.sources.workloads import MeasuredWorkload
from evictd_schemas import Cause, Observation, Pod, ThresholdStatus, TrackedProcess
from evictd_schemas.sources import Sources

POLL_SECONDS = 1.0
"""The interval between samples while a kill is being explained."""
RUNTIME_SECONDS = 5.0
"""How long the runtimes may take to say what was killed. They are then asked again."""


class OomKillMonitor:
    """Explains one host's OOM kills. No sample waits for it."""

    def __init__(
        self,
        node: str,
        sources: Sources,
        runtimes: Sequence[Runtime],
        run_blocking: RunBlocking,
        get_rules: Callable[[], Rules | None],
    ) -> None:
        self.reporter = KillReporter(node, get_rules)
        self.thresholds: Sequence[ThresholdStatus] = ()
        """The evaluator's latest thresholds, which advice must keep clear of."""

        self._runtimes = runtimes
        self._run_blocking = run_blocking
        self._proc = Path(sources.proc_path)
        self._root = Path(sources.cgroup_path)
        self._host_cgroup = self._root / (sources.memory.cgroup or "").strip("/")

        self._finder = VictimFinder()
        self._sample: Sample | None = None
        self._sampled = anyio.Event()
        self._used = RecentPeak()
        self._capacity = 0.0

        # The workloads' parent cgroups, and the counters as they were before the unreported kills.
        self._parents: set[str] = set()
        self._baselines: dict[Path, AncestorCounts] = {}
        self._local_kills: dict[str, int] = {}

        self._missed = MissedKills(runtimes)

    def recover(self, last: Observation, boot_id: str | None) -> None:
        """Continue from an earlier collector's observation. A reboot ends its workloads anyway."""
        self.reporter.recover(last.oom_kills)
        if self._sample is None and last.boot_id == boot_id:
            self._missed.recover(last)

    def observe(
        self, sample: Sample, listed: Sequence[Workload], tracked: Sequence[TrackedProcess] | None
    ) -> None:
        """Add a sample, with the listed workloads and the tracked host processes."""
        finder = self._finder
        now = sample.readings.now
        processes = (MeasuredWorkload(pod=process_pod(process)) for process in tracked or ())
        missing = finder.add_sample(sample.kill_count, (*sample.measured, *processes), now)

        # A workload that is listed but not measured has lost its cgroup and its main process.
        uids = {workload.pod.uid for workload in listed} if missing else set()
        for item in missing:
            pod = item.pod
            has_ended = is_host_process(pod) or pod.uid in uids or sample.coverage.has_ended(pod)
            if has_ended and item.ended_seconds is None:
                item.ended_seconds = now.boot_seconds

        self.observe_memory(sample)
        self._sample = sample
        if finder.has_kills or self._missed.is_pending or self._list_parents() != self._parents:
            self._sampled.set()

    def observe_memory(self, sample: Sample) -> None:
        """Add only the host's memory. A partial sample has no new kill counts or exits."""
        if (memory := sample.readings.signals.get(MEMORY_AVAILABLE)) is not None:
            self._capacity = memory.capacity
            available = memory.views.get("mem_available", memory.available)
            self._used.add(memory.capacity - available, is_held=self._finder.has_kills)

    def follow(self, steered: Iterable[Cause]) -> None:
        """Note the workloads whose OOM score evictd has raised, which makes them likely victims.

        An instance keeps that flag once it has ended, and while a kill awaits its report.
        """
        uids = {cause.pod.uid for cause in steered if cause.pod is not None}
        is_held = self._finder.has_kills
        for uid, item in self._finder.instances.items():
            is_kept = item.is_steered and (is_held or item.ended_seconds is not None)
            item.is_steered = is_kept or uid in uids

    async def run(
        self, publish: Callable[[Emit], None], request_sample: Callable[[], None]
    ) -> None:
        """Report kills until cancelled."""
        self._local_kills = await self._read_local_kills() or {}
        while True:
            await self._sampled.wait()
            self._sampled = anyio.Event()

            counts = await self._read_ancestors()
            self._baselines = {path: self._baselines.get(path, counts[path]) for path in counts}

            for event in await self._explain_missed():
                publish(event)
                request_sample()
            if not self._finder.has_kills:
                continue

            # In a system container, a kill that its own cgroups have not counted is a neighbor's.
            local = await self._read_local_kills()
            is_foreign = local is not None and all(
                kills <= self._local_kills.get(file, 0) for file, kills in local.items()
            )
            for event in await self._explain(counts, is_foreign=is_foreign):
                publish(event)

            if self._finder.has_kills:
                await anyio.sleep(POLL_SECONDS)
            else:
                self._baselines = counts
                self._local_kills = local or {}
            request_sample()

    async def _explain_missed(self) -> list[Emit]:
        """Report the kills from before this collector's start, once every runtime has answered."""
        sample = self._sample
        if sample is None or not sample.readings.pods_complete:
            return []
        kills = await self._missed.find(self._finder.instances, sample.readings.now)
        return [*self.reporter.report(kill, pod) for kill, pod in kills]

    async def _explain(self, counts: dict[Path, AncestorCounts], *, is_foreign: bool) -> list[Emit]:
        """Ask the runtimes, and return the events of the kills that are ready to be reported.

        If the kills are a neighbor's (`is_foreign`), those without a certain victim are dropped.
        """
        finder, sample = self._finder, self._sample
        assert sample is not None  # noqa: S101 - a sample has shown the kill
        confirmed, has_answers = await self._ask_runtimes(finder.list_suspects())
        await self._drop_running_processes()

        host = HostMemory(
            available=self._capacity - max(0, self._used.value),
            capacity=self._capacity,
            cgroup=self._host_cgroup,
            rises={path: counts[path].subtract(self._baselines[path]) for path in counts},
        )
        is_informed = has_answers and sample.readings.pods_complete
        kills = finder.take_kills(host, confirmed, sample.readings.now, is_informed=is_informed)

        events = []
        for kill in kills:
            if is_foreign and (kill.pod is None or kill.likely):
                continue
            victim = None if kill.pod is None else finder.instances[kill.pod.uid]
            if victim is None:
                events += self.reporter.report(kill, None)
            else:
                events += self.reporter.report(kill, victim.pod, self._find_ceiling(victim, host))
        return events

    def _find_ceiling(self, victim: Instance, host: HostMemory) -> int | None:
        """Return the highest limit that advice may suggest for the victim; None if unknown.

        That is the most that it could have used, going by the peaks around the kill.
        """
        if not host.capacity:
            return None
        service = service_key(victim.pod)
        pods = (item.pod for item in self._finder.instances.values())
        replicas = {pod.name for pod in pods if service_key(pod) == service}
        usage = min(max(0, victim.usage.value), victim.pod.limits.get(MEMORY, host.capacity))
        spare = measure_spare(self.thresholds, MEMORY_AVAILABLE, host.available)
        return compute_ceiling(usage, spare, len(replicas))

    async def _read_local_kills(self) -> dict[str, int] | None:
        """Return the kills that a system container's own cgroups have counted, by file.

        Its kernel's count includes those of its neighbors. Returns None on any other host.
        """

        def read() -> dict[str, int] | None:
            root = locate(self._root).memory
            if is_meminfo_virtualized(self._proc) or (root is not None and is_nested_host(root)):
                return {} if root is None else read_local_kills(root)
            return None

        with suppress(HostError, OSError):
            return await self._run_blocking(read)
        return None

    def _list_parents(self) -> set[str]:
        cgroups = (item.cgroup for item in self._finder.instances.values())
        return {cgroup.rpartition("/")[0] for cgroup in cgroups if cgroup is not None}

    async def _read_ancestors(self) -> dict[Path, AncestorCounts]:
        self._parents = self._list_parents()
        ancestors = {
            directory
            for path in (self._host_cgroup, *map(Path, self._parents))
            for directory in (path, *path.parents)
            if directory.is_relative_to(self._root)
        }
        with suppress(HostError):
            return await self._run_blocking(partial(read_counts, ancestors))
        return {}

    async def _ask_runtimes(self, suspects: Iterable[Instance]) -> tuple[set[str], bool]:
        """Return the UIDs that a runtime says were killed, and whether each one answered."""
        runtimes = {runtime.name: runtime for runtime in self._runtimes}
        confirmed: set[str] = set()
        unanswered: set[str] = set()

        async def ask(runtime: OomReporter, item: Instance) -> None:
            pod = item.pod
            unanswered.add(pod.uid)
            with suppress(EvictdError, OSError), anyio.move_on_after(RUNTIME_SECONDS):
                was_killed = await runtime.was_oom_killed(pod_reference(pod))
                unanswered.discard(pod.uid)
                if was_killed:
                    confirmed.add(pod.uid)
                elif isinstance(runtime, ExitReporter):
                    item.record_exit(
                        await runtime.read_exit(pod.namespace, pod.name, pod.runtime_id)
                    )

        async with anyio.create_task_group() as tasks:
            for item in suspects:
                if isinstance(runtime := runtimes.get(item.pod.runtime), OomReporter):
                    tasks.start_soon(ask, runtime, item)
        return confirmed, not unanswered

    async def _drop_running_processes(self) -> None:
        """Forget the host processes that are missing only because they are no longer tracked."""
        checked: set[str] = set()
        while pods := [
            item.pod
            for uid, item in self._finder.instances.items()
            if item.ended_seconds is not None and is_host_process(item.pod) and uid not in checked
        ]:
            checked.update(pod.uid for pod in pods)
            running = [pod.uid for pod in pods]
            with suppress(HostError):
                running = await self._run_blocking(partial(self._list_running, pods))
            for uid in running:
                self._finder.instances.pop(uid, None)

    def _list_running(self, pods: Iterable[Pod]) -> list[str]:
        boot_id = read_boot_id(self._proc)
        running = []
        for pod in pods:
            with suppress(*PROCESS_ERRORS), open_process(self._proc, int(pod.runtime_id)) as handle:
                if handle.identify(boot_id)[0] == pod.uid:
                    running.append(pod.uid)
        return running
