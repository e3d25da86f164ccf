"""Suggest how to free each kind of item in the disk inventory.

A remedy is a sentence of advice with a shell command. For data that evictd's own cleanup would
keep, the command only inspects it. `engine` and `container` are empty where they are unknown, and
so is a command that needs them. `kept` says why the cleanup keeps a container or its log, with an
empty reason if it does not.
"""

from collections.abc import Sequence
from enum import StrEnum

from evictd.core import structs
from evictd.core.signals.names import IMAGEFS_AVAILABLE
from evictd.core.signals.quantities import format_rounded
from evictd.core.text.formatting import abbreviate, quote_for_shell
from evictd.core.text.log_advice import ROTATION_ADVICE, TRUNCATION_EFFECTS
from evictd.runtimes.storage import CleanupPolicy, DeliberateImage, EngineStorage, Retention
from evictd_schemas import DiskItem
from evictd_schemas.values.observation import ItemKind, ItemState
from evictd_schemas.values.orders import (
    BUILD_CACHE,
    DANGLING_IMAGES,
    DEAD_CONTAINERS,
    TRUNCATE_LOGS,
    UNUSED_IMAGES,
)

TEXT_LOGS = ("-json.log", "/ctr.log")
"""The endings of the text logs of Docker and Podman."""
LISTED_IMAGES_MAX = 10
NOT_INSPECTED = "the container has not been inspected"
UNKNOWN = Retention(container=NOT_INSPECTED, log=NOT_INSPECTED)


class Engine(StrEnum):
    """The programs for which commands are suggested."""

    DOCKER = "docker"
    PODMAN = "podman"


type _Remedy = tuple[str, str]
"""The advice for the operator, and a shell command that goes with it."""


def add_remedy(
    item: DiskItem, runtime: str = "", container: str = "", storage: EngineStorage | None = None
) -> DiskItem:
    """Return the item with its remedy. `container` is its owner's name in the `runtime`."""
    engine = runtime if runtime in tuple(Engine) else ""
    policy = CleanupPolicy() if storage is None else storage.cleanup
    kept = policy.retention.get(container, UNKNOWN)
    container = quote_for_shell(container) if engine and container else ""

    if item.kind in (ItemKind.LAYER, ItemKind.LOGS) and item.state == ItemState.EXITED:
        remedy, command = _choose_for_exited(item, engine, container, policy, kept)
    elif item.kind == ItemKind.LOGS:
        remedy, command = _choose_for_logs(item, engine, container, policy, kept)
    else:
        remedy, command = _choose(item, engine, container, policy)
    return structs.replace(item, remedy=remedy, command=command)


def _choose(item: DiskItem, engine: str, container: str, policy: CleanupPolicy) -> _Remedy:
    inspect = f"sudo du -xhd1 {quote_for_shell(item.path)}" if item.path else ""
    remedies: dict[str, _Remedy] = {
        ItemKind.LAYER: (
            "recreating the container deletes these files"
            if item.state == ItemState.RUNNING
            else "check what it wrote",
            _inspect_container(item, engine, container),
        ),
        ItemKind.DELETED_FILES: (
            "a restart frees them",
            _format_container_command(engine, "restart", container),
        ),
        ItemKind.IMAGES: _choose_for_images(engine, policy),
        ItemKind.BUILD_CACHE: _choose_for_build_cache(engine, policy),
        ItemKind.SMALL_ITEMS: ("these are too small to list", ""),
        ItemKind.REST: ("the host's own files, and what is not measured", inspect),
    }
    if item.state == ItemState.UNUSED:
        return "no container uses it; check whether its data is still needed", inspect
    return remedies.get(item.kind, ("check what it holds; evictd deletes none of it", inspect))


