"""Report the container engine that a process has detected, which only a restart changes.

`engine` is the URL that was detected at the start, and is empty if none was found. A reload checks
whether another engine would be detected now.
"""

from contextlib import suppress

from evictd.app.host_discovery import detect_engine, is_same_engine
from evictd.app.live_configuration import LiveConfiguration
from evictd.core import structs
from evictd.core.errors import HostError
from evictd.framework.reload_requests import Reloader
from evictd.system.concurrency import in_thread
from evictd_schemas import ConfigurationStatus, ReloadRequest

SOCKET_KEY = "sources.runtimes.docker.socket"


class EngineReportingReloader:
    """Adds the engine to a reloader's status, and asks for a restart once another is available."""

    def __init__(self, reloader: Reloader, live: LiveConfiguration, engine: str) -> None:
        self._reloader = reloader
        self._live = live
        self._engine = engine
        self._is_outdated = False

    @property
    def status(self) -> ConfigurationStatus:
        status = self._reloader.status
        engine_keys = (SOCKET_KEY,) if self._is_outdated else ()
        keys = dict.fromkeys((*status.needs_restart, *engine_keys))
        return structs.replace(status, detected_engine=self._engine, needs_restart=tuple(keys))

    async def reload(self, request: ReloadRequest) -> None:
        # This comes first, because the status is published as soon as it answers the request.
        with suppress(HostError):  # No thread is available, which the reload reports.
            self._is_outdated = await in_thread(self._has_other_engine)
        await self._reloader.reload(request)

    def _has_other_engine(self) -> bool:
        present = detect_engine(self._live.current) or self._engine
        return not is_same_engine(self._engine, present)
