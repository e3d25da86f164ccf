"""Tests that the host profile stops only workloads that are filling the disk."""

from datetime import timedelta

from msgspec import structs
from tests.unit.workers.evictor.harnesses.disk_samples import (
    DISK,
    host,
    observe_disk,
    observe_second_writer,
    writer,
)
from tests.unit.workers.evictor.harnesses.evictor import (
    START,
    EvictorHarness,
    StepResult,
    amount,
    pod_of,
    rules_of,
    uid_of,
)

from evictd_schemas import ContainerStatistics, FileSystemStatistics, Layout, Pod, PodStatistics
from evictd_schemas.values.decision import Mode


def test_growing_pod_is_evicted_instead_of_largest() -> None:
    harness = host()
    observe_disk(harness, "4Gi", "1Mi")
    result = observe_disk(harness, "1Gi", "3Gi")
    assert result.victims == ["small"]
    assert result.verdicts() == {"big": "Candidate", "small": "Victim"}


def test_growth_of_logs_counts() -> None:
    harness = host()
    observe_disk(harness, "4Gi", "1Mi")
    assert observe_disk(harness, "1Gi", "1Mi", logs="3Gi").victims == ["small"]


def test_unattributed_growth_evicts_no_pod() -> None:
    harness = host()
    observe_disk(harness, "4Gi", "1Mi")
    result = observe_disk(harness, "1Gi", "2Mi")
    assert result.victims == []
    assert result.events == ["EvictionThresholdMet", "NothingLeftToEvict"]
    assert result.decision is not None
    assert result.decision.reason == (
        "nodefs.available is 1Gi, below the hard threshold 2Gi, and no workload's growth"
        " explains the 3Gi consumed in 30 s, of which 3Gi is unattributed"
    )


def test_no_eviction_before_growth_is_measured() -> None:
    result = observe_disk(host(), "1Gi", "3Gi")
    assert result.victims == []
    assert result.decision is not None
    assert result.decision.reason.endswith(
        "no workload is known to be filling the disk; stopping frees no space"
    )


def test_no_further_stop_while_free_space_is_steady() -> None:
    harness = host()
    observe_disk(harness, "4Gi", "1Mi")
    observe_disk(harness, "1Gi", "3Gi")
    harness.gone("small")
    harness.answer("small")
    result = StepResult(())
    for size in ("3Gi", "4Gi", "5Gi"):
        harness.pods = [writer("big", "9Gi"), writer("other", size)]
        result = harness.observe(signals={"nodefs.available": "512Mi"}, after=30)
        assert result.victims == []
    assert result.decision is not None
    assert result.decision.reason.endswith("shop/small was stopped, but its files remain")


def test_new_breach_allows_another_stop() -> None:
    harness = host()
    observe_disk(harness, "4Gi", "1Mi")
    observe_disk(harness, "1Gi", "3Gi")
    harness.gone("small")
    harness.answer("small")
    harness.pods = [writer("big", "9Gi"), writer("other", "1Mi")]
    for _ in range(3):
        harness.observe(signals={"nodefs.available": "6Gi"}, after=200)
    harness.pods = [writer("big", "9Gi"), writer("other", "5Gi")]
    result = harness.observe(signals={"nodefs.available": "1Gi"}, after=30)
    assert result.victims == ["other"]


def test_old_growth_is_ignored() -> None:
    harness = host()
    observe_disk(harness, "9Gi", "1Mi")
    for _ in range(4):
        observe_disk(harness, "4Gi", "5Gi", after=100)
    assert observe_disk(harness, "1Gi", "5Gi", after=100).victims == []


def test_inode_growth_selects_victim() -> None:
    harness = EvictorHarness(rules_of("nodefs.inodesFree<1k", reclaim_steps=()))

    def with_inodes(count: int) -> Pod:
        layer = FileSystemStatistics(used_bytes=1, inodes_used=count)
        entry = ContainerStatistics(name="c", rootfs=layer)
        return pod_of("tmp", stats=PodStatistics(containers=(entry,)))

    harness.pods = [with_inodes(10)]
    harness.observe(signals={"nodefs.inodesFree": "5k"})
    harness.pods = [with_inodes(4900)]
    assert harness.observe(signals={"nodefs.inodesFree": "100"}).victims == ["tmp"]


def test_memory_eviction_does_not_require_growth() -> None:
    harness = EvictorHarness(rules_of("memory.available<1Gi"))
    harness.pod("web", uses="2Gi")
    assert harness.observe("512Mi").victims == ["web"]


def scanned_pod(name: str, wrote: str, at_seconds: float) -> Pod:
    """Build a pod whose writable layer was scanned at `at_seconds`."""
    time = START + timedelta(seconds=at_seconds)
    layer = FileSystemStatistics(used_bytes=amount(wrote), time=time)
    entry = ContainerStatistics(name="c", rootfs=layer)
    return pod_of(name, stats=PodStatistics(containers=(entry,)))


