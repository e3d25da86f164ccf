"""Find the containers without log rotation, and test whether the responder can truncate logs."""

import os
from collections.abc import Collection
from contextlib import suppress
from functools import partial
from pathlib import Path

import anyio

from evictd.app.host_discovery import engine_address
from evictd.app.single_container import is_single_container
from evictd.core import structs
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
    """Inspect the engine's logs; None without an engine that answers in time.

    `responder` is that worker's directory in `/proc`. Without it, this process's access is tested.
    """
    address = await in_thread(partial(engine_address, configuration))
    if address is None or configuration.sources.runtimes.kubernetes.enabled:
        return None
    engine = Engine(address)
    try:
        with anyio.move_on_after(TIMEOUT_SECONDS), suppress(EvictdError):  # reported elsewhere
            return await _probe(
                engine, responder, truncates=configuration.reclaim.truncate_logs.enabled
            )
    finally:
        await engine.close()
    return None


async def _probe(engine: Engine, responder: Path | None, *, truncates: bool) -> LogFacts | None:
    information, facts = await engine.information(), LogFacts(truncates=truncates)
    if information.is_podman:
        obstacle, remedy = PODMAN_LOGS
        return structs.replace(facts, obstacle=obstacle, remedy=remedy) if truncates else None
    root, pods = information.docker_root_dir, await identify_log_owners(engine)
    unrotated = [qualified_name(pods[key]) for key in pods if await _is_unrotated(engine, key)]
    is_writable = await in_thread(partial(_is_writable, root, pods, responder))
    return structs.replace(
        facts,
        unrotated=tuple(sorted(unrotated)),
        obstacle="" if is_writable else describe_log_obstacle(root),
        remedy=advise_log_access(root),
        is_single_container=is_single_container(),
    )


async def _is_unrotated(engine: Engine, container_id: str) -> bool:
    container = await engine.inspect(container_id)
    if container is None or container.host_config.has_log_rotation:
        return False
    log = container.host_config.log_config
    return log is not None and log.type == "json-file"


def _is_writable(data_root: str, container_ids: Collection[str], responder: Path | None) -> bool:
    """Test in the responder's mount namespace, or judge by its mounts if that is closed."""
    view = "" if responder is None else f"{responder}/root"
    if responder is not None and not os.access(view, os.X_OK):
        mounts = parse_mountinfo(try_read_text(responder / "mountinfo"))
        options = {mount.point: mount.mount_options for mount in mounts}
        for root in (data_root, MOUNTED_DATA_ROOT):
            directory = Path(root, "containers")
            found = (options.get(str(path)) for path in (directory, *directory.parents))
            if next(filter(None, found), "").startswith("rw"):
                return True
        return False
    try:
        find_writable_root(data_root, container_ids, view)
    except HostError:
        return False
    return True
