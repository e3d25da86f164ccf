"""The output of `rank` and `explain` under disk pressure."""

from typing import Any

import msgspec
import pytest
from tests.unit.workers.evictor.harnesses.evictor import (
    EvictorHarness,
    amount,
    pod_of,
    rules_of,
    uid_of,
)

from evictd.core.effects import Emit
from evictd.interfaces.views.predictions import ranking
from evictd.rules.eviction_manager.inputs import OrderStatusUpdate
from evictd.rules.host.selection.explanation import Explanation, NodeSnapshot, explain_ranking
from evictd_schemas import (
    ContainerStatistics,
    FileSystemStatistics,
    Kept,
    OperatorCommand,
    OrderStatus,
    Pod,
    PodStatistics,
    StepOutcome,
)
from evictd_schemas.values.decision import Mode

OFFERED = (
    StepOutcome(step="images", listed_bytes=3 << 20, taken=("a:1", "b:\x1b[1m"), taken_total=25),
    StepOutcome(step="cache"),
    StepOutcome(step="logs", error="not supported by docker"),
)


def writer(name: str, layer: str, logs: str = "0", inodes: int = 0, **fields: Any) -> Pod:
    """Build a pod with the given writable layer and log sizes."""
    entry = ContainerStatistics(
        name="c",
        rootfs=FileSystemStatistics(used_bytes=amount(layer), inodes_used=inodes),
        logs=FileSystemStatistics(used_bytes=amount(logs)),
    )
    return pod_of(name, stats=PodStatistics(containers=(entry,)), **fields)


def take_snapshot(
    harness: EvictorHarness, signal: str = "nodefs.available"
) -> tuple[NodeSnapshot, Explanation]:
    """Return what `rank` would read ten seconds after the last decision."""
    decision = harness.state.decision
    harness.restart()
    update = harness.evaluate(signals={"nodefs.available": "1Gi"}, after=10)
    assert update is not None
    snapshot = NodeSnapshot(
        rules=harness.rules,
        state=harness.state.with_published_growth(decision),
        update=update,
        now=harness.now,
    )
    return snapshot, explain_ranking(snapshot, signal)


@pytest.fixture
def full() -> EvictorHarness:
    """Return a node in `observe` mode whose disk is being filled by `small`."""
    steps = tuple(step.step for step in OFFERED)
    harness = EvictorHarness(
        rules_of("nodefs.available<2Gi", mode=Mode.OBSERVE, reclaim_steps=steps)
    )
    harness.pods = [writer("big", "9Gi"), writer("small", "0")]
    harness.observe(signals={"nodefs.available": "9Gi", "nodefs.inodesFree": "9k"}, after=30)
    harness.pods = [writer("big", "9Gi"), writer("small", "6Gi", "1Gi", inodes=60)]
    result = harness.observe(
        signals={"nodefs.available": "1Gi", "nodefs.inodesFree": "8k"}, after=30
    )
    (order,) = result.orders
    status = OrderStatus(order_uid=order.uid, state="Refused", steps=OFFERED)
    harness.deliver(OrderStatusUpdate(name="reclaim", status=status))
    return harness


HEAD = """\
edge: nodefs.available is 1Gi of 16Gi; DiskPressure
mode is observe; candidates: all
decided 10s ago: Evict: nodefs.available is 1Gi, below the hard threshold 2Gi: shop/small uses \
7Gi with no request; priority 0; wrote 7Gi in 30 s (238.9Mi/s), 1Gi of it to its logs; mode is \
observe
reclaimable before evicting, as of 10s ago:
  images  25 (3Mi): a:1, b:\\x1b[1m, 23 more
  cache   nothing
  logs    not supported by docker
disk usage grew by 8Gi in 30 s, 1Gi of it unattributed
stopping a workload frees no space, so only workloads filling the disk are stopped

"""


