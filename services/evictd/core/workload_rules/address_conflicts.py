"""Find the stopped workloads whose requests a start would send to the wrong service.

Docker gives a starting container the lowest free address, which may be that of another stopped
container. A proxy that has resolved that container's name keeps forwarding to the address.

The stopped container is the address's *owner*, and an *upstream* is a workload that a proxy may
forward to. A *record* is the `Stopped` message about a workload that evictd has stopped.
"""

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import NamedTuple, Protocol

from evictd.core.workload_rules.addresses import address_sort_key, list_resolving_networks
from evictd.core.workload_rules.roles import is_known_to_keep_addresses
from evictd.core.workloads.identity import identify_stopped, service_key
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_one_off
from evictd_schemas import Pod, Stopped
from evictd_schemas.values.orders import WaitCode


class FormerAddresses(Protocol):
    """The addresses of a workload that no longer runs, and a time at which it still had them."""

    @property
    def addresses(self) -> Mapping[str, str]: ...

    @property
    def time(self) -> datetime: ...


class AddressConflict(NamedTuple):
    """The `proxy` still forwards the requests for the stopped `owner` to an unused address."""

    owner: str
    proxy: str

    def describe(self) -> str:
        return f"it would take the address that {self.proxy} has for the stopped {self.owner}"


def find_address_conflicts(
    name: str, record: Stopped, records: Mapping[str, Stopped], pods: Sequence[Pod]
) -> list[AddressConflict]:
    """Return the conflicts of starting the workload `namespace/name`, which has this record.

    `records` are those of all stopped workloads, and `pods` are the active ones.
    """
    others = {other: item for other, item in records.items() if other != name and item.addresses}
    if not others:
        return []

    # The pod list may be outdated, and still have an instance that evictd has stopped.
    ended = {record.uid, *(item.uid for item in others.values())}
    running = [pod for pod in pods if pod.uid not in ended]
    service = service_key(identify_stopped(name, record))
    upstreams = {
        other: item
        for other, item in others.items()
        if service_key(identify_stopped(other, item)) != service and _may_be_upstream(item)
    }

    proxies = filter(is_known_to_keep_addresses, running)
    return sorted({*_list_conflicts(record, proxy, upstreams, running) for proxy in proxies})


def find_outside_conflicts(
    record: Stopped, ended: Mapping[str, FormerAddresses], pods: Sequence[Pod]
) -> list[AddressConflict]:
    """Return the conflicts with the workloads that have `ended` without evictd's doing.

    Only a proxy's dependencies count. A finished job or a retired service never runs again, so a
    wait for it would keep the workload down for good.
    """
    running = [pod for pod in pods if pod.uid != record.uid]
    conflicts: set[AddressConflict] = set()
    for proxy in filter(is_known_to_keep_addresses, running):
        upstreams = {name: ended[name] for name in proxy.depends_on if name in ended}
        conflicts.update(_list_conflicts(record, proxy, upstreams, running))
    return sorted(conflicts)


def _list_conflicts(
    record: Stopped, proxy: Pod, upstreams: Mapping[str, FormerAddresses], running: Sequence[Pod]
) -> Iterator[AddressConflict]:
    if record.runtime == "podman":  # It assigns a new address each time.
        return

    for network in list_resolving_networks(proxy, running).intersection(record.addresses):
        for owner in _list_exposed_owners(record, upstreams, network, running):
            # A proxy that has started since then has not resolved the owner's name.
            if proxy.start_time is None or proxy.start_time <= upstreams[owner].time:
                yield AddressConflict(owner, qualified_name(proxy))


def _may_be_upstream(record: Stopped) -> bool:
    is_foreground_run = record.wait is not None and record.wait.code == WaitCode.FOREGROUND_RUN
    return not (is_one_off(record.labels) or is_foreground_run)


def _list_exposed_owners(
    record: Stopped, upstreams: Mapping[str, FormerAddresses], network: str, running: Sequence[Pod]
) -> Iterator[str]:
    """Yield the upstreams whose unused address the engine would assign before the record's own."""
    used = {pod.addresses.get(network) for pod in running}
    own = record.addresses[network]
    for name, upstream in upstreams.items():
        address = upstream.addresses.get(network)
        if address is None or address in used:
            continue
        # Of two workloads that have had one address, the proxy knows the earlier.
        is_first = (address_sort_key(address), upstream.time) < (address_sort_key(own), record.time)
        if is_first or own in used:
            yield name