def _choose_for_images(engine: str, policy: CleanupPolicy) -> _Remedy:
    remedy = "enable reclaim.unusedImages for old releases"
    if UNUSED_IMAGES in policy.enabled:
        remedy = "reclaim.unusedImages is enabled, and its events say what it keeps and why"
    if policy.deliberate_images:
        remedy = f"{_list_deliberate(policy.deliberate_images)}; {remedy}"

    if policy.held_images:
        held = (
            f"exited containers hold {policy.held_images} of them, which no image cleanup removes; "
            "remove the containers that you need for neither a rollback nor a restore"
        )
        return f"{held}; {remedy}", _format_command(engine, "ps --all --filter status=exited")

    would_lose_images = policy.has_kept_images or policy.deliberate_images != ()
    may_prune = DANGLING_IMAGES in policy.enabled and not would_lose_images
    if may_prune and UNUSED_IMAGES not in policy.enabled:
        remedy += ", or prune untagged images while no pull or build runs"
        return remedy, _format_command(engine, "image prune")
    return f"{remedy}; check which are needed", _format_command(engine, "image ls")


def _list_deliberate(images: Sequence[DeliberateImage]) -> str:
    names = [
        f"{image.id} ({image.origin}, {format_rounded(IMAGEFS_AVAILABLE, image.size)})"
        for image in images
    ]
    listed = abbreviate(names, LISTED_IMAGES_MAX)
    return f"cleanup keeps untagged images that were made on purpose: {listed}"


def _choose_for_build_cache(engine: str, policy: CleanupPolicy) -> _Remedy:
    if BUILD_CACHE not in policy.enabled:
        return "kept because reclaim.buildCache is disabled", _format_command(engine, "system df")
    prune = _format_command(engine, "builder prune --all")
    return "reclaim.buildCache prunes it under pressure", prune


def _choose_for_logs(
    item: DiskItem, engine: str, container: str, policy: CleanupPolicy, kept: Retention
) -> _Remedy:
    inspect = _inspect_container(item, engine, container)
    rotate = f"to rotate it, {ROTATION_ADVICE}"
    if not engine:
        return "limit the size of its logs", ""
    if engine == Engine.PODMAN:
        return (
            "recreate the container with `--log-opt max-size=10m`; check its lines first",
            inspect,
        )
    if kept.log:
        return f"kept because {kept.log}; check its lines", inspect
    if kept.has_log_rotation:
        return "kept because it rotates; lower max-size or max-file, and check its lines", inspect
    if item.state != ItemState.RUNNING or not item.path.endswith(TEXT_LOGS):
        return f"{rotate}, which frees the space; check its lines first", inspect

    emergency = "enable reclaim.truncateLogs or truncate it"
    if TRUNCATE_LOGS in policy.enabled:
        emergency = "reclaim.truncateLogs truncates it"
    return (
        f"{rotate}; if space runs out, {emergency}, which {TRUNCATION_EFFECTS}; to truncate it",
        f"sudo truncate -s 0 {quote_for_shell(item.path)}",
    )


def _choose_for_exited(
    item: DiskItem, engine: str, container: str, policy: CleanupPolicy, kept: Retention
) -> _Remedy:
    inspect = _inspect_container(item, engine, container)
    if kept.container:
        return f"kept because {kept.container}; check what it wrote", inspect
    if kept.log:  # Removing the container would delete that log.
        return f"{kept.log}; check what it wrote", inspect

    remedy = "enable reclaim.deadContainers, or"
    if DEAD_CONTAINERS in policy.enabled:
        remedy = "reclaim.deadContainers waits for pressure and its exitedFor;"
    remove = _format_container_command(engine, "rm", container)
    return f"{remedy} remove it if it is no longer needed", remove


def _format_command(engine: str, arguments: str) -> str:
    return f"{engine} {arguments}" if engine else ""


def _format_container_command(engine: str, arguments: str, container: str) -> str:
    return f"{engine} {arguments} {container}" if container else ""


def _inspect_container(item: DiskItem, engine: str, container: str) -> str:
    """Return a command that shows what a layer or a log holds."""
    if item.kind == ItemKind.LAYER:
        return _format_container_command(engine, "diff", container)
    if item.path.endswith(TEXT_LOGS):
        return f"sudo tail {quote_for_shell(item.path)}"
    return _format_container_command(engine, "logs --tail 10", container)
