"""Extend the evictor test harness with stopped workloads, restores and operator commands."""

from typing import Any

from tests.unit.workers.evictor.harnesses.evictor import (
    NODE,
    EvictorHarness,
    StepResult,
    amount,
    round_trip,
    rules_of,
    uid_of,
)

from evictd.rules.eviction_manager.inputs import OrderStatusUpdate
from evictd.rules.host.state import EvictorState
from evictd.workers.evictor.inputs import CommandUpdate, RecoveredState, StoppedUpdate
from evictd_schemas import OperatorCommand, Order, OrderStatus, Stopped, topics

HARD = "memory.available<1Gi"
SOFT = "memory.available<2Gi/60"
COMMAND_TOPIC = topics.OPERATOR_COMMAND.at(NODE, domain="acme.io", key="ann", name="mine")


class RestoreHarness(EvictorHarness):
    """A test node on which the test also plays the responder and the operator."""

    def record_stop(
        self, name: str, *, used: str | None = "1Gi", instance: int = 1, **fields: Any
    ) -> StepResult:
        """Remove the pod and deliver the responder's `Stopped` record for it.

        `used` is its normal usage: half of the usage at eviction, as the evictor first assumes.
        """
        self.gone(name)
        return self.deliver(
            StoppedUpdate(
                namespace="shop",
                name=name,
                stopped=Stopped(
                    **{
                        "uid": uid_of(f"{name} {instance}"),
                        "time": self.now.utc,
                        "signal": "memory.available",
                        "last_usage": None if used is None else 2 * amount(used),
                        **fields,
                    }
                ),
            )
        )

    def clear_record(self, name: str) -> StepResult:
        """Clear the workload's `Stopped` record."""
        return self.deliver(StoppedUpdate(namespace="shop", name=name, stopped=None))

    def status(self, order: Order, state: str, name: str = "restore") -> StepResult:
        return self.deliver(
            OrderStatusUpdate(name=name, status=OrderStatus(order_uid=order.uid, state=state))
        )

    def command(self, verb: str | None, target: str | None = None, **fields: Any) -> StepResult:
        """Deliver an operator command, or clear it if `verb` is None."""
        command = None if verb is None else OperatorCommand(verb=verb, target=target, **fields)
        return self.deliver(CommandUpdate(topic=COMMAND_TOPIC, command=command))

    def restart_with_records(self) -> StepResult:
        """Restart the evictor and redeliver the retained records, commands and Decision."""
        before = self.state
        self.state = EvictorState()
        for name, absent in before.restores.stopped.items():
            namespace, _, own_name = name.partition("/")
            self.deliver(StoppedUpdate(namespace=namespace, name=own_name, stopped=absent.stopped))
        for topic, command in before.commands.received.items():
            self.deliver(CommandUpdate(topic=topic, command=command))
        return self.deliver(
            RecoveredState(decision=before.decision and round_trip(before.decision))
        )

    def observe_healthy(
        self, memory: str = "8Gi", *, samples: int = 1, after: float = 10
    ) -> StepResult:
        """Deliver observations with plenty of free memory, and return the last step's effects."""
        result = StepResult(())
        for _ in range(samples):
            result = self.observe(memory, after=after)
        return result


def restore_harness(*thresholds: str, **fields: Any) -> RestoreHarness:
    """Create a test node that has had one observation without pressure."""
    harness = RestoreHarness(rules_of(*(thresholds or (HARD,)), **fields))
    harness.observe("8Gi")
    return harness


def restored_names(result: StepResult) -> list[str]:
    """Return the names of the workloads for which the step published restore orders."""
    return [
        order.target.name
        for order in result.orders
        if order.kind == "Restore" and order.target is not None
    ]


def only_order(result: StepResult) -> Order:
    (order,) = result.orders
    return order
