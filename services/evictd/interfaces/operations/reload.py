"""Ask a node's workers to reload the configuration, and combine their answers."""

from uuid import uuid4

import anyio
from msgspec import Struct

from evictd.client import Cache
from evictd.core.errors import InputError, PeerError
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.core.protocol.workers import is_custom
from evictd.interfaces.operations.reply_watcher import ChangeWatcher, TimedOutError
from evictd.interfaces.views.health.node_health import find_offline_roles
from evictd.interfaces.views.text.formatting import format_list
from evictd_schemas import ConfigurationStatus, ReloadRequest, topics

RECHECK_SECONDS = 1.0


class ReloadResult(Struct, frozen=True, kw_only=True, rename="camel"):
    """What a reload applied. `offline` workers read the file when they start."""

    node: str
    file: str
    workers: tuple[str, ...]
    changes: tuple[str, ...]
    needs_restart: tuple[str, ...]
    offline: tuple[str, ...]


async def reload_node(cache: Cache, node: str, file_version: str, seconds: float) -> ReloadResult:
    """Reload every connected worker of a node.

    Raises `InputError` if one rejects the file, and `PeerError` if one cannot or does not answer.
    """
    workers = _list_statuses(cache, node)
    if not workers:
        raise PeerError(f"no worker of node {node} is connected to the broker; start evictd")
    if outdated := [worker for worker, status in workers.items() if status is None]:
        raise PeerError(f"{format_list(outdated)}: this version cannot reload; restart evictd")
    request = ReloadRequest(uid=str(uuid4()), file_version=file_version)
    answers: dict[str, ConfigurationStatus] = {}
    watcher = ChangeWatcher(cache, topics.WORKER)
    try:
        cache.publish(topics.RELOAD, request, node)
        with anyio.move_on_after(seconds):
            while workers.keys() - answers.keys():
                await watcher.next_change(RECHECK_SECONDS)
                answers |= {
                    worker: status
                    for worker, status in _list_statuses(cache, node).items()
                    if status is not None and status.reload_uid == request.uid
                }
    finally:
        await watcher.close()
    _raise_for_failures(answers, sorted(workers.keys() - answers.keys()))
    statuses = answers.values()
    return ReloadResult(
        node=node,
        file=", ".join(sorted({status.file for status in statuses})),
        workers=tuple(answers),
        changes=tuple(dict.fromkeys(text for status in statuses for text in status.changes)),
        needs_restart=tuple(sorted({*status.needs_restart for status in statuses})),
        offline=tuple(role.value for role in find_offline_roles(cache, node)),
    )


def _list_statuses(cache: Cache, node: str) -> dict[str, ConfigurationStatus | None]:
    """Return the configuration of each connected worker, except the custom ones that have none."""
    statuses = (entry.message for entry in cache.objects(topics.WORKER, node))
    return {
        item.worker: item.configuration
        for item in statuses
        if item.status in ONLINE_STATUSES and (item.configuration or not is_custom(item))
    }


def _raise_for_failures(answers: dict[str, ConfigurationStatus], silent: list[str]) -> None:
    applied = [worker for worker, status in answers.items() if not status.error]
    outcome = (
        f"the new configuration is in effect only in: {format_list(applied)}"
        if applied
        else "the running configuration is unchanged"
    )
    if errors := dict.fromkeys(status.error for status in answers.values() if status.error):
        raise InputError("\n".join((*errors, outcome)))
    if silent:
        raise TimedOutError(
            f"no answer from worker {format_list(silent)}; check `evictd status`, and that this "
            "broker login may publish to the topic `reload`"
        )
