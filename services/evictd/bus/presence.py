"""Build this process's worker status, and detect when a newer process replaces it.

Of two processes with the same node and role, the one with the higher epoch wins. This module does
no I/O.

The epoch is a number that grows with each start of a process. The will is the status that the
broker publishes for a process whose connection is lost. An echo is the process's own status, as the
broker delivers it back.
"""

from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from functools import cached_property, lru_cache

import msgspec

from evictd.bus.revision_counter import EPOCH_MAX, Epoch
from evictd.core.errors import EvictdError, InputError
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.core.protocol.workers import is_custom
from evictd.system.concurrency import DECODE_ERRORS
from evictd_schemas import ConfigurationStatus, GatewayStatus, OperatorCommand, WorkerStatus, topics
from evictd_schemas.outages import Outage, StaleProxy
from evictd_schemas.topics import ALL, WORKER, Role
from evictd_schemas.values.worker_status import PresenceStatus
from evictd_schemas.worker_status import UnreadyRestart, WorkerFault

ECHOES_MAX = 100
"""Number of published statuses remembered in order to recognize the broker's echo of them."""


class Replaced(EvictdError):
    """A newer process has taken over this role. This one must exit and not be restarted."""

    exit_code = 9


class NodeTaken(InputError):
    """Another host is already using this node name."""


class StatusVerdict(StrEnum):
    """What a received process status message means: an echo, a takeover, stale data or nothing."""

    ECHO = "echo"  # published by this process
    REPLACED = "replaced"
    OVERWRITE = "overwrite"  # a late will, an older process or an invalid payload
    OTHER = "other"  # a peer's status that requires no action


@dataclass(frozen=True, kw_only=True)
class ProcessIdentity:
    """The node, worker roles and host from which a process's MQTT client ID and status derive.

    `worker` is the process's single role, such as `collector`, or `all` if it has several.
    """

    node: str
    worker: str
    roles: tuple[Role, ...]
    start_time: datetime
    machine: str = ""
    version: str = ""
    serves: tuple[str, ...] = ()
    without: tuple[Role, ...] = ()
    """The roles that a process named `all` leaves to others."""

    @cached_property
    def topic(self) -> str:
        """The topic of this process's worker status."""
        return WORKER.at(self.node, worker=self.worker)

    @property
    def client_id(self) -> str:
        """The MQTT client ID, fixed so that a node's role has only one connection."""
        return f"evictd-{self.node}-{self.worker}"

    @cached_property
    def peer_topics(self) -> tuple[str, ...]:
        """The status topics on which a newer process could announce that it replaces this one.

        This process's own status topic comes first. A gateway makes no decisions, so it never
        replaces a process that does, and is not replaced by one.
        """
        roles = [role.value for role in self.roles if role is not Role.GATEWAY]
        names = dict.fromkeys((self.worker, *roles, ALL) if roles else (self.worker,))
        return tuple(WORKER.at(self.node, worker=name) for name in names)

    def read(self, payload: bytes) -> WorkerStatus | None:
        """Decode a peer's worker status, or return None if it is invalid."""
        return read_status(payload)


@dataclass(frozen=True, kw_only=True)
class WorkloadReports:
    """The workload problems that the responder worker lists in its process's status."""

    unready_restarts: tuple[UnreadyRestart, ...] = ()
    outages: tuple[Outage, ...] = ()
    stale_proxies: tuple[StaleProxy, ...] = ()


