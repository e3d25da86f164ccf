"""Tests of how disk growth is measured and reported in the Decision."""

from datetime import timedelta
from typing import Any

import pytest
from tests.unit.workers.evictor.harnesses.evictor import (
    START,
    EvictorHarness,
    StepResult,
    amount,
    pod_of,
    rules_of,
)

from evictd.core.workloads.pods import pod_reference
from evictd.rules.host.attribution.disk.forecast import find_writers
from evictd.rules.host.disk.descriptions import describe_growth
from evictd.rules.host.selection.explanation import NodeSnapshot, explain_ranking
from evictd_schemas import (
    ContainerStatistics,
    DiskDecline,
    DiskGrowth,
    FileSystemStatistics,
    Pod,
    PodStatistics,
)
from evictd_schemas.values.decision import Mode

THRESHOLDS = ("nodefs.available<2Gi", "nodefs.inodesFree<1k")


def writer(name: str, layer: str, logs: str = "0", inodes: int = 0, **fields: Any) -> Pod:
    """Build a pod with the given writable layer and log sizes."""
    entry = ContainerStatistics(
        name="c",
        rootfs=FileSystemStatistics(used_bytes=amount(layer), inodes_used=inodes),
        logs=FileSystemStatistics(used_bytes=amount(logs), inodes_used=1),
    )
    return pod_of(name, stats=PodStatistics(containers=(entry,)), **fields)


def scanned_pod(name: str, layer: str, at_seconds: float) -> Pod:
    """Build a pod whose writable layer was scanned at `at_seconds`."""
    time = START + timedelta(seconds=at_seconds)
    statistics = FileSystemStatistics(used_bytes=amount(layer), time=time)
    entry = ContainerStatistics(name="c", rootfs=statistics)
    return pod_of(name, stats=PodStatistics(containers=(entry,)))


def growth_of(name: str, grown: int, *, left: int = 10, lost: int = 10) -> DiskGrowth:
    """Build a pod's disk growth over one minute."""
    pod = pod_reference(pod_of(name))
    per_second = grown / 60
    return DiskGrowth(
        pod=pod,
        grown=grown,
        seconds=60,
        per_second=per_second,
        lost=lost,
        left=left,
        latest_seconds=60,
        latest_per_second=per_second,
        latest_lost_per_second=lost / 60,
    )


def test_writer_of_less_than_a_quarter_of_the_loss_is_not_stopped() -> None:
    growing = (growth_of("a", 3), growth_of("b", 2))
    loss = DiskDecline(
        signal="nodefs.available", lost=10, seconds=60, unattributed=5, growing=growing
    )
    a, b = (growth.pod.uid for growth in growing)
    assert find_writers(loss, (a,)) == [a]
    assert find_writers(loss, (b,)) == []


@pytest.mark.parametrize(
    ("growth", "sentence"),
    [
        (growth_of("a", 5), "that explains the 10 bytes consumed in that time"),
        (growth_of("a", 2), "that is 20% of the 10 bytes consumed in that time"),
        (growth_of("a", 9, lost=-3), "free space did not drop in that time"),
        (
            growth_of("a", 10, left=14401),
            (
                "that explains the 10 bytes consumed in that time, but "
                "the remaining 14.1Ki will last more than a day"
            ),
        ),
    ],
)
def test_growth_description_matches_selection_rule(growth: DiskGrowth, sentence: str) -> None:
    loss = DiskDecline(
        signal="nodefs.available", lost=growth.lost, seconds=60, unattributed=0, growing=(growth,)
    )
    assert describe_growth(loss, growth) == sentence
    assert bool(find_writers(loss, [growth.pod.uid])) is (
        sentence == "that explains the 10 bytes consumed in that time"
    )


def observe_disk(
    harness: EvictorHarness, left: str, *pods: Pod, inodes: str = "9k", after: float = 30
) -> StepResult:
    """Deliver an observation in which nodefs and imagefs are the same file system."""
    harness.pods = list(pods)
    signals = dict.fromkeys(("nodefs.available", "imagefs.available"), left)
    return harness.observe(signals={**signals, "nodefs.inodesFree": inodes}, after=after)


def losses(result: StepResult) -> dict[str, DiskDecline]:
    assert result.decision is not None
    return {loss.signal: loss for loss in result.decision.losses}


