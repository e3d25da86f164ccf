"""The values of the string fields of a WorkerStatus and a Registration."""

from enum import StrEnum


class PresenceStatus(StrEnum):
    """The connection status of a worker or responder. `LOST` is published by its MQTT last will."""

    INIT = "init"
    READY = "ready"
    DISCONNECTED = "disconnected"
    LOST = "lost"


class FaultCode(StrEnum):
    """The values of `WorkerFault.code`."""

    CONFIGURATION = "Configuration"
    """The worker does not use all of its file, as its `ConfigurationStatus` also says."""
    ENGINE_MOUNT = "EngineMount"
    """The engine's socket is not mounted, which lasts until the container is recreated."""


class OutageFailure(StrEnum):
    """How a workload is down. All but `REMOVED` are as in `RestartFailure`."""

    CRASHING = "Crashing"
    EXITED = "Exited"
    UNHEALTHY = "Unhealthy"
    REMOVED = "Removed"


class OutageCause(StrEnum):
    """Why evictd expects a workload to run."""

    START = "Start"
    OOM_KILL = "OomKill"
    STOP = "Stop"
