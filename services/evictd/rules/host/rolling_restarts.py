"""Restart one replica of a service at a time, so that the others keep answering."""

from collections.abc import Mapping, Sequence

from evictd.core import structs
from evictd.core.workloads.identity import service_key
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.restore.dependencies import READY_SECONDS, is_ready
from evictd.rules.host.state import EvictorState
from evictd.rules.host.state.victims import ServiceRestart
from evictd_schemas import Pod

REPLACEMENT_SECONDS = 60.0
"""How long to wait for a replacement to appear. It may back off, or start on another node."""
URGENT_SECONDS = 5.0
"""A replica that would reach its memory limit within this time does not wait for another.

A restart becomes due at twice this time, so one replica can start again before the others must
stop.
"""

Services = Mapping[str, Sequence[Pod]]
"""The running replicas by `service_key`."""


def update_service_restarts(
    context: PassContext, state: EvictorState, services: Services
) -> EvictorState:
    """Note the services in which a replica is being evicted, and forget the old restarts."""
    now_seconds = context.now.boot_seconds
    evicting = _list_evicting(state)

    restarts = {}
    for key, restart in state.service_restarts.items():
        if now_seconds - restart.boot_seconds >= READY_SECONDS:
            continue
        is_running = not restart.uids.isdisjoint(evicting)
        restarts[key] = (
            structs.replace(restart, boot_seconds=now_seconds) if is_running else restart
        )

    for key, replicas in services.items():
        uids = frozenset(pod.uid for pod in replicas)
        if not uids.isdisjoint(evicting):
            restarts[key] = ServiceRestart(uids=uids, boot_seconds=now_seconds)
    return structs.replace(state, service_restarts=restarts)


def must_wait(context: PassContext, state: EvictorState, services: Services, pod: Pod) -> bool:
    """Whether another replica is being evicted, or its replacement is not ready yet."""
    key = service_key(pod)
    if (restart := state.service_restarts.get(key)) is None:
        return False
    replicas = {item.uid: item for item in services[key]}
    if pod.uid not in restart.uids and len(replicas) == 1:
        return False  # This pod is the replacement of the service's only replica.

    # Wait for the eviction to end, for the replacement to appear, and for that to become ready.
    others = restart.uids - {pod.uid}
    if not others.isdisjoint(_list_evicting(state)):
        return True

    ended_count = len(others - replicas.keys())
    new = [item for uid, item in replicas.items() if uid not in restart.uids]
    waited_seconds = context.now.boot_seconds - restart.boot_seconds
    if len(new) < ended_count and waited_seconds < REPLACEMENT_SECONDS:
        return True

    time = context.update.observation.time
    return bool(ended_count) and not all(is_ready(item, time) for item in new if item is not pod)


def _list_evicting(state: EvictorState) -> set[str]:
    """Return the UIDs of the instances that any requester is evicting."""
    requests = state.evictions.requests
    requested = {item.pod.uid for item in requests if not (item.withdrawn or item.dry_run)}
    return requested | set(state.evictions.target_uids.values())