def observe_scan(
    harness: EvictorHarness, nodefs: str, wrote: str, at_seconds: float, *, after: float = 10
) -> StepResult:
    """Observe the pod `small` with disk usage that was scanned at `at_seconds`."""
    harness.pods = [scanned_pod("small", wrote, at_seconds)]
    return harness.observe(signals={"nodefs.available": nodefs}, after=after)


def test_first_scan_is_not_growth() -> None:
    harness = EvictorHarness(rules_of(DISK, reclaim_steps=()))
    harness.pods = [pod_of("db")]
    harness.observe(signals={"nodefs.available": "4Gi"})
    harness.pods = [writer("db", "9Gi")]
    assert harness.observe(signals={"nodefs.available": "1Gi"}).victims == []


def test_growth_and_loss_are_measured_between_scans() -> None:
    """Space consumed outside that interval is ignored, as is a repeated scan result."""
    harness = EvictorHarness(rules_of(DISK, reclaim_steps=()))
    harness.observe(signals={"nodefs.available": "15Gi"})
    observe_scan(harness, "5Gi", "1Gi", 20)
    observe_scan(harness, "5Gi", "1Gi", 20, after=70)
    result = observe_scan(harness, "1Gi", "4Gi", 95)
    assert result.victims == ["small"]
    assert result.decision is not None
    assert result.decision.ranking[0].why.endswith("wrote 3Gi in 75 s (41Mi/s)")


def test_rate_is_measured_between_scans_however_late_their_results_arrive() -> None:
    harness = EvictorHarness(rules_of(DISK, reclaim_steps=()))
    harness.pods = [pod_of("small")]
    harness.observe(signals={"nodefs.available": "2200Mi"})
    observe_scan(harness, "2120Mi", "0", 10)
    result = observe_scan(harness, "2119Mi", "80Mi", 20, after=0.1)
    (loss,) = result.decision.losses
    assert (round(loss.seconds), loss.lost, loss.unattributed) == (10, amount("80Mi"), 0)


def test_waits_for_scan_before_reporting_no_victim() -> None:
    harness = EvictorHarness(rules_of(DISK, reclaim_steps=()))
    observe_scan(harness, "9Gi", "1Gi", 10)
    observe_scan(harness, "8Gi", "1Gi", 15)
    result = observe_scan(harness, "1Gi", "1Gi", 15)
    assert (result.action, result.victims) == ("Wait", [])
    assert "NothingLeftToEvict" not in result.events
    assert result.decision is not None
    assert result.decision.reason.endswith(
        "below the hard threshold 2Gi: waiting for a disk usage scan"
    )
    assert observe_scan(harness, "512Mi", "8Gi", 35).victims == ["small"]


def test_wait_for_scan_times_out() -> None:
    harness = EvictorHarness(rules_of(DISK, reclaim_steps=()))
    observe_scan(harness, "9Gi", "1Gi", 10)
    observe_scan(harness, "1Gi", "1Gi", 10)
    assert "NothingLeftToEvict" not in observe_scan(harness, "1Gi", "1Gi", 10, after=29).events
    assert "NothingLeftToEvict" in observe_scan(harness, "1Gi", "1Gi", 10, after=1).events


def test_slow_logging_on_full_disk_evicts_no_pod() -> None:
    harness = EvictorHarness(rules_of(DISK, reclaim_steps=()))
    harness.pods = [writer("web", "1Mi")]
    harness.observe(signals={"nodefs.available": "1Gi"})
    harness.pods = [writer("web", "1028Ki")]
    assert harness.observe(signals={"nodefs.available": "1048572Ki"}, after=60).victims == []


def test_reclaimed_space_does_not_mask_loss() -> None:
    """The 2Gi reclaimed is added to the 3Gi drop in free space."""
    harness = EvictorHarness(rules_of(DISK, reclaim_steps=("danglingImages",)))
    observe_disk(harness, "4Gi", "1Mi")
    (order,) = observe_disk(harness, "1Gi", "600Mi").orders
    harness.finish(order, freed_bytes=amount("2Gi"))
    result = observe_disk(harness, "1Gi", "600Mi", after=1)
    assert result.victims == []
    (event,) = [item for item in result.event_data if item["reason"] == "NothingLeftToEvict"]
    assert (event["lost"], event["growing"][0]["grown"]) == (amount("5Gi"), amount("599Mi"))


def test_event_reports_growing_pods_and_unattributed_usage() -> None:
    harness = host()
    observe_disk(harness, "4Gi", "1Mi")
    result = observe_disk(harness, "1Gi", "513Mi")
    (event,) = [item for item in result.event_data if item["reason"] == "NothingLeftToEvict"]
    assert [row["pod"] for row in event["consumers"]] == ["shop/big", "shop/small"]
    assert event["lostUnattributed"] == amount("3Gi") - amount("512Mi")
    grown = {"grown": amount("512Mi"), "seconds": 30, "perSecond": round(amount("512Mi") / 30, 1)}
    assert event["growing"] == [{"pod": "shop/small", **grown}]
    assert event["used"] == amount("15Gi"), "of 16Gi"
    assert event["unattributed"] == amount("15Gi") - amount("9Gi") - amount("513Mi")


