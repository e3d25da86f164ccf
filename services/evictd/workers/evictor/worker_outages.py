"""Track when a controller or responder in another process was unreachable.

The evictor normally selects another victim if a hard eviction has not finished after 30 s. It must
not do so while these workers are unreachable, because all those victims would be stopped together
when the outage ends.
"""

from evictd_schemas import WorkerStatus
from evictd_schemas.values.worker_status import PresenceStatus


class WorkerOutages:
    """The connection state of the workers that carry out the local node's evictions.

    `is_standalone` means that the evictor is the only worker in its process.
    """

    def __init__(self, *, is_standalone: bool = False) -> None:
        self._is_standalone = is_standalone
        self._is_ready: dict[str, bool] = {}
        self._ended_boot_seconds: float | None = None

    def record_status(self, topic: str, status: WorkerStatus | None, boot_seconds: float) -> None:
        """Record a worker's status, or its deletion (None).

        If the evictor shares its process, a separate worker counts only once it has been seen
        ready. Until then, its status is taken for a leftover of an earlier deployment.
        """
        self._ended_boot_seconds = self.last_outage(boot_seconds)
        if status is None:
            self._is_ready.pop(topic, None)
            return
        is_ready = status.status == PresenceStatus.READY
        if is_ready or self._is_standalone or topic in self._is_ready:
            self._is_ready[topic] = is_ready

    def record_reconnect(self, lost_topics: frozenset[str], boot_seconds: float) -> None:
        """Record the end of a broker outage, which matters only between separate processes.

        A worker whose status is in `lost_topics` counts as unreachable until it publishes another,
        because the broker has also lost the last will that would report its exit.
        """
        self._is_ready |= dict.fromkeys(lost_topics.intersection(self._is_ready), False)
        if self._is_ready:
            self._ended_boot_seconds = boot_seconds

    def last_outage(self, boot_seconds: float, *, is_connected: bool = True) -> float | None:
        """Return the latest boot time at which a worker was unreachable, or None if none was."""
        are_reachable = all(is_connected and is_ready for is_ready in self._is_ready.values())
        return self._ended_boot_seconds if are_reachable else boot_seconds
