"""Choose what to send, so that one refused message does not block the others. Does no I/O.

An *incident* is a group of related notices, and one message combines several incidents.

Apprise does not say whether a service is down or has refused one message. After repeated failures,
each retry is therefore followed by a *probe*: one incident alone, and later a short *substitute*
text for it. If the service is down, the probe fails too, and nothing changes.
"""

from collections.abc import Sequence
from dataclasses import replace

from evictd.interfaces.gateway.notifications.messages import Incident, Message, compose
from evictd.interfaces.gateway.notifications.situation import Situation

BODY_BYTES_MAX = 4_000
"""Further incidents go into the next message. ntfy takes 4,096 bytes, less than Apprise assumes."""
FULL_PROBES = 2
"""An incident is tried alone this often before a substitute is."""
SUBSTITUTE_TITLE_LENGTH_MAX = 100
SUBSTITUTE_BODY = "The full message was refused. See `evictd status` and `evictd get events`."


def fill_message(incidents: Sequence[Incident], situation: Situation) -> Sequence[Incident]:
    """Return as many of the first incidents as fit into one message, and at least one."""
    for count in range(len(incidents), 1, -1):
        body = compose(incidents[:count], situation).body
        if len(body.encode(errors="replace")) <= BODY_BYTES_MAX:
            return incidents[:count]
    return incidents[:1]


def build_substitute(message: Message, node: str, probes: int) -> Message:
    """Return a short replacement for a message whose incident has been probed `probes` times.

    Every second substitute also replaces the title, which may be what the service refuses.
    """
    title = f"A notification was refused ({node})" if (probes - FULL_PROBES) % 2 else message.title
    return replace(message, title=title[:SUBSTITUTE_TITLE_LENGTH_MAX], body=SUBSTITUTE_BODY)
