"""Find the workloads that the kernel killed while no collector was running.

The counters of that time are lost, so only a workload that has stayed down can be found.
"""

from collections.abc import Collection, Sequence

import anyio

from evictd.core.time import Now
from evictd.core.workloads.pods import is_active, pod_reference
from evictd.runtimes import Runtime
from evictd.runtimes.interface import ExitReporter
from evictd_schemas import Observation, OomKill, Pod

QUERY_SECONDS = 5.0
"""The limit for one round of queries, during which new kills wait."""
RETRY_SECONDS = 300.0


class MissedKills:
    """Asks the runtimes about each vanished workload of the previous collector."""

    def __init__(self, runtimes: Sequence[Runtime]) -> None:
        self._runtimes = runtimes
        self._pending: list[Pod] = []
        self._deadline: float | None = None

    @property
    def is_pending(self) -> bool:
        return bool(self._pending)

    def recover(self, last: Observation) -> None:
        """Start from the previous collector's last observation."""
        reported = {kill.pod.uid for kill in last.oom_kills if kill.pod and kill.ended}
        self._pending = [
            pod for pod in last.pods or () if is_active(pod) and pod.uid not in reported
        ]

    async def find(self, seen: Collection[str], now: Now) -> list[tuple[OomKill, Pod]]:
        """Return the kills among the UIDs not `seen`. The next call repeats unanswered queries."""
        # Read the names each time, since Podman is called `docker` until it has first answered.
        reporters = {item.name: item for item in self._runtimes if isinstance(item, ExitReporter)}
        self._pending = [
            pod for pod in self._pending if pod.uid not in seen and pod.runtime in reporters
        ]

        kills = []
        with anyio.move_on_after(QUERY_SECONDS):
            for pod in tuple(self._pending):
                # Move the pod to the end first, so that it comes last next time if its query hangs.
                self._pending.append(self._pending.pop(0))
                reporter = reporters[pod.runtime]
                status = await reporter.read_exit(pod.namespace, pod.name, pod.runtime_id)
                if status is None:
                    continue

                self._pending.pop()
                if status.was_oom_killed:
                    kill = OomKill(
                        pod=pod_reference(pod),
                        time=status.exit_time or now.utc,
                        ended=True,
                        likely=status.is_oom_uncertain,
                    )
                    kills.append((kill, pod))

        if self._deadline is None:
            self._deadline = now.boot_seconds + RETRY_SECONDS
        elif now.boot_seconds >= self._deadline:
            self._pending.clear()
        return kills
