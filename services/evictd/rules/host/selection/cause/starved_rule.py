"""The rule for a starved workload: stop the cause of the starvation, and nothing in its place.

A workload is *starved* if it spends much of its time waiting for pages that were pushed out of
memory. A *cause* is a workload or host process whose growth explains the pressure. After a stop,
the starved workload needs time to *refill*, or read its pages back in.
"""

from evictd.core import structs
from evictd.core.time import elapsed_seconds
from evictd.rules.host.attribution.causes import GrowingConsumer, publish_cause
from evictd.rules.host.selection.cause.restraints import (
    NoCandidateStarves,
    StarvationPersisted,
    StarvedIsRefilling,
)
from evictd.rules.host.selection.cause.rules import StopCause, StopNothing, find_priority
from evictd.rules.host.selection.cause.situation import Situation
from evictd.rules.host.selection.cause.starvation import find_sufferer
from evictd_schemas import Pod

REFILL_SECONDS = 60.0
"""Starvation that begins this soon after a stop comes from reading the lost pages back in."""


def assess_starvation(situation: Situation) -> StopCause | StopNothing:
    """Return the first case that applies to a breach of `psi.workload.starved`."""
    breach = situation.breach
    if (until := breach.find_futility_end(find_starved(situation))) is not None:
        return StopNothing(StarvationPersisted(until))

    for stop in reversed(breach.stops):
        # The host's free memory alone would miss a cause's growth if another workload has shrunk.
        seconds = elapsed_seconds(stop.observed, breach.sample.moment)
        taken = sum(cause.growth.rise_within(seconds) for cause in breach.causes)
        half = (stop.expected or 0) / 2
        is_still_free = breach.sample.free >= stop.free_before + half and taken <= half
        if is_still_free and elapsed_seconds(stop.observed, breach.began) < REFILL_SECONDS:
            return StopNothing(StarvedIsRefilling(stop.pod))

    if situation.candidate_causes:
        return structs.replace(StopCause.of(situation), relief_to_yield=None)
    cause = _find_cause(situation)
    return StopNothing(NoCandidateStarves(publish_cause(cause) if cause else None))


def find_starved(situation: Situation) -> Pod | None:
    """Return the workload that the cause starves, or else the most important starved one."""
    breach = situation.breach
    cause = _find_cause(situation)
    sufferer = cause and find_sufferer(breach.context, breach.state, cause, breach.starved)
    return sufferer or next(iter(breach.starved), None)


def _find_cause(situation: Situation) -> GrowingConsumer | None:
    candidates = sorted(situation.candidate_causes, key=find_priority)
    return next(iter((*candidates, *situation.exempt_causes)), None)
