"""Word the events about a stopped workload's return, and the address that it returns with."""

from evictd.core.causes import format_period
from evictd.core.events.definition import EventData
from evictd.core.events.restarts import FAILURE_PHRASES, RestartFailed
from evictd.core.events.restores import (
    AddressChanged,
    Forgotten,
    ProxyReloaded,
    ProxyReloadFailed,
    Restored,
    StillStopped,
)
from evictd.core.restore_outlook import suggest_restore
from evictd.gateway.notifications.notices import Role, Wording
from evictd.gateway.notifications.wording.sentences import (
    RUNNING_AGAIN,
    Subject,
    join_names,
    join_sentences,
    quote_message,
)
from evictd_schemas import AddressChange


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
            why = "An operator had evictd forget it" if data.wished else "It has been removed"
            state = f"{why}, so evictd does not start it again."
            return Wording(title=f"{subject} stopped", past_state=state, role=Role.END)
        case StillStopped():
            return _describe_lasting_stop(data, subject)
        case RestartFailed() if data.failure is not None:
            return Wording(
                title=f"{subject} {FAILURE_PHRASES[data.failure]} after its restart",
                cause=f"It was restarted {format_period(data.seconds)} ago, and is not ready.",
                state="evictd cannot fix that, so check its log.",
                role=Role.REMINDER,
                is_urgent=True,
            )
        case AddressChanged():
            return _describe_address(data, subject)
        case ProxyReloadFailed():
            return Wording(
                title=f"{subject} could not be reloaded",
                cause="An address has changed, so its requests may fail or go astray.",
                state=join_sentences(
                    f"Reload it by hand; its reloadCommand gave: {data.problem or data.message}"
                ),
                past_title=f"{subject} was reloaded late",
                role=Role.STOP,
                is_urgent=True,
            )
        case ProxyReloaded():
            state = "Its reloadCommand has now succeeded, so it has the new addresses."
            return Wording(
                title=f"{subject} was reloaded", state=state, past_state=state, role=Role.END
            )
    return None


def _describe_lasting_stop(data: StillStopped, subject: Subject) -> Wording:
    remedy = "" if data.unstartable else suggest_restore(subject.name)
    title, cause = f"{subject} is still stopped", ""
    state = f"it has been down for {format_period(data.seconds)}: {data.why}"
    if data.start_error:
        title, state = f"{subject} failed to start", "It stays stopped until that is fixed"
        cause = f"the runtime reported: {data.start_error}"
    return Wording(
        title=title,
        cause=join_sentences(cause),
        state=join_sentences(state, remedy) if data.why else quote_message(data),
        past_title=f"{subject} is running again",
        past_state=RUNNING_AGAIN,
        role=Role.REMINDER,
        is_urgent=True,
        stopped={subject.name: ""},
    )


def _describe_address(data: AddressChanged, subject: Subject) -> Wording:
    moved = ("it" for change in data.address_changes if change.former)
    owners = (change.taken_from for change in data.address_changes)
    targets = " or ".join(dict.fromkeys(filter(None, (*moved, *owners))))
    remedy = f"Reload any proxy that forwards to {targets}, or requests may go astray"
    if data.proxies:
        remedy = f"evictd is reloading {join_names(data.proxies)}"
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
