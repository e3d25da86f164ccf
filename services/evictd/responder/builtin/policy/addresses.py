"""Detect the workloads that return from a stop at another address, and choose proxies to reload.

Observations show each return, so it does not matter whether evictd, an operator or the engine
started the workload. The state is stored, so its field names must not change.
"""

from collections.abc import Sequence

from msgspec import Struct

from evictd.core import structs
from evictd.core.addresses import Addresses, find_changes, index_addresses
from evictd.core.bounded import keep_newest, store_recent
from evictd.core.formatting import qualified_name
from evictd.core.identity import index_by_name
from evictd.core.pods import pod_reference
from evictd_schemas import AddressChange, Pod, PodReference

WORKLOADS_MAX = 1_000
ADDRESSES_MAX = 4_000
TIMEOUTS_MAX = 3
"""The engine cannot end a command, so each attempt that hangs leaves a process in the proxy."""


class LastStop(Struct, frozen=True, kw_only=True, rename="camel"):
    """The last instance of a workload that evictd stopped.

    `changes` is None until it has returned. `missed_reload` means that a proxy was reloaded in the
    meantime, and so may have dropped this replica of a service.
    """

    uid: str
    addresses: dict[str, str]
    changes: tuple[AddressChange, ...] | None = None
    missed_reload: bool = False


class Return(Struct, frozen=True, kw_only=True, rename="camel"):
    """A new instance that the proxies on `networks` do not know at its address."""

    pod: PodReference
    networks: frozenset[str]
    changes: tuple[AddressChange, ...]

    def concerns(self, proxy: PodReference, networks: frozenset[str]) -> bool:
        """Whether to reload a proxy. Without `networks` of its own, it may reach any workload."""
        return proxy.uid != self.pod.uid and (not networks or bool(networks & self.networks))


class PendingReload(Struct, frozen=True, kw_only=True, rename="camel"):
    """A reload that has not succeeded yet. Unless it is due, it runs or awaits the next start."""

    is_due: bool = True
    has_failed: bool = False
    timeouts: int = 0
    latest_attempt: int = 0


class AddressState(Struct, frozen=True, kw_only=True, rename="camel"):
    """What the responder remembers about addresses.

    `stops` is keyed by `namespace/name`, and `reloads` by the proxy's UID. `owners` has the last
    workload at each address. `returns` are those that have not been reported yet.
    """

    stops: dict[str, LastStop] = {}
    owners: dict[str, str] = {}
    returns: tuple[Return, ...] = ()
    reloads: dict[str, PendingReload] = {}


def record_stop(state: AddressState, name: str, uid: str, addresses: Addresses) -> AddressState:
    """Remember a stopped instance's addresses. Repeating this, even after its return, is safe."""
    last = state.stops.get(name)
    if not addresses or (last is not None and last.uid == uid):
        return state
    stop = LastStop(uid=uid, addresses=dict(addresses))
    if last is not None and last.changes is None:  # No proxy has learned about this instance.
        stop = structs.replace(last, uid=uid)
    stops = dict(state.stops)
    store_recent(stops, name, stop, WORKLOADS_MAX)
    owners = _add_owners(state.owners, [(name, stop.addresses)])
    return structs.replace(state, stops=stops, owners=owners)


def forget_stop(state: AddressState, name: str) -> AddressState:
    """Stop waiting for a workload that was removed."""
    stops = {key: stop for key, stop in state.stops.items() if key != name}
    return structs.replace(state, stops=stops)


def compare_with_stop(
    state: AddressState, name: str, addresses: Addresses, pods: Sequence[Pod]
) -> tuple[AddressChange, ...]:
    """Return how a new instance's addresses differ, whether or not it has been observed yet."""
    if (stop := state.stops.get(name)) is None:
        return ()
    if stop.changes is not None:
        return stop.changes
    owners = {address: owner for address, owner in state.owners.items() if owner != name}
    others = (pod for pod in pods if pod.uid != stop.uid)
    return find_changes(stop.addresses, addresses, owners, others)


def detect_returns(state: AddressState, pods: Sequence[Pod]) -> AddressState:
    """Compare the running workloads with the stopped ones, and record who has each address."""
    running = index_by_name(pod for pod in pods if pod.addresses)
    stops, returns = dict(state.stops), list(state.returns)
    for name, stop in state.stops.items():
        pod = next((pod for pod in running.get(name, ()) if pod.uid != stop.uid), None)
        if pod is None or stop.changes is not None:
            continue
        changes = compare_with_stop(state, name, pod.addresses, pods)
        stops[name] = structs.replace(stop, changes=changes)
        changed = (change.network for change in changes)
        if networks := frozenset(pod.addresses if stop.missed_reload else changed):
            returns.append(Return(pod=pod_reference(pod), networks=networks, changes=changes))
    owners = _add_owners(state.owners, [(qualified_name(pod), pod.addresses) for pod in pods])
    return structs.replace(
        state, stops=stops, owners=owners, returns=tuple(returns[-WORKLOADS_MAX:])
    )


def retry_reloads(state: AddressState) -> AddressState:
    """Make every pending reload due, because a workload has started."""
    reloads = {uid: structs.replace(item, is_due=True) for uid, item in state.reloads.items()}
    return structs.replace(state, reloads=reloads)


def schedule_reloads(
    state: AddressState, proxies: dict[PodReference, frozenset[str]]
) -> AddressState:
    """Turn the returns into reloads, given the running proxies with their networks.

    A proxy that has restarted has resolved its names again, so its pending reload is dropped.
    """
    reloads = {}
    for proxy, networks in proxies.items():
        pending = state.reloads.get(proxy.uid)
        if any(item.concerns(proxy, networks) for item in state.returns):
            pending = structs.replace(pending or PendingReload(), is_due=True)
        if pending is not None:
            reloads[proxy.uid] = pending
    return structs.replace(state, returns=(), reloads=reloads)


def begin_reload(state: AddressState, uid: str, attempt: int) -> AddressState:
    """Record that a due reload is running. A start during it makes it due again."""
    running = structs.replace(state.reloads[uid], is_due=False, latest_attempt=attempt)
    return _set_reload(state, uid, running)


def complete_reload(state: AddressState, uid: str, attempt: int) -> AddressState:
    """Record a successful reload, which the workloads that are still stopped have missed."""
    stops = {
        name: structs.replace(stop, missed_reload=stop.changes is None)
        for name, stop in state.stops.items()
    }
    pending = state.reloads[uid]
    is_outdated = pending.is_due or attempt != pending.latest_attempt
    again = structs.replace(pending, has_failed=False, timeouts=0) if is_outdated else None
    return _set_reload(structs.replace(state, stops=stops), uid, again)


def fail_reload(state: AddressState, uid: str, *, has_timed_out: bool) -> AddressState:
    """Keep a failed reload for the next start, unless the command has hung too often."""
    pending = state.reloads[uid]
    failed = structs.replace(pending, has_failed=True, timeouts=pending.timeouts + has_timed_out)
    return _set_reload(state, uid, failed if failed.timeouts < TIMEOUTS_MAX else None)


def _set_reload(state: AddressState, uid: str, pending: PendingReload | None) -> AddressState:
    reloads = {key: item for key, item in (state.reloads | {uid: pending}).items() if item}
    return structs.replace(state, reloads=reloads)


def _add_owners(owners: dict[str, str], added: Sequence[tuple[str, Addresses]]) -> dict[str, str]:
    recent = index_addresses(added)
    older = {address: name for address, name in owners.items() if address not in recent}
    return keep_newest(older | recent, ADDRESSES_MAX)
