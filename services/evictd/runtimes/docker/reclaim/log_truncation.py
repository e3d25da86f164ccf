"""The `truncateLogs` reclaim step.

Only `json-file` logs without a `max-size` are truncated. The engine opens them with O_APPEND, so it
continues at the start of the file. After a rotation it omits that flag, and a truncation would
leave NUL bytes that hide all later lines from `docker logs`.
"""

import errno
import os
import stat
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path, PurePosixPath

from evictd.core.errors import HostError, PeerError
from evictd.core.text.diagnosis import Diagnosis
from evictd.core.text.formatting import abbreviate
from evictd.core.text.reclaim_descriptions import LOGS_SECTION, MAX_SIZE_OPTION
from evictd.core.workloads.names import qualified_name
from evictd.runtimes.docker.client import Engine
from evictd.runtimes.docker.container_to_pod import identify_listed
from evictd.runtimes.docker.reclaim.step import ReclaimItem, ReclaimStep
from evictd.runtimes.engine_mount import SINGLE_CONTAINER_VARIABLE
from evictd.runtimes.settings import LongLogs
from evictd.system.concurrency import RunBlocking
from evictd_schemas import Kept, Pod
from evictd_schemas.values.orders import KeepReason

MOUNTED_DATA_ROOT = "/engine"
"""Where evictd's container has the engine's `containers` directory, wherever the host has it."""
PODMAN_LOGS = Diagnosis(
    "Podman's logs cannot be truncated", "limit them with `--log-opt max-size=10m`"
)
IMAGE_VARIABLE = "EVICTD_CONFIG_COPY"
"""Set only by evictd's container image."""
RUNNING_STATES = frozenset({"running", "restarting"})
NOTABLE_BYTES = 10 << 20
"""Smaller logs are not reported as kept, because truncating them would not help."""
BLOCK_BYTES = 512
"""The unit of `st_blocks`."""
DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
FILE_FLAGS = os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
NOT_A_LOG = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EISDIR, errno.ENXIO})
"""Errors from opening a path that is missing, a symbolic link or not a regular file."""
EXPLANATIONS = {
    KeepReason.DISABLED: ("rotate, or in an emergency set {}", f"{LOGS_SECTION}.enabled"),
    KeepReason.BELOW_SIZE: ("rotate, or in an emergency lower {}", f"{LOGS_SECTION}.above"),
    KeepReason.KEEP_PATTERN: ("listed in {}", f"{LOGS_SECTION}.keep"),
    KeepReason.ROTATED: ("rotated by the engine; lower {}", MAX_SIZE_OPTION),
    KeepReason.NOT_INSPECTED: ("the engine did not report {}", MAX_SIZE_OPTION),
}
"""For each reason to keep a log, its description and the setting concerned."""


class TruncateLogsStep(ReclaimStep):
    """Truncates the oversized logs of running and `stopped` containers in place."""

    def __init__(self, engine: Engine, settings: LongLogs, run_blocking: RunBlocking) -> None:
        self._engine = engine
        self._settings = settings
        self._run_blocking = run_blocking
        self._root = ""
        self._reasons: Mapping[ReclaimItem, str | None] = {}
        """The large logs below `_root` at the last listing, each with any reason to keep it."""
        self._unrotated: set[str] = set()
        """The containers known to have no `max-size`. Their logging options cannot change."""

    async def list_candidates(self, stopped: Collection[str] | None) -> Sequence[ReclaimItem]:
        """List oversized logs, largest first.

        Raises `HostError` if logs cannot be truncated, even if none is oversized yet.
        """
        information = await self._engine.information()
        if information.is_podman:
            raise HostError(str(PODMAN_LOGS))
        pods = await identify_log_owners(self._engine, stopped)
        self._unrotated &= pods.keys()
        self._root = await self._run_blocking(
            partial(find_writable_root, information.docker_root_dir, pods)
        )
        least = min(NOTABLE_BYTES, self._settings.above_bytes)
        logs = await self._run_blocking(partial(_measure_logs, self._root, pods, least))
        self._reasons = {log: await self._find_reason_to_keep(log, pods[log.key]) for log in logs}
        return [log for log, reason in self._reasons.items() if reason is None]

    async def reclaim(self, item: ReclaimItem) -> Sequence[ReclaimItem]:
        """Truncate the log to zero bytes."""
        path = _locate_log(self._root, item.key)
        return (item,) if await self._run_blocking(partial(truncate_log, self._root, path)) else ()

    async def list_kept(self, stopped: Collection[str] | None) -> Sequence[Kept]:
        """Summarize the logs that the last listing spared."""
        del stopped
        return tuple(_summarize(self._reasons))

    async def _find_reason_to_keep(self, log: ReclaimItem, pod: Pod) -> str | None:
        if self._settings.kept.covers(pod):
            return KeepReason.KEEP_PATTERN
        if log.key not in self._unrotated:
            if reason := await _check_rotation(self._engine, log.key):
                return reason
            self._unrotated.add(log.key)
        return None if log.listed_bytes > self._settings.above_bytes else KeepReason.BELOW_SIZE


