"""Steer the kernel's OOM killer: make the causes of memory pressure its first choice.

A cause is a workload or host process whose growth has led to the pressure. The evictor's latest
Decision lists them. This module raises the `oom_score_adj` of their processes, and restores it when
they are no longer listed, or when a hold (an operator's pause on evictions) covers them. Each raise
is recorded in a file first, so that the next start can undo it after a crash.
"""

from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any

import anyio
import msgspec
from anyio.abc import TaskGroup
from msgspec import Struct

from evictd.core import structs
from evictd.core.compiled_config import LastResort, Rules
from evictd.core.errors import HostError
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.text.causes import describe_cause
from evictd.core.workload_rules.classification import forbids_steering
from evictd.core.workloads.host_processes import is_host_process, process_pods
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.framework.context import WorkerContext
from evictd.framework.publisher import Publisher
from evictd.messages.events import emit
from evictd.messages.observations import merge_observation
from evictd.runtimes.oom_scores import RaisedScore, plan_scores, raise_scores, restore_scores
from evictd.runtimes.processes import OWN_PROC
from evictd.system.kernel_values import read_boot_id
from evictd.system.storage.state_file import StateFile
from evictd.workers.responder.hold_file import Holds
from evictd_schemas import Cause, Decision, Observation, Pod, PodReference
from evictd_schemas.events.kernel import OOMScoreRaised, OOMScoreRestored
from evictd_schemas.events.workers import ProtectionDegraded
from evictd_schemas.topics import Role
from evictd_schemas.values.decision import Mode

FILE_NAME = "raised-oom-scores.json"
RECHECK_SECONDS = 5.0
"""How often raised scores are checked against new processes and the hold file."""
DECISION_SECONDS_MAX = 600.0
"""Scores are restored if the evictor is silent for longer than a thrashing host would stall it."""
RAISE_PASSES = 3
"""A child that is forked during a pass, before its parent is raised, has the original score."""
WRITE_WAIT_SECONDS = 0.1
"""The longest that a slow disk may delay a raise. The write then finishes in the background."""
FILE_SECONDS = 5.0
SHUTDOWN_SECONDS = 5.0
FAILURE_EFFECTS = {
    "raise": "If memory runs out, the kernel may kill another workload instead of {}.",
    "restore": "If memory runs out, the kernel kills {} first, although it no longer should.",
}
REMEDY = "the responder needs to run as root with CAP_DAC_OVERRIDE; run `evictd doctor`"


class _StoredScores(Struct, kw_only=True, rename="camel"):
    boot_id: str
    raised: list[RaisedScore]


