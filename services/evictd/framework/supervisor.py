"""Run a set of workers in one process, from startup to graceful shutdown.

The workers share one in-memory router, epoch, broker connection and status message. If one worker
crashes, the whole process exits.

The epoch is a number that grows with each start, so that subscribers can tell this process's
messages from those of an earlier one. A hold is an operator's pause on evictions, and a breach is a
fall of available memory below a threshold.
"""

import asyncio
import time
from collections.abc import Callable, Mapping, Sequence, Set
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Protocol, runtime_checkable

import anyio
import structlog

from evictd.bus import Delivery, Listener, Router
from evictd.bus.address import Address
from evictd.bus.mqtt import MqttLink
from evictd.bus.presence import Presence, ProcessIdentity, output_filters
from evictd.bus.retain_flag_monitor import RetainFlagListener, monitor_retain_flags
from evictd.bus.retained_loss_detection import Revision
from evictd.bus.revision_counter import Epoch, first_epoch
from evictd.core.compiled_config import Rules
from evictd.core.errors import Bug, EvictdError, HostError
from evictd.framework.context import WorkerContext
from evictd.framework.decoder import MessageDecoder
from evictd.framework.health import Health, Liveness, SystemdNotifier, UnsavedFiles, report_nothing
from evictd.framework.ignored_message_events import Notices
from evictd.framework.inbox import Inbox
from evictd.framework.journal.interface import Journal, MemoryJournal
from evictd.framework.journal.sqlite import SqliteJournal
from evictd.framework.node_ownership import NodeOwnership
from evictd.framework.reload_requests import Reloader, ReloadRequests
from evictd.framework.unknown_topic_monitor import TopicMonitor
from evictd.messages.demo_detection import NodeKind
from evictd.messages.validation.topic_advice import explain_output_topic
from evictd.system.clock import Clock, SystemClock
from evictd.system.concurrency import in_thread, leaf_exceptions, wait_for_stop_signal
from evictd.system.logs import write_in_background
from evictd.system.tuning.gc_tuning import raise_gc_threshold
from evictd_schemas import GatewayStatus, OperatorCommand, topics
from evictd_schemas.topics import ALL, WORKERS, ParsedTopic, Role
from evictd_schemas.values.events import IgnoreCause
from evictd_schemas.worker_status import WorkerFault

WORKER_SHUTDOWN_SECONDS = 2.0
"""Time a worker gets to finish its current batch at shutdown.

Together with disconnecting from the broker and the last journal commit, this must stay below 8 s.
"""

EVICTION_ROLES = frozenset((Role.EVALUATOR, Role.EVICTOR, Role.CONTROLLER, Role.RESPONDER))
BREACH_PAUSE_SECONDS = 0.05
"""How long copies for the broker wait after a breach, if one process has all `EVICTION_ROLES`.

Sending them and handling the acknowledgements would take a fifth of the time to SIGTERM.
"""
SNAPSHOT_WAIT_SECONDS = 2.0
"""How long the collector waits for the broker's retained messages before its first sample.

The wait lets the other workers recover their state first. The limit keeps an unreachable broker
from delaying startup any further.
"""

log = structlog.get_logger(__name__)


class Worker(Protocol):
    """A long-running component such as the collector, evaluator or controller."""

    async def run(self) -> None:
        """Process inputs until the inbox is closed or the task is cancelled."""
        ...


@runtime_checkable
class ValidatingWorker(Protocol):
    """A worker that publishes `MessageRejected` for invalid messages on some topics."""

    decoder: MessageDecoder


@runtime_checkable
class NoticeSource(Protocol):
    """A worker that publishes `MessageIgnored` events to explain why a message had no effect."""

    notices: Notices


@runtime_checkable
class GatewayReporter(Protocol):
    """A gateway that says in the worker status whether it serves requests."""

    def get_gateway_status(self) -> GatewayStatus:
        """Return the current state without blocking."""
        ...


@runtime_checkable
class FileHoldsListener(Protocol):
    """A worker that obeys the hold file, which the responder reads."""

    def observe_file_holds(self, holds: tuple[OperatorCommand, ...]) -> None:
        """Take note of the file's holds without blocking."""
        ...


