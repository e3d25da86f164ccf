"""Word the events about a stopped workload's return, and the address that it returns with.

`describe` returns the parts of a notification, or None for any other event. The `subject` is the
workload that the event is about. `past_state` is the text to use if the event shares a message with
the stop that it ends.
"""

from evictd.core.text.formatting import format_period
from evictd.interfaces.gateway.notifications.notices import Role, Wording
from evictd.interfaces.gateway.notifications.wording.sentences import (
    Subject,
    join_sentences,
    join_sorted,
    quote_message,
)
from evictd_schemas import AddressChange
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.restores import AddressChanged, Forgotten, Restored


def describe(data: EventData, subject: Subject) -> Wording | None:
    match data:
        case Restored():
            return Wording(
                title=f"{subject} is running again",
                state=f"It was stopped for {format_period(data.seconds)}.",
                past_state=f"Stopped for {format_period(data.seconds)}.",
                role=Role.END,
                stopped={subject.name: ""},
            )
        case Forgotten():
            why = "An operator had evictd forget it" if data.by_operator else "It has been removed"
            state = f"{why}, so evictd does not start it again."
            return Wording(title=f"{subject} stopped", past_state=state, role=Role.END)
        case AddressChanged():
            return _describe_address(data, subject)
    return None


def _describe_address(data: AddressChanged, subject: Subject) -> Wording:
    # Proxies may still use the workload's old address, or the one that it has taken from another.
    moved = ("it" for change in data.address_changes if change.former)
    owners = (change.taken_from for change in data.address_changes)
    targets = " or ".join(dict.fromkeys(filter(None, (*moved, *owners))))
    remedy = f"Reload any proxy that forwards to {targets}, or requests may go astray"
    if data.proxies:
        remedy = f"evictd is reloading {join_sorted(data.proxies)}"
    moves = " and ".join(map(_describe_move, data.address_changes))
    return Wording(
        title=f"{subject} has a new address",
        cause=join_sentences(f"it {moves}", remedy) if moves else quote_message(data),
        is_urgent=not data.proxies,
    )


def _describe_move(change: AddressChange) -> str:
    owner = f", which {change.taken_from} had" if change.taken_from else ""
    verb = f"moved from {change.former} to" if change.former else "took"
    return f"{verb} {change.new}{owner}"
