"""Choose the replicas of a requested restart, and wait until each is ready again.

Replicas restart one at a time. The node performs both the stop and the start of each, so no replica
stays stopped if the command is killed. An *instance* is one run of a workload, with its own UID.
"""

from dataclasses import dataclass
from datetime import UTC, datetime

import anyio

from evictd.client import Cache
from evictd.core.errors import HostError, InputError, NotFoundError
from evictd.core.text.restore_outlook import suggest_restore
from evictd.core.workloads.identity import list_exact_names
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.interfaces.operations.name_lookup import (
    find_workload,
    list_services,
    pod_names,
    resolve_name,
)
from evictd.interfaces.views.health.node_health import explain_unreachable
from evictd.interfaces.views.operator_actions.actions import explain_missing_restart_support
from evictd.interfaces.views.predictions.eviction_plan import list_node_workloads
from evictd.interfaces.views.resources.workloads import find_evicting_uids
from evictd.interfaces.views.text.formatting import format_duration
from evictd.rules.eviction_requests.request_sync import natural_sort_key
from evictd_schemas import Pod, PodReference, topics

PAUSE_SECONDS = 15.0
"""The default time between replicas. nginx avoids a server for 10 s after a failed request."""
UNCHECKED_PAUSE_SECONDS = 30.0
"""The same without a health check, where it must also cover the program's startup."""
UNKNOWN_SECONDS_MAX = 60.0
"""How long to wait for a complete list of workloads. One is incomplete while a container exits."""
POLL_SECONDS = 0.2


def find_replicas(cache: Cache, text: str, uid: str | None) -> tuple[str, list[Pod]]:
    """Return the node and the instances that a workload's or service's name means, in order.

    Replicas that are being evicted or are not ready come first, so that a working replica is not
    stopped while the others are still unavailable.
    Raises `NotFoundError`.
    """
    running: list[tuple[str, Pod | PodReference]] = [
        (entry.parsed_topic.node, pod)
        for entry in cache.objects(topics.OBSERVATION)
        for pod in _list_running(cache, entry.parsed_topic.node)
    ]
    services = list(list_services(cache))
    if not any(text in tuple(pod_names(service)) for service in services):
        text = resolve_name(cache, text)
    node, found = find_workload(cache, text, [*running, *services])
    name, evicting = qualified_name(found), find_evicting_uids(cache, node)
    replicas = [
        pod
        for pod in _list_running(cache, node)
        if uid in (None, pod.uid)
        # A service has no UID, and stands for all of its replicas.
        and (pod.uid == found.uid if found.uid else name in list_exact_names(pod))
    ]
    if not replicas:
        raise NotFoundError(f"{name} has no running instance{f' with UID {uid}' if uid else ''}")
    replicas.sort(key=lambda pod: (pod.uid not in evicting, pod.ready, natural_sort_key(pod.name)))
    return node, replicas


async def wait_for_complete_list(cache: Cache, node: str) -> None:
    """Raise `HostError` if the node's observations keep omitting workloads, such as a replica."""
    with anyio.move_on_after(UNKNOWN_SECONDS_MAX):
        while problem := list_node_workloads(cache, node).problem:  # noqa: ASYNC110 - polls a local cache
            await anyio.sleep(POLL_SECONDS)
        return
    raise HostError(f"cannot restart anything on {node}: {problem}; run `evictd doctor`")


def check_restart_support(cache: Cache, node: str) -> None:
    """Raise `InputError` unless the node has workers that can start a workload."""
    if problem := explain_missing_restart_support(cache, node):
        raise InputError(problem)


def choose_pause(pod: Pod, seconds: float | None) -> float:
    """Return how long a restarted replica must stay ready before the next one is stopped."""
    if seconds is not None:
        return seconds
    return PAUSE_SECONDS if pod.has_health_check else UNCHECKED_PAUSE_SECONDS


@dataclass
class Replacement:
    """Follows the instance that succeeds `old`. Raises `HostError` once that has failed."""

    cache: Cache
    node: str
    old: Pod
    _uid: str | None = None

    def is_old_running(self) -> bool:
        """Return whether the old instance still runs, or True if that is unknown.

        That guess is safe, because the node refuses a request for an instance that has ended.
        """
        uids = (pod.uid for pod in _list_running(self.cache, self.node))
        return self.old.uid in uids or bool(self._explain_unknown())

    async def wait_until_ready(self, seconds: float) -> None:
        with anyio.move_on_after(seconds):
            while not self._is_ready():  # noqa: ASYNC110 - polls a local cache
                await anyio.sleep(POLL_SECONDS)
            return
        state = "has not started" if self._uid is None else "is not ready"
        raise self._build_error(f"{state} after {format_duration(seconds)}")

    async def check_stays_ready(self, seconds: float = 0.0) -> None:
        """Watch the instance for `seconds`, and raise `HostError` unless it stays ready."""
        end_seconds = anyio.current_time() + seconds
        with anyio.move_on_after(seconds + UNKNOWN_SECONDS_MAX):
            while (is_ready := self._is_ready()) is not False:
                if is_ready and anyio.current_time() >= end_seconds:
                    return
                await anyio.sleep(POLL_SECONDS)
            raise self._build_error("is no longer ready")
        raise self._build_error("is in an unknown state")

    def _is_ready(self) -> bool | None:
        """Return None while the node is silent or its list of workloads is incomplete."""
        if self._explain_unknown():
            return None
        old, running = self.old, _list_running(self.cache, self.node)
        new = next((pod for pod in running if _is_successor(pod, old)), None)
        if self._uid is not None and (new is None or new.uid != self._uid):
            raise self._build_error("has exited again; see its log")
        if new is not None:
            self._uid = new.uid
            return new.ready
        for entry in self.cache.objects(topics.STOPPED, self.node):
            if entry.message.uid == old.uid and not entry.message.restart_pending:
                why, remedy = entry.message.start_error, suggest_restore(qualified_name(old))
                raise self._build_error(
                    f"did not start again: {why or 'a stop was requested'}; {remedy}"
                )
        return False

    def _explain_unknown(self) -> str:
        unreachable = explain_unreachable(self.cache, self.node, datetime.now(UTC))
        return unreachable or list_node_workloads(self.cache, self.node).problem or ""

    def _build_error(self, text: str) -> HostError:
        why = self._explain_unknown()
        return HostError(f"{qualified_name(self.old)} {text}{f' ({why})' if why else ''}")


def _is_successor(pod: Pod, old: Pod) -> bool:
    """Return whether `pod` is a later instance of `old`.

    Either the runtime's ID or the name may match: scaling renames a workload but keeps its
    container, and recreating it changes the container but keeps the name.
    """
    has_same_id = bool(old.runtime_id) and pod.runtime_id == old.runtime_id
    return pod.uid != old.uid and (has_same_id or qualified_name(pod) == qualified_name(old))


def _list_running(cache: Cache, node: str) -> list[Pod]:
    return list(filter(is_active, list_node_workloads(cache, node).pods))
