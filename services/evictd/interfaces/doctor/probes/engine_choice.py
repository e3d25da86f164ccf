"""Compare the engine that the running workers detected with what this host offers. Blocking."""

import os
from collections.abc import Sequence

from evictd.app import host_discovery
from evictd.app.host_discovery import detect_engine, is_same_engine
from evictd.interfaces.doctor.checks.engine_choice import EngineChoiceFacts
from evictd.interfaces.doctor.probes.processes import Process
from evictd_schemas import WorkerStatus
from evictd_schemas.configuration import Configuration

PODMAN_MONITOR = "conmon"
"""Podman starts one such process for each container."""


def probe_engine_choice(
    configuration: Configuration, running: Sequence[Process], workers: Sequence[WorkerStatus] = ()
) -> EngineChoiceFacts:
    """Detect the engine now. `workers` are those that are connected to the broker."""
    if (present := detect_engine(configuration)) is None:
        return EngineChoiceFacts()
    is_root = os.geteuid() == 0  # Other users cannot look into Podman's directory.
    is_rootful = present and not present.startswith(f"unix://{host_discovery.USER_RUNTIME_ROOT}/")
    if is_root and not is_rootful and _has_rootful_podman_containers(running):
        return EngineChoiceFacts(misses_podman=True)
    detected = (item.configuration.detected_engine for item in workers if item.configuration)
    # `used` is None if a worker reports no detection, and empty if it has found no engine.
    for used in detected:
        # Docker's socket path is never a wrong choice: it is preferred on a host, and in a
        # container any engine's socket is mounted there.
        if used is None or used == f"unix://{host_discovery.DOCKER_SOCKET}" or not present:
            continue
        if not used or (is_root and not is_same_engine(used, present)):
            return EngineChoiceFacts(workers_engine=used, missed_engine=present)
    return EngineChoiceFacts()


def _has_rootful_podman_containers(running: Sequence[Process]) -> bool:
    return any(
        process.name == PODMAN_MONITOR
        and process.uid == 0
        and "podman" in process.basenames  # its exit command, which CRI-O's monitors lack
        for process in running
    )
