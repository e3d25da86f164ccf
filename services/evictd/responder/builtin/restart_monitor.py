"""Follow the workloads that evictd has restarted, and report those that do not become ready.

`policy.restart_readiness` decides. Queries and writes run in the background, so no stop or start
waits for them.
"""

import asyncio
from functools import partial
from pathlib import Path
from typing import Any

import anyio
import msgspec

from evictd.core.bounded import store_recent
from evictd.core.effects import Tick
from evictd.core.events.envelope import emit
from evictd.core.events.restarts import FAILURE_PHRASES, RestartFailed, RestartFailure
from evictd.core.formatting import qualified_name
from evictd.core.pods import pod_reference
from evictd.infra.state_file import StateFile
from evictd.infra.worker.context import WorkerContext
from evictd.infra.worker.publisher import Publisher
from evictd.responder.builtin.policy import restart_readiness
from evictd.responder.builtin.policy.eviction_actions import is_restart_requested
from evictd.responder.builtin.policy.restart_readiness import (
    RESTARTS_MAX,
    Progress,
    Restart,
    decode_restarts,
)
from evictd.responder.builtin.policy.state import Phase, ResponderInput, StartEnded, StopState
from evictd.responder.builtin.runtime_executor import RuntimeExecutor
from evictd_schemas import Observation, Pod
from evictd_schemas.events import UnreadyRestart
from evictd_schemas.topics import Role

FILE_SECONDS = 5.0
QUERY_SECONDS = 5.0


class RestartMonitor:
    """Follows each restart until its workload is ready. A `path` of None stores nothing."""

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
        self._followed: dict[str, Progress] = {}
        """By the UID of the instance that was stopped."""
        self._saved: list[Restart] = []
        self._observation: Observation | None = None
        self._has_work = asyncio.Event()

    async def load(self) -> None:
        """Read the state of the previous process. Call this first."""
        self._saved = await self._file.read(decode_restarts, FILE_SECONDS) or []
        self._followed = {item.pod.uid: Progress(restart=item) for item in self._saved}

    def track(self, before: StopState, update: ResponderInput | Tick, after: StopState) -> None:
        """Take a step of the built-in responder, which may have stopped or started a workload."""
        if (pod := before.pod) is None or before.eviction is None:
            return
        if after.ended and not before.ended:
            self._forget_earlier(pod)
        has_started = (
            isinstance(update, StartEnded) and update.uid == pod.uid and update.outcome.runs
        )
        if has_started and before.phase is Phase.STARTING:
            self._follow(pod, requested=is_restart_requested(before))

    def _follow(self, pod: Pod, *, requested: bool) -> None:
        if pod.uid in self._followed:  # The start was repeated after a crash.
            return
        restart = Restart(
            pod=pod_reference(pod),
            runtime_id=pod.runtime_id,
            time=self._context.clock.now().utc,
            requested=requested,
        )
        store_recent(self._followed, pod.uid, Progress(restart=restart), RESTARTS_MAX)
        self._has_work.set()

    def _forget_earlier(self, pod: Pod) -> None:
        """Stop following a workload whose new instance evictd has stopped as well."""
        for uid, progress in tuple(self._followed.items()):
            if uid != pod.uid and restart_readiness.is_same_workload(progress.restart, pod):
                del self._followed[uid]
                self._has_work.set()

    def observe(self, observation: Observation) -> None:
        """Take a live observation that lists workloads."""
        if self._followed:
            self._observation = observation
            self._has_work.set()

    def list_unready(self) -> tuple[UnreadyRestart, ...]:
        return tuple(filter(None, map(restart_readiness.summarize, self._followed.values())))

    async def run(self) -> None:
        """Serve until cancelled."""
        while True:
            await self._has_work.wait()
            self._has_work.clear()
            observation, self._observation = self._observation, None
            if observation is not None:
                now_seconds = self._context.clock.now().boot_seconds
                for progress in tuple(self._followed.values()):
                    await self._advance(progress, observation, now_seconds)
            restarts = [progress.restart for progress in self._followed.values()]
            if restarts != self._saved:
                self._saved = restarts
                await self._file.write(partial(msgspec.json.encode, restarts), FILE_SECONDS)

    async def _advance(self, before: Progress, observation: Observation, seconds: float) -> None:
        restart, exists = before.restart, None
        if restart_readiness.find_instance(restart, observation) is None:
            with anyio.move_on_after(QUERY_SECONDS):
                exists = await self._executor.exists(restart.pod, restart.runtime_id)
        if restart.pod.uid not in self._followed:
            return
        after = restart_readiness.advance(before, observation, seconds, exists=exists)
        if after is None:
            del self._followed[restart.pod.uid]
            return
        self._followed[restart.pod.uid] = after
        if restart.failure is None and after.restart.failure is not None:
            self._report(restart, after.restart.failure)

    def _report(self, restart: Restart, failure: RestartFailure) -> None:
        name, time = qualified_name(restart.pod), self._context.clock.now().utc
        data = RestartFailed(
            message=f"{name} {FAILURE_PHRASES[failure]} after its restart; see its log",
            pod=restart.pod,
            failure=failure,
            requested=restart.requested,
            seconds=round(max(0.0, (time - restart.time).total_seconds()), 1),
        )
        effect = emit(
            data,
            node=self._context.node,
            worker=Role.RESPONDER,
            time=time,
            about=restart.pod.uid,
            transition=data.reason,
            subject=name,
        )
        self._publisher.emit(effect.topic, effect.event)
