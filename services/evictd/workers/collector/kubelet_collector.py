"""The collector for a Kubernetes node, which samples the kubelet instead of the host's files.

A sample combines the kubelet's Summary API, which has the node's and the pods' statistics, with the
pods that the API server lists for the node.
"""

from collections.abc import Sequence
from contextlib import suppress

import anyio

from evictd.core.effects import BusEffect
from evictd.core.errors import PeerError
from evictd.core.signals.kubelet_summary import NodeSummary
from evictd.core.workloads.pods import KUBERNETES_RUNTIME, is_active
from evictd.framework.context import WorkerContext
from evictd.runtimes import Change, Listing
from evictd.runtimes.kubernetes.runtime import KubernetesRuntime
from evictd.system.clock import Clock
from evictd.workers.collector.disk_usage import SCAN_INTERVAL_SECONDS, has_changed
from evictd.workers.collector.inventory.accounting import Accountant, Survey
from evictd.workers.collector.inventory.pods import survey_pods
from evictd.workers.collector.listings import Coverage
from evictd.workers.collector.sampler import Sample
from evictd.workers.collector.service import Collector, SampleRequest
from evictd.workers.collector.sources.kubelet import (
    SUMMARY_ENDPOINT,
    SummaryResponse,
    build_readings,
)
from evictd_schemas.sources import Sources

PAUSE_SECONDS = 2.0
"""The usual pause between samples. A Summary is costly, and most of it changes every 10 s."""
STALE_SECONDS = 60.0
"""A source may fail for this long, or for three intervals, before the collector is not ready."""
KUBELET_SOURCE = "kubelet"
SOURCE_CONTENTS = {KUBELET_SOURCE: "statistics from the kubelet", KUBERNETES_RUNTIME: "pod list"}


async def sample_node(runtime: KubernetesRuntime, clock: Clock) -> Sample:
    """Read the Summary and the cached pods. If one of them fails, the other is still reported."""
    failures = {}
    diagnoses = {}
    summary = SummaryResponse(node=NodeSummary())
    listing = Listing(complete=False)
    try:
        summary = await _read_summary(runtime)
    except PeerError as error:
        failures[KUBELET_SOURCE] = str(error)
        if error.diagnosis is not None:
            diagnoses[KUBELET_SOURCE] = error.diagnosis

    with suppress(PeerError):
        listing = await runtime.list()
    if runtime.pods.error is not None:
        failures[runtime.name] = str(runtime.pods.error)

    pods = (workload.pod for workload in listing.workloads)
    return Sample(
        readings=build_readings(summary, pods, clock.now(), complete=listing.complete),
        # Even an outdated cache drops a pod only after the server has reported its deletion.
        coverage=Coverage(complete=listing.complete, unread={runtime.name: frozenset()}),
        measured=(),
        kill_count=None,
        failures=failures,
        diagnoses=diagnoses,
        problems=listing.problems,
    )


async def _read_summary(runtime: KubernetesRuntime) -> SummaryResponse:
    summary = await runtime.kubelet.get(SUMMARY_ENDPOINT, SummaryResponse)
    if summary.node.node_name != runtime.node:
        raise PeerError(
            f"the kubelet belongs to node {summary.node.node_name!r}, not {runtime.node!r}"
        ).with_remedy("correct `node` or `kubeletUrl`")
    return summary


class KubeletCollector(Collector):
    """Publishes observations of a Kubernetes node. It needs no access to the host."""

    def __init__(
        self,
        context: WorkerContext[None, SampleRequest, BusEffect],
        sources: Sources,
        runtime: KubernetesRuntime,
    ) -> None:
        super().__init__(context, sources, ())
        self._runtime = runtime
        self._read_seconds: dict[str, float] = {}
        """The boot time at which each source last supplied data."""
        self._accountant = Accountant()
        self._survey: Survey | None = None
        self._sampled_uids: set[str] = set()
        """The pods that were active at the last sample."""

    def statistics(self) -> dict[str, float]:
        return {"looks": self.samples, "pods cut": self.pods_cut}

    def problems(self) -> Sequence[str]:
        return [f"{source}: {reason}" for source, reason in self._failures.items()]

    def explain_unready(self) -> str:
        """Name a source that has supplied nothing yet, or nothing for long."""
        limit = max(STALE_SECONDS, 3 * self._sources.interval_seconds)
        oldest_seconds = self._context.clock.now().boot_seconds - limit
        for source, content in SOURCE_CONTENTS.items():
            read_seconds = self._read_seconds.get(source)
            if read_seconds is None or read_seconds < oldest_seconds:
                period = "yet" if read_seconds is None else f"for over {limit:g} s"
                cause = f": {self._failures[source]}" if source in self._failures else ""
                return f"no {content} {period}{cause}"
        return ""

    def _record_reads(self, sample: Sample) -> None:
        if sample.readings.signals:
            self._read_seconds[KUBELET_SOURCE] = sample.readings.now.boot_seconds
        if sample.readings.pods_complete:
            self._read_seconds[KUBERNETES_RUNTIME] = sample.readings.now.boot_seconds

    def _update_inventory(self, survey: Survey) -> None:
        """Publish the inventory as often as another host would scan its disks."""
        last = self._survey
        is_due = (
            last is None
            or abs((survey.moment.time - last.moment.time).total_seconds()) >= SCAN_INTERVAL_SECONDS
            or has_changed(last.file_systems, survey.file_systems)
        )
        if survey.file_systems and is_due:
            self._survey = survey
            self._publish_inventory(self._accountant.build(survey))

    def _on_runtime_change(self, change: Change) -> None:
        """Report a pod's end at once, or the controller would activate its next responder."""
        if self._has_pod_ended():
            self._request_sample("pod ended")
        else:
            super()._on_runtime_change(change)

    def _has_pod_ended(self) -> bool:
        return not self._sampled_uids <= self._find_active_uids()

    def _find_active_uids(self) -> set[str]:
        entries = self._runtime.pods.objects.values()
        return {entry.pod.uid for entry in entries if is_active(entry.pod)}

    async def _run_loop(self) -> None:
        clock = self._context.clock
        interval = self._sources.interval_seconds
        shortest_pause = self._sources.minimum_interval_seconds
        usual_pause = max(min(PAUSE_SECONDS, interval), shortest_pause)

        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._watch_runtime, self._runtime)
            self._request_sample("start")
            async for _ in self._context.inbox:
                now_seconds = clock.now().boot_seconds
                self._pacer.planned_seconds = None
                pause = shortest_pause if self._has_pod_ended() else usual_pause
                if (
                    self._pacer.last_seconds is not None
                    and now_seconds < self._pacer.last_seconds + pause
                ):
                    self._schedule_sample(self._pacer.last_seconds + pause)
                    continue

                self._pacer.last_seconds = now_seconds
                self._sampled_uids = self._find_active_uids()
                sample = await sample_node(self._runtime, clock)
                self._record_reads(sample)
                self._publish_events(sample, self._publish(sample))
                self._update_inventory(survey_pods(sample.readings))
                self._schedule_sample(now_seconds + interval)
            tasks.cancel_scope.cancel()
