"""Find the workloads that are starved of memory, and the growth that may be blamed for it.

A database that is larger than memory is always starved, and no eviction helps it. So only large
growth counts here, and nothing is ever evicted in place of a cause.
"""

from collections.abc import Iterable, Sequence

from evictd.core.formatting import qualified_name
from evictd.core.identity import service_key
from evictd.core.pods import is_critical, priority
from evictd.core.starvation import measure_starvation
from evictd.evictor.attribution.causes import Consumer
from evictd_schemas import Pod, ThresholdStatus

GROWTH_FRACTION_MIN = 0.1
"""A cause has taken this fraction of the host's memory, in growth that has not settled."""


def list_starved(pods: Iterable[Pod], threshold: ThresholdStatus) -> list[Pod]:
    """Return the workloads that meet the threshold, the most important first."""
    limit = (threshold.capacity or 100) - (threshold.quantity or 0)
    starved = (pod for pod in pods if measure_starvation(pod) > limit)
    return sorted(starved, key=lambda pod: (_rank(pod), measure_starvation(pod)), reverse=True)


def find_sufferer(cause: Consumer, starved: Sequence[Pod], capacity: int) -> Pod | None:
    """Return the starved workload for whose sake this consumer may be evicted, if any."""
    if cause.pod is None or cause.unsettled < GROWTH_FRACTION_MIN * capacity:
        return None
    source = cause.pod
    suitable = (
        pod for pod in starved if _rank(source) <= _rank(pod) and not _stops_with(pod, source)
    )
    return next(suitable, None)


def describe_starved(pod: Pod) -> str:
    return (
        f"{qualified_name(pod)} is starved: it waits {measure_starvation(pod):.0f}% of the time "
        "for pages that were pushed out of memory"
    )


def _rank(pod: Pod) -> tuple[bool, int]:
    return pod.protected or is_critical(pod), priority(pod)


def _stops_with(pod: Pod, cause: Pod) -> bool:
    """Return whether evicting the cause would also stop this workload, or its own service."""
    is_peer = bool(pod.group) and (pod.namespace, pod.group) == (cause.namespace, cause.group)
    is_dependent = qualified_name(cause) in {*pod.depends_on} - {*pod.inferred_dependencies}
    return service_key(pod) == service_key(cause) or is_peer or is_dependent
