"""Remember which running proxies may still use the former address of a workload.

A proxy is suspected from an address change until it restarts, its `reloadCommand` succeeds, or all
of those workloads are back at the addresses that it knows. evictd cannot see a reload by hand.

A proxy resolves the names of its upstreams, the workloads behind it, only when it starts or
reloads.
"""

import shlex
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime

from msgspec import Struct

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.workload_rules.roles import find_reload_command
from evictd.core.workloads.identity import index_by_name
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import pod_reference
from evictd_schemas import Pod, PodReference
from evictd_schemas.outages import StaleProxy

PROXIES_MAX = 50
UPSTREAMS_MAX = 20
ERROR_LENGTH_MAX = 500


class Suspect(Struct, frozen=True, kw_only=True, rename="camel"):
    """A proxy that may have old addresses. This is stored in a file.

    `known` has those addresses, by workload and network. `is_reloaded` means that evictd runs the
    proxy's `reloadCommand`, so the proxy is reported as stale only if that fails.
    """

    proxy: StaleProxy
    known: dict[str, dict[str, str]] = {}
    is_reloaded: bool = False


type Suspects = dict[str, Suspect]
"""By the proxy's UID."""


def suspect(
    suspects: Suspects,
    proxy: Pod,
    known: Mapping[str, dict[str, str]],
    time: datetime,
    *,
    is_reloaded: bool,
) -> Suspects:
    """Add former addresses to a proxy's entry.

    An address that is already recorded stays, because a proxy that has missed two changes still has
    the first address.
    """
    item = suspects.get(proxy.uid) or Suspect(
        proxy=StaleProxy(pod=pod_reference(proxy), since=time, command=_format_command(proxy))
    )
    merged = item.known | {name: new | item.known.get(name, {}) for name, new in known.items()}
    item = structs.replace(item, known=keep_newest(merged, UPSTREAMS_MAX), is_reloaded=is_reloaded)
    return keep_newest(suspects | {proxy.uid: item}, PROXIES_MAX)


def record_failure(suspects: Suspects, proxy: Pod, problem: str, time: datetime) -> Suspects:
    """Record that a proxy's `reloadCommand` has failed."""
    suspects = suspect(suspects, proxy, {}, time, is_reloaded=True)
    failed = structs.replace(suspects[proxy.uid].proxy, reload_error=problem[:ERROR_LENGTH_MAX])
    return suspects | {proxy.uid: structs.replace(suspects[proxy.uid], proxy=failed)}


def clear(suspects: Suspects, pod: PodReference) -> Suspects:
    """Drop a proxy that has been reloaded, or that an operator has forgotten."""
    return {
        key: item
        for key, item in suspects.items()
        if key != pod.uid and qualified_name(item.proxy.pod) != qualified_name(pod)
    }


def drop_resolved(suspects: Suspects, pods: Sequence[Pod]) -> Suspects:
    """Drop the proxies that have exited, and the upstreams that are back at their known address.

    `pods` must list all running workloads.
    """
    uids = {pod.uid for pod in pods}
    by_name = index_by_name(pods)
    kept = {}

    for uid, item in suspects.items():
        known = {
            name: addresses
            for name, addresses in item.known.items()
            if not any(addresses.items() <= pod.addresses.items() for pod in by_name.get(name, ()))
        }
        # An entry that never had addresses records a failed reload, and stays while the proxy runs.
        if uid in uids and (known or not item.known):
            kept[uid] = structs.replace(item, known=known)
    return kept


def list_stale(suspects: Iterable[Suspect]) -> tuple[StaleProxy, ...]:
    return tuple(
        structs.replace(item.proxy, upstreams=tuple(sorted(item.known)))
        for item in suspects
        if item.proxy.reload_error or not item.is_reloaded
    )


def _format_command(proxy: Pod) -> str:
    engine = "podman" if proxy.runtime == "podman" else "docker"
    container = proxy.runtime_name or proxy.runtime_id or qualified_name(proxy)
    if command := find_reload_command(proxy):
        return shlex.join((engine, "exec", container, *command))
    return shlex.join((engine, "restart", container))
