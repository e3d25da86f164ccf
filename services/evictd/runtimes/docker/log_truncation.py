"""The `truncateLogs` reclaim step.

Only logs of the `json-file` driver are truncated. It writes with O_APPEND, so the engine continues
at the start of the file. Their names follow from the container IDs, so that no container has to be
inspected.
"""

import errno
import os
import stat
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path, PurePosixPath

from evictd.core.errors import HostError
from evictd.core.formatting import qualified_name
from evictd.core.keep_entries import keeps_container
from evictd.core.reclaim_descriptions import LOGS_SECTION, list_names
from evictd.infra.concurrency import RunBlocking
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.container_to_pod import identify_listed
from evictd.runtimes.docker.reclaim_step import ReclaimItem, ReclaimStep
from evictd.runtimes.settings import LongLogs
from evictd_schemas import Kept, Pod

MOUNTED_DATA_ROOT = "/engine"
"""Where evictd's container has the engine's `containers` directory, wherever the host has it."""
PODMAN_LOGS = "Podman's logs cannot be truncated; limit them with `--log-opt max-size=10m`"
IMAGE_VARIABLE = "EVICTD_CONFIG_COPY"
"""Set only by evictd's container image."""
SINGLE_CONTAINER_VARIABLE = "EVICTD_SINGLE_CONTAINER"
"""Set by deploy/compose.single.yml, the only deployment that reads `DOCKER_CONTAINERS`."""
RUNNING_STATES = frozenset({"running", "restarting"})
NOTABLE_BYTES = 10 << 20
"""Smaller logs are not reported as kept, because truncating them would not help."""
BLOCK_BYTES = 512
"""The unit of `st_blocks`."""
DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
FILE_FLAGS = os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
NOT_A_LOG = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EISDIR, errno.ENXIO})
"""Errors from opening a path that is missing, a symbolic link or not a regular file."""


