"""Run configured responders inside the worker process.

A standalone process (`evictd respond`) with the same responder name always takes precedence: it may
have tools and permissions that the worker lacks. The embedded responder stays on standby while
another process holds the name, and takes over once that process is gone.

A standalone process exits when it sees a registration with a greater epoch. Its epoch is a
timestamp, whereas embedded registrations count from 1, so they can never displace it. This also
holds for standalone processes that do not know the `embedded` field.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from uuid import uuid4

import anyio
import msgspec
import structlog

from evictd.bus import Delivery, RetainedSnapshot, Router
from evictd.bus.address import Address
from evictd.bus.mqtt import MqttLink
from evictd.bus.presence import Replaced, StatusVerdict
from evictd.bus.revision_counter import Epoch
from evictd.core.backoff import BackOff
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.responder.api import Responder
from evictd.responder.broker_connection import (
    ResponderIdentity,
    ResponderPresence,
    serve_registered,
)
from evictd.system.concurrency import DECODE_ERRORS, leaf_exceptions
from evictd_schemas import Registration, WorkerStatus, topics
from evictd_schemas.topics import Role
from evictd_schemas.values.worker_status import PresenceStatus

EXPIRY_SECONDS = 45.0
"""A live responder republishes its registration, or reconnects, within 30 s. A registration that
is not renewed was left by a crash or a power failure."""
RESTART_SECONDS = 5.0
"""How long a standalone process that disconnected cleanly keeps its name, to allow a restart."""
STARTUP_SECONDS = 3.0
"""The longest that registering may delay the workers."""

log = structlog.get_logger(__name__)


@asynccontextmanager
async def run_embedded(
    responders: Sequence[Responder], broker: Address, node: str, *, serves_natively: bool = False
) -> AsyncIterator[Callable[[], str]]:
    """Serve the responders for the duration of the block. Their errors never reach the block.

    Waits briefly for them to register, because an Eviction's responders are fixed when it is
    created and a request may already be pending. Yields a function that names the responders that
    an eviction would skip now; its result is empty if there are none.
    """
    supervisors = [
        _Supervisor(responder, broker, node, serves_natively=serves_natively)
        for responder in responders
    ]
    # Not a task group, which would wrap the block's own errors in an exception group.
    tasks = [asyncio.create_task(supervisor.run()) for supervisor in supervisors]

    def explain_unready() -> str:
        names = ", ".join(item.name for item in supervisors if not item.is_ready())
        return f"configured responders are not connected to the broker: {names}" if names else ""

    try:
        with anyio.move_on_after(STARTUP_SECONDS):
            for supervisor in supervisors:
                await supervisor.started.wait()
        yield explain_unready
    finally:
        for supervisor in supervisors:
            supervisor.scope.cancel()
        with anyio.CancelScope(shield=True):
            await asyncio.gather(*tasks)


class _Supervisor:
    """Alternates one responder between standby and service, and restarts it after an error."""

    def __init__(
        self, responder: Responder, broker: Address, node: str, *, serves_natively: bool
    ) -> None:
        self._serves_natively = serves_natively
        self._responder = responder
        self._broker = broker
        self._node = node
        self._was_replaced = False
        self.name = responder.name
        self.scope = anyio.CancelScope()
        self.started = asyncio.Event()
        """Set once the responder is registered or on standby."""
        self.is_ready: Callable[[], bool] = lambda: False
        """Whether the responder is connected, here or in the process that holds its name."""

    async def run(self) -> None:
        """Run the responder whenever no other process uses its name, restarting it after errors.

        Returns when `scope` is cancelled.
        """
        back_off = BackOff()
        with self.scope, structlog.contextvars.bound_contextvars(responder=self._responder.name):
            while True:
                start_seconds = anyio.current_time()
                try:
                    await self._serve(await self._wait_for_name())
                except* Replaced:
                    self._was_replaced = True
                except* Exception as errors:
                    log.error(  # noqa: TRY400 - formatting a traceback blocks
                        "responder crashed; restarting it", error=repr(leaf_exceptions(errors))
                    )
                self.is_ready = lambda: False
                await anyio.sleep(back_off.pause_seconds(anyio.current_time() - start_seconds))

    async def _wait_for_name(self) -> Registration | None:
        """Wait until no other process is registered under this responder's name.

        Return the last registration retained on the broker, if any.
        """
        router = Router()
        link = MqttLink(router, self._broker)
        watch = _RegistrationWatch(self._node, self._responder.name)
        router.attach(watch)
        self.is_ready = lambda: link.connected.is_set() and self._is_served_by(watch.registration)

        async with anyio.create_task_group() as tasks:
            tasks.start_soon(link.run)
            await link.connected.wait()
            if self._standby_seconds(watch.registration):
                log.info("another process is registered as this responder; standing by")
                self.started.set()

            # The name is free once its registration has not been renewed for the standby time.
            while watch.updated.is_set() or not link.connected.is_set():
                await link.connected.wait()
                watch.updated.clear()
                with anyio.move_on_after(self._standby_seconds(watch.registration)):
                    await watch.updated.wait()
            link.stop()
        return watch.registration

    def _is_served_by(self, holder: Registration | None) -> bool:
        """Whether another process is online under the responder's name, and will keep it."""
        is_online = holder is not None and holder.status in ONLINE_STATUSES
        return is_online and self._standby_seconds(holder) > 0

    def _standby_seconds(self, holder: Registration | None) -> float:
        """Return how long to wait before taking over a responder name from another process.

        The wait starts again whenever that process renews its registration.
        """
        if holder is None:
            return 0
        if holder.embedded:  # of two workers, the newer one wins
            return EXPIRY_SECONDS if self._was_replaced and holder.status in ONLINE_STATUSES else 0
        if holder.status == PresenceStatus.DISCONNECTED:
            return RESTART_SECONDS
        return EXPIRY_SECONDS

    async def _serve(self, previous: Registration | None) -> None:
        registrant = _EmbeddedRegistrant(
            node=self._node,
            worker=Role.ANY_RESPONDER.value,
            roles=(),
            start_time=datetime.now(UTC),
            responder=self._responder,
        )
        presence = _EmbeddedPresence(registrant, previous, self.started)
        presence.serves_natively = self._serves_natively
        self.is_ready = lambda: presence.is_connected
        await serve_registered(presence, self._broker)


