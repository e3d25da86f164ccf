"""Compare a workload's IP addresses before and after a stop, and describe the difference.

Docker may give a restarted container another address, even one that another container had. A proxy
that has cached the old address then sends its requests to the wrong place.
"""

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_address

from evictd.core.workloads.names import qualified_name
from evictd_schemas import AddressChange, Pod, Stopped

type Addresses = Mapping[str, str]
"""IP addresses by network name."""
type AddressChanges = tuple[AddressChange, ...]

DEFAULT_NETWORK = "bridge"
"""Docker's default network, on which no container's name resolves."""


def list_resolving_networks(pod: Pod, pods: Iterable[Pod]) -> set[str]:
    """Return the networks on which a container looks up names. A sidecar uses its owner's."""
    owners = (other for other in pods if qualified_name(other) in pod.attached_to)
    networks = {
        name for item in (pod, *owners) for name in (*item.addresses, *item.static_networks)
    }
    return networks - {DEFAULT_NETWORK}


def format_key(network: str, address: str) -> str:
    """Return `network/address`, since two networks can have the same address."""
    return f"{network}/{address}"


def index_addresses(workloads: Iterable[tuple[str, Addresses]]) -> dict[str, str]:
    """Return the workloads' names by `network/address`."""
    return {
        format_key(network, address): name
        for name, addresses in workloads
        for network, address in addresses.items()
    }


def find_changes(
    former: Addresses, new: Addresses, last_owners: Mapping[str, str], running: Iterable[Pod]
) -> tuple[AddressChange, ...]:
    """Return a change for each network on which a workload had one address and now has another.

    `last_owners` comes from `index_addresses`, and describes the time before the workload started.
    """
    owners = index_addresses((qualified_name(pod), pod.addresses) for pod in running)
    return tuple(
        AddressChange(
            network=network,
            former=former[network],
            new=address,
            taken_from=last_owners.get(format_key(network, address), ""),
            lost_to=owners.get(format_key(network, former[network]), ""),
        )
        for network, address in sorted(new.items())
        if former.get(network, address) != address
    )


def compare_with_records(
    name: str, pod: Pod, records: Mapping[str, Stopped], running: Iterable[Pod]
) -> AddressChanges:
    """Return the changes of the stopped workload `name`, which now runs as `pod`."""
    owners = index_addresses((key, record.addresses) for key, record in records.items())
    return find_changes(records[name].addresses, pod.addresses, owners, running)


def summarize_changes(changes: Sequence[AddressChange]) -> str:
    """Return a clause to append to a sentence about the workload; empty without changes."""
    return "".join(
        f"; its address is now {change.new}"
        + (f", which {change.taken_from} had" if change.taken_from else "")
        for change in changes
    )


def describe_changes(
    name: str, changes: Sequence[AddressChange], proxies: Sequence[str], *, is_harmless: bool
) -> str:
    """Say where a workload is now, and which `proxies` evictd reloads or else what to do."""
    if proxies:
        outcome = f"running the reloadCommand of {_join_names(proxies)}"
    elif is_harmless:
        outcome = "no running workload can have the old address"
    else:
        owners = (change.taken_from for change in changes)
        moved = (name for change in changes if change.former)
        outcome = f"reload any proxy that forwards to {_join_names((*moved, *owners), 'or')}"
    return f"{name} {' and '.join(map(_describe_change, changes))}; {outcome}"


def _describe_change(change: AddressChange) -> str:
    new = change.new + (f" (last used by {change.taken_from})" if change.taken_from else "")
    former = change.former + (f" (now used by {change.lost_to})" if change.lost_to else "")
    move = f"moved from {former} to {new}" if change.former else f"took the address {new}"
    return f"{move} on {change.network}"


def describe_reload_failure(name: str, problem: str, *, is_retried: bool) -> str:
    """Say that a proxy still has outdated addresses, and why."""
    outlook = "evictd tries again whenever a workload starts"
    return (
        f"The reloadCommand of {name} failed, so requests may fail or reach the wrong workload: "
        f"{problem}; {outlook if is_retried else 'reload it by hand'}"
    )


def _join_names(names: Iterable[str], conjunction: str = "and") -> str:
    return f" {conjunction} ".join(dict.fromkeys(filter(None, names)))


def address_sort_key(address: str) -> tuple[int, int]:
    """Return a key that sorts IP addresses numerically, and any other text after them."""
    try:
        return 0, int(ip_address(address))
    except ValueError:
        return 1, 0
