"""Detect the address changes that follow from evictd's stops, and choose proxies to reload.

A stopped workload can return at another address, and a neighbor can take the address that it
freed. Observations show both, so it does not matter whether evictd, an operator or the engine
started a workload. The state is stored, so its encoded field names must not change.

- A stopped workload is awaited until it returns, which means that a new instance of it runs.
- A neighbor is another workload that has taken a stopped workload's address.
- A move is an instance at a new address. It is harmless if no peer can know the old address.
- A proxy resolves its upstreams' names only when it starts or reloads. A suspect is one that may
  still have an old address.
"""

from collections.abc import Container, Iterator, Sequence
from datetime import datetime

from msgspec import Struct, field

from evictd.core import structs
from evictd.core.bounded import keep_newest, store_recent
from evictd.core.workload_rules.addresses import (
    AddressChanges,
    Addresses,
    find_changes,
    format_key,
    index_addresses,
)
from evictd.core.workload_rules.roles import keeps_addresses
from evictd.core.workloads.identity import find_former_name, index_by_name, is_unnamed_job
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import OWN_COMPONENTS, pod_reference
from evictd.workers.responder.policy.stale_proxies import Suspects, suspect
from evictd_schemas import AddressChange, Pod, PodReference

WORKLOADS_MAX = 1_000
ADDRESSES_MAX = 4_000
NEIGHBORS_MAX = 20
UNNAMED_JOBS = "*"
"""Stands for all containers with generated names, so that a frequent job is reported once."""
TIMEOUTS_MAX = 3
"""The engine cannot end a command, so each attempt that hangs leaves a process in the proxy."""


class LastStop(Struct, frozen=True, kw_only=True, rename="camel"):
    """The last instance of a workload that evictd stopped.

    `changes` is None until it has returned. `missed_reload` means that a proxy was reloaded in the
    meantime, and so may have dropped this replica of a service. `neighbors` are the workloads that
    have been reported at its addresses.
    """

    uid: str
    addresses: dict[str, str]
    changes: tuple[AddressChange, ...] | None = None
    missed_reload: bool = False
    neighbors: tuple[str, ...] = ()


