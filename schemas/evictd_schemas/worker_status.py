"""The WorkerStatus message."""

from msgspec import Struct

from evictd_schemas.common import PodReference, Presence, Timestamp
from evictd_schemas.orders import OperatorCommand
from evictd_schemas.outages import Outage, StaleProxy
from evictd_schemas.reload import ConfigurationStatus


class DeliveryFailure(Struct, frozen=True, kw_only=True, rename="camel"):
    """A notification URL to which every delivery has failed, from `since` until now.

    `target` names it without its credentials, and `error` is the latest reason.
    """

    target: str
    since: Timestamp
    error: str = ""


class GatewayStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """Whether a gateway serves HTTP, and why it cannot do that or send notifications.

    A gateway that is not serving and has no `error` is still starting.
    """

    serving: bool = False
    error: str = ""
    delivery_failures: tuple[DeliveryFailure, ...] = ()


class UnreadyRestart(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that evictd restarted at `time`, and that has neither become ready nor failed.

    `pod` is the instance that was stopped.
    """

    pod: PodReference
    time: Timestamp


class WorkerFault(Struct, frozen=True, kw_only=True, rename="camel"):
    """One problem of a worker process. `code` is `Configuration`, `EngineMount` or empty."""

    message: str
    code: str = ""


class WorkerStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """The status of a worker process. Its MQTT last will sets `status` to `lost`.

    `epoch` and `connection` order the messages of one worker. `fileHolds` lists the holds in the
    node's hold file, and is null unless the process runs the responder and has read that file.
    `configuration` is null if the process cannot reload it, and `gateway` if it runs none.
    `unreadyRestarts`, `outages` and `staleProxies` are empty unless the process runs the responder.
    """

    worker: str
    status: Presence
    epoch: int = 0
    connection: int = 0
    version: str = ""
    machine: str = ""
    start_time: Timestamp | None = None
    serves: tuple[str, ...] = ()
    message: str = ""
    lag: dict[str, float] = {}
    file_holds: tuple[OperatorCommand, ...] | None = None
    configuration: ConfigurationStatus | None = None
    gateway: GatewayStatus | None = None
    unready_restarts: tuple[UnreadyRestart, ...] = ()
    outages: tuple[Outage, ...] = ()
    message_time: Timestamp | None = None
    """Since when `message` has not been empty."""
    stale_proxies: tuple[StaleProxy, ...] = ()
    faults: tuple[WorkerFault, ...] = ()
    """The problems that `message` joins into one line."""
