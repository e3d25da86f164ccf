"""Carry out a drain with ordinary eviction requests, so that the node applies its usual checks.

A drain stops all of a node's eligible workloads, for example before a reboot. `drain_plan` makes
one *step* for each workload, and orders the steps.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime

import anyio

from evictd.client import Cache
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active, pod_reference
from evictd.interfaces.operations.drain_plan import DrainState, DrainStep
from evictd.interfaces.operations.eviction_requests import (
    RequestHandle,
    RequestOptions,
    RequestWatcher,
    build_handle,
    publish_request,
    summarize_progress,
)
from evictd.interfaces.views.health.node_health import explain_unreachable, find_offline_roles
from evictd.interfaces.views.predictions.eviction_plan import list_node_workloads
from evictd.rules.eviction_requests.responders import active_responder_status
from evictd_schemas import Pod, topics
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import RetryCause

CONCURRENCY = 10
"""Number of evictions that run at once, not counting those that wait for a retry."""
POLL_SECONDS = 1.0
OUTAGE_SECONDS_MAX = 30.0
"""How long a drain waits for a node that does not respond; enough for evictd to restart."""
LASTING_CAUSES = (RetryCause.BUDGET, RetryCause.REFUSED)
"""Refusals that rarely end by themselves. A PodDisruptionBudget does, as pods are rescheduled."""


def explain_undrainable(cache: Cache, node: str) -> str:
    """Explain why a node cannot evict workloads now; empty if it can."""
    if unreachable := explain_unreachable(cache, node, datetime.now(UTC)):
        return f"its status is Unknown: {unreachable}"
    if offline := find_offline_roles(cache, node):
        return f"the {offline[0]} is not connected to the broker"
    decision = cache.get(topics.DECISION, node)
    if decision is not None and decision.mode_setting != Mode.ACT:
        return f"mode is {decision.mode}; set `mode: act` on the node"
    return ""


@dataclass(kw_only=True)
class Drain:
    """Evicts the planned `steps` and records each result in its step.

    `options` are the terms of every request. `on_progress` is called when a step changes.
    """

    cache: Cache
    node: str
    steps: Sequence[DrainStep]
    options: RequestOptions
    retries_refusals: bool
    on_progress: Callable[[DrainStep], None]
    _slots: anyio.CapacityLimiter = field(
        init=False, default_factory=lambda: anyio.CapacityLimiter(CONCURRENCY)
    )

    async def run(self) -> str:
        """Return why the drain was abandoned, or an empty string if every step finished.

        Leaves no request behind, even if cancelled.
        """
        finished = {
            step: asyncio.Event() for step in self.steps if step.state is DrainState.PLANNED
        }
        try:
            async with anyio.create_task_group() as tasks:
                for step in finished:
                    tasks.start_soon(self._run_step, step, finished)
                problem = await self._monitor_node(tuple(finished.values()))
                tasks.cancel_scope.cancel()
        finally:
            for step in finished:
                if step.state is DrainState.PLANNED:
                    step.state, step.message = DrainState.CANCELED, step.message or "not requested"
        return problem

    async def _monitor_node(self, finished: Sequence[asyncio.Event]) -> str:
        """Wait for all steps and return "", or return why the node was unusable for too long."""
        healthy_seconds = anyio.current_time()
        for event in finished:
            while not event.is_set():
                if not (problem := explain_undrainable(self.cache, self.node)):
                    healthy_seconds = anyio.current_time()
                elif anyio.current_time() - healthy_seconds > OUTAGE_SECONDS_MAX:
                    return problem
                with anyio.move_on_after(POLL_SECONDS):
                    await event.wait()
        return ""

    async def _run_step(self, step: DrainStep, finished: dict[DrainStep, asyncio.Event]) -> None:
        for dependent in step.after:
            await finished[dependent].wait()
        if why := step.explain_blocked_dependent():
            step.state, step.message = DrainState.BLOCKED, why
        else:
            await self._slots.acquire_on_behalf_of(step)
            step.state, step.message = await self._evict(step)
            self._release_slot(step)
        self.on_progress(step)
        finished[step].set()

    def _release_slot(self, step: DrainStep) -> None:
        if step in self._slots.statistics().borrowers:
            self._slots.release_on_behalf_of(step)

    async def _evict(self, step: DrainStep) -> tuple[DrainState, str]:
        if (pod := self._find_running_instance(step)) is None:
            return DrainState.EVICTED, "it had already exited"
        step.pod, step.message, target = pod, "requested", pod_reference(pod)
        request = build_handle(self.node, target, self.options, "drain-")
        watcher = RequestWatcher(self.cache, request)
        try:
            await publish_request(self.cache, request, watcher, self.options.build_request(target))
            return await self._follow(step, request, watcher)
        finally:
            self.cache.clear(topics.REQUEST, self.node, **request.levels)
            with anyio.CancelScope(shield=True):
                await watcher.close()

    def _find_running_instance(self, step: DrainStep) -> Pod | None:
        """Look the workload up again, since it may have exited or restarted during the drain.

        Returns None if it has exited. While the node's list is incomplete, assume that it still
        runs.
        """
        workloads = list_node_workloads(self.cache, self.node)
        matching = (pod for pod in workloads.pods if qualified_name(pod) == step.name)
        return next(filter(is_active, matching), step.pod if workloads.problem else None)

    async def _follow(
        self, step: DrainStep, request: RequestHandle, watcher: RequestWatcher
    ) -> tuple[DrainState, str]:
        answer_deadline = anyio.current_time() + OUTAGE_SECONDS_MAX
        while (outcome := watcher.outcome()) is None:
            if not watcher.answered and anyio.current_time() > answer_deadline:
                return DrainState.BLOCKED, "no answer; check that this login may publish requests"
            text, status = summarize_progress(
                request.status(self.cache), request.eviction(self.cache)
            )
            responder = None if status is None else active_responder_status(status)
            if responder is not None and responder.retryable_failure is not None:
                if (
                    responder.retryable_failure.cause in LASTING_CAUSES
                    and not self.retries_refusals
                ):
                    return DrainState.BLOCKED, responder.message
                self._release_slot(step)
            # Report a state only if it lasts for a whole poll, so a quick eviction prints one line.
            if not await watcher.wait_for_change(POLL_SECONDS) and text != step.message:
                step.message = text
                self.on_progress(step)
        step.warnings = outcome.warnings
        if outcome.is_restarting:
            return DrainState.BLOCKED, "another request has restarted it; run the drain again"
        has_exited = outcome.exit_code == 0 or self._find_running_instance(step) is None
        state = DrainState.EVICTED if has_exited else DrainState.BLOCKED
        return state, outcome.summary or outcome.text
