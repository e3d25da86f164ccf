"""Say what frees each kind of item. Volumes and stopped workloads are only ever inspected."""

from enum import StrEnum
from shlex import quote

from msgspec import structs

from evictd.core.disk_items import ItemKind, ItemState
from evictd_schemas import DiskItem

TRUNCATABLE_LOGS = ("-json.log", "/ctr.log")
"""The endings of the text logs of Docker and Podman. Other formats break if they are truncated."""


class Engine(StrEnum):
    """The programs for which commands are suggested."""

    DOCKER = "docker"
    PODMAN = "podman"


def add_remedy(item: DiskItem, runtime: str = "", container: str = "") -> DiskItem:
    """Return the item with its remedy. `container` is its owner's name in the `runtime`."""
    engine = runtime if runtime in tuple(Engine) else ""
    remedy, command = _choose(item, engine, quote(container) if engine and container else "")
    return structs.replace(item, remedy=remedy, command=command)


def _choose(item: DiskItem, engine: str, container: str) -> tuple[str, str]:
    inspect = item.path and f"sudo du -xhd1 {quote(item.path)}"
    if item.kind in (ItemKind.LAYER, ItemKind.LOGS) and item.state != ItemState.RUNNING:
        return _choose_for_stopped(item, engine, container)
    if item.kind == ItemKind.LOGS:
        return _choose_for_logs(item, engine)
    remedies: dict[str, tuple[str, str]] = {
        ItemKind.LAYER: (
            "recreating the container deletes these files",
            container and f"{engine} diff {container}",
        ),
        ItemKind.DELETED_FILES: (
            "a restart frees them",
            container and f"{engine} restart {container}",
        ),
        ItemKind.IMAGES: (
            "enable reclaim.unusedImages for old releases, or prune untagged images",
            engine and f"{engine} image prune",
        ),
        ItemKind.BUILD_CACHE: (
            "reclaim.buildCache prunes it under pressure",
            engine and f"{engine} builder prune --all",
        ),
        ItemKind.SMALL_ITEMS: ("these are too small to list", ""),
        ItemKind.REST: ("the host's own files, and what is not measured", inspect),
    }
    if item.state == ItemState.UNUSED:
        return "no container uses it; check whether its data is still needed", inspect
    return remedies.get(item.kind, ("check what it holds; evictd deletes none of it", inspect))


def _choose_for_logs(item: DiskItem, engine: str) -> tuple[str, str]:
    if not (engine and item.path.endswith(TRUNCATABLE_LOGS)):
        return "limit the size of its logs", ""
    setting = " or reclaim.truncateLogs" if engine == Engine.DOCKER else ""
    return (
        f"set the logging option max-size{setting}; truncating loses the lines",
        f"sudo truncate -s 0 {quote(item.path)}",
    )


def _choose_for_stopped(item: DiskItem, engine: str, container: str) -> tuple[str, str]:
    if item.state == ItemState.EXITED and item.name.startswith("_/"):  # in no project
        return (
            "enable reclaim.deadContainers, or remove it if it is no longer needed",
            container and f"{engine} rm {container}",
        )
    if item.kind == ItemKind.LAYER:
        return "check what it wrote", container and f"{engine} diff {container}"
    if item.path.endswith(TRUNCATABLE_LOGS):
        return (
            (
                "emptying the file frees the space if its lines are not needed, and the logging "
                "option max-size limits it; check them first"
            ),
            f"sudo tail {quote(item.path)}",
        )
    return (
        "recreating the container frees the space, and max-size limits it; check its lines first",
        container and f"{engine} logs --tail 10 {container}",
    )
