"""Run one responder's handlers on one node.

The runner feeds Evictions to `handler_state_machine` and performs its effects: starting and
cancelling handlers, and publishing reports. It has no journal. After a restart it recovers from its
retained reports, so handlers must be safe to run again.

The handler is the responder's `respond` callback, and a job is one run of it. To commit is to pass
the point of no return, after which a withdrawal no longer cancels the handler.
"""

import traceback
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime, timedelta
from functools import partial

import anyio
import structlog
from anyio.abc import TaskGroup, TaskStatus

from evictd.bus import Bus, Delivery, RetainedSnapshot
from evictd.bus.revision_counter import Epoch
from evictd.bus.workload_topics import ExternalTopics
from evictd.core.effects import Assigned, Tick
from evictd.core.protocol.constants import EXPECTED_MAX
from evictd.core.text.redaction import redact
from evictd.core.workloads.names import qualified_name
from evictd.framework.decoder import DecodedMessage, MessageDecoder
from evictd.framework.inbox import Inbox
from evictd.framework.publisher import Publisher
from evictd.responder.api import Expected, Responder, Work
from evictd.responder.handler_state_machine import (
    ActivationEffect,
    ActivationInput,
    ActivationRules,
    ActivationState,
    CancelHandler,
    CancelReason,
    CommitRequested,
    ConfirmCommit,
    HandlerExited,
    Progressed,
    ReportRecovered,
    RunRestore,
    StartHandler,
    advance,
    is_active,
)
from evictd.system.clock import Clock
from evictd_schemas import Eviction, Report, topics
from evictd_schemas.topics import Role

EVICTIONS_MAX = 10_000
"""Maximum number of tracked Evictions. Others are counted and ignored until redelivered."""
TRACEBACK_FRAMES_MAX = 10

log = structlog.get_logger(__name__)


class _Job:
    """A running eviction handler, with the means to cancel it or allow irreversible work."""

    def __init__(self, work: Work) -> None:
        self.work = work
        self.scope = anyio.CancelScope()
        self.committed = anyio.Event()
        self.expected: datetime | None = None

    def cancel(self, cancel_reason: CancelReason) -> None:
        """Record the reason and request cancellation, without waiting for the handler to exit."""
        self.work.cancel_reason = cancel_reason
        self.scope.cancel()