class LastSeen(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload's latest addresses, and the last time at which it is known to have had them."""

    addresses: dict[str, str]
    time: datetime


class Move(Struct, frozen=True, kw_only=True, rename="camel"):
    """A new instance that the proxies on `networks` do not know at its address."""

    pod: PodReference
    networks: frozenset[str]
    changes: tuple[AddressChange, ...]
    is_harmless: bool = False
    exposed: dict[str, dict[str, dict[str, str]]] = {}
    """By the UID of each likely proxy, the former addresses that it has, as in a `Suspect`."""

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

    - `stops`, `last_seen`: by `namespace/name`.
    - `owners`, `last_used`: by `network/address`, its last workload and when that was seen there.
    - `freed`: the unused addresses that a returned workload or a neighbor has left behind.
    - `moves`: the instances at new addresses that have not been reported yet.
    - `reloads`, `suspects`: by the proxy's UID.
    """

    stops: dict[str, LastStop] = {}
    owners: dict[str, str] = {}
    moves: tuple[Move, ...] = field(default=(), name="returns")
    reloads: dict[str, PendingReload] = {}
    last_seen: dict[str, LastSeen] = {}
    last_used: dict[str, datetime] = {}
    freed: tuple[str, ...] = ()
    suspects: Suspects = {}


def needs_saving(state: AddressState, stored: AddressState) -> bool:
    """Whether the state differs in more than what every observation renews."""
    return stored != structs.replace(
        state, owners=stored.owners, last_seen=stored.last_seen, last_used=stored.last_used
    )


def record_stop(
    state: AddressState, name: str, uid: str, addresses: Addresses, time: datetime
) -> AddressState:
    """Remember a stopped instance's addresses. Repeating this, even after its return, is safe."""
    last = state.stops.get(name)
    if not addresses or (last is not None and last.uid == uid):
        return state
    stop = LastStop(uid=uid, addresses=dict(addresses))
    if last is not None and last.changes is None:  # No proxy has learned about this instance.
        stop = structs.replace(last, uid=uid)
    stops = dict(state.stops)
    store_recent(stops, name, stop, WORKLOADS_MAX)
    return _record_owners(structs.replace(state, stops=stops), [(name, stop.addresses)], time)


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
    others = (pod for pod in pods if pod.uid != stop.uid)
    return find_changes(stop.addresses, addresses, _index_other_owners(state, name), others)


def list_awaited(state: AddressState) -> dict[str, LastStop]:
    """Return the stops of the workloads that have not returned, oldest first."""
    return {name: stop for name, stop in state.stops.items() if stop.changes is None}


def detect_changes(
    state: AddressState, pods: Sequence[Pod], stopped: Container[str], time: datetime
) -> AddressState:
    """Compare the running workloads with the stopped ones, and record each address's owner.

    `stopped` names the workloads that evictd still keeps stopped, unlike a forgotten one.
    """
    awaited = list_awaited(state)
    ended = {stop.uid for stop in awaited.values()}  # An observation can be late.
    running = [pod for pod in pods if pod.uid not in ended]

    state, restarted = _detect_restarts(state, running)
    neighbors = [pod for pod in running if pod.uid not in restarted]
    moves = tuple(_detect_neighbors(state, neighbors, running, stopped))
    state = structs.replace(state, moves=(*state.moves, *moves)[-WORKLOADS_MAX:])

    # On a stopped workload's networks, a neighbor that moves frees an address for the next one.
    # Once the workload is back, that chain is no longer followed, or a service that alternates
    # between two addresses would be reported forever.
    networks = {*awaited[name].addresses for name in awaited if name in stopped}
    changes = [change for name in awaited for change in state.stops[name].changes or ()]
    changes += (change for item in moves for change in item.changes if change.network in networks)

    state = _record_freed(_record_neighbors(state, running), changes, running)
    return _record_owners(state, [(qualified_name(pod), pod.addresses) for pod in pods], time)


def _detect_restarts(state: AddressState, pods: Sequence[Pod]) -> tuple[AddressState, set[str]]:
    """Record the stopped workloads that run again. Also return the UIDs of their new instances."""
    running = index_by_name(pod for pod in pods if pod.addresses)
    stops = dict(state.stops)
    moves = list(state.moves)
    restarted = set()

    for name, stop in list_awaited(state).items():
        if name not in running:
            continue
        pod = running[name][0]
        restarted.add(pod.uid)
        changes = compare_with_stop(state, name, pod.addresses, pods)
        stops[name] = structs.replace(stop, changes=changes, neighbors=())

        if changes or stop.missed_reload:
            move = _build_move(state, pod, changes, state.last_seen.get(name), pods)
            networks = frozenset(pod.addresses) if stop.missed_reload else move.networks
            moves.append(structs.replace(move, networks=networks))
    return structs.replace(state, stops=stops, moves=tuple(moves)), restarted


def _detect_neighbors(
    state: AddressState, neighbors: Sequence[Pod], pods: Sequence[Pod], stopped: Container[str]
) -> Iterator[Move]:
    """Yield the workloads that have moved to a freed address, or are new at a stopped one's."""
    awaited = list_awaited(state)
    vacated = index_addresses((name, stop.addresses) for name, stop in awaited.items())
    reserved = {key: name for key, name in vacated.items() if name in stopped}
    freed = {*vacated, *state.freed}

    for pod in neighbors:
        keys = {network: format_key(network, address) for network, address in pod.addresses.items()}
        if freed.isdisjoint(keys.values()):
            continue

        # A known workload has moved on the networks where its address differs from the last one.
        name = qualified_name(pod)
        seen = state.last_seen.get(name) or state.last_seen.get(find_former_name(pod) or "")
        owners = _index_other_owners(state, name) | reserved
        former = seen.addresses if seen and not is_unnamed_job(pod) else {}
        changes = {item.network: item for item in find_changes(former, pod.addresses, owners, pods)}

        # On the other networks, it may be new at the address of a workload that is still stopped.
        for network in keys.keys() - changes.keys():
            owner = reserved.get(keys[network])
            if owner and _name_neighbor(pod) not in awaited[owner].neighbors:
                new = pod.addresses[network]
                changes[network] = AddressChange(
                    network=network, former="", new=new, taken_from=owner
                )

        if any(keys[network] in freed for network in changes):
            ordered = tuple(changes[network] for network in sorted(changes))
            yield _build_move(state, pod, ordered, seen, pods)


def _build_move(
    state: AddressState,
    pod: Pod,
    changes: AddressChanges,
    seen: LastSeen | None,
    pods: Sequence[Pod],
) -> Move:
    """Describe a workload's changes. `seen` tells until when it had its former addresses."""

    def is_harmless(change: AddressChange) -> bool:
        """Whether every peer has started too late to know the outdated address."""
        times = [seen.time if seen else None] if change.former else []
        if change.taken_from:
            times.append(state.last_used.get(format_key(change.network, change.new)))
        peers = [other for other in pods if _may_reach(other, pod, change.network)]
        return all(_has_started_after(peer, time) for peer in peers for time in times)

    def list_known(proxy: Pod) -> dict[str, dict[str, str]]:
        """Return the outdated addresses that a proxy may have, by workload and network."""
        known: dict[str, dict[str, str]] = {}
        for change in (item for item in changes if _may_reach(proxy, pod, item.network)):
            if change.former and not _has_started_after(proxy, seen.time if seen else None):
                known.setdefault(qualified_name(pod), {})[change.network] = change.former

            stop = state.stops.get(change.taken_from)
            used = state.last_used.get(format_key(change.network, change.new))
            if stop and stop.changes is None and not _has_started_after(proxy, used):
                known.setdefault(change.taken_from, {})[change.network] = change.new
        return known

    exposed = {proxy.uid: list_known(proxy) for proxy in filter(keeps_addresses, pods)}
    return Move(
        pod=pod_reference(pod),
        networks=frozenset(change.network for change in changes),
        changes=changes,
        is_harmless=all(map(is_harmless, changes)),
        exposed={uid: addresses for uid, addresses in exposed.items() if addresses},
    )


def _may_reach(peer: Pod, pod: Pod, network: str) -> bool:
    """Whether a container may connect to `pod`. Without a network, it may be on the host's."""
    if peer.uid == pod.uid or peer.runtime != pod.runtime or peer.managed_by in OWN_COMPONENTS:
        return False
    networks = {*peer.addresses, *peer.static_networks}
    return network in networks or not networks


def _has_started_after(pod: Pod, time: datetime | None) -> bool:
    """False if either time is unknown. Both come from this host's clock."""
    return pod.start_time is not None and time is not None and pod.start_time > time


def _name_neighbor(pod: Pod) -> str:
    return UNNAMED_JOBS if is_unnamed_job(pod) else pod.runtime_name or qualified_name(pod)


def _record_neighbors(state: AddressState, pods: Sequence[Pod]) -> AddressState:
    """Record the new owners of stopped workloads' addresses, to report each once per stop."""
    holders = index_addresses((_name_neighbor(pod), pod.addresses) for pod in pods)
    stops = dict(state.stops)
    for name, stop in list_awaited(state).items():
        found = (holders.get(format_key(*item)) for item in stop.addresses.items())
        neighbors = tuple(dict.fromkeys((*stop.neighbors, *filter(None, found))))
        stops[name] = structs.replace(stop, neighbors=neighbors[-NEIGHBORS_MAX:])
    return structs.replace(state, stops=stops)


def _record_freed(
    state: AddressState, changes: Sequence[AddressChange], pods: Sequence[Pod]
) -> AddressState:
    """Add the addresses that workloads have just left, and drop those that are in use."""
    left = (format_key(change.network, change.former) for change in changes if change.former)
    used = index_addresses((pod.uid, pod.addresses) for pod in pods)
    freed = tuple(key for key in dict.fromkeys((*state.freed, *left)) if key not in used)
    return structs.replace(state, freed=freed[-ADDRESSES_MAX:])


def retry_reloads(state: AddressState) -> AddressState:
    """Make every pending reload due, because a workload has started."""
    reloads = {uid: structs.replace(item, is_due=True) for uid, item in state.reloads.items()}
    return structs.replace(state, reloads=reloads)


def suspect_proxies(
    state: AddressState, pods: Sequence[Pod], reloaded: Container[str], time: datetime
) -> AddressState:
    """Record the proxies that the moves concern. `reloaded` has the UIDs that evictd reloads."""
    suspects = state.suspects
    for item in state.moves:
        for pod in pods:
            if known := item.exposed.get(pod.uid):
                suspects = suspect(suspects, pod, known, time, is_reloaded=pod.uid in reloaded)
    return structs.replace(state, suspects=suspects)


def schedule_reloads(
    state: AddressState, proxies: dict[PodReference, frozenset[str]]
) -> AddressState:
    """Turn the moves into reloads, given the running proxies with their networks.

    A proxy that has restarted has resolved its names again, so its pending reload is dropped.
    """
    reloads = {}
    for proxy, networks in proxies.items():
        pending = state.reloads.get(proxy.uid)
        if any(item.concerns(proxy, networks) for item in state.moves):
            pending = structs.replace(pending or PendingReload(), is_due=True)
        if pending is not None:
            reloads[proxy.uid] = pending
    return structs.replace(state, moves=(), reloads=reloads)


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
    timeouts = pending.timeouts + 1 if has_timed_out else pending.timeouts
    failed = structs.replace(pending, has_failed=True, timeouts=timeouts)
    return _set_reload(state, uid, failed if failed.timeouts < TIMEOUTS_MAX else None)


def _set_reload(state: AddressState, uid: str, pending: PendingReload | None) -> AddressState:
    """Replace a proxy's pending reload, or remove it if `pending` is None."""
    reloads = {key: item for key, item in (state.reloads | {uid: pending}).items() if item}
    return structs.replace(state, reloads=reloads)


def _index_other_owners(state: AddressState, name: str) -> dict[str, str]:
    return {key: owner for key, owner in state.owners.items() if owner != name}


def _record_owners(
    state: AddressState, workloads: Sequence[tuple[str, Addresses]], time: datetime
) -> AddressState:
    """Record that these workloads had their addresses at this time."""
    recent = index_addresses(workloads)
    older = {key: name for key, name in state.owners.items() if key not in recent}
    owners = keep_newest(older | recent, ADDRESSES_MAX)
    last_used = {key: used for key, used in state.last_used.items() if key in owners}

    last_seen = dict(state.last_seen)
    for name, addresses in workloads:
        if addresses:
            seen = LastSeen(addresses=dict(addresses), time=time)
            store_recent(last_seen, name, seen, WORKLOADS_MAX)
    return structs.replace(
        state, owners=owners, last_used=last_used | dict.fromkeys(recent, time), last_seen=last_seen
    )
