"""Read the facts that older releases state only in their sentences.

Such messages still arrive from stored history, and from the nodes of a fleet that have not been
upgraded. Where a field now carries the fact, each function prefers it.

No other module may look for evictd's own wording in a message. The texts here are copies of what
was released: do not update them when a message is reworded.
"""

from evictd.core.protocol.constants import MessageKind
from evictd_schemas import Decision, Reason, ResponderStatus

FAILURE_PREFIX = "failed: "
"""Starts a failed responder's message. It is still written, for consumers that ignore `failed`."""
OPTION_FILE_SIGNATURE = "# written by evictd client-config\n"
"""Starts the option files of every release. The Mosquitto clients ignore it as a comment."""


def is_own_option_file(text: str) -> bool:
    return text.startswith(OPTION_FILE_SIGNATURE)


def read_responder_error(entry: ResponderStatus) -> str:
    """Return the error of a responder that has failed."""
    return entry.message.removeprefix(FAILURE_PREFIX)


def read_configured_mode(decision: Decision) -> str:
    """Return the mode that the evictor was given. The field exists since 0.4.0."""
    if decision.configured_mode is not None:
        return decision.configured_mode
    lacks_candidates = "mode is act, but no workload is an eviction candidate" in decision.reason
    return "act" if lacks_candidates else decision.mode


def read_message_kind(reason: Reason) -> str:
    """Return a reason's `MessageKind`, or an empty string. The field exists since 0.8.0."""
    if reason.message_kind:
        return reason.message_kind
    message = reason.message.strip()
    if message.startswith("The node was low on resource: "):
        return MessageKind.PRESSURE
    return MessageKind.FOLLOWER if message.startswith("Evicted together with ") else ""


def read_refusal(entry: ResponderStatus, target_name: str) -> str:
    """Return why the built-in responder's stop has failed. The field exists since 0.8.0."""
    if entry.setback is not None and entry.setback.cause_detail:
        return entry.setback.cause_detail
    return entry.message.rpartition(f"{target_name}: ")[2]


def is_simulated_stop(entry: ResponderStatus) -> bool:
    """Return whether a demo node has only pretended to stop. The field exists since 0.8.0."""
    released = "simulated stop on a demo node; no process was signalled"
    return entry.simulated or entry.message == released
