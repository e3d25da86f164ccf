"""List a node's holds from its Decision and from the commands on this broker.

Neither is complete: a central broker lacks the commands made on the node, and the Decision lacks
those that have not reached it.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime

from evictd.client import Mirror
from evictd.core.reclaim_restore_and_pause_types import CommandVerb, is_hold_active
from evictd.evictor.operator_commands import CommandState, describe_hold
from evictd.views.node_health import explain_unreachable
from evictd_schemas import Wish, topics


@dataclass(frozen=True, kw_only=True)
class Hold:
    """A hold, with the sender and name in its topic. `wish.include_hard` may be unknown (False)."""

    sender: str
    name: str
    wish: Wish
    description: str


def list_holds_in_force(mirror: Mirror, node: str) -> Iterator[Hold]:
    """Yield the holds that the node's last Decision lists as in force, wherever they were made."""
    decision = mirror.get(topics.DECISION, node)
    for answer in () if decision is None else decision.wishes:
        sender, _, name = answer.wish.rpartition("/")
        if answer.state == CommandState.IN_FORCE and not topics.segment_problem(name):
            wish = Wish(verb=CommandVerb.HOLD, target=answer.target, until=answer.until)
            yield Hold(sender=sender, name=name, wish=wish, description=answer.message)


def list_holds(mirror: Mirror, node: str, now: datetime) -> Iterator[Hold]:
    """Yield the holds in force, then the unexpired ones that the node has not answered.

    While the node reports, its own clock decides whether a hold has expired.
    """
    is_reporting = not explain_unreachable(mirror, node, now)
    for hold in list_holds_in_force(mirror, node):
        if is_reporting or is_hold_active(hold.wish, now):
            yield hold
    decision = mirror.get(topics.DECISION, node)
    answers = () if decision is None else decision.wishes
    answered = {(answer.wish, answer.verb, answer.target, answer.until) for answer in answers}
    for entry in mirror.objects(topics.WISH, node):
        wish, sender, name = entry.message, entry.place.participant, entry.place.names["name"]
        key = (f"{sender}/{name}", wish.verb, wish.target, wish.until)
        if is_hold_active(wish, now) and key not in answered:
            yield Hold(sender=sender, name=name, wish=wish, description=describe_hold(wish))


def describe_holds(mirror: Mirror, node: str, now: datetime) -> Iterator[str]:
    """Describe each hold on a node, with the client that set it."""
    has_decision = mirror.get(topics.DECISION, node) is not None
    in_force = set(list_holds_in_force(mirror, node))
    for hold in list_holds(mirror, node, now):
        note = " (not confirmed by the node)" if has_decision and hold not in in_force else ""
        yield f"{hold.description}, by {hold.sender}{note}"
