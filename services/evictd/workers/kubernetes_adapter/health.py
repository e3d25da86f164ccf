"""Turn the adapter's lasting errors into a fault of its process.

A pass is one synchronization of the custom resources with the bus. A fault is a problem that the
process lists in its worker status.
"""

from collections.abc import Set

import anyio
import structlog

FAULT_SECONDS = 10.0
"""Shorter failures, such as a watch whose resource version has expired, are left to retries."""

log = structlog.get_logger(__name__)


class AdapterHealth:
    """The errors of the adapter's latest pass. It outlives an adapter that crashes."""

    def __init__(self) -> None:
        self._errors: frozenset[str] = frozenset()
        self._failing_since_seconds = 0.0

    def record(self, errors: Set[str]) -> None:
        """Replace the errors, and log the new ones."""
        for error in errors - self._errors:
            log.warning("failed to synchronize custom resources", problem=error)
        if not self._errors:
            self._failing_since_seconds = anyio.current_time()
        self._errors = frozenset(errors)

    def describe_fault(self) -> str:
        """Name one error, since the log has all of them; empty while the adapter works."""
        if not self._errors or anyio.current_time() - self._failing_since_seconds < FAULT_SECONDS:
            return ""
        return f"cannot synchronize custom resources: {min(self._errors)}"