def test_rank_shows_reclaimable_space_growth_and_writers(full: EvictorHarness) -> None:
    assert (
        "\n".join(ranking.format_ranking(*take_snapshot(full)))
        == HEAD
        + """\
    WORKLOAD    STATUS     PRIORITY  USAGE  REQUEST  WRITES
1.  shop/small  Next       0         7Gi    -        238.9Mi/s
      shop/small is selected regardless of rank: its growth accounts for the drop in free space
2.  shop/big    Candidate  0         9Gi    -        -"""
    )


def test_explain_shows_workload_growth(full: EvictorHarness) -> None:
    snapshot, explanation = take_snapshot(full)
    lines = "\n".join(
        ranking.format_explanation(snapshot, explanation, explanation.index_of(uid_of("small")))
    )
    assert lines.startswith(
        HEAD
        + """\
shop/small is evicted first for nodefs.available.
  uses 7Gi with no request; priority 0; wrote 7Gi in 30 s (238.9Mi/s), 1Gi of it to its logs
  that explains the 8Gi consumed in that time
  nodefs.inodesFree: wrote 60 inodes in 30 s (2 inodes/s)
"""
    )
    idle = ranking.format_explanation(snapshot, explanation, explanation.index_of(uid_of("big")))
    assert "  no growth detected on this filesystem" in [*idle]


def test_growth_is_also_shown_for_memory_ranking(full: EvictorHarness) -> None:
    snapshot, explanation = take_snapshot(full, "memory.available")
    lines = [
        *ranking.format_explanation(snapshot, explanation, explanation.index_of(uid_of("small")))
    ]
    assert "  nodefs.available: wrote 7Gi in 30 s (238.9Mi/s), 1Gi of it to its logs" in lines
    assert not [line for line in lines if "reclaim" in line or "decided" in line]
    assert "WRITES" not in "\n".join(ranking.format_ranking(snapshot, explanation))


def test_json_contains_loss_and_reclaim(full: EvictorHarness) -> None:
    decision = full.state.decision
    assert decision is not None
    document = ranking.build_ranking_document(take_snapshot(full)[1])
    assert document["loss"] == msgspec.to_builtins(decision.losses[0])
    assert document["reclaim"] == msgspec.to_builtins(decision.reclaims[0])
    assert document["steps"] == ["images", "cache", "logs"]


def test_growth_is_unknown_without_a_decision() -> None:
    harness = EvictorHarness(rules_of("nodefs.available<2Gi", reclaim_steps=("images", "cache")))
    harness.pods = [writer("web", "1Gi")]
    snapshot, explanation = take_snapshot(harness)
    text = "\n".join(ranking.format_explanation(snapshot, explanation, 0))
    assert "reclaimed before evicting: images, cache\n" in text
    assert "write rates are unknown until disk usage has been scanned twice\n" in text
    assert "  its growth is unknown until its disk usage has been scanned twice\n" in text


def test_what_reclaim_kept_is_shown() -> None:
    harness = EvictorHarness(rules_of("nodefs.available<2Gi", reclaim_steps=("images", "cache")))
    kept = Kept(reason="RecentlyUsed", listed_bytes=5 << 20, message="cache (lower a)", setting="a")
    needed = Kept(reason="InUse", listed_bytes=1 << 30, message="1 image in use")
    images = StepOutcome(step="images", kept=(needed,))
    events = []
    for steps in [(images, StepOutcome(step="cache", kept=(kept,)))] * 2:
        (order,) = harness.observe(signals={"nodefs.available": "1Gi"}, after=70).orders
        assert order.steps == tuple(step.step for step in steps)
        status = OrderStatus(order_uid=order.uid, state="Finished", steps=steps)
        harness.deliver(OrderStatusUpdate(name="reclaim", status=status))
        result = harness.observe(signals={"nodefs.available": "1Gi"}, after=1)
        events += [effect.event.data for effect in result.effects if isinstance(effect, Emit)]
    (event,) = (data for data in events if data["reason"] == "NothingLeftToEvict")
    assert "to evict; reclaim kept up to 5Mi in cache (lower a);" in event["message"]
    assert event["kept"] == [msgspec.to_builtins(kept)]
    lines = [*ranking.format_ranking(*take_snapshot(harness))]
    assert "          kept up to 1Gi in 1 image in use" in lines
    assert "          kept up to 5Mi in cache (lower a)" in lines


