"""Follow the workloads that should run after a start, a stop or a kernel kill.

`policy.outages` decides. It runs in the background with its queries and writes, so no stop or start
waits for it.

An outage is a workload that should run but is down. A watch is the record of one followed workload.
A `Stopped` record is the retained message about a workload that evictd has stopped and not
restored.
"""

import asyncio
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any

import anyio
import msgspec

from evictd.core import structs
from evictd.core.effects import StartOutcome, Tick
from evictd.core.workload_rules.outages import ExitStatus
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active, pod_reference
from evictd.framework.context import WorkerContext
from evictd.framework.publisher import Publisher
from evictd.messages.events import emit
from evictd.system.storage.state_file import StateFile
from evictd.workers.responder.policy import outages
from evictd.workers.responder.policy.eviction_actions import is_restart_requested
from evictd.workers.responder.policy.outages import OutageState
from evictd.workers.responder.policy.state import Phase, ResponderInput, StartEnded, StopState
from evictd.workers.responder.policy.watches import Sample, Watch
from evictd.workers.responder.runtime_executor import RuntimeExecutor
from evictd_schemas import Observation, Pod, PodReference, Stopped, topics
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.restarts import (
    FAILURE_PHRASES,
    RestartFailed,
    RestartFailure,
    RunningAgain,
)
from evictd_schemas.topics import Role
from evictd_schemas.values.orders import WaitCode

FILE_SECONDS = 5.0
QUERY_SECONDS = 5.0
PAUSE_SECONDS = 1.0
"""The least time between two rounds of queries, since samples are frequent under pressure."""


class OutageMonitor:
    """Updates the watches in `state`, and saves them at `path` unless that is None."""

    def __init__(
        self,
        context: WorkerContext[Any, Any, Any],
        publisher: Publisher,
        executor: RuntimeExecutor,
        path: Path | None,
    ) -> None:
        self._context = context
        self._publisher = publisher
        self._executor = executor
        self._file = StateFile(path, context.run_blocking)
        self.state = OutageState()
        self._saved = outages.select_saved(self.state)
        self._pods: Sequence[Pod] = ()
        self._is_complete = False
        self._sampled = asyncio.Event()
        self._changed = asyncio.Event()

    async def load(self) -> None:
        """Read the state of the previous process. Call this first."""
        self.state = await self._file.read(outages.decode_state, FILE_SECONDS) or self.state
        self._saved = outages.select_saved(self.state)

    def track(self, before: StopState, update: ResponderInput | Tick, after: StopState) -> None:
        """Follow the restart that a step of the built-in responder begins or ends, if any."""
        if (pod := before.pod) is None:
            return
        if before.phase is not Phase.STARTING:
            if after.phase is Phase.STARTING:
                self._update(outages.drop_workload(self.state, pod))
        elif isinstance(update, StartEnded) and update.uid == pod.uid:
            self.record_start(pod, update.outcome, requested=is_restart_requested(before))
            if update.outcome.runs:
                message = f"{qualified_name(pod)} was restarted"
                self._emit(RunningAgain(message=message, pod=pod_reference(pod)), pod, "restart")

    def record_start(self, pod: Pod, outcome: StartOutcome, *, requested: bool = False) -> None:
        """Follow the successor of the stopped instance `pod`, if the start has succeeded."""
        if outcome.runs:
            pod = structs.replace(pod, runtime_id=outcome.replacement_id or pod.runtime_id)
            now = self._context.clock.now()
            self._update(outages.follow_start(self.state, pod, now, requested=requested))

    def forget(self, name: str) -> None:
        """Stop following `namespace/name`, on an operator's command."""
        kept = {key: item for key, item in self.state.followed.items() if key != name}
        self._update(structs.replace(self.state, followed=kept))

    def observe(self, observation: Observation) -> None:
        """Follow a live observation's kills and the stopped workloads, and start their checks."""
        previous, self._pods = self._pods, list(filter(is_active, observation.pods or ()))
        self._is_complete = observation.pods_complete

        state = outages.follow_kills(self.state, observation.oom_kills)
        if records := self._list_records():
            now = self._context.clock.now()
            state = outages.follow_stops(state, records, (*previous, *self._pods), now)
        self._update(outages.record_health(state, self._pods))
        if state.followed:
            self._sampled.set()

    async def run(self) -> None:
        """Serve until cancelled."""
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._save_changes)
            while True:
                await self._sampled.wait()
                self._sampled.clear()
                await self._advance()
                await anyio.sleep(PAUSE_SECONDS)

    async def _advance(self) -> None:
        now = self._context.clock.now()
        sample = Sample(pods=self._pods, is_complete=self._is_complete, now=now)
        statuses: dict[Watch, ExitStatus | None] = {}
        for watch in outages.list_queries(self.state, sample, self._list_records()):
            with anyio.move_on_after(QUERY_SECONDS):
                statuses[watch] = await self._executor.read_exit(watch.pod, watch.runtime_id)

        before = self.state
        self._update(outages.advance(before, sample, self._list_records(), statuses))
        for watch in outages.list_failed_starts(before, self.state):
            self._report(watch, RestartFailure(watch.failure or ""))
        for watch in outages.list_running_again(before, self.state):
            message = f"{qualified_name(watch.pod)} is running again"
            self._emit(RunningAgain(message=message, pod=watch.pod), watch.pod, watch.latest_uid)

    def _list_records(self) -> dict[str, Stopped]:
        """Return the `Stopped` records by name, except of workloads that a new release replaced."""
        return {
            parsed.namespaced_name: record
            for topic, record in self._publisher.published.items()
            if isinstance(record, Stopped) and (parsed := topics.parse(topic)) is not None
            if not (record.wait and record.wait.code == WaitCode.OTHER_RELEASE)
        }

    def _update(self, state: OutageState) -> None:
        if state is not self.state:
            self.state = state
            self._changed.set()

    async def _save_changes(self) -> None:
        while True:
            await self._changed.wait()
            self._changed.clear()
            if (saved := outages.select_saved(self.state)) != self._saved:
                self._saved = saved
                await self._file.write(partial(msgspec.json.encode, saved), FILE_SECONDS)

    def _report(self, watch: Watch, failure: RestartFailure) -> None:
        name = qualified_name(watch.pod)
        time = self._context.clock.now().utc
        data = RestartFailed(
            message=f"{name} {FAILURE_PHRASES[failure]} after its restart; see its log",
            pod=watch.pod,
            failure=failure,
            requested=watch.requested,
            seconds=round(max(0.0, (time - watch.time).total_seconds()), 1),
        )
        self._emit(data, watch.pod, data.reason)

    def _emit(self, data: EventData, pod: Pod | PodReference, transition: str) -> None:
        effect = emit(
            data,
            node=self._context.node,
            worker=Role.RESPONDER,
            time=self._context.clock.now().utc,
            about=pod.uid,
            transition=transition,
            subject=qualified_name(pod),
        )
        self._publisher.emit(effect.topic, effect.event)