def test_two_signals_of_one_disk_request_each_writer_once() -> None:
    thresholds = (DISK, "imagefs.available<2Gi")
    harness = EvictorHarness(rules_of(*thresholds, reclaim_steps=()))

    def both(left: str, **sizes: str) -> StepResult:
        harness.pods = [writer(name, size) for name, size in sizes.items()]
        signals = {"nodefs.available": left, "imagefs.available": left}
        return harness.observe(signals=signals, after=30)

    both("8Gi", one="1Mi", two="1Mi")
    assert both("1Gi", one="4Gi", two="3Gi").victims == ["one"]
    harness.gone("one")
    harness.answer("one")
    assert both("512Mi", two="4Gi").victims == ["two"]


def test_two_signals_of_one_disk_emit_events_once() -> None:
    harness = EvictorHarness(rules_of(DISK, "imagefs.available<2Gi", reclaim_steps=("buildCache",)))
    harness.pods = [writer("web", "1Mi")]
    both = {"nodefs.available": "1Gi", "imagefs.available": "1Gi"}
    result = harness.observe(signals=both)
    (order,) = result.orders
    assert result.events == ["EvictionThresholdMet"]
    harness.finish(order)
    assert harness.observe(signals=both).events == ["ReclaimFinished", "NothingLeftToEvict"]
    result = harness.observe(signals=both)
    (repeat,) = result.orders
    assert (repeat.signal, result.events) == (order.signal, [])
    harness.finish(repeat)
    assert harness.observe(signals=both).events == []


def test_logs_count_towards_dedicated_image_file_system() -> None:
    """Pressure on the separate nodefs then causes neither reclaim nor eviction."""
    thresholds = (DISK, "imagefs.available<2Gi")
    harness = EvictorHarness(rules_of(*thresholds, reclaim_steps=("danglingImages",)))
    harness.layout = Layout(dedicated_image_fs=True)

    def left(nodefs: str, imagefs: str, logs: str) -> StepResult:
        harness.pods = [writer("chatty", "1Mi", logs)]
        signals = {"nodefs.available": nodefs, "imagefs.available": imagefs}
        return harness.observe(signals=signals, after=30)

    left("8Gi", "8Gi", "1Mi")
    result = left("1Gi", "8Gi", "4Gi")
    assert (result.orders, result.victims) == ([], [])
    (order,) = left("1Gi", "1Gi", "7Gi").orders
    assert order.signal == "imagefs.available"
    harness.finish(order)
    assert left("1Gi", "100Mi", "8Gi").victims == ["chatty"]


def breached_harness(mode: Mode = Mode.ACT) -> EvictorHarness:
    """Create a host on which `small` was selected for the current disk breach."""
    harness = host(mode)
    observe_disk(harness, "4Gi", "1Mi")
    assert observe_disk(harness, "1Gi", "3Gi").victims == ["small"]
    return harness


def test_later_writer_is_stopped_after_restart() -> None:
    harness = breached_harness()
    harness.gone("small")
    harness.answer("small")
    harness.restart()
    assert harness.state.disk.stopped_writers["nodefs.available"].uid == uid_of("small")
    assert [result.victims for result in observe_second_writer(harness)] == [[], [], ["other"]]
    assert harness.state.disk.stopped_writers["nodefs.available"].uid == uid_of("other")


def test_latest_victim_is_recovered_from_retained_request() -> None:
    """The evictor crashes between publishing the request and the Decision."""
    harness = breached_harness()
    harness.state = structs.replace(harness.state, decision=None)
    harness.restart()
    harness.gone("small")
    harness.answer("small")
    assert harness.state.disk.stopped_writers["nodefs.available"].uid == uid_of("small")


def test_new_breach_after_restart_allows_another_stop() -> None:
    harness = breached_harness()
    harness.gone("small")
    harness.answer("small")
    harness.restart()
    for size in ("1Gi", "1Gi", "1Gi"):
        harness.pods = [writer("big", "9Gi"), writer("other", size)]
        harness.observe(signals={"nodefs.available": "2500Mi"}, after=200)
    assert "other" in [name for result in observe_second_writer(harness) for name in result.victims]


def test_failed_eviction_does_not_count_after_restart() -> None:
    harness = breached_harness()
    harness.answer("small", "Failed", "NoFurtherResponder")
    observe_disk(harness, "1Gi", "3Gi", after=1)
    harness.restart()
    assert harness.state.disk.stopped_writers == {}


def test_dry_run_victim_does_not_count_in_act_mode() -> None:
    harness = breached_harness(Mode.DRY_RUN)
    harness.rules = structs.replace(harness.rules, mode=Mode.ACT)
    harness.restart()
    assert "other" in [name for result in observe_second_writer(harness) for name in result.victims]


def test_dry_run_request_is_not_repeated_after_restart() -> None:
    harness = breached_harness(Mode.DRY_RUN)
    harness.restart()
    observe_disk(harness, "1Gi", "3Gi")
    assert observe_disk(harness, "100Mi", "4Gi").victims == []
