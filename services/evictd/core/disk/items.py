"""The kinds and states of the items in a disk inventory. `DiskItem` describes them."""

from enum import StrEnum

from evictd_schemas import DiskItem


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


def compute_rate(item: DiskItem, *, of_inodes: bool = False) -> float:
    """Return an item's recent growth in bytes or inodes per second; 0 if it is unknown."""
    recent = item.recent
    if recent is None or recent.seconds <= 0:
        return 0.0
    return ((recent.inodes or 0) if of_inodes else recent.bytes) / recent.seconds
