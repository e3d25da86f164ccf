"""The example and the messages in docs/disk.md match the real output."""

import re
from pathlib import Path
from typing import Any

import pytest
from tests.evictor.harness import EvictorHarness, amount, pod_of, rules_of

from evictd.core.compiled_config import Candidates, Mode
from evictd.evictor.inputs import OrderStatusUpdate
from evictd.evictor.selection.explanation import NodeSnapshot, explain_ranking
from evictd.views import ranking
from evictd_schemas import (
    ContainerStatistics,
    DiskDecline,
    FileSystemStatistics,
    OrderStatus,
    Pod,
    PodStatistics,
    ReclaimOutcome,
    StepOutcome,
)

TEXT = (Path(__file__).parents[2] / "docs/disk.md").read_text()
WHY = TEXT[TEXT.index("## Why no workload is stopped") : TEXT.index("## Published figures")]
SENTENCES = re.findall(r"^\| `([^`]+)` \|", WHY, re.MULTILINE)
OFFERED = (
    StepOutcome(
        step="danglingImages",
        listed_bytes=800 << 20,
        taken=("sha256:5e1bb5a4e2a9", "sha256:9c0f7d3b1e55"),
        taken_total=2,
    ),
    StepOutcome(step="buildCache"),
)
STEPS = tuple(step.step for step in OFFERED)


def writer(name: str, layer: str, logs: str = "0", **fields: Any) -> Pod:
    """Build a pod with the given writable layer and log sizes."""
    entry = ContainerStatistics(
        name="c",
        rootfs=FileSystemStatistics(used_bytes=amount(layer)),
        logs=FileSystemStatistics(used_bytes=amount(logs)),
    )
    return pod_of(name, stats=PodStatistics(containers=(entry,)), **fields)


def reason(harness: EvictorHarness, left: str, *pods: Pod) -> str:
    """Observe the pods with `left` disk space available and return the decision's reason."""
    harness.pods = list(pods)
    decision = harness.observe(signals={"nodefs.available": left}, after=30).decision
    assert decision is not None
    return decision.reason


def test_example_matches_rank_output() -> None:
    harness = EvictorHarness(
        rules_of("nodefs.available<2Gi", mode=Mode.OBSERVE, reclaim_steps=STEPS)
    )
    reason(harness, "9Gi", writer("db", "9Gi"), writer("web", "0"))
    reason(harness, "1Gi", writer("db", "9Gi"), writer("web", "6Gi", "1Gi"))
    reclaim = harness.state.disk.pending_reclaim
    assert reclaim is not None
    status = OrderStatus(order_uid=reclaim.order_uid, state="Refused", steps=OFFERED)
    decision = harness.deliver(OrderStatusUpdate(name="reclaim", status=status)).decision
    harness.restart()
    update = harness.evaluate(signals={"nodefs.available": "1Gi"}, after=10)
    assert update is not None
    state = harness.state.with_published_growth(decision)
    snapshot = NodeSnapshot(rules=harness.rules, state=state, update=update, now=harness.now)
    shown = re.findall(r"```console\n(.*?)```", TEXT, re.DOTALL)[0]
    assert "\n".join(ranking.format_ranking(snapshot, explain_ranking(snapshot))) + "\n" == shown


def host(**fields: Any) -> EvictorHarness:
    """Return an evictor in `act` mode without reclaim steps."""
    return EvictorHarness(rules_of("nodefs.available<2Gi", reclaim_steps=(), **fields))


def grown(before: tuple[str, Pod], after: tuple[str, Pod]) -> str:
    """Return the reason after two samples of `(available space, writer)` beside an idle pod."""
    harness = host()
    for left, pod in (before, after):
        text = reason(harness, left, pod, writer("db", "9Gi"))
    return text


def unseen() -> str:
    return reason(host(), "1Gi", writer("web", "0"))


def outside() -> str:
    return grown(("4Gi", writer("web", "0")), ("1Gi", writer("web", "512Mi")))


def protected() -> str:
    first, second = (writer("web", size, protected=True) for size in ("0", "3Gi"))
    return grown(("4Gi", first), ("1Gi", second))


def slow() -> str:
    return grown(("1024024Ki", writer("web", "0")), ("1000Mi", writer("web", "24Ki")))


def ended() -> str:
    harness = host()
    reason(harness, "4Gi", writer("web", "0"), writer("db", "9Gi"))
    harness.pods = [writer("web", "3Gi"), writer("db", "9Gi")]
    harness.observe(signals={"nodefs.available": "3Gi"}, after=30)
    return reason(harness, "1Gi", writer("db", "9Gi"))


def burst() -> str:
    return grown(("1300Mi", writer("web", "0")), ("1000Mi", writer("web", "300Mi")))


def cache() -> str:
    harness = host()
    for left, size in (("800Mi", "500Mi"), *[("1300Mi", "0")] * 2):
        reason(harness, left, writer("web", size))
    return reason(harness, "1000Mi", writer("web", "300Mi"))


def finished() -> str:
    harness = host()
    reason(harness, "1300Mi", writer("web", "0"))
    reason(harness, "1000Mi", writer("web", "300Mi"))
    return reason(harness, "1000Mi", writer("web", "300Mi"))


def no_candidate() -> str:
    return reason(host(candidates=Candidates.LABELLED), "1Gi", writer("web", "0"))


SCENARIOS = (unseen, outside, protected, ended, slow, burst, cache, finished, no_candidate)


@pytest.mark.parametrize("sentence", SENTENCES)
def test_each_documented_reason_occurs(sentence: str) -> None:
    assert any(sentence in scenario() for scenario in SCENARIOS)


def test_no_reason_is_left_out() -> None:
    assert len(SENTENCES) == len(SCENARIOS)


def test_decision_fields_are_documented() -> None:
    for name in (*DiskDecline.__struct_encode_fields__, *ReclaimOutcome.__struct_encode_fields__):
        assert name in {"signal", "time"} or f"`{name}`" in TEXT, name
