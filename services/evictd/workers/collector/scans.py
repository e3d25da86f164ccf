"""Run the measurements that are too slow for a sample, and add their results to observations.

They run in the background: the disk inventory, the scans of the host's processes and of those
inside workloads, and the search for the victims of OOM kills.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from anyio.abc import TaskGroup

from evictd.core import structs
from evictd.framework.context import WorkerContext
from evictd.runtimes import Runtime
from evictd.workers.collector.host_processes import ProcessScanner
from evictd.workers.collector.inventory.service import InventoryService
from evictd.workers.collector.oom_kills.monitor import OomKillMonitor
from evictd.workers.collector.sampler import Sample, Sampler
from evictd.workers.collector.workload_processes.scanner import WorkloadProcessScanner
from evictd_schemas import Decision, Observation, Pressure
from evictd_schemas.sources import Sources


class Scans:
    """The disk inventory, the two process scanners and the OOM kill monitor of one collector."""

    def __init__(
        self,
        context: WorkerContext[Any, Any, Any],
        sources: Sources,
        runtimes: Sequence[Runtime],
        sampler: Sampler,
        inventory: InventoryService,
    ) -> None:
        self._sampler = sampler
        self._context = context
        self.inventory = inventory
        self.processes = ProcessScanner(sources, context.clock, context.run_blocking)
        self.workload_processes = WorkloadProcessScanner(
            Path(sources.proc_path), context.clock, context.run_blocking
        )
        self.oom_kills = OomKillMonitor(
            context.node,
            sources,
            runtimes,
            context.run_blocking,
            get_rules=lambda: context.rules(context.node),
        )

    def on_pressure(self, pressure: Pressure) -> None:
        self.oom_kills.thresholds = pressure.thresholds
        self.processes.on_pressure(pressure)

    def on_decision(self, decision: Decision, *, is_retained: bool) -> None:
        self.workload_processes.follow(decision.process_evictions)
        if not is_retained:
            self.oom_kills.follow(decision.steered)

    async def update_workload_processes(
        self, tasks: TaskGroup, sample: Sample, *, is_breach: bool
    ) -> None:
        """Measure the processes that could be evicted singly, before the sample is published."""
        if (rules := self._context.rules(self._context.node)) is not None:
            await self.workload_processes.update(
                tasks,
                rules,
                sample.readings,
                self._sampler.workloads,
                is_near=self.processes.is_memory_near,
                is_breach=is_breach,
            )

    def add_results(self, observation: Observation) -> Observation:
        """Return the observation with the latest processes and OOM kills."""
        return structs.replace(
            observation,
            processes=self.processes.largest,
            tracked_processes=self.processes.tracked,
            workload_processes=self.workload_processes.list_processes(),
            replacements=self.workload_processes.list_replacements(),
            oom_kills=self.oom_kills.reporter.list_recent(observation.time),
        )

    def on_published(self, sample: Sample, *, is_partial: bool) -> None:
        """Give the OOM kill monitor the usage from which it identifies a later victim."""
        if is_partial:
            self.oom_kills.observe_memory(sample)
        else:
            self.oom_kills.observe(sample, self._sampler.workloads, self.processes.tracked)
