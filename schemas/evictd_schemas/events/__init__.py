"""The definition of every event: its reason, its data, its title, its log level and its consumers.

`definition` explains the parts of a definition, and `read_data` returns the one in an `Event`.
The other modules hold the definitions by subject. Importing them here registers them all.
"""

from evictd_schemas.events import (
    cleanups,
    evictions,
    kernel,
    pressure,
    restarts,
    restores,
    warnings,
    workers,
)
from evictd_schemas.events.reading import read_data

__all__ = [
    "cleanups",
    "evictions",
    "kernel",
    "pressure",
    "read_data",
    "restarts",
    "restores",
    "warnings",
    "workers",
]