@runtime_checkable
class ReloadListener(Protocol):
    """A worker that acts as soon as the configuration has been reloaded."""

    def on_reload(self) -> None:
        """React to the new configuration without blocking."""
        ...


@dataclass(frozen=True, kw_only=True)
class WorkerSpec:
    """A worker's role, such as collector, and the factory function that creates it.

    If `state` and `effects` give the types of its state and actions, these are saved on disk for
    crash recovery. A `home_only` worker handles only the local node.
    """

    role: Role
    build: Callable[[WorkerContext[Any, Any, Any]], Worker]
    state: type[Any] | None = None
    effects: Any = None
    home_only: bool = False


class Recorder(Listener, Protocol):
    """A listener that stores messages in the background."""

    async def run(self) -> None:
        """Write the received messages until cancelled."""
        ...


class Extensions:
    """The parts of a process that depend on what messages mean. These defaults add nothing."""

    def build_router(self, rules: Callable[[str], Rules | None], roles: Set[Role]) -> Router:  # noqa: ARG002
        """Return the router of a process that serves other nodes besides its own."""
        return Router()

    def build_recorders(self, process: Process, spec: WorkerSpec) -> Sequence[Recorder]:  # noqa: ARG002
        """Return the recorders that run beside a worker."""
        return ()

    def is_urgent(self, topic: str, payload: bytes) -> bool:  # noqa: ARG002
        """Return whether a retained message may overtake a backlog on its way to the broker."""
        return False


@dataclass(frozen=True, kw_only=True)
class Process:
    """Settings of a worker process. If `address` is None, it runs without a broker."""

    node: str
    address: Address | None
    rules: Callable[[str], Rules | None]
    state_directory: Path
    runtime_directory: Path | None = None
    serves: tuple[str, ...] = ()
    """Glob patterns of additional nodes to serve. If empty, only the local node is
    subscribed to.
    """
    machine: str = ""
    version: str = ""
    rules_by_kind: Callable[[str, NodeKind], Rules | None] | None = None
    """Returns a node's compiled configuration given its type (real host or demo). Overrides
    `rules`.
    """
    reloader: Reloader | None = None
    extensions: Extensions = field(default_factory=Extensions)
    listeners: Sequence[Listener] = ()
    """Receivers of bus messages that belong to no worker."""
    explain_unready: Callable[[], str] = report_nothing
    """Returns why a part of the process other than a worker is not ready; empty if all are."""
    explain_degraded: Callable[[], str] = report_nothing
    """Returns a fault that a restart would not cure, and that therefore fails no health check."""
    find_fault: Callable[[], WorkerFault | None] | None = None
    """Returns why health checks must fail although the workers respond; None if they need not."""

    def scope(self, spec: WorkerSpec) -> str:
        """Return the node segment of a worker's topic filters: the local node's name or `+`."""
        return self.node if spec.home_only or not self.serves else "+"


async def run_workers(
    process: Process,
    specs: Sequence[WorkerSpec],
    *,
    stopping: asyncio.Event | None = None,
    clock: Clock | None = None,
) -> None:
    """Run workers until `stopping` is set or, if it is None, until SIGTERM or SIGINT.

    Raises `Replaced` (exit code 9), `NodeTaken` (exit code 3), `HostError` if a journal is
    unusable, and `Bug` if a worker crashes.
    """
    raise_gc_threshold()
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(write_in_background())
        journals: dict[Role, SqliteJournal[Any, Any]] = {
            spec.role: await stack.enter_async_context(
                SqliteJournal(
                    process.state_directory / f"{spec.role}.journal", spec.state, spec.effects
                )
            )
            for spec in specs
            if spec.state is not None
        }
        await _Supervisor(process, specs, journals, clock or SystemClock()).run(stopping)