class _RegistrationWatch:
    """A bus listener that keeps the latest registration of one responder."""

    def __init__(self, node: str, name: str) -> None:
        self.filters = (topics.REGISTRATION.at(node, **topics.levels(name)),)
        self.registration: Registration | None = None
        self.updated = asyncio.Event()

    def deliver(self, delivery: Delivery) -> None:
        self.registration = _decode(delivery.payload)
        self.updated.set()

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Do nothing: the registration has already been delivered."""


@dataclass(frozen=True, kw_only=True)
class _EmbeddedRegistrant(ResponderIdentity):
    instance: str = field(default_factory=lambda: uuid4().hex[:8])

    @property
    def client_id(self) -> str:
        """A unique MQTT client ID, since the broker would disconnect a client with the same ID."""
        return f"{super().client_id}-{self.instance}"


class _EmbeddedPresence(ResponderPresence):
    """Keeps a responder inside the worker registered until a standalone process claims its name."""

    embedded = True

    def __init__(
        self,
        registrant: ResponderIdentity,
        previous: Registration | None,
        registered: asyncio.Event,
    ) -> None:
        super().__init__(registrant, Epoch(1))
        self._previous = previous
        self._registered = registered

    def take_over(self, statuses: Iterable[WorkerStatus]) -> None:  # noqa: ARG002 - may be standalone
        """Take over the responder's registration from a previous worker process.

        The epoch is raised above that worker's, but never
        above a standalone responder's, which must keep precedence.
        """
        if self._previous is not None and self._previous.embedded:
            self.replaces_live_process = self._previous.status in ONLINE_STATUSES
            self.epoch.raise_above(self._previous.epoch)

    def classify(self, topic: str, payload: bytes) -> StatusVerdict:
        """Decide whether a registration is this one's echo, is to be overwritten, or replaces it.

        Only another process that is online replaces it: a standalone one, or a worker that is not
        older.
        """
        verdict = super().classify(topic, payload)
        other = _decode(payload)
        if verdict is StatusVerdict.ECHO:
            self._previous = None  # If that registration appears again, its process is alive.
            self._registered.set()
            return verdict

        if other is None or other.status not in ONLINE_STATUSES or other == self._previous:
            return StatusVerdict.OVERWRITE
        if other.embedded and other.epoch < self.epoch.epoch:
            return StatusVerdict.OVERWRITE
        return StatusVerdict.REPLACED


def _decode(payload: bytes) -> Registration | None:
    try:
        return msgspec.json.decode(payload, type=Registration)
    except DECODE_ERRORS:
        return None
