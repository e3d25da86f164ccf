"""The WorkerStatus message."""

from typing import Annotated

from msgspec import Struct

from evictd_schemas.common import ConnectionNumber, Epoch, OneOf, PodReference, Presence, Timestamp
from evictd_schemas.orders import OperatorCommand
from evictd_schemas.outages import Outage, StaleProxy
from evictd_schemas.reload import ConfigurationStatus


class DeliveryFailure(Struct, frozen=True, kw_only=True, rename="camel"):
    """A notification URL to which every recent delivery has failed."""

    target: str
    """The URL without its credentials."""
    since: Timestamp
    """When the first of those deliveries failed."""
    error: str = ""
    """The reason of the latest failure."""


class GatewayStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """Whether a gateway serves HTTP, and why it cannot do that or send notifications."""

    serving: bool = False
    """It accepts HTTP requests. If it does not and has no `error`, it is still starting."""
    error: str = ""
    """Why it cannot serve, or empty."""
    delivery_failures: tuple[DeliveryFailure, ...] = ()
    """The notification URLs that it cannot reach."""


class UnreadyRestart(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that evictd restarted, and that has neither become ready nor failed."""

    pod: PodReference
    """The instance that was stopped."""
    time: Timestamp
    """When it was started again."""


class WorkerFault(Struct, frozen=True, kw_only=True, rename="camel"):
    """One problem of a worker process."""

    message: str
    """The problem in words."""
    code: Annotated[str, OneOf("FaultCode")] = ""


class WorkerStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """The status of a worker process."""

    worker: str
    """The last level of the topic: its role, or `all` if it has several."""
    status: Presence
    """Use `lost` in the last will."""
    epoch: Epoch = 0
    connection: ConnectionNumber = 0
    version: str = ""
    """The release of the program that it runs."""
    machine: str = ""
    """Identifies its host. evictd refuses to start while another host serves the same node."""
    start_time: Timestamp | None = None
    """When the process started."""
    serves: tuple[str, ...] = ()
    """Patterns for the other nodes that it works for, such as `demo-*`."""
    message: str = ""
    """Its present problems in one line. Empty if it is healthy."""
    lag: dict[str, float] = {}
    """Its delays in seconds, and other statistics, by name."""
    file_holds: tuple[OperatorCommand, ...] | None = None
    """The holds in the node's hold file. None unless the process runs the responder and has read
    that file.
    """
    configuration: ConfigurationStatus | None = None
    """Its file and its last reload. None if the process cannot reload."""
    gateway: GatewayStatus | None = None
    """The state of its HTTP server. None if the process runs no gateway."""
    unready_restarts: tuple[UnreadyRestart, ...] = ()
    """The restarts whose result is still open. Only the responder lists them."""
    outages: tuple[Outage, ...] = ()
    """The workloads that are down although they should run. Only the responder lists them."""
    message_time: Timestamp | None = None
    """Since when `message` has not been empty."""
    stale_proxies: tuple[StaleProxy, ...] = ()
    """The proxies that may use former addresses. Only the responder lists them."""
    faults: tuple[WorkerFault, ...] = ()
    """The problems that `message` joins into one line."""
    without: tuple[str, ...] = ()
    """The workers that a process named `all` leaves out, so that others can take their place."""