class TruncateLogsStep(ReclaimStep):
    """Truncates oversized logs of running containers in place. Rotated files are kept."""

    def __init__(self, engine: Engine, settings: LongLogs, run_blocking: RunBlocking) -> None:
        self._engine = engine
        self._settings = settings
        self._run_blocking = run_blocking
        self._root = ""
        self._logs: Sequence[ReclaimItem] = ()
        """All logs at the last listing, which found them below `_root`."""
        self._kept_names: Collection[str] = ()
        """The workloads that `keep` covered at the last listing."""

    async def list_candidates(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List oversized logs, largest first.

        Raises `HostError` if logs cannot be truncated, even if none is oversized yet.
        """
        del stopped
        information = await self._engine.information()
        if information.is_podman:
            raise HostError(PODMAN_LOGS)
        pods, patterns = await _identify_running(self._engine), self._settings.kept.patterns
        names = {container_id: qualified_name(pod) for container_id, pod in pods.items()}
        self._kept_names = {
            qualified_name(pod)
            for pod in pods.values()
            if any(keeps_container(pattern, pod) for pattern in patterns)
        }
        self._root = await self._run_blocking(
            partial(find_writable_root, information.docker_root_dir, names)
        )
        self._logs = await self._run_blocking(partial(_measure_logs, self._root, names))
        return [log for log in self._logs if self._find_key_that_keeps(log) is None]

    async def reclaim(self, item: ReclaimItem) -> Sequence[ReclaimItem]:
        """Truncate the log to zero bytes."""
        emptied = await self._run_blocking(partial(truncate_log, self._root, item.key))
        return (item,) if emptied else ()

    async def list_kept(self, stopped: Collection[str] | None) -> Sequence[Kept]:
        """Summarize the logs that the last listing spared."""
        del stopped
        small, listed = (
            [log for log in self._logs if self._find_key_that_keeps(log) == key]
            for key in ("above", "keep")
        )
        return (
            *_summarize(small, "BelowSize", "lower", "above"),
            *_summarize(listed, "KeepPattern", "listed in", "keep"),
        )

    def _find_key_that_keeps(self, log: ReclaimItem) -> str | None:
        if log.name in self._kept_names:
            return "keep"
        return None if log.listed_bytes > self._settings.above_bytes else "above"


async def list_untruncated(
    engine: Engine, host_root: Path, run_blocking: RunBlocking
) -> Sequence[Kept]:
    """Summarize the logs that enabling the step would shrink, as seen below `host_root`."""
    root = str(host_root / (await engine.information()).docker_root_dir.lstrip("/"))
    logs = await run_blocking(partial(_measure_logs, root, await name_running(engine)))
    return _summarize(logs, "Disabled", "set", "enabled")


def find_writable_root(data_root: str, container_ids: Collection[str], view: str = "") -> str:
    """Return the path at which the engine's `containers` directory is writable, without that name.

    A directory that has none of the containers belongs to another engine, or was created by a
    mount of the wrong path. `view` is another process's root directory.
    Raises `HostError`, with the remedy.
    """
    for root in (data_root, MOUNTED_DATA_ROOT):
        directory = f"{view}{root}/containers"
        found = (os.path.isdir(f"{directory}/{name}") for name in container_ids)  # noqa: PTH112
        if os.access(directory, os.W_OK) and (not container_ids or any(found)):
            return root
    raise HostError(f"{describe_log_obstacle(data_root)}; {advise_log_access(data_root)}")


async def name_running(engine: Engine) -> dict[str, str]:
    """Map the ID of each running container to its workload's name."""
    pods = await _identify_running(engine)
    return {container_id: qualified_name(pod) for container_id, pod in pods.items()}


async def _identify_running(engine: Engine) -> dict[str, Pod]:
    """Map the ID of each running container to its names, without inspecting it."""
    summaries = await engine.containers()
    pods = identify_listed(summaries)
    return {item.id: pods[item.id] for item in summaries if item.state in RUNNING_STATES}


def _measure_logs(root: str, names: Mapping[str, str]) -> list[ReclaimItem]:
    """List the containers' `json-file` logs with their disk usage, largest first."""
    logs = []
    for container_id, name in names.items():
        path = f"{root}/containers/{container_id}/{container_id}-json.log"
        with suppress(OSError):  # another log driver, or the container has been removed
            size = os.lstat(path).st_blocks * BLOCK_BYTES
            logs.append(ReclaimItem(name=name, key=path, listed_bytes=size))
    return sorted(logs, key=lambda log: -log.listed_bytes)


def _summarize(logs: Sequence[ReclaimItem], reason: str, verb: str, key: str) -> Sequence[Kept]:
    notable = [log for log in logs if log.listed_bytes >= NOTABLE_BYTES]
    if not notable:
        return ()
    names, setting = [log.name for log in notable], f"{LOGS_SECTION}.{key}"
    noun = "log" if len(names) == 1 else "logs"
    kept = Kept(
        reason=reason,
        count=len(names),
        listed_bytes=sum(log.listed_bytes for log in notable),
        message=f"the {noun} of {list_names(names, len(names))} ({verb} {setting})",
        setting=setting,
    )
    return (kept,)


def describe_log_obstacle(data_root: str) -> str:
    """Say why the engine's logs cannot be truncated in this kind of deployment."""
    if IMAGE_VARIABLE in os.environ:
        return f"evictd's container has no writable mount of {data_root}/containers"
    return f"cannot write to {data_root}/containers"


def advise_log_access(data_root: str) -> str:
    """Say how to make the engine's logs writable in this kind of deployment."""
    directory = f"{data_root}/containers"
    addition = f"add `- {directory}:{MOUNTED_DATA_ROOT}/containers` to the volumes of evictd's"
    if os.environ.get(SINGLE_CONTAINER_VARIABLE) == "true":
        return (
            f"set `DOCKER_CONTAINERS={directory}` in .env, or, if no volume uses that variable, "
            f"{addition} service; then recreate the container"
        )
    if IMAGE_VARIABLE in os.environ:
        return (
            f"{addition} service (`responder` in docker-compose.yml), replacing any line with that "
            "target"
        )
    return f"give evictd write access to it; under systemd, add `ReadWritePaths={directory}`"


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
    advice = "make that mount writable" if root == MOUNTED_DATA_ROOT else advise_log_access(root)
    remedy = f"; {advice}" if error.errno in (errno.EROFS, errno.EACCES) else ""
    return HostError(f"cannot truncate {log}: {error.strerror}{remedy}")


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
