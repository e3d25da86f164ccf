"""The `truncateLogs` reclaim step."""

import errno
import os
import stat
from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import partial
from pathlib import PurePosixPath

from evictd.core.errors import HostError, PeerError
from evictd.infra.concurrency import RunBlocking
from evictd.runtimes.docker import naming
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.models import ContainerDetails
from evictd.runtimes.docker.reclaim_step import ReclaimItem, ReclaimStep
from evictd.runtimes.settings import LongLogs

LOG_DRIVER = "json-file"
"""This log driver writes with O_APPEND, so the engine continues correctly after truncation."""
BLOCK_BYTES = 512
"""The unit of `st_blocks`."""
DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
FILE_FLAGS = os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
NOT_A_LOG = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EISDIR, errno.ENXIO})
"""Errors from opening a path that is missing, a symbolic link or not a regular file."""


class TruncateLogsStep(ReclaimStep):
    """Truncates oversized logs of running containers in place, discarding their content.

    Only `json-file` logs below the engine's data root are touched. Rotated files are kept.
    """

    def __init__(self, engine: Engine, settings: LongLogs, run_blocking: RunBlocking) -> None:
        self._engine = engine
        self._settings = settings
        self._run_blocking = run_blocking

    async def list_candidates(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List oversized logs, largest first.

        Raises `PeerError` if the data root is inaccessible.
        """
        del stopped
        root = (await self._engine.information()).docker_root_dir
        if not await self._run_blocking(partial(os.path.isdir, root)):
            raise PeerError(f"the engine's data root {root} is not accessible to evictd")
        summaries = await self._engine.containers()
        names = naming.assign_names(summaries)
        candidates: list[ReclaimItem] = []
        for summary in summaries:
            name = names[summary.id]
            if summary.state != "running" or self._settings.kept.matches(
                f"{name.namespace}/{name.name}", name.name
            ):
                continue
            container = await self._engine.inspect(summary.id)
            if container is None or not _has_json_file_log(container):
                continue
            size = await self._run_blocking(partial(measure_log, root, container.log_path))
            if size is not None and size > self._settings.above_bytes:
                item = f"{name.namespace}/{name.name}"
                candidates.append(ReclaimItem(name=item, key=container.log_path, listed_bytes=size))
        return sorted(candidates, key=lambda item: -item.listed_bytes)

    async def reclaim(self, item: ReclaimItem) -> Sequence[ReclaimItem]:
        """Truncate the log to zero bytes."""
        root = (await self._engine.information()).docker_root_dir
        emptied = await self._run_blocking(partial(truncate_log, root, item.key))
        return (item,) if emptied else ()


def measure_log(root: str, log: str) -> int | None:
    """Return a log's disk usage in bytes, or None unless it is a regular file below `root`."""
    descriptor = _open_log(root, log)
    if descriptor is None:
        return None
    try:
        return os.fstat(descriptor).st_blocks * BLOCK_BYTES
    finally:
        os.close(descriptor)


def truncate_log(root: str, log: str) -> bool:
    """Truncate a log in place. Return False unless it is a regular file below `root`."""
    descriptor = _open_log(root, log)
    if descriptor is None:
        return False
    try:
        os.ftruncate(descriptor, 0)
    except OSError as error:
        raise _truncation_error(root, log, error) from error
    finally:
        os.close(descriptor)
    return True


def _truncation_error(root: str, log: str, error: OSError) -> HostError:
    remedy = {
        errno.EROFS: f"; mount it read-write, or add ReadWritePaths={root}/containers to the unit",
        errno.EACCES: f"; give evictd write access to {root}/containers",
    }.get(error.errno or 0, "")
    return HostError(f"cannot truncate {log}: {error.strerror}{remedy}")


def _has_json_file_log(container: ContainerDetails) -> bool:
    logging = container.host_config.log_config
    return logging is not None and logging.type == LOG_DRIVER and bool(container.log_path)


def _open_log(root: str, log: str) -> int | None:
    """Open a log one path component at a time, so that no symlink can lead outside `root`."""
    base, path = PurePosixPath(root), PurePosixPath(log)
    if not root.startswith("/") or base not in path.parents or ".." in path.parts:
        return None
    *directories, name = path.relative_to(base).parts
    directory_fds: list[int] = []
    try:
        directory_fds.append(os.open(root, DIRECTORY_FLAGS))
        for directory in directories:
            directory_fds.append(os.open(directory, DIRECTORY_FLAGS, dir_fd=directory_fds[-1]))
        descriptor = os.open(name, FILE_FLAGS, dir_fd=directory_fds[-1])
    except OSError as error:
        if error.errno in NOT_A_LOG:
            return None
        raise _truncation_error(root, log, error) from error
    finally:
        for directory_fd in directory_fds:
            os.close(directory_fd)
    status = os.fstat(descriptor)
    if stat.S_ISREG(status.st_mode) and status.st_nlink == 1:
        return descriptor
    with suppress(OSError):
        os.close(descriptor)
    return None