def test_growth_is_reported_without_pressure() -> None:
    """Each file system appears once for bytes and once for inodes, fastest writer first."""
    harness = EvictorHarness(rules_of(*THRESHOLDS))
    assert (
        losses(
            observe_disk(harness, "9Gi", writer("a", "1Gi"), writer("b", "0"), writer("c", "1Gi"))
        )
        == {}
    )
    result = observe_disk(
        harness,
        "8Gi",
        writer("a", "1124Mi"),
        writer("b", "200Mi", "400Mi", inodes=60),
        writer("c", "1Gi"),
    )
    assert result.action == "None"
    found = losses(result)
    assert list(found) == ["nodefs.available", "nodefs.inodesFree"]
    of_bytes = found["nodefs.available"]
    assert (of_bytes.lost, of_bytes.seconds) == (amount("1Gi"), 30)
    assert of_bytes.unattributed == amount("1Gi") - amount("700Mi")
    assert [(one.pod.name, one.grown, one.logs) for one in of_bytes.growing] == [
        ("b", amount("600Mi"), amount("400Mi")),
        ("a", amount("100Mi"), 0),
    ]
    assert of_bytes.growing[0].per_second == amount("20Mi")
    (by_files,) = found["nodefs.inodesFree"].growing
    assert (by_files.pod.name, by_files.grown, by_files.per_second) == ("b", 60, 2)


def test_writes_before_first_scan_are_not_unattributed() -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS))
    observe_disk(harness, "9Gi", writer("old", "1Gi"))
    observe_disk(harness, "8Gi", writer("old", "1Gi"), writer("young", "1Gi"))
    result = observe_disk(harness, "7Gi", writer("old", "1Gi"), writer("young", "2Gi"))
    of_bytes = losses(result)["nodefs.available"]
    assert (of_bytes.lost, of_bytes.seconds) == (amount("1Gi"), 30)
    assert of_bytes.unattributed == 0


def test_repeated_scan_result_keeps_reported_growth() -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS))
    observe_disk(harness, "9Gi", scanned_pod("a", "0", 0))
    first = losses(observe_disk(harness, "8Gi", scanned_pod("a", "1Gi", 50)))
    assert first["nodefs.available"].growing != ()
    assert losses(observe_disk(harness, "5Gi", scanned_pod("a", "1Gi", 50))) == first


def test_kubelet_profile_measures_no_growth() -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS, kubelet=True))
    observe_disk(harness, "9Gi", writer("a", "0"))
    assert losses(observe_disk(harness, "8Gi", writer("a", "1Gi"))) == {}


def test_restart_discards_measured_growth() -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS, reclaim_steps=()))
    observe_disk(harness, "9Gi", writer("a", "0"))
    assert losses(observe_disk(harness, "8Gi", writer("a", "1Gi"))) != {}
    harness.restart()
    result = observe_disk(harness, "1Gi", writer("a", "8Gi"))
    assert (result.victims, losses(result)) == ([], {})


def test_reboot_discards_disk_samples() -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS, reclaim_steps=()))
    observe_disk(harness, "9Gi", writer("a", "0"))
    harness.pods = [writer("a", "8Gi")]
    signals = {"nodefs.available": "1Gi", "nodefs.inodesFree": "9k"}
    result = harness.observe(signals=signals, boot_id="two", uptime_seconds=20.0, after=30)
    assert (result.victims, losses(result)) == ([], {})


def test_decision_lists_at_most_100_writers() -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS))
    names = [f"w{number}" for number in range(120)]
    observe_disk(harness, "9Gi", *(writer(name, "0") for name in names))
    result = observe_disk(
        harness, "8Gi", *(writer(name, f"{number + 1}Mi") for number, name in enumerate(names))
    )
    reported = losses(result)["nodefs.available"]
    assert len(reported.growing) == 100
    assert reported.growing[0].pod.name == "w119"
    assert reported.unattributed == 0


def test_ranking_can_be_reproduced_from_decision() -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS, reclaim_steps=(), mode=Mode.OBSERVE))
    observe_disk(harness, "9Gi", writer("big", "9Gi"), writer("small", "0"))
    result = observe_disk(harness, "1Gi", writer("big", "9Gi"), writer("small", "6Gi", "1Gi"))
    assert result.verdicts() == {"big": "Candidate", "small": "Victim"}
    decision = result.decision
    assert decision is not None
    harness.restart()
    update = harness.evaluate(signals={"nodefs.available": "1Gi"}, after=0)
    assert update is not None
    snapshot = NodeSnapshot(
        rules=harness.rules,
        state=harness.state.with_published_growth(decision),
        update=update,
        now=harness.now,
    )
    explanation = explain_ranking(snapshot, "imagefs.available")
    assert explanation.ranking == decision.ranking
    assert explanation.ranking[1].why.endswith(
        "wrote 7Gi in 30 s (238.9Mi/s), 1Gi of it to its logs"
    )
    assert explanation.decline == decision.losses[0]


