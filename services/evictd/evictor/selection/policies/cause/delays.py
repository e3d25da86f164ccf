"""Keep bystanders running while a slow host delays naming or stopping the cause."""

from collections.abc import Sequence

from evictd.core.time import elapsed_seconds
from evictd.evictor.attribution.causes import Consumer
from evictd.evictor.selection.policies.cause.breach import Breach

DELAY_SECONDS_MAX = 90.0
"""Outlasts a call on a thrashing host. After that, the runtime or the stop counts as broken."""
INCOMPLETE_LIST = "waiting for the list of workloads, one of which may be the cause"
SLOW_STOP = "waiting for the cause to stop"


def find_delay(breach: Breach, exempt: Sequence[Consumer], *, has_outside_step: bool) -> str | None:
    """Return why no other workload may be evicted yet, or None. No candidate is a cause."""
    context, uids = breach.context, {cause.uid for cause in exempt}
    if any(
        request.pod.uid in uids
        and not (request.withdrawn or request.dry_run)
        and context.now.boot_seconds - request.asked_boot_seconds < DELAY_SECONDS_MAX
        for request in breach.state.evictions.requests
    ):
        return SLOW_STOP
    is_unexplained = exempt[0].pod is None if exempt else has_outside_step
    is_recent = elapsed_seconds(breach.began, breach.sample.moment) < DELAY_SECONDS_MAX
    is_incomplete = not context.update.observation.pods_complete
    return INCOMPLETE_LIST if is_unexplained and is_recent and is_incomplete else None