class Presence:
    """Builds the retained online/offline status messages and the MQTT will of this process."""

    def __init__(self, identity: ProcessIdentity, epoch: Epoch) -> None:
        self.identity = identity
        self.epoch = epoch
        self.connection = 0
        self.ended_connections: frozenset[str] = frozenset()
        """The connections of earlier processes whose will or last status the broker has."""
        self.read_statistics: Callable[[], Mapping[str, float]] = dict
        """Delays and other statistics to include in the status, by name."""
        self.faults: tuple[WorkerFault, ...] = ()
        self.message_time: datetime | None = None
        self.file_holds: tuple[OperatorCommand, ...] | None = None
        """The holds in the hold file. The will omits them, since it cannot be updated."""
        self.configuration: ConfigurationStatus | None = None
        self.gateway: GatewayStatus | None = None
        self.workloads = WorkloadReports()
        self._snapshot_count = 0
        self._echoes: deque[int] = deque(maxlen=ECHOES_MAX)
        """Hashes of the published statuses. A whole status takes several KiB."""

    @property
    def message(self) -> str:
        """The process's current problems in one line; empty if it is healthy."""
        return "; ".join(fault.message for fault in self.faults)

    def connect(self) -> None:
        """Count a new broker connection."""
        self.connection += 1
        self._snapshot_count = 0

    def take_over(self, statuses: Iterable[WorkerStatus]) -> None:
        """Supersede earlier processes for this node and role by taking a higher epoch.

        The epoch is raised above those in `statuses`. Raises `NodeTaken` if one
        of those processes is still online on another host.
        """
        for status in statuses:
            if status.status in ONLINE_STATUSES and self._is_other_host(status.machine):
                raise NodeTaken(
                    f"node {self.identity.node!r} is already served by worker "
                    f"{status.worker} on machine {status.machine} (this is machine "
                    f"{self.identity.machine}); rename one of the nodes, or clear "
                    f"{self.identity.topic} if the other machine no longer exists"
                )
            self.epoch.raise_above(status.epoch)
            if status.status not in ONLINE_STATUSES:
                self.ended_connections |= {name_connection(status.epoch, status.connection)}

    def will(self) -> bytes:
        """Return the MQTT will payload, which the broker publishes if the connection is lost."""
        return self._encode(PresenceStatus.LOST)

    def encode_status(self, status: str) -> bytes:
        """Encode a status for publishing, and remember it in order to recognize its echo."""
        payload = self._encode(status)
        self._echoes.append(hash(payload))
        return payload

    def marker(self, status: str) -> bytes:
        """Build a unique status message for this process to publish right after subscribing.

        When the broker echoes it back, all retained messages have been delivered.
        """
        self._snapshot_count += 1
        return self.encode_status(status)

    def classify(self, topic: str, payload: bytes) -> StatusVerdict:
        """Decide whether a process status message is an echo, a takeover, stale or irrelevant.

        A takeover comes from a newer process with the same node and role. A stale status on this
        process's own topic must be overwritten.
        """
        is_own_topic = topic == self.identity.topic
        if is_own_topic and hash(payload) in self._echoes:
            return StatusVerdict.ECHO
        status = self.identity.read(payload)
        is_newer = status is not None and status.epoch > self.epoch.epoch
        if status is not None and is_newer and (is_own_topic or self._is_rival(status)):
            return StatusVerdict.REPLACED
        return StatusVerdict.OVERWRITE if is_own_topic else StatusVerdict.OTHER

    def is_own_status(self, payload: bytes) -> bool:
        """Return whether this process wrote a status, also as an earlier connection's will."""
        status = self.identity.read(payload)
        return status is not None and status.epoch == self.epoch.epoch

    def _is_rival(self, status: WorkerStatus) -> bool:
        """Return whether a peer is another evictd process with one of this process's roles."""
        if self.identity.worker == ALL:
            return not is_custom(status)
        return self.identity.worker not in status.without

    def _is_other_host(self, machine: str) -> bool:
        return bool(machine and self.identity.machine) and machine != self.identity.machine

    def _encode(self, status: str) -> bytes:
        workloads = WorkloadReports() if status == PresenceStatus.LOST else self.workloads
        return msgspec.json.encode(
            WorkerStatus(
                worker=self.identity.worker,
                status=status,
                epoch=self.epoch.epoch,
                connection=self.connection,
                version=self.identity.version,
                machine=self.identity.machine,
                start_time=self.identity.start_time,
                serves=self.identity.serves,
                without=self.identity.without,
                message=self.message,
                faults=self.faults,
                message_time=self.message_time,
                lag={**self.read_statistics(), "lists": self._snapshot_count},
                file_holds=None if status == PresenceStatus.LOST else self.file_holds,
                configuration=None if status == PresenceStatus.LOST else self.configuration,
                gateway=None if status == PresenceStatus.LOST else self.gateway,
                unready_restarts=workloads.unready_restarts,
                outages=workloads.outages,
                stale_proxies=workloads.stale_proxies,
            )
        )


def name_connection(epoch: int, connection: int) -> str:
    """Return a name for one broker connection of one process."""
    return f"{epoch}-{connection}"


def read_status(payload: bytes) -> WorkerStatus | None:
    """Decode a worker status, or return None if it is invalid."""
    try:
        status = msgspec.json.decode(payload, type=WorkerStatus)
    except DECODE_ERRORS:
        return None
    return status if 0 <= status.epoch <= EPOCH_MAX else None


@lru_cache(maxsize=16)
def output_filters(role: Role, scope: str) -> tuple[str, ...]:
    """Return MQTT filters for the retained topics that a worker publishes and reads back."""
    kinds = (kind for kind in topics.TOPICS if kind.retained and kind.writer is role)
    by_name = {
        Role.EVICTOR: (topics.REQUEST.everywhere(scope, domain="evictd.io"),),
        Role.RESPONDER: (topics.REPORT.everywhere(scope),),
        Role.GATEWAY: (
            topics.REQUEST.everywhere(scope, domain="evictd.io", key="gateway"),
            topics.OPERATOR_COMMAND.everywhere(scope, domain="evictd.io", key="gateway"),
        ),
    }
    return (*(kind.everywhere(scope) for kind in kinds), *by_name.get(role, ()))
