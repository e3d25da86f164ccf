"""Validate incoming node pressure, stopped-workload and order status messages."""

from collections.abc import Iterator
from typing import Any

from evictd.messages.validation import fields
from evictd.messages.validation.fields import enum_problems, invalid, too_many
from evictd.messages.validation.problem import Problem
from evictd_schemas import OrderStatus, Pressure, Stopped
from evictd_schemas.values.orders import OrderState

THRESHOLDS_MAX = 1_000
"""Maximum number of thresholds in a Pressure. Nine signals, hard and soft, need only 18."""
STEPS_MAX = 100
"""Maximum number of reclaim steps in an order status."""


def validate_message(node: str, message: Any) -> tuple[Problem, ...]:
    """Return a message's validation problems; empty for types that other workers validate."""
    match message:
        case Pressure():
            return tuple(_validate_pressure(node, message))
        case OrderStatus():
            return tuple(_validate_order_status(message))
        case Stopped():
            return tuple(_validate_stopped(message))
        case _:
            return ()


def _validate_pressure(node: str, pressure: Pressure) -> Iterator[Problem]:
    if pressure.node != node:
        yield invalid("node", f"{pressure.node[:80]!r} does not match the topic's node {node!r}")
    if pressure.sequence < 0:
        yield invalid("sequence", "must not be negative")
    if len(pressure.thresholds) > THRESHOLDS_MAX:
        yield too_many("thresholds", len(pressure.thresholds), THRESHOLDS_MAX)


def _validate_order_status(status: OrderStatus) -> Iterator[Problem]:
    yield from enum_problems("state", status.state, OrderState)
    if len(status.steps) > STEPS_MAX:
        yield too_many("steps", len(status.steps), STEPS_MAX)


def _validate_stopped(stopped: Stopped) -> Iterator[Problem]:
    yield from fields.uid_problems("uid", stopped.uid)
    if stopped.attempts < 0:
        yield invalid("attempts", "must not be negative")
