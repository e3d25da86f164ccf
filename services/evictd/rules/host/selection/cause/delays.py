"""Keep other workloads running while the cause of the pressure is about to be found or stopped.

A *cause* is a workload or host process whose growth explains the pressure. On a thrashing host, the
container runtime can take long to list a new workload or to stop one. Evicting another workload in
the meantime would be needless. A cause is *exempt* if it cannot be selected, and has no `pod` if
the growth is outside all listed workloads.
"""

from evictd.core.time import elapsed_seconds
from evictd.rules.host.attribution.causes import NOTABLE_FRACTION
from evictd.rules.host.selection.cause.situation import Situation

DELAY_SECONDS_MAX = 90.0
"""Outlasts a call on a thrashing host. After that, the runtime or the stop counts as broken."""


def is_cause_stopping(situation: Situation) -> bool:
    """Return whether the eviction of a cause is under way."""
    breach = situation.breach
    uids = {cause.uid for cause in situation.exempt_causes}
    return any(
        request.pod.uid in uids
        and not (request.withdrawn or request.dry_run)
        and breach.context.now.boot_seconds - request.asked_boot_seconds < DELAY_SECONDS_MAX
        for request in breach.state.evictions.requests
    )


def may_cause_be_unlisted(situation: Situation) -> bool:
    """Return whether the cause may be a new workload that the runtime has yet to list.

    The first listing that was requested after the breach settles that. Workloads that start later
    did not cause the breach, so a stream of short jobs cannot prolong the wait.
    """
    breach = situation.breach
    observation = breach.context.update.observation
    listed = observation.listed_uptime_seconds
    began = breach.began.uptime_seconds

    # Without comparable times, an incomplete list counts as late.
    is_late = not observation.pods_complete if listed is None or began is None else listed < began
    is_recent = elapsed_seconds(breach.began, breach.sample.moment) < DELAY_SECONDS_MAX
    return is_late and is_recent and _has_unexplained_growth(situation)


def _has_unexplained_growth(situation: Situation) -> bool:
    """Return whether usage outside all workloads has grown, and outweighs the known causes."""
    causes = situation.candidate_causes or situation.exempt_causes
    if causes and causes[0].pod is None:
        return True
    if (step := situation.outside_step) is None:
        return False
    return all(cause.amount < (step.usage - step.before) * NOTABLE_FRACTION for cause in causes)