class Steering:
    """Raises and restores scores in the background. A `path` of None disables it."""

    def __init__(
        self,
        context: WorkerContext[Any, Any, Any],
        publisher: Publisher,
        holds: Holds,
        path: Path | None,
        proc: Path = OWN_PROC,
    ) -> None:
        self._context = context
        self._publisher = publisher
        self._holds = holds
        self._is_enabled = path is not None
        self._file = StateFile(path, context.run_blocking)
        self._proc = proc

        self._boot_id = ""
        self._raised: list[RaisedScore] = []
        self._reported: set[tuple[str, str]] = set()
        """The action (`raise` or `restore`) and the target's UID of each reported failure."""
        self._causes: dict[PodReference, Cause] = {}
        self._decided_seconds = context.clock.now().boot_seconds
        self._has_decision = False
        self._changed = anyio.Event()
        self._writes: TaskGroup
        self._observation: Observation | None = None

    def observe(self, observation: Observation) -> None:
        """Update the known workloads and host processes. An incomplete list removes none."""
        self._observation = merge_observation(self._observation, observation)

    def follow(self, decision: Decision | None) -> None:
        """Take the causes from a new Decision."""
        causes = {cause.pod: cause for cause in decision.steered if cause.pod} if decision else {}
        if causes.keys() != self._causes.keys() or not self._has_decision:
            self._changed.set()
        self._causes = causes
        self._has_decision = True
        self._decided_seconds = self._context.clock.now().boot_seconds

    async def run(self) -> None:
        """Serve until cancelled, and then restore all scores."""
        if not self._is_enabled:
            return
        self._boot_id = await self._context.run_blocking(partial(read_boot_id, self._proc))
        decode = partial(msgspec.json.decode, type=_StoredScores)
        stored = await self._file.read(decode, FILE_SECONDS)
        if stored is not None and stored.boot_id == self._boot_id:
            self._raised = stored.raised
        async with anyio.create_task_group() as self._writes:
            await self._serve()

    async def _serve(self) -> None:
        try:
            while True:
                self._changed = anyio.Event()
                # The scores from before a crash stay until the evictor has named the causes.
                if self._has_decision or not self._is_permitted():
                    await self._reconcile(self._select_targets())
                with anyio.move_on_after(RECHECK_SECONDS if self._causes or self._raised else None):
                    await self._changed.wait()
        finally:
            with anyio.move_on_after(SHUTDOWN_SECONDS, shield=True):
                await self._reconcile(())

    def _is_permitted(self) -> bool:
        """Return whether the node's settings allow steering, and the evictor is not silent."""
        rules = self._rules
        age_seconds = self._context.clock.now().boot_seconds - self._decided_seconds
        is_enabled = rules.mode is Mode.ACT and rules.last_resort is not LastResort.NONE
        return is_enabled and age_seconds <= DECISION_SECONDS_MAX

    def _select_targets(self) -> list[tuple[Pod, Cause]]:
        """Return the causes that the node's own settings, protections and known holds allow.

        This never waits for the disk, which is slowest when steering matters most.
        """
        observation = self._observation
        if not (self._causes and observation and self._is_permitted()):
            return []
        running = filter(is_active, observation.pods or ())
        pods = {pod.uid: pod for pod in (*process_pods(observation), *running)}
        return [
            (pod, cause)
            for target, cause in tuple(self._causes.items())
            if (pod := pods.get(target.uid)) is not None and not forbids_steering(pod)
            if not self._holds.find_known_hold(pod, hard=is_host_process(pod))
        ]

    @property
    def _rules(self) -> Rules:
        return self._context.rules(self._context.node) or Rules(node=self._context.node)

    async def _reconcile(self, targets: Sequence[tuple[Pod, Cause]]) -> None:
        """Raise the scores of the targets, and restore all others."""
        # Restore first, so that a new cause does not keep a score that it has inherited.
        wanted = {pod.uid for pod, _ in targets}
        for target in {item.target for item in self._raised if item.target.uid not in wanted}:
            try:
                await self._restore(target)
            except (OSError, HostError) as error:
                self._report_failure("restore", target, error)

        for pod, cause in targets:
            try:
                await self._raise(pod, cause)
            except (OSError, HostError) as error:
                self._report_failure("raise", pod, error)

        # Forget the failures of targets that are neither wanted nor still raised.
        wanted |= {item.target.uid for item in self._raised}
        self._reported = {(action, uid) for action, uid in self._reported if uid in wanted}

    async def _raise(self, pod: Pod, cause: Cause) -> None:
        """Record the original scores of a workload's processes, then raise them and report it."""
        run = self._context.run_blocking
        arguments = (self._proc, pod, self._rules.last_resort_exclude)
        if planned := await run(partial(plan_scores, *arguments, self._raised)):
            self._raised = [*self._raised, *planned]
            await self._save()

        count = 0
        for _ in range(RAISE_PASSES):
            # A cancelled thread would go on, and could raise a score after the last restore.
            with anyio.CancelScope(shield=True):
                changed = await run(partial(raise_scores, *arguments, self._raised))
            if not changed:
                break
            count += changed

        if count:
            message = (
                f"raised the OOM score of {qualified_name(pod)}, so that the kernel kills it "
                f"first if memory runs out: {describe_cause(MEMORY_AVAILABLE, cause)}"
            )
            if unit := self._find_unit(pod):
                message += f"; systemd would then stop {unit}, unless it has OOMPolicy=continue"
            data = OOMScoreRaised(message=message, processes=count, cause=cause, unit=unit or "")
            self._emit(data, pod)

    def _find_unit(self, pod: Pod) -> str | None:
        """Return the systemd service of a host process, if it has one."""
        tracked = self._observation.tracked_processes if self._observation else None
        return next((item.unit for item in tracked or () if item.uid == pod.uid), None)

    async def _restore(self, target: PodReference) -> None:
        raised = [item for item in self._raised if item.target == target]
        count = await self._context.run_blocking(partial(restore_scores, self._proc, raised))
        self._raised = [item for item in self._raised if item.target != target]
        await self._save()
        if count:
            message = f"restored the OOM score of {qualified_name(target)}"
            self._emit(OOMScoreRestored(message=message, processes=count), target)

    async def _save(self) -> None:
        content = msgspec.json.encode(_StoredScores(boot_id=self._boot_id, raised=self._raised))
        written = anyio.Event()

        async def write() -> None:
            with anyio.CancelScope(shield=True):  # so that the last restore is recorded too
                await self._file.write(lambda: content, FILE_SECONDS)
            written.set()

        self._writes.start_soon(write)
        with anyio.move_on_after(WRITE_WAIT_SECONDS):
            await written.wait()

    def _report_failure(self, action: str, target: Pod | PodReference, error: Exception) -> None:
        """Report a failure once, although the action is retried."""
        if (action, target.uid) not in self._reported:
            self._reported.add((action, target.uid))
            why = f"{error.strerror}; {REMEDY}" if isinstance(error, PermissionError) else error
            name = qualified_name(target)
            message = (
                f"{FAILURE_EFFECTS[action].format(name)} Evictions still work. evictd cannot "
                f"{action} its OOM score: {why}"
            )
            self._emit(ProtectionDegraded(message=message), target)

    def _emit(
        self,
        data: OOMScoreRaised | OOMScoreRestored | ProtectionDegraded,
        target: Pod | PodReference,
    ) -> None:
        """Publish an event, after adding its `pod` and `signal`."""
        time = self._context.clock.now().utc
        pod = PodReference(namespace=target.namespace, name=target.name, uid=target.uid)
        effect = emit(
            structs.replace(data, pod=pod, signal=MEMORY_AVAILABLE),
            node=self._context.node,
            worker=Role.RESPONDER,
            time=time,
            about=target.uid,
            transition=time.isoformat(),
            subject=qualified_name(target),
        )
        self._publisher.emit(effect.topic, effect.event)
