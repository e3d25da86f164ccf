"""The values of the string fields of a WorkerStatus and a Registration."""

from enum import StrEnum


class PresenceStatus(StrEnum):
    """The connection status of a worker or responder."""

    INIT = "init"
    READY = "ready"
    DISCONNECTED = "disconnected"
    """It has shut down."""
    LOST = "lost"
    """Its connection has broken, and the broker has published its last will."""


class FaultCode(StrEnum):
    """The kind of a worker's problem, if it is one that programs need to recognize."""

    CONFIGURATION = "Configuration"
    """The worker does not use all of its file, as its `ConfigurationStatus` also says."""
    ENGINE_MOUNT = "EngineMount"
    """The engine's socket is not mounted, which lasts until the container is recreated."""


class OutageFailure(StrEnum):
    """How a workload is down."""

    CRASHING = "Crashing"
    EXITED = "Exited"
    UNHEALTHY = "Unhealthy"
    REMOVED = "Removed"


class OutageCause(StrEnum):
    """Why evictd expects a workload to run."""

    START = "Start"
    """evictd started the workload."""
    OOM_KILL = "OomKill"
    """The kernel killed it."""
    STOP = "Stop"
    """evictd stopped it, and meant to restore it. The failure is then `Removed`."""
