"""The definition of every event: its reason, its data, its title, its log level and its consumers.

`definition` explains the parts of a definition, and `envelope` puts one into an `Event` and reads
it back. The other modules hold the definitions by subject. Importing them here registers them all.
"""

from evictd.messages.events import (
    cleanups,
    evictions,
    kernel,
    pressure,
    restarts,
    restores,
    warnings,
    workers,
)

__all__ = [
    "cleanups",
    "evictions",
    "kernel",
    "pressure",
    "restarts",
    "restores",
    "warnings",
    "workers",
]
