"""Say which holds keep a stopped workload from being restored, and how to end them.

A hold is an operator's pause of evictions and restores, for one workload or for the whole node.
"""

from collections.abc import Iterator
from datetime import datetime

from evictd.client import Cache
from evictd.core.protocol.holds import find_hold
from evictd.core.text.formatting import format_period
from evictd.core.workloads.identity import identify_stopped
from evictd.interfaces.views.resources.holds import list_active_holds
from evictd_schemas import OperatorCommand, topics


def explain_restore_holds(
    cache: Cache, node: str, name: str | None, now: datetime
) -> Iterator[str]:
    """Yield a sentence for each hold that covers the stopped workload `name` (`namespace/name`).

    If `name` is None, include the holds that cover any stopped workload.
    """
    stopped = [
        identify_stopped(entry.parsed_topic.namespaced_name, entry.message)
        for entry in cache.objects(topics.STOPPED, node)
        if name in (None, entry.parsed_topic.namespaced_name)
    ]
    for hold, release in list_active_holds(cache, node, now):
        if any(find_hold([hold], pod, hard=False, utc=now) for pod in stopped):
            subject = "it" if name else hold.target or "every workload"
            yield f"A hold keeps {subject} stopped {describe_remaining_time(hold, now)}; {release}."


def describe_remaining_time(hold: OperatorCommand, now: datetime) -> str:
    if hold.until is None:
        return "until it is released"
    return f"for another {format_period((hold.until - now).total_seconds())}"