class _Supervisor:
    """Owns the workers of a process, their shared resources and their background tasks."""

    def __init__(
        self,
        process: Process,
        specs: Sequence[WorkerSpec],
        journals: Mapping[Role, SqliteJournal[Any, Any]],
        clock: Clock,
    ) -> None:
        self._process = process
        self._specs = specs
        self._journals = journals
        self._clock = clock
        previous_epochs = [journal.former_epoch for journal in journals.values()]
        self._epoch = Epoch(first_epoch(time.time_ns() // 1_000_000, *previous_epochs))
        self._ownership = NodeOwnership(
            process.node, process.rules, process.rules_by_kind, self._release_topics
        )
        roles = {spec.role for spec in specs}
        self._router = (
            process.extensions.build_router(self._ownership.rules, roles)
            if self._served
            else Router()
        )
        self._inboxes = {spec.role.value: Inbox[Any](clock) for spec in specs}
        self._liveness = Liveness(process.runtime_directory, self._inboxes, clock)
        self._notifier = SystemdNotifier()
        self._presence = Presence(self._build_identity(), self._epoch)
        self._link = self._make_link()
        self._workers = {spec.role: spec.build(self._build_context(spec)) for spec in specs}
        gateway = self._workers.get(Role.GATEWAY)
        self._gateway = gateway if isinstance(gateway, GatewayReporter) else None
        self._health = Health(
            liveness=self._liveness,
            unsaved_files=UnsavedFiles(process.state_directory),
            journals=journals,
            inboxes=self._inboxes,
            workers=self._workers,
            link=self._link,
            reloader=process.reloader,
            explain_unready=process.explain_unready,
            explain_degraded=process.explain_degraded,
            find_fault=process.find_fault,
        )
        self._stop = asyncio.Event()
        self._epoch.on_raise(self._save_epoch)
        self._save_epoch()

    async def run(self, stopping: asyncio.Event | None) -> None:
        """Run the workers, then cancel the background tasks, which closes the broker connection."""
        if self._served:
            self._router.attach(self._ownership)
        for listener in self._process.listeners:
            self._router.attach(listener)
        try:
            async with anyio.create_task_group() as background:
                background.start_soon(self._await_stop, stopping)
                background.start_soon(self._send_heartbeats)
                background.start_soon(self._health.unsaved_files.run)
                for spec in self._specs:
                    for recorder in self._process.extensions.build_recorders(self._process, spec):
                        self._router.attach(recorder)
                        background.start_soon(recorder.run)
                if (reloader := self._process.reloader) is not None:
                    requests = ReloadRequests(self._process.node)
                    self._router.attach(requests)
                    background.start_soon(self._serve_reloads, reloader, requests)
                    if stopping is None:
                        background.start_soon(requests.watch_signal)
                if self._link is not None:
                    self._link.on_synced = self._save_connection
                    background.start_soon(self._link.run)
                    background.start_soon(self._monitor_topics)
                    background.start_soon(self._monitor_retain_flags)
                await self._run_until_stopped()
                background.cancel_scope.cancel()
        except BaseExceptionGroup as group:
            cause = _root_cause(group)
            raise cause from cause.__cause__ or group  # keep the original traceback
        finally:
            with suppress(HostError):  # Without a thread, the files are left to go stale.
                await in_thread(self._liveness.close)

    async def _serve_reloads(self, reloader: Reloader, requests: ReloadRequests) -> None:
        while True:
            self._update_status()
            await reloader.reload(await requests.take())
            for worker in self._workers.values():
                if isinstance(worker, ReloadListener):
                    worker.on_reload()

    async def _monitor_topics(self) -> None:
        evaluator, address = self._workers.get(Role.EVALUATOR), self._process.address
        if isinstance(evaluator, NoticeSource) and address is not None:
            await TopicMonitor(self._process.node, self._served, evaluator.notices).run(address)

    async def _monitor_retain_flags(self) -> None:
        controller, address = self._workers.get(Role.CONTROLLER), self._process.address
        if isinstance(controller, RetainFlagListener) and address is not None:
            await monitor_retain_flags(address, controller)

    async def _run_until_stopped(self) -> None:
        async with anyio.create_task_group() as working:
            for role, worker in self._workers.items():
                working.start_soon(self._run_worker, role, worker)
            await self._stop.wait()
            log.info("stopping")
            for inbox in self._inboxes.values():
                inbox.close()
            working.cancel_scope.deadline = anyio.current_time() + WORKER_SHUTDOWN_SECONDS

    async def _run_worker(self, role: Role, worker: Worker) -> None:
        """Run one worker, and fail the process if it exits before shutdown was requested."""
        try:
            if role is Role.COLLECTOR:
                await self._wait_for_snapshot()
            await worker.run()
        except Exception as error:
            self._presence.gateway = self._get_gateway_status()
            self._presence.faults = (WorkerFault(message=f"{role} crashed: {error!r}"),)
            log.error("worker crashed", role=role.value, error=repr(error))  # noqa: TRY400 - the traceback is printed at exit
            raise _root_cause(error) from error
        if not self._stop.is_set():
            raise Bug(f"the {role} exited unexpectedly; please report this bug")

    async def _wait_for_snapshot(self) -> None:
        if self._link is not None:
            with anyio.move_on_after(SNAPSHOT_WAIT_SECONDS):
                await self._link.connected.wait()

    async def _await_stop(self, stopping: asyncio.Event | None) -> None:
        if stopping is not None:
            await stopping.wait()
        else:
            await wait_for_stop_signal()
        self._stop.set()

    async def _send_heartbeats(self) -> None:
        self._presence.read_statistics = self._health.statistics
        self._liveness.find_unready = self._health.find_unready
        self._liveness.explain_unhealthy = self._health.explain_unhealthy
        self._notifier.notify(READY="1")
        while True:
            alive = await self._liveness.beat()
            self._save_revisions()
            self._update_status()
            if len(alive) == len(self._inboxes):
                self._notifier.notify(WATCHDOG="1")
            else:
                log.error("a worker is stuck", alive=alive)

    def _update_status(self) -> None:
        """Collect the current status, and publish it if it has changed."""
        presence, reloader = self._presence, self._process.reloader
        faults = self._health.list_faults()
        status = (
            faults,
            self._health.list_file_holds(),
            reloader.status if reloader else None,
            self._get_gateway_status(),
            self._health.report_workloads(),
        )
        if status == (
            presence.faults,
            presence.file_holds,
            presence.configuration,
            presence.gateway,
            presence.workloads,
        ):
            return
        (
            presence.faults,
            presence.file_holds,
            presence.configuration,
            presence.gateway,
            presence.workloads,
        ) = status
        evictor = self._workers.get(Role.EVICTOR)
        if isinstance(evictor, FileHoldsListener) and presence.file_holds is not None:
            evictor.observe_file_holds(presence.file_holds)

        presence.message_time = (presence.message_time or self._clock.now().utc) if faults else None
        self._notifier.notify(STATUS=presence.message or "healthy")
        if self._link is not None:
            self._link.republish_status()

    def _get_gateway_status(self) -> GatewayStatus | None:
        return None if self._gateway is None else self._gateway.get_gateway_status()

    def _build_identity(self) -> ProcessIdentity:
        roles = tuple(spec.role for spec in self._specs)
        left_out = tuple(role for role in WORKERS if role not in (*roles, Role.GATEWAY))
        return ProcessIdentity(
            node=self._process.node,
            worker=roles[0].value if len(roles) == 1 else ALL,
            without=() if len(roles) == 1 else left_out,
            roles=roles,
            start_time=datetime.now(UTC),
            machine=self._process.machine,
            version=self._process.version,
            serves=(self._process.node, *self._served),
        )

    @property
    def _served(self) -> Sequence[str]:
        """Glob patterns of the additional nodes that this process's workers serve."""
        serves_others = any(self._process.scope(spec) == "+" for spec in self._specs)
        return self._process.serves if serves_others else ()

    def _make_link(self) -> MqttLink | None:
        if self._process.address is None:
            return None
        known: dict[str, Revision] = {}
        for journal in self._journals.values():
            known.update(journal.known)
        return MqttLink(
            self._router,
            self._process.address,
            self._presence,
            filters=[*self._output_filters(spec) for spec in self._specs],
            known=known,
            on_conflict=self._resolve_conflict,
            validate=self._validate_only,
            report_edit=self._report_edit,
            is_urgent=self._process.extensions.is_urgent,
        )

    def _build_context(self, spec: WorkerSpec) -> WorkerContext[Any, Any, Any]:
        journal: Journal[Any, Any] | None = self._journals.get(spec.role)
        return WorkerContext(
            node=self._process.node,
            scope=self._process.scope(spec),
            bus=self._router,
            epoch=self._epoch,
            inbox=self._inboxes[spec.role.value],
            clock=self._clock,
            journal=MemoryJournal() if journal is None else journal,
            run_blocking=in_thread,
            rules=self._ownership.rules_of(spec.role),
            is_connected=self._is_connected,
            is_standalone=len(self._specs) == 1,
            has_local_responder=any(item.role is Role.RESPONDER for item in self._specs),
            prioritize_eviction=self._prioritize_eviction,
        )

    def _prioritize_eviction(self) -> None:
        """Postpone this process's traffic with the broker, as far as no eviction needs it."""
        if self._link is None:
            return
        if self._workers.keys() >= EVICTION_ROLES:
            self._link.outbox.pause(BREACH_PAUSE_SECONDS)
        elif EVICTION_ROLES.isdisjoint(self._workers):
            self._link.read_pause.begin()

    def _is_connected(self) -> bool:
        return self._link is None or (self._link.connected.is_set() and not self._link.stalled)

    def _output_filters(self, spec: WorkerSpec) -> Sequence[str]:
        return output_filters(spec.role, self._process.scope(spec))

    def _resolve_conflict(self, parsed_topic: ParsedTopic[Any], revision: Revision) -> bool:
        """Handle a newer message from another process on one of this process's topics.

        For the local node, raise this process's message version and return True to overwrite the
        message. For any other node, stop handling that node and return False.
        """
        if parsed_topic.node == self._process.node:
            self._epoch.raise_above(revision.epoch)
            return True
        log.warning(
            "another evictd process published a newer revision; no longer serving its node",
            other=parsed_topic.node,
        )
        self._ownership.hand_over(parsed_topic.node)
        for topic in tuple(self._router.own):
            owned = topics.parse(topic)
            if owned is not None and owned.node == parsed_topic.node:
                self._router.disown(topic)
        return False

    def _release_topics(self, node: str, role: Role) -> None:
        """Stop repairing a role's topics on a remote node, which now has its own worker for it."""
        filters = output_filters(role, node)
        for topic in tuple(self._router.own):
            if any(topics.matches(topic_filter, topic) for topic_filter in filters):
                self._router.disown(topic)

    def _validate_only(self, delivery: Delivery) -> None:
        """Report validation errors in a message that another client sent to this process's topic.

        The message is otherwise ignored.
        """
        parsed_topic = topics.parse(delivery.topic)
        if parsed_topic is None or parsed_topic.kind.validator is None:
            return
        validator = self._workers.get(parsed_topic.kind.validator)
        if isinstance(validator, ValidatingWorker):
            validator.decoder.open(delivery)

    def _report_edit(self, topic: str) -> None:
        """Tell a client that changed one of this process's messages where to publish instead."""
        parsed_topic = topics.parse(topic)
        for worker in self._workers.values():
            notices = worker.decoder.notices if isinstance(worker, ValidatingWorker) else None
            if notices is not None and parsed_topic is not None:
                notices.publish(topic, IgnoreCause.OUTPUT_TOPIC, explain_output_topic(parsed_topic))
                return

    def _save_epoch(self) -> None:
        for journal in self._journals.values():
            journal.note({}, self._epoch.epoch)

    def _save_connection(self, name: str) -> None:
        for journal in self._journals.values():
            journal.current_connection = name

    def _save_revisions(self) -> None:
        """Save the revisions that the broker acknowledged, to detect loss after a restart."""
        changes = {} if self._link is None else self._link.ledger.take_changes()
        if not changes:
            return
        for spec in self._specs:
            journal, filters = self._journals.get(spec.role), self._output_filters(spec)
            if journal is not None:
                revisions = {
                    topic: revision
                    for topic, revision in changes.items()
                    if any(topics.matches(topic_filter, topic) for topic_filter in filters)
                }
                journal.note(revisions)


def _root_cause(error: BaseException) -> EvictdError:
    """Return the first `EvictdError` in an exception group, or a `Bug` if there is none."""
    causes = leaf_exceptions(error)
    for leaf in causes:
        if isinstance(leaf, EvictdError):
            return leaf
    return Bug(f"{'; '.join(repr(leaf) for leaf in causes)}; please report this bug")
