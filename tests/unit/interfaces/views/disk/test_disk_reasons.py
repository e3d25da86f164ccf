"""`evictd rank` explains disk pressure, and why no workload is stopped for it."""

from collections.abc import Callable
from typing import Any

import pytest
from tests.unit.workers.evictor.harnesses.evictor import EvictorHarness, amount, pod_of, rules_of

from evictd.interfaces.views.predictions import ranking
from evictd.rules.eviction_manager.inputs import OrderStatusUpdate
from evictd.rules.host.selection.explanation import NodeSnapshot, explain_ranking
from evictd_schemas import (
    ContainerStatistics,
    FileSystemStatistics,
    OrderStatus,
    Pod,
    PodStatistics,
    StepOutcome,
)
from evictd_schemas.values.decision import Candidates, Mode

RANK_OUTPUT = """\
edge: nodefs.available is 1Gi of 16Gi; DiskPressure
mode is observe; candidates: all
decided 10s ago: Evict: nodefs.available is 1Gi, below the hard threshold 2Gi: shop/web uses 7Gi \
with no request; priority 0; wrote 7Gi in 30 s (238.9Mi/s), 1Gi of it to its logs; mode is observe
reclaimable before evicting, as of 10s ago:
  danglingImages  2 (800Mi): sha256:5e1bb5a4e2a9, sha256:9c0f7d3b1e55
  buildCache      nothing
disk usage grew by 8Gi in 30 s, 1Gi of it unattributed
stopping a workload frees no space, so only workloads filling the disk are stopped

    WORKLOAD  STATUS     PRIORITY  USAGE  REQUEST  WRITES
1.  shop/web  Next       0         7Gi    -        238.9Mi/s
      shop/web is selected regardless of rank: its growth accounts for the drop in free space
2.  shop/db   Candidate  0         9Gi    -        -"""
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


def test_rank_names_the_writer_and_what_can_be_reclaimed() -> None:
    harness = EvictorHarness(
        rules_of("nodefs.available<2Gi", mode=Mode.OBSERVE, reclaim_steps=STEPS)
    )
    reason(harness, "9Gi", writer("db", "9Gi"), writer("web", "0"))
    reason(harness, "1Gi", writer("db", "9Gi"), writer("web", "6Gi", "1Gi"))
    reclaim = harness.state.reclaims.pending
    assert reclaim is not None
    status = OrderStatus(order_uid=reclaim.order_uid, state="Refused", steps=OFFERED)
    decision = harness.deliver(OrderStatusUpdate(name="reclaim", status=status)).decision
    harness.restart()
    update = harness.evaluate(signals={"nodefs.available": "1Gi"}, after=10)
    assert update is not None
    state = harness.state.with_published_growth(decision)
    snapshot = NodeSnapshot(rules=harness.rules, state=state, update=update, now=harness.now)
    assert "\n".join(ranking.format_ranking(snapshot, explain_ranking(snapshot))) == RANK_OUTPUT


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
    harness = host()
    for size in range(0, 15_001, 300):
        text = reason(harness, f"{1_039_000 - size}Ki", writer("web", f"{size}Ki"))
    return text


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


REASONS: dict[Callable[[], str], str] = {
    unseen: "no workload is known to be filling the disk; stopping frees no space",
    outside: (
        "no workload's growth explains the 3Gi consumed in 30 s, of which 2.5Gi is unattributed"
    ),
    protected: (
        "shop/web wrote 3Gi in 30 s (102.4Mi/s), and will fill the disk in about 10 s, "
        "but it is protected"
    ),
    ended: "shop/web wrote 3Gi in 30 s (102.4Mi/s) and filled the disk, but is no longer running",
    slow: "shop/web wrote 600Ki in 60 s (10Ki/s): the remaining 1000Mi will last more than a day",
    burst: (
        "shop/web wrote 300Mi in 30 s (10Mi/s): "
        "this may be a burst that fits in the remaining 1000Mi"
    ),
    cache: (
        "shop/web wrote 300Mi in 60 s (5Mi/s): "
        "it is within its earlier peak, which fits in the remaining 1000Mi"
    ),
    finished: "shop/web wrote 300Mi in 60 s (5Mi/s): the growth has ended",
    no_candidate: "no workload is eligible for eviction",
}


@pytest.mark.parametrize("scenario", REASONS)
def test_each_reason_occurs(scenario: Callable[[], str]) -> None:
    assert REASONS[scenario] in scenario()


@pytest.mark.parametrize(
    "samples",
    [
        pytest.param([(0, 0), (24, 24)], id="slow"),
        pytest.param([(0, 0), (64, 64), (64, 64)], id="ended"),
        pytest.param([(0, 0), (500, 8)], id="unattributed"),
        pytest.param([(64, 64), (0, 0), (0, 0), (32, 32)], id="bounded"),
    ],
)
@pytest.mark.parametrize("protected", [False, True])
def test_small_writes_are_not_blamed_for_a_disk_full_of_old_data(samples, protected):
    harness = host()
    for lost, size in samples:
        pod = writer("web", f"{size}Ki", protected=protected)
        text = reason(harness, f"{1_000_000 - lost}Ki", pod, writer("db", "9Gi"))
        assert text.endswith(REASONS[unseen])


def test_small_writer_is_not_named_in_place_of_one_that_has_finished():
    harness = host()
    for left, large, small in ((1_300_000, 0, 0), (1_000_000, 300_000, 0), (999_976, 300_000, 24)):
        pods = writer("web", f"{large}Ki"), writer("db", f"{small}Ki")
        text = reason(harness, f"{left}Ki", *pods)
    assert text.endswith("shop/web wrote 293Mi in 60 s (4.9Mi/s): the growth has ended")


def test_small_writes_of_many_replicas_are_not_called_unexplained():
    harness = host()
    for size in (0, 5, 5):
        replicas = [writer(f"web-{number}", f"{size}Mi") for number in range(4)]
        text = reason(harness, f"{1_000 - 4 * size}Mi", *replicas)
    assert text.endswith(REASONS[unseen])
