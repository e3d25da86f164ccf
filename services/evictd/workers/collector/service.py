"""The collector worker, which samples the host and publishes observations.

Every reason for a sample, such as a timer, a threshold breach or a runtime event, feeds the
worker's inbox. `Collector._sample_or_defer` then asks `pacing` whether the sample may start, takes
it with `sampler`, adds the results of `scans`, publishes it, and schedules the next one.

The kubelet samples at a fixed interval, and on a memory cgroup notification. Unlike the kubelet,
the collector also samples early when memory falls or stalls, or when a workload starts or exits.

A breach is a fall of available memory below a threshold. A live message has just been published, as
opposed to retained by the broker.
"""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import anyio
import structlog
from anyio.abc import TaskGroup
from msgspec import Struct

from evictd.bus import Delivery, RetainedSnapshot, attached
from evictd.core import structs
from evictd.core.effects import BusEffect
from evictd.core.errors import EvictdError, HostError
from evictd.core.signals.names import PSI_STARVED
from evictd.core.workloads.identity import is_unnamed_job
from evictd.framework.context import WorkerContext
from evictd.framework.decoder import MessageDecoder
from evictd.framework.publisher import Publisher
from evictd.messages import observations
from evictd.messages.validation.problem import Problem
from evictd.runtimes import Change, ChangeKind, Runtime
from evictd.workers.collector import events, observation, schedule
from evictd.workers.collector.inventory.service import InventoryService
from evictd.workers.collector.listings import TerminationTracker
from evictd.workers.collector.memory_watcher import MemoryWatcher
from evictd.workers.collector.pacing import CHANGES_PER_SECOND, SamplePacer
from evictd.workers.collector.sampler import Sample, Sampler
from evictd.workers.collector.scans import Scans
from evictd.workers.collector.schedule import KernelPsiTrigger, PsiTrigger, SamplingIntervals
from evictd.workers.collector.sources import kernel_files, memory
from evictd_schemas import Decision, DiskInventory, Observation, OrderStatus, Pressure, topics
from evictd_schemas.sources import Sources
from evictd_schemas.topics import ParsedTopic, Role
from evictd_schemas.values.orders import OrderState

PSI_RETRY_SECONDS = 30.0
"""Delay before retrying a refused or lost PSI trigger, whose cgroup may appear later."""
WATCH_RETRY_SECONDS = 10.0
"""Delay before reopening a runtime's event stream after an error."""
TOO_MANY_PODS = (
    "The workloads that use the least memory are not watched; the larger ones still are. "
    "There are too many for one observation, which is limited to 1 MiB"
)

log = structlog.get_logger(__name__)


class SampleRequest(Struct, frozen=True, kw_only=True):
    """Asks the collector to measure the host as soon as its rate limit allows.

    `cause` is for debugging.
    """

    cause: str