class ResponderRunner:
    """A bus listener that runs a responder's handler for each Eviction in which it is Active.

    With `linked`, the bus is bridged to a broker and the caller reports connectivity through
    `set_broker_reachable`. Otherwise the runner starts once the retained messages are delivered.
    `workload_bus` carries the handlers' own topics, if `bus` does not.
    """

    def __init__(
        self,
        responder: Responder,
        node: str,
        bus: Bus,
        clock: Clock,
        epoch: Epoch,
        *,
        linked: bool = False,
        workload_bus: Bus | None = None,
    ) -> None:
        self._responder = responder
        self._node = node
        self._bus = bus
        self._workload_bus = workload_bus or bus
        self._clock = clock
        self._epoch = epoch

        self._inbox: Inbox[ActivationInput] = Inbox(clock)
        self._publisher = Publisher(bus, epoch, self, self._inbox.wake_at)
        self._decoder = MessageDecoder(Role.ANY_RESPONDER, self._publisher, clock, lambda *_: ())
        self._external_topics = ExternalTopics(self._workload_bus, responder.subscriptions)

        self._jobs: dict[str, _Job] = {}
        self._target_locks: dict[tuple[str, str], anyio.Lock] = {}

        self._linked = linked
        self._broker_reachable = False
        self._connected = False
        """The value of `_broker_reachable` that the state machine has seen."""

        self._closing = anyio.Event()
        self._tasks: TaskGroup | None = None
        self.activations: dict[str, ActivationState] = {}
        """The state of each Eviction, keyed by `namespace/name`."""
        self.refused = 0
        """Number of Evictions ignored because `EVICTIONS_MAX` was reached."""

    @property
    def filters(self) -> Sequence[str]:
        """Topic filters for Evictions and for this responder's reports from before a restart."""
        return (
            topics.EVICTION.everywhere(self._node),
            topics.REPORT.everywhere(self._node, **topics.levels(self._responder.name)),
        )

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Serve until cancelled, then cancel the running handlers and wait for them to exit.

        The next process with this responder name runs them again.
        """
        async with anyio.create_task_group() as tasks:
            await tasks.start(self._host_handlers)
            self._workload_bus.attach(self._external_topics)
            self._bus.attach(self)
            task_status.started()
            try:
                async for batch in self._inbox:
                    await self._process_batch(batch)
            finally:
                self._bus.detach(self)
                self._workload_bus.detach(self._external_topics)
                for job in self._jobs.values():
                    job.cancel(CancelReason.STOPPING)
                self._closing.set()

    async def _host_handlers(self, *, task_status: TaskStatus[None]) -> None:
        """Keep the task group for eviction handlers open until the runner shuts down.

        The group is shielded so that each handler's cancellation reason is set before it is
        cancelled.
        """
        with anyio.CancelScope(shield=True):
            async with anyio.create_task_group() as self._tasks:
                task_status.started()
                await self._closing.wait()
        self._inbox.close()

    def set_broker_reachable(self, *, reachable: bool) -> None:
        """Set whether the broker is reachable. Without it, all cancellable handlers are cancelled.

        The change takes effect after the messages that are already queued.
        """
        if reachable != self._broker_reachable:
            self._broker_reachable = reachable
            self._inbox.feed("", Tick())  # The key is no Eviction's. This only causes a batch.

    async def _process_batch(self, batch: Sequence[tuple[str, ActivationInput | Tick]]) -> None:
        for key, update in batch:
            await self._step(key, update)

        if self._broker_reachable != self._connected:
            self._connected = self._broker_reachable
            # Inactive Evictions go first, so that an outstanding `restore` precedes a newer handler
            # for the same workload.
            for key in sorted(
                self.activations, key=lambda key: is_active(self._rules, self.activations[key])
            ):
                await self._step(key, Tick())

    def deliver(self, delivery: Delivery) -> None:
        """Decode and queue an Eviction, or this responder's progress report from before a restart.

        Invalid messages are dropped; other workers publish the rejection.
        """
        decoded = self._decoder.open(delivery)
        if decoded is None:
            return
        key = f"{decoded.parsed_topic.names['namespace']}/{decoded.parsed_topic.names['name']}"
        if decoded.parsed_topic.kind is topics.EVICTION:
            self._assign(key, decoded)
        elif decoded.is_retained and isinstance(decoded.message, Report):
            self._epoch.raise_above(decoded.message.epoch)
            self._inbox.feed(key, ReportRecovered(report=decoded.message))

    def on_snapshot(self, listing: RetainedSnapshot) -> None:  # noqa: ARG002 - Listener interface
        """Allow handlers to start on an in-memory bus, now that retained messages are delivered."""
        if not self._linked:
            self.set_broker_reachable(reachable=True)

    def _assign(self, key: str, decoded: DecodedMessage) -> None:
        eviction = decoded.message
        if isinstance(eviction, Eviction):
            if eviction.spec.target.pod is None or not self._is_relevant(key, eviction):
                return
            if key not in self.activations and len(self.activations) >= EVICTIONS_MAX:
                self.refused += 1
                return
        self._inbox.feed(key, Assigned(eviction=eviction))

    def _is_relevant(self, key: str, eviction: Eviction) -> bool:
        chain = eviction.status.target_responders
        return key in self.activations or any(item.name == self._responder.name for item in chain)

    async def _step(self, key: str, update: ActivationInput | Tick) -> None:
        before = self.activations.get(key, ActivationState())
        state, effects = advance(self._rules, before, update, self._clock.now())
        if state == ActivationState():
            self.activations.pop(key, None)
        else:
            self.activations[key] = state

        self._update_work(state)
        for effect in effects:
            await self._perform(key, effect)

    @property
    def _rules(self) -> ActivationRules:
        return ActivationRules(
            node=self._node,
            name=self._responder.name,
            supports_dry_run=self._responder.supports_dry_run,
            pause_seconds=self._responder.pause_seconds,
            connected=self._connected,
        )

    def _update_work(self, state: ActivationState) -> None:
        """Give the running handler the latest version of its Eviction."""
        if state.eviction is not None and state.eviction.metadata.uid in self._jobs:
            self._jobs[state.eviction.metadata.uid].work.eviction = state.eviction

    async def _perform(self, key: str, effect: ActivationEffect) -> None:
        match effect:
            case StartHandler(eviction=eviction, resumed=resumed):
                self._start_job(key, eviction, resumed=resumed)
            case RunRestore(eviction=eviction):
                self._start_job(key, eviction, resumed=True, cancel_reason=CancelReason.CANCELED)
            case ConfirmCommit(uid=uid):
                if uid in self._jobs:  # the handler may have just returned
                    self._jobs[uid].committed.set()
            case CancelHandler(uid=uid, reason=reason):
                if uid in self._jobs:
                    self._jobs[uid].cancel(reason)
            case _:
                await self._publisher.perform(key, effect)

    def _start_job(
        self,
        key: str,
        eviction: Eviction,
        *,
        resumed: bool,
        cancel_reason: CancelReason | None = None,
    ) -> None:
        """Start the handler or, with a `cancel_reason`, only an earlier attempt's cleanup."""
        uid = eviction.metadata.uid
        work = Work(
            self._node,
            eviction,
            resumed=resumed,
            report_progress=partial(self._progress, key, uid),
            commit=partial(self._commit, key, uid),
            external_topics=self._external_topics,
        )
        work.cancel_reason = cancel_reason
        self._jobs[uid] = _Job(work)
        assert self._tasks is not None  # noqa: S101 - set by `run`
        self._tasks.start_soon(self._run_job, key, uid, self._jobs[uid])

    def _progress(self, key: str, uid: str, message: str, expected: Expected) -> None:
        job = self._jobs.get(uid)
        if job is None:
            return  # called by a task that outlived the handler

        if isinstance(expected, timedelta):
            expected = self._clock.now().utc + expected
        if expected is not None and expected - self._clock.now().utc > EXPECTED_MAX:
            raise ValueError("expected_completion is more than ten years in the future")

        job.expected = expected or job.expected
        update = Progressed(uid=uid, message=redact(message), expected_completion_time=job.expected)
        self._inbox.feed(key, update)

    async def _commit(self, key: str, uid: str) -> None:
        self._inbox.feed(key, CommitRequested(uid=uid))
        await self._jobs[uid].committed.wait()

    async def _run_job(self, key: str, uid: str, job: _Job) -> None:
        result = HandlerExited(uid=uid, message="the handler cancelled itself", failed=True)
        log_fields = {
            "pod": qualified_name(job.work.pod),
            "eviction": job.work.eviction.metadata.name,
        }
        log.info("responder handler started", **log_fields, dry_run=job.work.dry_run)

        try:
            with job.scope, self._target_lock(job.work) as target:
                async with target:
                    result = await self._run_callbacks(job.work)
        finally:
            del self._jobs[uid]
            self._inbox.feed(key, result)
            log.info(
                "responder handler finished",
                **log_fields,
                result=job.work.cancel_reason or result.message,
            )

    @contextmanager
    def _target_lock(self, work: Work) -> Iterator[anyio.Lock]:
        """Provide the workload's lock, which keeps a new handler from overlapping a `restore`."""
        key = (work.pod.namespace, work.pod.uid)
        lock = self._target_locks.setdefault(key, anyio.Lock())
        try:
            yield lock
        finally:
            if not lock.locked():
                self._target_locks.pop(key, None)

    async def _run_callbacks(self, work: Work) -> HandlerExited:
        """Call the responder's `respond`, followed by `restore` if the eviction was withdrawn."""
        try:
            if work.cancel_reason is None:
                return await self._call(self._responder.respond, work)
            return HandlerExited(uid=work.eviction.metadata.uid)
        finally:
            if work.cancel_reason is CancelReason.CANCELED:
                with anyio.CancelScope(shield=True):
                    await self._call(self._responder.restore, work)

    async def _call(
        self, callback: Callable[[Work], Awaitable[str | None]], work: Work
    ) -> HandlerExited:
        """Call a responder callback, converting an exception into a failed result."""
        uid = work.eviction.metadata.uid
        try:
            message = await callback(work)
            return HandlerExited(uid=uid, message=message and redact(message))
        except Exception as error:
            description = redact(f"{type(error).__name__}: {error}")
            log.error(  # noqa: TRY400 - formatting a traceback blocks
                "responder failed to undo its work"
                if callback is self._responder.restore
                else "responder handler failed",
                pod=work.pod.name,
                error=description,
                frames=_format_frames(error),
            )
            return HandlerExited(uid=uid, message=description, failed=True)


def _format_frames(error: Exception) -> list[str]:
    """Format the innermost traceback frames without reading source files."""
    frames = traceback.walk_tb(error.__traceback__)
    lines = [f"{frame.f_code.co_filename}:{line} {frame.f_code.co_name}" for frame, line in frames]
    return lines[-TRACEBACK_FRAMES_MAX:]
