"""Say which holds keep a stopped workload from being restored, and how to end them."""

from collections.abc import Iterator
from datetime import datetime

from evictd.client import Cache
from evictd.core.protocol.holds import find_hold
from evictd.core.text.formatting import format_period
from evictd.core.workloads.identity import identify_stopped
from evictd.views.resources.holds import explain_how_to_end, list_file_holds, list_holds
from evictd_schemas import topics

END_FILE_HOLD = "to end it, run `evictd hold --end` on the node"


def explain_restore_holds(
    cache: Cache, node: str, name: str | None, now: datetime
) -> Iterator[str]:
    """Yield a sentence for each hold on the stopped `namespace/name`, or with None on any."""
    stopped = [
        identify_stopped(entry.place.namespaced_name, entry.message)
        for entry in cache.objects(topics.STOPPED, node)
        if name in (None, entry.place.namespaced_name)
    ]
    holds = [
        (hold.message, explain_how_to_end(hold, node)) for hold in list_holds(cache, node, now)
    ]
    known = {(hold.target, hold.until) for hold, _ in holds}  # `evictd hold` also writes the file.
    in_file = list_file_holds(cache, node, now)
    holds += ((hold, END_FILE_HOLD) for hold in in_file if (hold.target, hold.until) not in known)
    for hold, remedy in holds:
        if any(find_hold([hold], pod, hard=False, utc=now) for pod in stopped):
            subject = "it" if name else hold.target or "every workload"
            left = hold.until and format_period((hold.until - now).total_seconds())
            period = f"for another {left}" if left else "until it is released"
            yield f"A hold keeps {subject} stopped {period}; {remedy}."
