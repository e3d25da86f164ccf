"""Read the present situation from the gateway's view of the bus.

Before a notification is sent, these queries check whether what it says is still true. The
`Situation` protocol documents each of them. A `stopped` argument maps the names of workloads to the
UIDs of their stopped instances.
"""

from datetime import datetime

from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.core.workload_rules.restore_waits import is_left_by_operator
from evictd.core.workloads.identity import index_by_name
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.interfaces.gateway.notifications.alarms import NodeAlarms
from evictd.interfaces.gateway.state import GatewayState
from evictd.interfaces.problems import Problem
from evictd.interfaces.views.health.outages import find_responder
from evictd_schemas import topics
from evictd_schemas.values.worker_status import OutageCause


class LiveSituation:
    """The gateway's `Situation`. While the broker is disconnected, it reports nothing as ended."""

    def __init__(self, state: GatewayState) -> None:
        self._state = state
        self._start = self.now
        self.alarms: dict[str, NodeAlarms] = {}

    @property
    def now(self) -> datetime:
        return self._state.clock.now().utc.astimezone()

    def is_known(self, node: str) -> bool:
        observation = self._state.cache.get(topics.OBSERVATION, node)
        return self._state.is_ready and observation is not None and observation.time >= self._start

    def is_running_again(self, node: str, stopped: dict[str, str]) -> bool:
        observation = self._state.cache.select(node).get(topics.OBSERVATION, node)
        if observation is None or not self._state.is_ready:
            return False
        running = index_by_name(
            pod for pod in observation.pods or () if is_active(pod) and not pod.restarting
        )
        return all(
            any(pod.uid != uid for pod in running.get(name, ())) for name, uid in stopped.items()
        )

    def is_unready(self, node: str, name: str) -> bool:
        if (responder := find_responder(self._state.cache, node)) is None:
            return False
        starting = (item.pod for item in responder.unready_restarts)
        failed = (
            item.pod
            for item in responder.outages
            if item.cause == OutageCause.START and not item.recovering
        )
        return name in map(qualified_name, (*starting, *failed))

    def explain_wait(self, node: str, stopped: dict[str, str]) -> str:
        for cached in self._state.cache.objects(topics.STOPPED, node):
            record = cached.message
            if record.wait and is_left_by_operator(record) and record.uid in stopped.values():
                return record.wait.message
        return ""

    def has_pressure_ended(self, node: str, signal: str) -> bool:
        pressure = self._state.cache.get(topics.PRESSURE, node)
        resource = resource_of(signal)
        # A disk signal stands alone, since another signal of that resource may be another disk's.
        related = [
            item
            for item in (pressure.thresholds if pressure and self._state.is_ready else ())
            if item.signal == signal
            or (resource not in DISK_RESOURCES and resource_of(item.signal) is resource)
        ]
        is_measured = any(item.signal == signal and item.available is not None for item in related)
        return is_measured and not any(item.met for item in related)

    def find_alarm(self, node: str, topic: str) -> Problem | None:
        return self.alarms[node].find(topic) if node in self.alarms else None
