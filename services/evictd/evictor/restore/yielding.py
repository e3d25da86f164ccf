"""Follow the cause that a stopped workload yielded to, which decides when it is restored.

Once the cause has ended, nothing is gained by waiting. While it grows, a restored workload would
only yield again.
"""

from msgspec import structs

from evictd.core.time import elapsed_seconds
from evictd.evictor.attribution.samples import UsageSample
from evictd_schemas import Moment
from evictd_schemas.decision import YieldedTo

ENDED_WAIT_SECONDS = 10.0
"""How long the cause must stay ended, so that a dip or the death of one child is not its end."""
REMAINING_FRACTION = 0.25
"""A cause has freed its growth if at most this fraction is left."""
RISE_FRACTION = 0.05
"""A cause still grows if its peak rises by this fraction of its growth."""
QUIET_FRACTION = 0.25
QUIET_SECONDS_MAX = 21_600.0
"""A slow leak rises by `RISE_FRACTION` within this time, even if it took four days."""


def follow_cause(yielded: YieldedTo, sample: UsageSample) -> YieldedTo:
    """Note if the cause has ended, returned or reached a new peak."""
    cause = yielded.cause
    usage = sample.outside if cause.pod is None else sample.usage_by(cause.pod.uid)
    if usage is None:
        has_exited = cause.pod is not None and not sample.has(cause.pod.uid)
        has_ended, usage = has_exited or yielded.has_ended, 0
    else:
        has_ended = usage <= cause.before + (cause.usage - cause.before) * REMAINING_FRACTION
    if usage > cause.usage + (cause.usage - cause.before) * RISE_FRACTION:
        cause = structs.replace(cause, usage=usage)
    elif has_ended == yielded.has_ended:
        return yielded
    return YieldedTo(cause=cause, has_ended=has_ended, changed=sample.moment)


def remaining_wait_seconds(yielded: YieldedTo, now: Moment, transition_seconds: float) -> float:
    """Return how much longer the cause must stay ended or, if it has not ended, must not grow."""
    quiet_seconds = min(yielded.cause.seconds * QUIET_FRACTION, QUIET_SECONDS_MAX)
    seconds = ENDED_WAIT_SECONDS if yielded.has_ended else max(transition_seconds, quiet_seconds)
    return seconds - elapsed_seconds(yielded.changed, now)
