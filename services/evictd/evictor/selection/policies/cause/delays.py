"""Keep bystanders running while a slow host delays naming or stopping the cause."""

from evictd.core.time import elapsed_seconds
from evictd.evictor.selection.policies.cause.restraints import CauseIsStopping, ListIsLate
from evictd.evictor.selection.policies.cause.situation import Situation

DELAY_SECONDS_MAX = 90.0
"""Outlasts a call on a thrashing host. After that, the runtime or the stop counts as broken."""


def find_delay(situation: Situation) -> CauseIsStopping | ListIsLate | None:
    """Return why no other workload may be evicted yet, or None. No candidate is a cause."""
    breach = situation.breach
    context = breach.context
    exempt = situation.exempt_causes
    uids = {cause.uid for cause in exempt}
    if any(
        request.pod.uid in uids
        and not (request.withdrawn or request.dry_run)
        and context.now.boot_seconds - request.asked_boot_seconds < DELAY_SECONDS_MAX
        for request in breach.state.evictions.requests
    ):
        return CauseIsStopping()
    is_unexplained = exempt[0].pod is None if exempt else situation.outside_step is not None
    is_recent = elapsed_seconds(breach.began, breach.sample.moment) < DELAY_SECONDS_MAX
    is_incomplete = not context.update.observation.pods_complete
    return ListIsLate() if is_unexplained and is_recent and is_incomplete else None
