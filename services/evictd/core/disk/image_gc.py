"""Decide when image garbage collection runs and how much it frees, as the kubelet does."""

from msgspec import Struct

DEFAULT_HIGH_PERCENT = 85
DEFAULT_LOW_PERCENT = 80
DISABLED_PERCENT = 100
"""A high threshold that turns garbage collection off."""


class ImageGCPolicy(Struct, frozen=True, kw_only=True):
    """The disk usage at which garbage collection starts, and the usage that it aims for."""

    high_percent: int = DEFAULT_HIGH_PERCENT
    low_percent: int = DEFAULT_LOW_PERCENT

    def is_due(self, available: int, capacity: int) -> bool:
        """Return whether usage has reached the high threshold."""
        return capacity > 0 and usage_percent(available, capacity) >= self.high_percent

    def target_available(self, capacity: int) -> int:
        """Return the available bytes at the low threshold."""
        return capacity * (100 - self.low_percent) // 100


def usage_percent(available: int, capacity: int) -> int:
    """Return disk usage, rounded up. Blocks that are reserved for root count as used."""
    return 100 - min(available, capacity) * 100 // capacity
