"""The levels at which a disk counts as low.

They are the default thresholds of nodefs. On a data disk without a threshold, they only time the
warnings.
"""

from evictd.core.signals.names import resource_of
from evictd_schemas import Number, SignalReading
from evictd_schemas.values.pressure import Resource

SPACE_PERCENT = 10
SPACE_GIBIBYTES_MAX = 20
INODES_PERCENT = 5
LOW_SPACE = f"min({SPACE_PERCENT}%,{SPACE_GIBIBYTES_MAX}Gi)"
LOW_INODES = f"{INODES_PERCENT}%"


def find_low_level(signal: str, capacity: Number) -> float:
    if resource_of(signal) is Resource.INODES:
        return capacity * INODES_PERCENT / 100
    return min(capacity * SPACE_PERCENT / 100, SPACE_GIBIBYTES_MAX << 30)


def is_low(signal: str, reading: SignalReading) -> bool:
    return reading.available < find_low_level(signal, reading.capacity)
