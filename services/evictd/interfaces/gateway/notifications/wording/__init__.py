"""Put an event into the words of a notification.

The title has the workload and what happened, so the other parts call that workload "it". The title
and the first sentences must let a woken operator decide whether to get up.

Each module words a group of events from their fields. Its `describe` returns None for another
event, and for one without the necessary fields, which then shows its whole `message`.
"""

from contextlib import suppress

from evictd.core import structs
from evictd.interfaces.gateway.notifications.notices import TEXT_LENGTH_MAX, Wording
from evictd.interfaces.gateway.notifications.wording import disks, limits, pressure, restores, stops
from evictd.interfaces.gateway.notifications.wording.sentences import (
    Subject,
    capitalize,
    quote_message,
)
from evictd_schemas.events.definition import EventData
from evictd_schemas.integrations import NotificationKind

URGENT_KINDS: tuple[NotificationKind, ...] = ("unrelieved", "degraded", "oomKill")
"""These are urgent by default, since evictd cannot solve them."""
DESCRIBERS = (stops.describe, restores.describe, pressure.describe, limits.describe, disks.describe)
TITLE_LENGTH_MAX = 250
MESSAGE_LENGTH_MAX = 4 * TEXT_LENGTH_MAX
"""A whole message can end with advice, which must not be cut off."""


def describe_event(data: EventData, subject: Subject) -> Wording:
    """Return the wording of any event."""
    wording = _find_wording(data, subject) or Wording(
        title=": ".join(filter(None, (data.title, subject.label))),
        cause=quote_message(data),
        is_urgent=data.notification_kind in URGENT_KINDS,
    )
    return limit_wording(wording)


def limit_wording(wording: Wording) -> Wording:
    """Give each part a bounded length and one line."""
    return structs.replace(
        wording,
        title=capitalize(_limit(wording.title, TITLE_LENGTH_MAX)),
        past_title=capitalize(_limit(wording.past_title, TITLE_LENGTH_MAX)),
        cause=_limit(wording.cause, MESSAGE_LENGTH_MAX),
        loss=_limit(wording.loss),
        state=_limit(wording.state),
        advice=_limit(wording.advice),
        past_note=_limit(wording.past_note),
        signal=wording.signal[:TEXT_LENGTH_MAX],
    )


def _find_wording(data: EventData, subject: Subject) -> Wording | None:
    with suppress(ArithmeticError, ValueError):  # Any client can publish an absurd number.
        for describe in DESCRIBERS:
            if (wording := describe(data, subject)) is not None:
                return wording
    return None


def _limit(text: str, length_max: int = TEXT_LENGTH_MAX) -> str:
    return " ".join(text[:length_max].split())
