"""Connect the evictions of single processes with their workloads.

A workload can exit because it has lost a process. The evictor notices that, and the workload then
needs a `Stopped` record, without which it could not be restored.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from evictd.core import structs
from evictd.core.bounded import store_recent
from evictd.core.effects import Publish
from evictd.core.workload_rules.processes import Scope, find_scope, pair_with_workloads
from evictd.framework.context import WorkerContext
from evictd.runtimes import Runtime
from evictd.runtimes.workload_process_runtime import KNOWN_MAX, WorkloadProcessRuntime
from evictd.workers.responder.policy.progress_reports import record_stopped
from evictd.workers.responder.policy.state import Phase, StopState
from evictd.workers.responder.runtime_executor import RuntimeExecutor
from evictd_schemas import Decision, Observation, Pod, PodReference
from evictd_schemas.values.decision import ProcessOutcome


class ProcessStops:
    """Provides an `executor` for the given runtimes that can also stop a workload's processes."""

    def __init__(self, context: WorkerContext[Any, Any, Any], runtimes: Sequence[Runtime]) -> None:
        self._context = context
        self._runtime = WorkloadProcessRuntime(
            self._find_covered, run_blocking=context.run_blocking
        )
        self.executor = RuntimeExecutor((*runtimes, self._runtime))
        self._signalled: dict[str, StopState] = {}
        """By workload UID, the latest stop of one of its processes, with the workload as `pod`."""

    def observe(self, observation: Observation) -> None:
        self._runtime.observe(observation)
        for _, process in pair_with_workloads(observation):
            self.executor.assign(process.uid, self._runtime)

    def track(self, state: StopState) -> None:
        """Remember the stop of a process. A stop of its whole workload replaces that record."""
        if state.pod is None or state.phase is not Phase.STOPPING:
            return
        self._signalled.pop(state.pod.uid, None)
        if (workload := self._runtime.get_workload(state.pod.uid)) is not None:
            stop = structs.replace(state, pod=workload)
            store_recent(self._signalled, workload.uid, stop, KNOWN_MAX)

    def record_exits(self, decision: Decision | None) -> Iterator[Publish]:
        """Yield one `Stopped` record for each workload that has exited after losing a process."""
        for item in decision.process_evictions if decision else ():
            has_exited = item.outcome == ProcessOutcome.WORKLOAD_EXITED
            rules = self._context.rules(self._context.node)
            if has_exited and rules and (stop := self._signalled.pop(item.pod.uid, None)):
                yield from record_stopped(rules, stop, self._context.clock.now())

    async def _find_covered(self, reference: PodReference) -> Pod | None:
        """Return a running workload if its settings let evictd stop single processes of it."""
        pod = await self.executor.look_up(reference, None)
        rules = self._context.rules(self._context.node)
        return pod if pod and rules and find_scope(rules, pod) is not Scope.NONE else None
