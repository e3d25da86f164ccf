"""Tests of the field validation for Pressure, Stopped, OrderStatus and OperatorCommand."""

from datetime import UTC, datetime
from typing import Any

import pytest

from evictd.messages.validation.operator_commands import command_problems
from evictd.workers.evictor.message_validation import STEPS_MAX, THRESHOLDS_MAX, validate_message
from evictd_schemas import (
    Observation,
    OperatorCommand,
    OrderStatus,
    Pressure,
    StepOutcome,
    Stopped,
    ThresholdStatus,
)

TIME = datetime(2026, 1, 1, tzinfo=UTC)
UID = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
THRESHOLD = ThresholdStatus(
    signal="memory.available", operator="LessThan", value="1Gi", grace_period_seconds=0
)


def pressure(**fields: Any) -> Pressure:
    base = {"node": "edge", "time": TIME, "sequence": 1, "conditions": (), "thresholds": ()}
    return Pressure(**{**base, **fields})


@pytest.mark.parametrize(
    "message",
    [
        pressure(),
        OrderStatus(order_uid="a", state="Finished"),
        Stopped(uid=UID, time=TIME),
        Observation(node="elsewhere", time=TIME, signals={}),
    ],
)
def test_valid_and_unrelated_messages_are_accepted(message: Any) -> None:
    assert validate_message("edge", message) == ()


@pytest.mark.parametrize(
    ("message", "fields"),
    [
        (pressure(node="other", sequence=-1), ["node", "sequence"]),
        (pressure(thresholds=(THRESHOLD,) * (THRESHOLDS_MAX + 1)), ["thresholds"]),
        (OrderStatus(order_uid="a", state="Done"), ["state"]),
        (
            OrderStatus(
                order_uid="a", state="Failed", steps=(StepOutcome(step="x"),) * (STEPS_MAX + 1)
            ),
            ["steps"],
        ),
        (Stopped(uid="web", time=TIME, attempts=-1), ["uid", "attempts"]),
    ],
)
def test_every_invalid_field_is_reported(message: Any, fields: list[str]) -> None:
    assert [problem.field for problem in validate_message("edge", message)] == fields


@pytest.mark.parametrize(
    ("command", "fields"),
    [
        (OperatorCommand(verb="Hold"), []),
        (OperatorCommand(verb="Hold", target="shop/web"), []),
        (OperatorCommand(verb="Forget", target="shop/web"), []),
        (OperatorCommand(verb="Stop", target="a b"), ["verb", "target"]),
        (OperatorCommand(verb="Forget"), ["target"]),
    ],
)
def test_invalid_fields_of_a_command_are_reported(command, fields):
    assert [problem.field for problem in command_problems("acme.io/ops", command)] == fields
