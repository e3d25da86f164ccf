"""Add what evictd's processes need beyond their workers: demo routing, logs and send priority."""

from collections.abc import Callable, Sequence, Set

from evictd.app.demo_router import DemoRouter
from evictd.app.event_log import EventLog
from evictd.app.pressure_log import PressureLog
from evictd.bus import Router
from evictd.core.compiled_config import Rules
from evictd.core.protocol.constants import NODE_PRESSURE
from evictd.framework.supervisor import Extensions, Process, Recorder, WorkerSpec
from evictd_schemas.topics import Role


class NodeExtensions(Extensions):
    """The extensions of every process that runs a node's workers."""

    def build_router(self, rules: Callable[[str], Rules | None], roles: Set[Role]) -> Router:
        return DemoRouter(rules, evaluates=Role.EVALUATOR in roles)

    def build_recorders(self, process: Process, spec: WorkerSpec) -> Sequence[Recorder]:
        """Keep the event and pressure logs in the controller's process."""
        if spec.role is not Role.CONTROLLER:
            return ()
        directory, scope = process.state_directory, process.scope(spec)
        return EventLog(directory, scope), PressureLog(directory, process.node, scope)

    def is_urgent(self, topic: str, payload: bytes) -> bool:
        """Send the messages of node-pressure evictions first."""
        return NODE_PRESSURE in topic or NODE_PRESSURE.encode() in payload
