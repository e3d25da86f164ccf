"""The values of the string fields of an Observation and a DiskInventory."""

from enum import StrEnum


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
    """The values of `Pod.kind`. Other workloads have none."""

    BUILD = "Build"
    SWARM_TASK = "SwarmTask"


class Role(StrEnum):
    """The values of `Pod.role`."""

    APPLICATION = "Application"
    DATA_STORE = "DataStore"
    BROKER = "Broker"
    PROXY = "Proxy"
    NETWORK = "Network"
    JOB = "Job"


class Evidence(StrEnum):
    """The values of `Pod.role_evidence`."""

    IMAGE = "Image"
    PROGRAM = "Program"
    PORT = "Port"
    NAME = "Name"


class ImplicitProtection(StrEnum):
    """The values of `Pod.implicit_protection`. No operator has asked for it, so nothing yields."""

    IMAGE = "Image"
    AUTO_REMOVE = "AutoRemove"


class ProcessRole(StrEnum):
    WORKER = "Worker"
    HELPER = "Helper"
    BACKEND = "Backend"


class Limit(StrEnum):
    """The values of `OomKill.limit`."""

    WORKLOAD = "workload"
    HOST = "host"
    UNKNOWN = "unknown"


class ItemKind(StrEnum):
    """What an item is."""

    LAYER = "Layer"
    LOGS = "Logs"
    VOLUME = "Volume"
    BIND_MOUNT = "BindMount"
    DELETED_FILES = "DeletedFiles"
    IMAGES = "Images"
    BUILD_CACHE = "BuildCache"
    SMALL_ITEMS = "SmallItems"
    REST = "Rest"


class ItemState(StrEnum):
    """The state of an item's workloads. Of several, the first in this order applies."""

    RUNNING = "Running"
    STOPPED = "Stopped"
    EXITED = "Exited"
    UNUSED = "Unused"
