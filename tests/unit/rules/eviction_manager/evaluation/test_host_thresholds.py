"""The host profile's memory view, composite thresholds and sustained thresholds."""

from tests.unit.workers.evaluator.harness import (
    GI,
    MEMORY,
    Node,
    condition_statuses,
    make_threshold,
    threshold_status,
)

from evictd.core.compiled_config import HOST, KUBELET
from evictd.core.signals.thresholds import Amount, Largest, Part, Share, Threshold
from evictd_schemas import SignalReading


def test_host_profile_uses_mem_available() -> None:
    reading = SignalReading(available=GI // 2, capacity=8 * GI, views={"mem_available": 2 * GI})
    for profile, met in ((KUBELET, True), (HOST, False)):
        node = Node(make_threshold(MEMORY, 1), profile=profile)
        assert threshold_status(node.observe(readings={MEMORY: reading})).met is met


def stall(available: float) -> dict[str, SignalReading]:
    return {"psi.memory.full.avg10": SignalReading(available=available, capacity=100)}


COMPOSITE = Threshold(
    signal=MEMORY,
    value=Largest(of=(Share(fraction=0.05), Amount(quantity=GI))),
    any_of=(
        Part(signal="swap.available", value=Amount(quantity=GI), met_when_absent=True),
        Part(signal="psi.memory.full.avg10", value=Amount(quantity=80)),
    ),
)


def test_composite_threshold_needs_one_additional_condition() -> None:
    node = Node(COMPOSITE, profile=HOST)
    assert threshold_status(node.observe(memory=0.5)).met
    assert not threshold_status(node.observe(memory=0.5, swap=2)).met
    half = threshold_status(node.observe(memory=0.5, swap=2, readings=stall(70.5)))
    assert half.met
    assert half.any_of is not None
    assert [(term.available, term.met) for term in half.any_of] == [(2 * GI, False), (70.5, True)]
    assert not threshold_status(node.observe(memory=2, readings=stall(10))).met


def test_a_hard_threshold_may_have_to_be_sustained() -> None:
    sustained = Threshold(
        signal="psi.memory.full.avg10", value=Amount(quantity=60), sustained_seconds=10
    )
    node = Node(sustained, profile=HOST)
    first = node.observe(readings=stall(50))
    assert (threshold_status(first).due, threshold_status(first).grace_period_seconds) == (False, 0)
    assert condition_statuses(first)[0] == "True"
    assert threshold_status(node.observe(10, readings=stall(50))).due


def test_psi_io_raises_no_condition() -> None:
    node = Node(Threshold(signal="psi.io.full.avg10", value=Amount(quantity=60)), profile=HOST)
    reading = SignalReading(available=10, capacity=100)
    pressure = node.observe(readings={"psi.io.full.avg10": reading})
    assert threshold_status(pressure).met
    assert condition_statuses(pressure) == ["Unknown", "Unknown", "Unknown"]
