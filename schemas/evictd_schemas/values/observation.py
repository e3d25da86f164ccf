"""The values of the string fields of an Observation and a DiskInventory."""

from enum import StrEnum


class PodPhase(StrEnum):
    """Where a workload is in its life, as in Kubernetes. `Succeeded` and `Failed` are final."""

    PENDING = "Pending"
    RUNNING = "Running"
    FAILED = "Failed"
    SUCCEEDED = "Succeeded"
    UNKNOWN = "Unknown"


class RestorePolicy(StrEnum):
    """Whether evictd restores a stopped workload automatically."""

    AUTO = "auto"
    NEVER = "never"
    """The workload's settings disable automatic restore."""
    MANUAL = "manual"
    """Automatic restore is enabled, but no runtime can start the workload or a start would not
    help.
    """


class EvictionAction(StrEnum):
    """How the built-in responder evicts a workload."""

    STOP = "stop"
    """Stop the workload, and restore it once the node has enough headroom."""
    RESTART = "restart"
    """Stop the workload and start it again immediately, which frees leaked resources."""
    WEBHOOK = "webhook"
    """Leave the eviction to the configured webhooks. evictd stops it only in a hard eviction."""


class Kind(StrEnum):
    """A kind of workload that evictd never starts again. Other workloads have none."""

    BUILD = "Build"
    SWARM_TASK = "SwarmTask"


class Role(StrEnum):
    """What a container is likely to be for."""

    APPLICATION = "Application"
    DATA_STORE = "DataStore"
    BROKER = "Broker"
    PROXY = "Proxy"
    NETWORK = "Network"
    JOB = "Job"


class Evidence(StrEnum):
    """What shows a container's role, unless that is `Application`."""

    IMAGE = "Image"
    PROGRAM = "Program"
    PORT = "Port"
    NAME = "Name"


class ImplicitProtection(StrEnum):
    """What protects a workload although no operator has asked for that, so that nothing yields."""

    IMAGE = "Image"
    AUTO_REMOVE = "AutoRemove"
    """The container was started with `--rm`."""


class ProcessRole(StrEnum):
    """What a process is to its server."""

    WORKER = "Worker"
    HELPER = "Helper"
    """A process that a worker has started."""
    BACKEND = "Backend"
    """The process that serves one PostgreSQL client."""


class Limit(StrEnum):
    """Whose memory was exhausted when the kernel killed a process."""

    WORKLOAD = "workload"
    """The victim has reached its own limit."""
    HOST = "host"
    UNKNOWN = "unknown"


class ItemKind(StrEnum):
    """What kind of data a consumer of disk space is."""

    LAYER = "Layer"
    """A container's writable layer."""
    LOGS = "Logs"
    VOLUME = "Volume"
    BIND_MOUNT = "BindMount"
    DELETED_FILES = "DeletedFiles"
    """Deleted files that a workload holds open."""
    IMAGES = "Images"
    BUILD_CACHE = "BuildCache"
    SMALL_ITEMS = "SmallItems"
    """The sum of the items that are not listed."""
    REST = "Rest"
    """The used space that no other item explains."""


class ItemState(StrEnum):
    """The state of an item's workloads. Of several, the first in this order applies."""

    RUNNING = "Running"
    STOPPED = "Stopped"
    """evictd has stopped it."""
    EXITED = "Exited"
    UNUSED = "Unused"
    """A volume that no container uses."""
