"""Read the present situation from the gateway's view of the bus."""

import shlex
from datetime import UTC, datetime

from evictd.core.holds import is_covered
from evictd.core.identity import identify_stopped, index_by_name
from evictd.core.pods import is_active
from evictd.core.protocol.constants import CLI_PARTICIPANT
from evictd.core.signals.names import DISK_RESOURCES, resource_of
from evictd.gateway.notifications.notices import TEXT_LENGTH_MAX
from evictd.gateway.notifications.situation import Hold, format_time
from evictd.gateway.state import GatewayState
from evictd.infra.broker.acl import GATEWAY
from evictd.views.gateway_health import explain_gateway_failure
from evictd.views.holds import list_file_holds, list_holds
from evictd.views.running_configuration import list_file_errors
from evictd_schemas import OperatorCommand, Pod, topics


class LiveSituation:
    """The gateway's `Situation`. Without the broker it knows nothing, so nothing seems to end."""

    def __init__(self, state: GatewayState) -> None:
        self._state = state
        self._start = self.now

    @property
    def now(self) -> datetime:
        return datetime.now(UTC).astimezone()

    def is_known(self, node: str) -> bool:
        observation = self._state.cache.get(topics.OBSERVATION, node)
        return self._state.is_ready and observation is not None and observation.time >= self._start

    def is_running_again(self, node: str, stopped: dict[str, str]) -> bool:
        observation = self._state.cache.select(node).get(topics.OBSERVATION, node)
        if observation is None or not self._state.is_ready:
            return False
        running = index_by_name(filter(is_active, observation.pods or ()))
        return all(
            any(pod.uid != uid for pod in running.get(name, ())) for name, uid in stopped.items()
        )

    def has_pressure_ended(self, node: str, signal: str) -> bool:
        pressure, resource = self._state.cache.get(topics.PRESSURE, node), resource_of(signal)
        related = [
            item
            for item in (pressure.thresholds if pressure and self._state.is_ready else ())
            if item.signal == signal
            or (resource not in DISK_RESOURCES and resource_of(item.signal) is resource)
        ]
        is_measured = any(item.signal == signal and item.available is not None for item in related)
        return is_measured and not any(item.met for item in related)

    def is_healthy(self, node: str) -> bool:
        return self.is_known(node) and all(name != node for name, _ in self.list_problems())

    def list_problems(self) -> list[tuple[str, str]]:
        """Return what is wrong with the health of each node, and with the gateway."""
        state, local = self._state, self._state.local_node
        if not state.is_ready:
            return [(local, "the gateway is not connected to the broker")]
        nodes = state.list_nodes().items
        problems = [(item.node, item.message) for item in nodes if item.message and not item.demo]
        workers = [entry.message for entry in state.cache.objects(topics.WORKER, local)]
        # A node's health leaves out its gateway, which alone reads some of the files.
        for problem in (explain_gateway_failure(workers), *list_file_errors(state.cache, local)):
            if problem and not any(problem in known for _, known in problems):
                problems.append((local, problem))
        return [(node, problem[:TEXT_LENGTH_MAX]) for node, problem in problems]

    def find_hold(self, node: str, name: str, service: str) -> Hold | None:
        cache, now = self._state.cache, self.now
        holds = [(item.message, item.sender) for item in list_holds(cache, node, now)]
        holds += [(command, CLI_PARTICIPANT) for command in list_file_holds(cache, node, now)]
        workloads: list[Pod | str] = [name, service]
        workloads += [
            identify_stopped(name, entry.message)
            for entry in cache.objects(topics.STOPPED, node)
            if entry.place.namespaced_name == name
        ]
        for command, sender in holds:
            if any(is_covered(command, workload) for workload in workloads):
                expiry = f"until {format_time(command.until, now)}" if command.until else ""
                return Hold(expiry, _describe_release(command, sender))
        return None


def _describe_release(command: OperatorCommand, sender: str) -> str:
    if sender == GATEWAY:
        return "press End holds on the dashboard"
    if sender != CLI_PARTICIPANT:
        return f"have {sender} end the hold"
    return f"run `evictd hold --end{f' {shlex.quote(command.target)}' if command.target else ''}`"
