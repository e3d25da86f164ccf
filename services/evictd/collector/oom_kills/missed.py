"""Find the workloads that the kernel killed while no collector was running.

The counters of that time are lost, so only a workload that has stayed down can be found.
"""

from collections.abc import AsyncIterator, Collection, Sequence
from datetime import datetime

import anyio

from evictd.core.workloads.pods import is_active, pod_reference
from evictd.runtimes import Runtime
from evictd.runtimes.interface import ExitReporter
from evictd_schemas import Observation, OomKill, Pod

QUERY_SECONDS = 5.0


async def find_missed_kills(
    last: Observation, running: Collection[str], runtimes: Sequence[Runtime], now: datetime
) -> AsyncIterator[tuple[OomKill, Pod]]:
    """Ask about each workload of the previous collector's `last` observation that has vanished.

    `running` has the UIDs that this collector has seen. `now` stands in for an unknown exit time.
    """
    reporters = {item.name: item for item in runtimes if isinstance(item, ExitReporter)}
    known = {*running, *(kill.pod.uid for kill in last.oom_kills if kill.pod and kill.ended)}
    for pod in filter(is_active, last.pods or ()):
        if pod.uid in known or pod.runtime not in reporters:
            continue
        status = None
        with anyio.move_on_after(QUERY_SECONDS):
            status = await reporters[pod.runtime].read_exit(pod.namespace, pod.name, pod.runtime_id)
        if status is not None and status.was_oom_killed:
            yield OomKill(pod=pod_reference(pod), time=status.exit_time or now, ended=True), pod
