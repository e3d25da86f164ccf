"""Keep a value per workload instance without accumulating the instances that have ended.

An instance is one run of a workload, with its own UID.
"""

import threading
from collections.abc import Set as AbstractSet

from evictd.core.bounded import store_recent
from evictd.messages.validation.decoding import PODS_MAX

ENDED_MAX = 200
"""How many ended instances keep their value, since reports about them are still being written."""


class InstanceMap[V]:
    """Values by UID, for the running instances and the latest that have ended. Thread-safe."""

    def __init__(self) -> None:
        self._running: dict[str, V] = {}
        self._ended: dict[str, V] = {}
        self._lock = threading.Lock()

    def __len__(self) -> int:
        return len(self._running) + len(self._ended)

    def get(self, uid: str) -> V | None:
        with self._lock:
            return self._running.get(uid, self._ended.get(uid))

    def put(self, uid: str, value: V) -> None:
        with self._lock:
            self._ended.pop(uid, None)
            store_recent(self._running, uid, value, PODS_MAX)

    def set_running(self, uids: AbstractSet[str]) -> None:
        """Treat all other instances as ended, until a later call lists them again."""
        with self._lock:
            for uid in self._ended.keys() & uids:
                self._running[uid] = self._ended.pop(uid)
            for uid in [uid for uid in self._running if uid not in uids]:
                store_recent(self._ended, uid, self._running.pop(uid), ENDED_MAX)
