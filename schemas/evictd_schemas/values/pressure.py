"""The values of the string fields of a Pressure message."""

from enum import StrEnum


class Resource(StrEnum):
    """A resource that can run low. It selects the victim ranking and is named in messages."""

    MEMORY = "memory"
    EPHEMERAL_STORAGE = "ephemeral-storage"
    INODES = "inodes"
    PIDS = "pids"


class ConditionType(StrEnum):
    """The conditions of a node, in the order in which they are published."""

    MEMORY = "MemoryPressure"
    DISK = "DiskPressure"
    PID = "PIDPressure"