async def list_untruncated(
    engine: Engine, host_root: Path, run_blocking: RunBlocking, stopped: Collection[str] | None
) -> Sequence[Kept]:
    """Summarize the large logs while the step is disabled, as seen below `host_root`."""
    root = str(host_root / (await engine.information()).docker_root_dir.lstrip("/"))
    pods = await identify_log_owners(engine, stopped)
    logs = await run_blocking(partial(_measure_logs, root, pods, NOTABLE_BYTES))
    reasons = {log: await _check_rotation(engine, log.key) or KeepReason.DISABLED for log in logs}
    return tuple(_summarize(reasons))


async def _check_rotation(engine: Engine, container_id: str) -> str | None:
    """Return the reason to keep a log, unless it is known to have no `max-size`."""
    with suppress(PeerError):
        if (container := await engine.inspect(container_id)) is not None:
            return KeepReason.ROTATED if container.host_config.has_log_rotation else None
    return KeepReason.NOT_INSPECTED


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


async def identify_log_owners(
    engine: Engine, stopped: Collection[str] | None = None
) -> dict[str, Pod]:
    """Map the IDs of the running and the `stopped` containers to their names."""
    summaries = await engine.containers()
    pods = identify_listed(summaries)
    return {
        item.id: pods[item.id]
        for item in summaries
        if item.state in RUNNING_STATES or item.id in (stopped or ())
    }


def _locate_log(root: str, container_id: str) -> str:
    return f"{root}/containers/{container_id}/{container_id}-json.log"


def _measure_logs(root: str, pods: Mapping[str, Pod], least_bytes: int) -> list[ReclaimItem]:
    """List the `json-file` logs of at least this size, largest first, keyed by container ID."""
    logs = []
    for container_id, pod in pods.items():
        with suppress(OSError):  # another log driver, or the container has been removed
            size = os.lstat(_locate_log(root, container_id)).st_blocks * BLOCK_BYTES
            if size >= least_bytes:
                name = qualified_name(pod)
                logs.append(ReclaimItem(name=name, key=container_id, listed_bytes=size))
    return sorted(logs, key=lambda log: -log.listed_bytes)


def _summarize(reasons: Mapping[ReclaimItem, str | None]) -> Iterator[Kept]:
    notable = [log for log in reasons if log.listed_bytes >= NOTABLE_BYTES]
    for reason, (description, setting) in EXPLANATIONS.items():
        if logs := [log for log in notable if reasons[log] == reason]:
            noun = "log" if len(logs) == 1 else "logs"
            names = abbreviate([log.name for log in logs])
            yield Kept(
                reason=reason,
                count=len(logs),
                listed_bytes=sum(log.listed_bytes for log in logs),
                message=f"the {noun} of {names} ({description.format(setting)})",
                setting=setting,
            )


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
