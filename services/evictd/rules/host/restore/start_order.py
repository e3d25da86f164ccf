"""Choose the next workload to start, so that containers get their former addresses back.

Docker gives a starting container the lowest free address, and a proxy keeps using the one that it
once resolved. Starting in any but ascending order would send its requests to the wrong service.

`blockers` has each stopped workload's reasons not to start, most important workload first.
Workloads share an *incident* if they were stopped for, or together with, the same instance.
"""

from collections.abc import Iterable, Mapping, Sequence

from evictd.core.workload_rules.addresses import address_sort_key
from evictd.rules.host.restore.conditions import explain_lack_of_headroom
from evictd.rules.host.restore.context import RestoreContext
from evictd.rules.host.restore.headroom import HEADROOM_SIGNALS
from evictd.rules.host.state.restores import Blocker
from evictd_schemas.values.decision import BlockerKind

ORDER_SECONDS = 5.0
"""How long a workload that could start waits for one with a lower address."""


def choose_starts(context: RestoreContext, blockers: Mapping[str, Sequence[Blocker]]) -> list[str]:
    """Return the workload to start now, followed by those that it overtakes; empty to wait.

    The most important workload is overtaken only by others that fit beside it.
    """
    if (first := next((name for name in blockers if not blockers[name]), None)) is None:
        return []

    # Wait briefly for a victim that has exited but has no `Stopped` record yet, since it may have a
    # lower address.
    restores = context.restores
    incident = restores.incident_of(first)
    until = restores.stopped[first].due_boot_seconds + ORDER_SECONDS
    may_wait = context.now.boot_seconds < until and not context.overrides.is_requested(first)
    has_addresses = bool(restores.stopped[first].stopped.addresses)
    if may_wait and has_addresses and context.list_unrecorded(ORDER_SECONDS):
        return []

    def is_ending(name: str, blocker: Blocker) -> bool:
        """Return whether a blocker is about to end, so that its workload is worth waiting for."""
        # A cause can take several samples to release enough for all that yielded to it.
        if blocker.kind in (BlockerKind.HEADROOM, BlockerKind.STOPPING):
            return incident is not None and restores.incident_of(name) == incident
        return blocker.until_boot_seconds < until

    due = [
        name for name in blockers if all(may_wait and is_ending(name, b) for b in blockers[name])
    ]

    # Put each workload with a lower address in front.
    starts = [first]
    while lower := _list_lower(context, starts[0], (name for name in due if name not in starts)):
        starts = [*lower, *starts]

    # Use that order if its first workload can start, and all of them fit together.
    needs_no_check = len(starts) == 1 or all(map(context.overrides.is_requested, starts))
    lacks = (explain_lack_of_headroom(context, starts, resource) for resource in HEADROOM_SIGNALS)
    if not blockers[starts[0]] and (needs_no_check or not any(lacks)):
        return starts
    return [] if may_wait else [first]


def _list_lower(context: RestoreContext, name: str, others: Iterable[str]) -> list[str]:
    """Return those with a lower address than a workload on one of its networks, lowest first."""
    stopped = context.restores.stopped
    lower = {
        other: key
        for other in others
        for network, address in stopped[other].stopped.addresses.items()
        if (own := stopped[name].stopped.addresses.get(network))
        and (key := address_sort_key(address)) < address_sort_key(own)
    }
    return sorted(lower, key=lower.__getitem__)
