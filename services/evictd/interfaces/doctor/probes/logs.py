"""Find the containers without log rotation, and test whether the responder can truncate logs."""

import os
from collections.abc import Collection
from contextlib import suppress
from functools import partial
from pathlib import Path

import anyio

from evictd.app.host_discovery import engine_address
from evictd.app.single_container import is_single_container
from evictd.core.errors import EvictdError, HostError
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.doctor.checks.logs import LogFacts
from evictd.runtimes.cgroup.mounts import try_read_text
from evictd.runtimes.docker import Engine
from evictd.runtimes.docker.reclaim.log_truncation import (
    MOUNTED_DATA_ROOT,
    PODMAN_LOGS,
    advise_log_access,
    describe_log_obstacle,
    find_writable_root,
    identify_log_owners,
)
from evictd.system.concurrency import in_thread
from evictd.system.mounts import parse_mountinfo
from evictd_schemas.configuration import Configuration

TIMEOUT_SECONDS = 5.0


async def probe_logs(
    configuration: Configuration, responder: Path | None = None
) -> LogFacts | None:
    """Gather the facts about the container engine's logs, or return None if there are none.

    `responder` is that worker's directory in `/proc`. Without it, this process's access is tested.
    """
    address = await in_thread(partial(engine_address, configuration))
    if address is None or configuration.sources.runtimes.kubernetes.enabled:
        return None

    truncates = configuration.reclaim.truncate_logs.enabled
    engine = Engine(address)
    try:
        # The engine's own check reports an engine that fails or is slow.
        with anyio.move_on_after(TIMEOUT_SECONDS), suppress(EvictdError):
            information = await engine.information()
            if not information.is_podman:
                data_root = information.docker_root_dir
                return await _probe_docker(engine, data_root, responder, truncates=truncates)
            if truncates:
                obstacle, remedy = PODMAN_LOGS
                return LogFacts(truncates=True, obstacle=obstacle, remedy=remedy)
    finally:
        await engine.close()
    return None


async def _probe_docker(
    engine: Engine, data_root: str, responder: Path | None, *, truncates: bool
) -> LogFacts:
    pods_by_container = await identify_log_owners(engine)
    unrotated = [
        qualified_name(pod)
        for container_id, pod in pods_by_container.items()
        if await _is_unrotated(engine, container_id)
    ]
    is_writable = await in_thread(partial(_is_writable, data_root, pods_by_container, responder))

    return LogFacts(
        unrotated=tuple(sorted(unrotated)),
        truncates=truncates,
        obstacle="" if is_writable else describe_log_obstacle(data_root),
        remedy=advise_log_access(data_root),
        is_single_container=is_single_container(),
    )


async def _is_unrotated(engine: Engine, container_id: str) -> bool:
    container = await engine.inspect(container_id)
    if container is None or container.host_config.has_log_rotation:
        return False
    log = container.host_config.log_config
    return log is not None and log.type == "json-file"


def _is_writable(data_root: str, container_ids: Collection[str], responder: Path | None) -> bool:
    """Return whether the responder can write to the containers' logs. Blocking.

    The test runs in the responder's own view of the file system. If this process may not enter
    that view, the responder's mount table decides.
    """
    view = "" if responder is None else f"{responder}/root"
    if responder is not None and not os.access(view, os.X_OK):
        return _has_writable_mount(data_root, responder)

    try:
        find_writable_root(data_root, container_ids, view)
    except HostError:
        return False
    return True


def _has_writable_mount(data_root: str, responder: Path) -> bool:
    """Return whether the responder has one of the log directories on a read-write mount."""
    mounts = parse_mountinfo(try_read_text(responder / "mountinfo"))
    options_by_point = {mount.point: mount.mount_options for mount in mounts}

    def is_on_writable_mount(directory: Path) -> bool:
        for path in (directory, *directory.parents):
            if options := options_by_point.get(str(path)):
                return options.startswith("rw")
        return False

    roots = (data_root, MOUNTED_DATA_ROOT)
    return any(is_on_writable_mount(Path(root, "containers")) for root in roots)