def test_finished_reclaim_shows_freed_space_and_errors() -> None:
    harness = EvictorHarness(rules_of("nodefs.available<2Gi", reclaim_steps=("images", "logs")))
    harness.pods = [writer("web", "1Gi")]
    (order,) = harness.observe(signals={"nodefs.available": "1Gi"}).orders
    steps = (
        StepOutcome(step="images", freed_bytes=5 << 20, taken=("a:1",), taken_total=1),
        StepOutcome(step="logs", taken=("_/web",), taken_total=1, error="read-only"),
    )
    status = OrderStatus(order_uid=order.uid, state="Finished", steps=steps)
    harness.deliver(OrderStatusUpdate(name="reclaim", status=status))
    harness.observe(signals={"nodefs.available": "1Gi"}, after=1)
    lines = [*ranking.format_ranking(*take_snapshot(harness))]
    assert "reclaimed before evicting, 11s ago:" in lines
    assert "  images  5Mi: a:1" in lines
    assert "  logs    0 bytes: _/web; read-only" in lines
    assert "disk usage grew by 5Mi in 1 s, 5Mi of it unattributed" in lines


def test_unanswered_reclaim_dry_run_is_reported() -> None:
    harness = EvictorHarness(
        rules_of("nodefs.available<2Gi", mode=Mode.OBSERVE, reclaim_steps=("images",))
    )
    harness.pods = [writer("web", "1Gi")]
    harness.observe(signals={"nodefs.available": "1Gi"})
    harness.tick(after=60)
    assert "reclaimable space is unknown (checked 10s ago): no responder answered within 60 s" in [
        *ranking.format_ranking(*take_snapshot(harness))
    ]


def test_priority_change_is_not_suggested_for_idle_workload() -> None:
    """Disk victims are selected by growth, not by priority."""
    harness = EvictorHarness(rules_of("nodefs.available<2Gi", mode=Mode.OBSERVE, reclaim_steps=()))
    harness.pods = [writer("big", "9Gi"), writer("small", "1Gi")]
    harness.observe(signals={"nodefs.available": "1Gi"})
    snapshot, explanation = take_snapshot(harness)
    lines = [
        *ranking.format_explanation(snapshot, explanation, explanation.index_of(uid_of("small")))
    ]
    assert lines[-2:] == ["What would change it:", "  protect: true: it is never evicted"]


@pytest.mark.parametrize(
    ("is_complete", "opening"),
    [(True, "no workloads found;"), (False, "no workloads found, but the list is incomplete;")],
)
def test_empty_ranking_says_if_the_list_is_incomplete(is_complete: bool, opening: str) -> None:
    snapshot, explanation = take_snapshot(EvictorHarness(rules_of("nodefs.available<2Gi")))
    observation = msgspec.structs.replace(snapshot.update.observation, pods_complete=is_complete)
    update = msgspec.structs.replace(snapshot.update, observation=observation)
    snapshot = msgspec.structs.replace(snapshot, update=update)
    assert [*ranking.format_ranking(snapshot, explanation)][-1].startswith(opening)


def test_ranking_says_that_a_held_candidate_is_left_to_hard_evictions() -> None:
    harness = EvictorHarness(rules_of("memory.available<1Gi"))
    harness.pods = [pod_of("batch"), pod_of("web")]
    harness.observe(signals={"memory.available": "2Gi"})
    snapshot, _ = take_snapshot(harness, "memory.available")
    hold = OperatorCommand(verb="Hold", target="shop/batch")
    snapshot = msgspec.structs.replace(snapshot, state=snapshot.state.with_holds([hold]))

    lines = [*ranking.format_ranking(snapshot, explain_ranking(snapshot))]

    (index,) = (index for index, line in enumerate(lines) if "on hold" in line)
    assert lines[index - 1].split()[:3] == ["1.", "shop/batch", "Next"]
    assert lines[index].endswith("except for hard evictions if it has opted in")