class Collector:
    """The worker that measures this host's and its workloads' resource usage and publishes it.

    `context` supplies the message bus, clock and input queue. `stalls` replaces the kernel's PSI
    trigger. `history_path` stores the history of the disk inventory.
    """

    role = Role.COLLECTOR

    def __init__(
        self,
        context: WorkerContext[None, SampleRequest, BusEffect],
        sources: Sources,
        runtimes: Sequence[Runtime],
        stalls: PsiTrigger | None = None,
        history_path: Path | None = None,
    ) -> None:
        self._context = context
        self._sources = sources
        self._runtimes = tuple(runtimes)
        self._psi_trigger = stalls or KernelPsiTrigger(context.run_blocking)
        self._pacer = SamplePacer(
            SamplingIntervals(
                interval_seconds=sources.interval_seconds,
                minimum_seconds=sources.minimum_interval_seconds,
            )
        )

        self.publisher = Publisher(context.bus, context.epoch, self, context.inbox.wake_at)
        self.decoder = MessageDecoder(self.role, self.publisher, context.clock, _validate)

        self.sampler = Sampler(
            sources=sources,
            runtimes=runtimes,
            clock=context.clock,
            run_blocking=context.run_blocking,
            on_late_result=self._request_sample,
            on_scan=lambda scan: self._scans.inventory.on_scan(scan),  # noqa: PLW0108 - set below
            get_rules=lambda: context.rules(context.node),
        )
        inventory = InventoryService(
            runtimes=runtimes,
            trees=self.sampler.trees,
            clock=context.clock,
            run_blocking=context.run_blocking,
            publish=self._publish_inventory,
            is_memory_low=lambda: self._is_memory_low,
            history_path=history_path,
        )
        self._scans: Scans = Scans(context, sources, self._runtimes, self.sampler, inventory)

        self._is_memory_low = False
        """Set from a breach until a sample above all thresholds. Background threads read it."""
        self.samples = 0
        """Number of observations published since startup."""
        self.pods_cut = 0
        """Number of pods omitted from observations since startup because of the size limit."""
        self._sequence = 0
        self._boot_id: str | None = None
        self._psi_retry_seconds = 0.0
        """The earliest boot time for the next attempt to arm the PSI trigger."""

        self._watcher = MemoryWatcher(
            sources,
            context.clock,
            context.run_blocking,
            on_breach=self._on_breach,
            on_drop=lambda: self._request_sample("available memory dropped"),
        )
        self._watches_starvation = False

        self._terminations = TerminationTracker()
        self._failures: dict[str, str] = {}
        self._problems: tuple[str, ...] = ()
        """With `_failures`, what the previous sample reported. Only changes cause events."""

    @property
    def filters(self) -> Sequence[str]:
        node = self._context.node
        return (
            topics.OBSERVATION.at(node),
            topics.PRESSURE.at(node),
            topics.DECISION.at(node),
            topics.EVICTION.everywhere(node),
            topics.ORDER_STATUS.everywhere(node),
            topics.STOPPED.everywhere(node),
        )

    def deliver(self, delivery: Delivery) -> None:
        """Adapt the sampling to the other workers' messages, most of which count only if live."""
        decoded = self.decoder.open(delivery)
        if decoded is None:
            if delivery.topic == topics.OBSERVATION.at(self._context.node):
                self._request_sample("replace an invalid observation")
            return

        is_retained = decoded.is_retained
        match decoded.message:
            case Observation(sequence=sequence) as last:
                # An earlier run's retained observation has the kills and sequence to continue from.
                self._scans.oom_kills.recover(last, self._boot_id)
                self._sequence = max(self._sequence, (sequence or 0) + 1)
            case Pressure() as pressure if not is_retained:
                self._on_pressure(pressure)
            case Decision() as decision:
                self._on_decision(decision, is_retained=is_retained)
            case OrderStatus(state=state) if not is_retained and state != OrderState.RUNNING:
                self._request_sample("an order finished")
            case record if decoded.parsed_topic.kind is topics.STOPPED:
                self._scans.inventory.on_stopped(decoded.parsed_topic.namespaced_name, record)
            case _ if decoded.parsed_topic.kind is topics.EVICTION and not is_retained:
                self._on_eviction_change()

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Do nothing: the collector does not need retained messages in order to start."""

    async def run(self) -> None:
        """Sample the host until cancelled or until the inbox is closed."""
        context = self._context

        # Starting from the time keeps the sequence rising even if the broker has lost its messages.
        now = context.clock.now()
        self._sequence = max(self._sequence, int(now.utc.timestamp() * 1000))

        self._boot_id = await context.run_blocking(self._read_boot_id)
        self._scans.workload_processes.boot_id = self._boot_id or ""

        try:
            with attached(context.bus, self):
                await self._run_loop()
        finally:
            self._psi_trigger.disarm()

    async def _run_loop(self) -> None:
        async with anyio.create_task_group() as tasks:
            for runtime in self._runtimes:
                tasks.start_soon(self._watch_runtime, runtime)
            tasks.start_soon(self._watcher.run)
            tasks.start_soon(self._scans.inventory.run)
            tasks.start_soon(
                self._scans.oom_kills.run,
                lambda effect: self.publisher.emit(effect.topic, effect.event),
                lambda: self._request_sample("the kernel has killed a process"),
            )

            # Without a listing, readers would rank the workloads as they were before a restart.
            await self.sampler.wait_for_listings(tasks)
            self._request_sample("start")
            async for _ in self._context.inbox:
                await self._sample_or_defer(tasks)
            tasks.cancel_scope.cancel()

    def on_reload(self) -> None:
        """Sample now, so that the other workers see the workloads' new settings."""
        self.sampler.invalidate()
        self._request_sample("the configuration was reloaded")

    def statistics(self) -> dict[str, float]:
        """Return source timings and sample counters for the worker status."""
        return {
            **self.sampler.statistics(),
            "looks": self.samples,
            "pods cut": self.pods_cut,
            "stall trigger": float(self._psi_trigger.armed),
            "memcg notification": float(self._watcher.notifier.is_armed),
            "memory polls": self._watcher.polls,
        }

    def problems(self) -> Sequence[str]:
        """Describe the data sources that are failing or unresponsive."""
        return self.sampler.problems()

    async def _sample_or_defer(self, tasks: TaskGroup) -> None:
        """Take and publish a sample, or defer it if it is too early and reports no new breach."""
        pacer = self._pacer
        now_seconds = self._context.clock.now().boot_seconds

        # 1. Only a new breach is exempt from the rate limit.
        is_breach = pacer.admit_breach(self._watcher.breached, now_seconds)
        pacer.planned_seconds = None
        if not is_breach:
            later_seconds = pacer.find_deferral(
                now_seconds,
                self._watcher.breach_expected_seconds,
                can_sample_partially=self.sampler.can_sample_partially(),
            )
            if later_seconds is not None:
                self._schedule_sample(later_seconds)
                return
        elapsed = None if pacer.last_seconds is None else now_seconds - pacer.last_seconds
        pacer.last_seconds = now_seconds

        # 2. After a breach, a partial sample is faster. A full one is the fallback.
        partial = await self.sampler.sample_partially(tasks) if is_breach else None
        if partial is None:
            self._scans.processes.start_measuring(tasks, self.sampler.workloads)
        sample = partial or await self.sampler.sample(tasks)
        await self._scans.update_workload_processes(tasks, sample, is_breach=is_breach)
        self._watcher.on_sample(sample.readings.signals.get(memory.MEMORY), self._sequence)

        # 3. Publish it. After a breach, other work waits, so that it does not delay the eviction.
        if is_breach:
            self._context.prioritize_eviction()
        else:
            self._scans.processes.scan_if_due(tasks, self.sampler.workloads, sample.readings)
        warnings = self._publish(sample)
        self._publish_events(sample, warnings)
        self._scans.on_published(sample, is_partial=partial is not None)

        # 4. While memory is low, pause, since consecutive samples would slow the eviction down.
        end_seconds = self._context.clock.now().boot_seconds
        self._is_memory_low = self._watcher.is_memory_low
        if self._is_memory_low:
            pause_seconds = schedule.pause_under_pressure(end_seconds - now_seconds)
            pacer.resume_seconds = end_seconds + pause_seconds

        # 5. Schedule the next sample. A full one follows a partial one as soon as possible.
        if partial is not None:
            self._schedule_sample(end_seconds + pacer.intervals.minimum_seconds)
            return
        self._watcher.levels.on_sample(sample.readings.pods, self.sampler.workloads, now_seconds)
        pacer.sample_cost_seconds = end_seconds - now_seconds
        self._schedule_sample(now_seconds + schedule.delay_after_sample(elapsed, pacer.intervals))
        if self._watches_starvation and any(item.is_rereading for item in sample.measured):
            self._schedule_sample(now_seconds + schedule.REREADING_INTERVAL_SECONDS)
        await self._arm_psi_trigger(now_seconds)

    def _publish(self, sample: Sample) -> tuple[str, ...]:
        """Publish a sample as an observation, and return warnings about any omitted pods."""
        full = observation.build_observation(
            sample.readings,
            node=self._context.node,
            sequence=self._sequence,
            boot_id=self._boot_id,
            interval_seconds=self._sources.interval_seconds,
        )
        full = structs.replace(
            full,
            pods=self._watcher.levels.add_polls(full.pods or ()),
            counts_oom_kills=sample.kill_count is not None,
        )
        full = self._scans.add_results(full)

        valid, warnings = observation.drop_invalid_pods(full)
        truncated = observation.truncate(valid)

        # An incomplete list must name the workloads that have exited, and truncation makes it
        # incomplete. Those entries count toward the size limit too.
        pods = self._terminations.add_terminated(
            sample.readings.pods,
            sample.coverage,
            complete=truncated.observation.pods_complete,
            boot_seconds=sample.readings.now.boot_seconds,
        )
        if len(pods) > len(sample.readings.pods):
            valid, _ = observation.drop_invalid_pods(structs.replace(valid, pods=pods))
            truncated = observation.truncate(valid)

        self._pacer.is_change_admitted = False
        self._sequence += 1
        self.samples += 1
        self.pods_cut += truncated.cut
        self.publisher.publish(topics.OBSERVATION.at(full.node), truncated.observation)
        return (*warnings, TOO_MANY_PODS) if truncated.cut else warnings

    def _publish_inventory(self, inventory: DiskInventory) -> None:
        self.publisher.publish(topics.DISK.at(self._context.node), inventory)

    def _publish_events(self, sample: Sample, problems: tuple[str, ...]) -> None:
        """Publish events for the failures and warnings that are new in this sample."""
        node = self._context.node
        time = sample.readings.now.utc
        found = (*sample.limitations, *problems, *sample.problems)
        problems = events.explain_label_problems(found, sample.readings.pods)[: events.PROBLEMS_MAX]
        effects = [
            *events.build_failure_events(self._failures, sample.failures, node, time),
            *events.build_degraded_events(self._problems, problems, sample.limitations, node, time),
        ]

        self._failures = sample.failures
        self._problems = problems
        for effect in effects:
            self.publisher.emit(effect.topic, effect.event)

    def _on_breach(self) -> None:
        """Make the disk scans give way, and sample at once."""
        self._is_memory_low = True
        self.sampler.trees.give_way()
        self._request_sample("available memory is below a threshold")

    def _on_pressure(self, pressure: Pressure) -> None:
        """Follow the evaluator's thresholds, and sample sooner if its result calls for that."""
        self._watcher.on_pressure(pressure)
        self._watches_starvation = any(item.signal == PSI_STARVED for item in pressure.thresholds)
        self._scans.on_pressure(pressure)

        if self._pacer.last_seconds is not None:
            wait = schedule.delay_after_pressure(pressure, self._pacer.intervals)
            self._schedule_sample(self._pacer.last_seconds + wait)

    def _on_decision(self, decision: Decision, *, is_retained: bool) -> None:
        """Sample when the evictor asks for it, but at the latest after the normal interval."""
        self._scans.on_decision(decision, is_retained=is_retained)

        requested_seconds = decision.next_observation_seconds
        if is_retained or requested_seconds is None:
            return
        wait = min(self._pacer.intervals.interval_seconds, max(0.0, requested_seconds))
        self._schedule_sample(self._context.clock.now().boot_seconds + wait)

    def _on_eviction_change(self) -> None:
        """Sample soon after an Eviction has changed.

        Unless memory is low, the delay grows with the number of workloads, so that many Evictions
        share one sample.
        """
        self.sampler.invalidate()
        if self._admit_change():
            workloads = 0 if self._is_memory_low else len(self.sampler.workloads)
            pause_seconds = workloads * schedule.PAUSE_SECONDS_PER_WORKLOAD
            self._schedule_sample((self._pacer.last_seconds or 0) + pause_seconds)

    def _schedule_sample(self, boot_seconds: float) -> None:
        """Schedule a sample at the given boot time, unless an earlier one is already scheduled."""
        if self._pacer.planned_seconds is None or boot_seconds < self._pacer.planned_seconds:
            self._pacer.planned_seconds = boot_seconds
            self._context.inbox.wake_at(self._context.node, boot_seconds)

    def _request_sample(self, cause: str) -> None:
        self._context.inbox.feed(self._context.node, SampleRequest(cause=cause))

    async def _watch_runtime(self, runtime: Runtime) -> None:
        """Sample early whenever the runtime reports a change.

        Connection errors are not reported here, because the next sample reports them when it lists
        workloads.
        """
        while True:
            try:
                async for change in runtime.watch():
                    self._on_runtime_change(change)
            except EvictdError, OSError:
                await anyio.sleep(WATCH_RETRY_SECONDS)
            else:
                return

    def _on_runtime_change(self, change: Change) -> None:
        self.sampler.invalidate()
        if not self._is_job_exit(change) and self._admit_change():
            self._schedule_sample(
                self._context.clock.now().boot_seconds + schedule.RUNTIME_CHANGE_DELAY_SECONDS
            )

    def _is_job_exit(self, change: Change) -> bool:
        """Return whether an unnamed job has exited, which needs no early sample.

        Nothing waits for such a job. Its eviction or OOM kill causes a sample anyway.
        """
        return change.kind is ChangeKind.ENDED and any(
            item.pod.runtime_id == change.runtime_id and is_unnamed_job(item.pod)
            for item in self.sampler.workloads
        )

    def _admit_change(self) -> bool:
        """Return whether a change may cause an early sample. If not, schedule a later one."""
        now_seconds = self._context.clock.now().boot_seconds
        is_admitted = self._pacer.admit_change(now_seconds)
        if not is_admitted:
            self._schedule_sample(now_seconds + 1 / CHANGES_PER_SECOND)
        return is_admitted

    async def _arm_psi_trigger(self, now_seconds: float) -> None:
        """Ask the kernel to wake the collector when tasks stall on memory."""
        if self._psi_trigger.armed or now_seconds < self._psi_retry_seconds:
            return

        self._psi_retry_seconds = now_seconds + PSI_RETRY_SECONDS
        with suppress(HostError):  # The PSI source reports the same error.
            path = await self._context.run_blocking(self.sampler.host.stall_file)
            if path is not None:
                await self._psi_trigger.arm(path, lambda: self._request_sample("memory stalls"))

    def _read_boot_id(self) -> str | None:
        """Return the kernel's boot ID, or None, in which case readers compare wall-clock times."""
        path = Path(self._sources.proc_path) / "sys/kernel/random/boot_id"
        try:
            boot_id = (kernel_files.read_optional(path) or "").strip()
        except HostError as error:
            log.warning("failed to read boot ID", problem=str(error))
            return None
        return boot_id if boot_id.isprintable() and boot_id else None


def _validate(parsed_topic: ParsedTopic[Any], message: Any) -> Sequence[Problem]:
    """Validate received observations, so that an invalid one cannot advance the sequence number."""
    if parsed_topic.kind is topics.OBSERVATION:
        return observations.observation_problems(parsed_topic.node, message, None)
    return ()
