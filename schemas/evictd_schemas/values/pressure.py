"""The values of the string fields of a Pressure message."""

from enum import StrEnum


class Resource(StrEnum):
    """A resource that can run low. It selects the victim ranking and is named in messages."""

    MEMORY = "memory"
    EPHEMERAL_STORAGE = "ephemeral-storage"
    INODES = "inodes"
    PIDS = "pids"


class ConditionType(StrEnum):
    """The kind of resource that a node condition is about. They are published in this order."""

    MEMORY = "MemoryPressure"
    DISK = "DiskPressure"
    PID = "PIDPressure"


class NodeConditionReason(StrEnum):
    """Why a node condition has its status. A change to True or False has an event of this name."""

    INSUFFICIENT_MEMORY = "NodeHasInsufficientMemory"
    SUFFICIENT_MEMORY = "NodeHasSufficientMemory"
    DISK_PRESSURE = "NodeHasDiskPressure"
    NO_DISK_PRESSURE = "NodeHasNoDiskPressure"
    INSUFFICIENT_PID = "NodeHasInsufficientPID"
    SUFFICIENT_PID = "NodeHasSufficientPID"
    NO_OBSERVATION = "NoObservation"
    """The observation has none of the condition's signals."""
    INVALID_READING = "InvalidReading"
    """A signal is not between 0 and a positive capacity."""
    OBSERVATION_STALE = "ObservationStale"
    """No sample has arrived for several intervals."""
