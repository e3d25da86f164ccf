"""The text of evictions."""

import pytest

from evictd.core.text.formatting import describe_breach
from evictd.core.text.plain_words import (
    INTERRUPTIONS,
    describe_reason,
    growth_seconds,
    threshold_annotations,
)
from evictd_schemas import Reason, ThresholdStatus
from evictd_schemas.values.eviction import InterruptionReason, MessageKind

GROWTH = "shop/app grew from 84Mi to 790Mi in 40 s"
KUBELET = (
    "The node was low on resource: memory. Threshold quantity: 107374182, available: 104804Ki. "
)


def threshold(signal: str, available: float, quantity: int) -> ThresholdStatus:
    return ThresholdStatus(
        signal=signal,
        operator="LessThan",
        value="min(max(5%,100Mi),10%,4Gi)",
        grace_period_seconds=0,
        available=available,
        quantity=quantity,
    )


def test_every_interruption_is_explained() -> None:
    assert set(INTERRUPTIONS) == set(InterruptionReason)


@pytest.mark.parametrize(
    ("signal", "available", "quantity", "text"),
    [
        ("memory.available", 101884 << 10, 107374182, "available memory fell to 99.5Mi, below"),
        ("memory.available", 107374000, 107374182, "fell to 102.4Mi, just below the hard"),
        ("nodefs.available", 1 << 30, 2 << 30, "available disk space fell to 1Gi, below"),
        ("nodefs.inodesFree", 4096, 50_000, "available inodes fell to 4,096, below"),
        ("pid.available", 90, 1200, "available PIDs fell to 90, below the hard threshold of 1,200"),
        ("psi.memory.full.avg10", 54.9, 60, "memory stalls rose to 45.1%, above the hard thresh"),
    ],
)
def test_reason_has_the_cause_first_and_rounded_amounts(
    signal: str, available: float, quantity: int, text: str
) -> None:
    figures = threshold_annotations(threshold(signal, available, quantity)).encode()
    reason = Reason(
        signal=signal,
        message=KUBELET,
        message_kind=MessageKind.PRESSURE,
        annotations={"cause_growth": GROWTH, **figures},
    )
    assert describe_reason(reason).startswith(f"{GROWTH}, and ")
    assert text in describe_reason(reason)


def test_reason_without_amounts_starts_with_its_cause() -> None:
    reason = Reason(
        signal="memory.available",
        message=KUBELET,
        message_kind=MessageKind.PRESSURE,
        annotations={"cause_growth": GROWTH},
    )
    assert describe_reason(reason) == f"{GROWTH}, and memory ran low."
    assert growth_seconds(reason) is None


@pytest.mark.parametrize("amount", ["", "nan", "inf", "1Gi", "1e999"])
def test_reason_without_usable_figures_is_the_requesters_message(amount: str) -> None:
    annotations = {"available": amount, "threshold": "5", "cause_seconds": amount}
    reason = Reason(signal="memory.available", message="available: 4096. ", annotations=annotations)
    assert describe_reason(reason) == "available: 4096."
    assert growth_seconds(reason) is None


@pytest.mark.parametrize(
    "annotations",
    [{"note": "ask Ada"}, {"available": "1", "threshold": "5"}, {"cause_growth": GROWTH}],
)
def test_annotations_do_not_replace_another_requesters_message(annotations: dict[str, str]) -> None:
    reason = Reason(signal="memory.available", message="planned move", annotations=annotations)
    assert describe_reason(reason) == "planned move"


def test_breach_shows_no_formula_and_no_amount_below_itself() -> None:
    assert describe_breach(threshold("memory.available", 107374000, 107374182)) == (
        "memory.available is 102.4Mi, just below the hard threshold 102.4Mi"
    )
