"""Compare a workload's IP addresses before and after a stop, and describe the difference."""

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_address
from typing import TypeAlias

from evictd.core.formatting import qualified_name
from evictd_schemas import AddressChange, Pod, Stopped

Addresses: TypeAlias = Mapping[str, str]
"""IP addresses by network name."""
AddressChanges: TypeAlias = tuple[AddressChange, ...]

RELOAD_ADVICE = (
    "If a proxy such as nginx forwards to it, reload that proxy now. To avoid this, give the proxy "
    "a DNS resolver or a reloadCommand; see docs/operating/proxies-and-addresses.md"
)


def index_addresses(workloads: Iterable[tuple[str, Addresses]]) -> dict[str, str]:
    """Return the workloads' names by `network/address`."""
    return {
        f"{network}/{address}": name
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
            taken_from=last_owners.get(f"{network}/{address}", ""),
            lost_to=owners.get(f"{network}/{former[network]}", ""),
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


def describe_changes(name: str, changes: Sequence[AddressChange], proxies: Sequence[str]) -> str:
    """Say whose requests may go astray, and which `proxies` evictd reloads or else what to do."""
    moves = " and ".join(f"from {item.former} to {item.new} on {item.network}" for item in changes)
    sentences = [f"The address of {name} changed {moves}"]
    if taken := _join_names(change.taken_from for change in changes):
        sentences.append(f"It took the address of {taken}, whose requests it may receive")
    if lost := _join_names(change.lost_to for change in changes):
        sentences.append(f"Its former address now leads to {lost}")
    remedy = f"Running the reloadCommand of {_join_names(proxies)}" if proxies else RELOAD_ADVICE
    return ". ".join((*sentences, remedy))


def describe_reload_failure(name: str, problem: str, *, is_retried: bool) -> str:
    """Say that a proxy still has outdated addresses, and why."""
    outlook = "evictd tries again whenever a workload starts"
    return (
        f"The reloadCommand of {name} failed, so requests may fail or reach the wrong workload: "
        f"{problem}; {outlook if is_retried else 'reload it by hand'}"
    )


def _join_names(names: Iterable[str]) -> str:
    return " and ".join(dict.fromkeys(filter(None, names)))


def address_sort_key(address: str) -> tuple[int, int]:
    """Return a key that sorts IP addresses numerically, and any other text after them."""
    try:
        return 0, int(ip_address(address))
    except ValueError:
        return 1, 0
