"""Compute the growth of the items in a disk inventory."""

from evictd_schemas import DiskItem


def compute_rate(item: DiskItem, *, of_inodes: bool = False) -> float:
    """Return an item's recent growth in bytes or inodes per second; 0 if it is unknown."""
    recent = item.recent
    if recent is None or recent.seconds <= 0:
        return 0.0
    return ((recent.inodes or 0) if of_inodes else recent.bytes) / recent.seconds