def test_explanation_has_no_growth_without_decision() -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS))
    update = harness.evaluate(signals={"nodefs.available": "1Gi"})
    assert update is not None
    snapshot = NodeSnapshot(
        rules=harness.rules, state=harness.state, update=update, now=harness.now
    )
    assert explain_ranking(snapshot, "nodefs.available").decline is None


def test_inode_growth_is_formatted_as_inodes() -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS, reclaim_steps=()))
    observe_disk(harness, "9Gi", writer("a", "0"), inodes="9k")
    result = observe_disk(harness, "9Gi", writer("a", "0", inodes=8400), inodes="600")
    assert result.victims == ["a"]
    assert result.decision is not None
    assert result.decision.ranking[0].why.endswith("wrote 8,400 inodes in 30 s (280 inodes/s)")


def test_request_message_describes_writes() -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS, reclaim_steps=()))
    observe_disk(harness, "9Gi", writer("a", "0"))
    (request,) = observe_disk(harness, "1Gi", writer("a", "0", "8Gi")).requests
    assert request.spec.reason is not None
    assert request.spec.reason.message == (
        "The node was low on resource: ephemeral-storage. Threshold quantity: 2Gi, available: 1Gi."
        " Pod a wrote 8Gi in 30 s (273.1Mi/s), all of it to its logs;"
        " that explains the 8Gi consumed in that time. "
    )


@pytest.mark.parametrize(
    ("left", "size", "protected", "why"),
    [
        (
            "1Gi",
            "8Gi",
            True,
            (
                "shop/a wrote 8Gi in 30 s (273.1Mi/s), and will fill the disk in about 4 s,"
                " but it is protected"
            ),
        ),
        (
            "1000Mi",
            "24Ki",
            False,
            "no workload is known to be filling the disk; stopping frees no space",
        ),
    ],
)
def test_reason_names_only_a_writer_that_matters(
    left: str, size: str, protected: bool, why: str
) -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS, reclaim_steps=()))
    before = "9Gi" if protected else "1024024Ki"
    observe_disk(harness, before, writer("a", "0", protected=protected), writer("b", "0"))
    result = observe_disk(harness, left, writer("a", size, protected=protected), writer("b", "0"))
    assert result.victims == []
    assert result.decision is not None
    assert result.decision.reason.endswith(f", and {why}")


def test_writes_stay_attributed_to_exited_pod() -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS, reclaim_steps=()))
    observe_disk(harness, "9Gi", writer("job", "0"), writer("web", "0"))
    observe_disk(harness, "4Gi", writer("job", "5Gi"), writer("web", "0"))
    result = observe_disk(harness, "1Gi", writer("web", "0"), after=10)
    loss = losses(result)["nodefs.available"]
    assert [growth.pod.name for growth in loss.growing] == ["job"]
    assert (loss.lost, loss.unattributed) == (amount("8Gi"), amount("3Gi"))
    assert result.victims == []
    assert result.decision is not None
    assert result.decision.reason.endswith(
        ", and shop/job wrote 5Gi in 30 s (170.7Mi/s) and filled the disk, but is no longer running"
    )


def test_exited_pod_is_dropped_after_two_minutes() -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS, reclaim_steps=()))
    observe_disk(harness, "9Gi", writer("job", "0"), writer("web", "0"))
    observe_disk(harness, "4Gi", writer("job", "5Gi"), writer("web", "0"))
    assert losses(observe_disk(harness, "4Gi", writer("web", "0"), after=119))[
        "nodefs.available"
    ].growing
    assert not losses(observe_disk(harness, "4Gi", writer("web", "0"), after=1))[
        "nodefs.available"
    ].growing


def test_growth_is_reported_after_only_pod_exits() -> None:
    harness = EvictorHarness(rules_of(*THRESHOLDS, reclaim_steps=()))
    observe_disk(harness, "9Gi", writer("job", "0"))
    observe_disk(harness, "4Gi", writer("job", "5Gi"))
    result = observe_disk(harness, "1Gi", after=10)
    assert result.decision is not None
    assert result.decision.reason.endswith(", and there is no pod to evict")
    assert losses(result)["nodefs.available"].growing[0].pod.name == "job"
