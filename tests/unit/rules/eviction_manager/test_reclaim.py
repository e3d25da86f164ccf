"""Tests of disk reclaim before eviction, and of pods' local storage limits."""

import pytest
from msgspec import structs
from tests.unit.workers.evictor.harnesses.disk_samples import limited
from tests.unit.workers.evictor.harnesses.evictor import (
    EvictorHarness,
    StepResult,
    amount,
    pod_of,
    rules_of,
    threshold,
)

from evictd.core.signals.thresholds import Share
from evictd.rules.eviction_manager.inputs import OrderStatusUpdate
from evictd_schemas import (
    ContainerStatistics,
    FileSystemStatistics,
    Layout,
    OrderStatus,
    Pod,
    PodStatistics,
    StepOutcome,
)
from evictd_schemas.values.decision import Mode

DISK = "nodefs.available<2Gi"


def writer(name: str, wrote: str, **fields: object) -> Pod:
    """Build a pod with the given writable layer size."""
    layer = FileSystemStatistics(used_bytes=amount(wrote))
    statistics = PodStatistics(containers=(ContainerStatistics(name="c", rootfs=layer),))
    return pod_of(name, stats=statistics, **fields)


def disk(*thresholds: str, **fields: object) -> EvictorHarness:
    """Create a kubelet-profile node with the pods `hog` and `web`, which rank in that order."""
    harness = EvictorHarness(rules_of(*(thresholds or (DISK,)), **{"kubelet": True, **fields}))
    harness.pods += [writer("web", "1Mi"), writer("hog", "5Gi")]
    return harness


def observe_disk(
    harness: EvictorHarness, *, memory: str | None = None, nodefs: str = "1Gi", after: float = 10
) -> StepResult:
    return harness.observe(memory, signals={"nodefs.available": nodefs}, after=after)


def test_reclaim_precedes_eviction() -> None:
    harness = disk()
    result = observe_disk(harness)
    assert (result.action, result.victims) == ("Reclaim", [])
    (order,) = result.orders
    assert (order.kind, order.steps) == ("Reclaim", ("containers", "images"))
    assert result.decision is not None
    assert result.decision.order == order.uid
    assert result.wakes == [harness.seconds + 60]


def test_sufficient_reclaim_ends_pass() -> None:
    harness = disk()
    (order,) = observe_disk(harness).orders
    assert harness.finish(order).effects != ()
    result = observe_disk(harness, nodefs="5Gi", after=0)
    assert (result.action, result.victims, result.events) == ("Wait", [], ["ReclaimFinished"])
    assert result.retracted == ["evictd/v1/edge/orders/reclaim"]


def test_insufficient_reclaim_leads_to_eviction() -> None:
    harness = disk()
    (order,) = observe_disk(harness).orders
    harness.finish(order)
    result = observe_disk(harness, nodefs="1Gi", after=0)
    assert (result.action, result.victims) == ("Evict", ["hog"])
    assert harness.state.reclaims.pending is None


def test_recheck_covers_minimum_reclaim_and_all_thresholds() -> None:
    for thresholds, memory, nodefs in (
        ((DISK, "memory.available<1Gi/3600"), "512Mi", "9Gi"),
        ((DISK,), None, "2560Mi"),
    ):
        harness = disk(*thresholds)
        reclaim = threshold(DISK, reclaim="1Gi")
        harness.rules = structs.replace(
            harness.rules, thresholds=(reclaim, *harness.rules.thresholds[1:])
        )
        (order,) = observe_disk(harness, memory=memory).orders
        harness.finish(order)
        assert observe_disk(harness, memory=memory, nodefs=nodefs, after=0).victims == ["hog"]


def test_recheck_ignores_sample_taken_before_reclaim_finished() -> None:
    harness = disk()
    (order,) = observe_disk(harness).orders
    assert observe_disk(harness, nodefs="9Gi").effects == ()
    harness.seconds += 5
    assert harness.finish(order).victims == []
    assert observe_disk(harness, nodefs="1Gi", after=1).victims == ["hog"]


def test_recheck_uses_sample_that_arrived_before_order_status() -> None:
    harness = disk()
    (order,) = observe_disk(harness).orders
    finished_seconds = harness.seconds + 1
    observe_disk(harness, nodefs="1Gi", after=2)
    seconds, harness.seconds = harness.seconds, finished_seconds
    result = harness.finish(order)
    harness.seconds = seconds
    assert result.victims == ["hog"]


def test_reclaim_timeout_leads_to_eviction() -> None:
    harness = disk()
    observe_disk(harness)
    assert harness.tick(after=59).effects != ()
    result = harness.tick(after=1)
    assert result.victims == ["hog"]
    assert result.retracted == ["evictd/v1/edge/orders/reclaim"]


def test_refused_order_leads_to_immediate_eviction() -> None:
    harness = disk()
    (order,) = observe_disk(harness).orders
    assert harness.finish(order, state="Refused").victims == ["hog"]


def test_recheck_timeout_leads_to_eviction() -> None:
    harness = disk()
    (order,) = observe_disk(harness).orders
    assert harness.finish(order).wakes == [harness.seconds + 30]
    assert harness.tick(after=30).victims == ["hog"]


def test_memory_eviction_does_not_wait_for_reclaim() -> None:
    harness = disk(DISK, "memory.available<1Gi")
    harness.pods.append(pod_of("leak", uses="9Gi"))
    (order,) = observe_disk(harness, memory="4Gi").orders
    result = observe_disk(harness, memory="512Mi", after=1)
    assert result.victims == ["leak"]
    harness.seconds += 1
    harness.finish(order)
    assert observe_disk(harness, memory="4Gi", nodefs="1Gi", after=1).victims == ["hog"]


def test_pod_that_exited_during_reclaim_is_not_evicted() -> None:
    harness = disk()
    (order,) = observe_disk(harness).orders
    harness.finish(order)
    harness.gone("hog")
    assert observe_disk(harness, after=0).victims == ["web"]


def test_reclaim_pauses_after_pass_without_victim() -> None:
    harness = disk(kubelet=False, reclaim_steps=("danglingImages",))
    harness.pods = [writer("db", "9Gi", critical=True)]
    (order,) = observe_disk(harness).orders
    harness.finish(order, freed_bytes=1)
    assert "NothingLeftToEvict" in observe_disk(harness, after=0).events
    assert observe_disk(harness, after=1).orders == []
    assert observe_disk(harness, after=10).orders != []


def test_observe_mode_previews_reclaim_then_selects_victim() -> None:
    harness = disk(mode=Mode.OBSERVE)
    result = observe_disk(harness)
    (order,) = result.orders
    assert (result.action, order.dry_run) == ("Reclaim", True)
    assert result.verdicts() == {"hog": "Victim", "web": "Candidate"}
    assert harness.finish(order, state="Refused").action == "Evict"
    assert (observe_disk(harness).action, observe_disk(harness).requests) == ("Evict", [])


def test_dry_run_mode_orders_dry_run_reclaim() -> None:
    harness = disk(mode=Mode.DRY_RUN)
    (order,) = observe_disk(harness).orders
    assert order.dry_run


def test_split_layout_without_feature_gate_takes_no_action() -> None:
    harness = disk(separate_disk_gc=False)
    harness.layout = Layout(dedicated_image_fs=True, dedicated_container_fs=True)
    assert observe_disk(harness).effects == ()
    result = observe_disk(harness)
    assert (result.orders, result.victims, result.events) == ([], [], ["EvictionThresholdMet"])


def test_restart_resumes_waiting_for_reclaim() -> None:
    harness = disk()
    (order,) = observe_disk(harness).orders
    assert harness.restart().wakes == [harness.seconds + 60]
    harness.finish(order)
    assert observe_disk(harness, after=1).victims == ["hog"]


def over_limits(**fields: object) -> EvictorHarness:
    harness = EvictorHarness(
        rules_of("memory.available<1Gi", local_storage_capacity_isolation=True, **fields)
    )
    harness.pods += [
        limited("one", "2Gi", "1Gi"),
        limited("two", "3Gi", "1Gi"),
        limited("fine", "1Gi", "1Gi"),
        limited("db", "3Gi", "1Gi", critical=True),
    ]
    return harness


def test_all_limit_violators_are_evicted_without_pressure() -> None:
    result = over_limits().observe("8Gi")
    assert result.victims == ["one", "two"]
    assert {request.spec.requester for request in result.requests} == {"evictd.io/local-storage"}
    assert result.decision is not None
    assert result.decision.signal == "emptydirfs.limit"
    assert result.verdicts() == {"one": "Victim", "two": "Victim"}


def test_limit_evictions_defer_pressure_eviction_by_one_pass() -> None:
    harness = over_limits()
    assert harness.observe("512Mi").victims == ["one", "two"]
    result = harness.observe("512Mi")
    assert len(result.victims) == 1
    assert result.requests[0].spec.requester == "evictd.io/node-pressure"


@pytest.mark.parametrize("kubelet", [False, True])
def test_limit_eviction_is_not_requested_twice(*, kubelet: bool) -> None:
    """Only the kubelet profile selects an evicted instance again while it is still listed."""
    harness = over_limits(kubelet=kubelet)
    harness.observe("8Gi")
    assert harness.observe("8Gi").requests == []
    harness.answer("one")
    assert harness.observe("8Gi").victims == (["one"] if kubelet else [])


def test_dry_run_limit_request_is_cleared_when_usage_drops() -> None:
    harness = over_limits(mode=Mode.DRY_RUN)
    harness.observe("8Gi")
    topic = harness.topic_of("one")
    harness.answer("one", "Failed", "DryRun")
    assert harness.observe("8Gi").retracted == []
    harness.pods[0] = limited("one", "1Mi", "1Gi")
    assert harness.observe("8Gi").retracted == [topic]


def test_host_reclaim_target_includes_minimum_reclaim() -> None:
    harness = disk(kubelet=False, reclaim_steps=("danglingImages", "buildCache"))
    harness.rules = structs.replace(
        harness.rules,
        thresholds=(threshold(DISK, reclaim="1Gi"), threshold("nodefs.available<1Gi")),
    )
    (order,) = observe_disk(harness, nodefs="1536Mi").orders
    assert order.steps == ("danglingImages", "buildCache")
    assert order.until_available == amount("3Gi")
    assert observe_disk(disk()).orders[0].until_available is None


def test_minimum_reclaim_can_be_percentage() -> None:
    harness = disk(kubelet=False, reclaim_steps=("danglingImages",))
    share = Share(fraction=0.5, text="50%", percent=50)
    rule = structs.replace(threshold(DISK), minimum_reclaim=share)
    harness.rules = structs.replace(harness.rules, thresholds=(rule,))
    (order,) = observe_disk(harness).orders
    assert order.until_available == amount("10Gi"), "2Gi and half of 16Gi"


def test_status_without_finish_time_is_rechecked_on_next_sample() -> None:
    harness = disk()
    (order,) = observe_disk(harness).orders
    status = OrderStatus(order_uid=order.uid, state="Finished")
    harness.deliver(OrderStatusUpdate(name="reclaim", status=status))
    assert observe_disk(harness, nodefs="1Gi").victims == ["hog"]


def test_unrelated_and_repeated_order_statuses_are_ignored() -> None:
    harness = disk()
    (order,) = observe_disk(harness).orders
    other = OrderStatus(order_uid="another", state="Finished")
    running = OrderStatus(order_uid=order.uid, state="Running")
    for status in (other, running, None):
        assert harness.deliver(OrderStatusUpdate(name="reclaim", status=status)).effects == ()
    harness.finish(order)
    assert harness.finish(order).effects == ()


def host_disk(**fields: object) -> EvictorHarness:
    """Create a host with two reclaim steps and no eviction candidate."""
    steps = ("danglingImages", "buildCache")
    harness = disk(DISK, kubelet=False, reclaim_steps=steps, **fields)
    harness.pods = [writer("db", "9Gi", critical=True)]
    return harness


def test_steps_that_freed_nothing_are_repeated_once_free_space_has_fallen() -> None:
    harness = host_disk()
    (order,) = observe_disk(harness).orders
    harness.finish(order)
    observe_disk(harness, after=0)
    (again,) = observe_disk(harness).orders
    assert again.steps == ("danglingImages", "buildCache")
    harness.finish(again)
    assert observe_disk(harness, after=0).events == []
    assert observe_disk(harness, nodefs="950Mi", after=6).orders == []
    assert observe_disk(harness, nodefs="900Mi", after=1).orders != []


def test_new_breach_retries_steps_that_freed_nothing() -> None:
    harness = host_disk(transition_seconds=60)
    (order,) = observe_disk(harness).orders
    harness.finish(order)
    observe_disk(harness, after=0)
    for _ in range(3):
        observe_disk(harness, nodefs="9Gi", after=50)
    assert observe_disk(harness).orders[0].steps == ("danglingImages", "buildCache")


def test_host_recheck_ignores_memory_pressure() -> None:
    harness = disk(DISK, "memory.available<1Gi/3600", kubelet=False, reclaim_steps=("buildCache",))
    (order,) = observe_disk(harness, memory="512Mi").orders
    harness.finish(order, freed_bytes=1)
    result = observe_disk(harness, memory="512Mi", nodefs="9Gi", after=1)
    assert (result.action, result.victims) == ("Wait", [])
    assert result.decision is not None
    assert result.decision.reason.startswith("reclaim resolved the pressure on nodefs.available")


def test_dry_run_event_lists_what_each_step_would_remove() -> None:
    harness = disk(DISK, kubelet=False, mode=Mode.DRY_RUN, reclaim_steps=("images", "logs"))
    (order,) = observe_disk(harness).orders
    steps = (
        StepOutcome(step="images", listed_bytes=amount("3Mi"), taken=("a:1", "b:1"), taken_total=2),
        StepOutcome(step="logs", error="not supported by docker"),
    )
    status = OrderStatus(order_uid=order.uid, state="Refused", steps=steps)
    result = harness.deliver(OrderStatusUpdate(name="reclaim", status=status))
    assert result.event_messages[0] == (
        "nodefs.available: reclaim would remove images 2 (3Mi) (logs: not supported by docker);"
        " nothing was removed, mode is dry-run"
    )
    assert result.event_data[0]["steps"][0]["taken"] == ("a:1", "b:1")
    assert observe_disk(harness).orders == [], "ordered once per breach"


def test_event_reports_freed_space_per_step() -> None:
    harness = disk(DISK, kubelet=False, reclaim_steps=("images", "cache", "logs"))
    (order,) = observe_disk(harness).orders
    steps = (
        StepOutcome(step="images", freed_bytes=amount("1Gi")),
        StepOutcome(step="cache"),
        StepOutcome(step="logs", freed_bytes=amount("2Gi")),
    )
    status = OrderStatus(order_uid=order.uid, state="Finished", steps=steps)
    harness.deliver(OrderStatusUpdate(name="reclaim", status=status))
    assert observe_disk(harness, nodefs="4Gi").event_messages[0] == (
        "nodefs.available: reclaimed 3Gi (images 1Gi, logs 2Gi; nothing from cache),"
        " which is enough"
    )


def test_event_reports_freed_inodes() -> None:
    harness = disk("nodefs.inodesFree<1k", kubelet=False, reclaim_steps=("buildCache",))
    (order,) = harness.observe(signals={"nodefs.inodesFree": "100"}).orders
    outcome = StepOutcome(step="buildCache", freed_bytes=7, freed_inodes=4000)
    status = OrderStatus(order_uid=order.uid, state="Finished", steps=(outcome,))
    harness.deliver(OrderStatusUpdate(name="reclaim", status=status))
    result = harness.observe(signals={"nodefs.inodesFree": "4k"})
    assert result.event_messages == ["nodefs.inodesFree: reclaimed 4,000, which is enough"]


@pytest.mark.parametrize("kubelet", [True, False])
@pytest.mark.parametrize("outcome", ["timeout", "Failed", "Refused", "no later sample"])
def test_reclaim_that_ends_after_the_pressure_evicts_nothing(kubelet, outcome):
    harness = disk(kubelet=kubelet, reclaim_steps=None if kubelet else ("images",))
    (order,) = observe_disk(harness).orders
    for _ in range(5):
        observe_disk(harness, nodefs="15Gi", after=1)
    if outcome == "no later sample":
        harness.seconds += 1
        harness.finish(order)
    result = (
        harness.finish(order, state=outcome)
        if outcome in ("Failed", "Refused")
        else harness.tick(after=3600)
    )
    assert result.victims == []
    assert result.decision.reason == "reclaim resolved the pressure on nodefs.available"


@pytest.mark.parametrize("kubelet", [True, False])
@pytest.mark.parametrize(("newer", "victims"), [("8Gi", []), ("900Mi", ["hog"])])
def test_threshold_results_are_dropped_if_a_newer_sample_has_recovered(kubelet, newer, victims):
    harness = EvictorHarness(rules_of("memory.available<1Gi", kubelet=kubelet))
    harness.pod("hog", uses="5Gi")
    harness.observe("8Gi")
    breach, later = harness.evaluate("500Mi"), harness.evaluate(newer)
    update = structs.replace(breach, observation=later.observation)
    assert harness.deliver(update).victims == victims


def test_decision_after_a_reclaim_timeout_keeps_the_history():
    harness = disk("memory.available<1Gi", DISK)
    (victim,) = observe_disk(harness, memory="500Mi", nodefs="15Gi").victims
    harness.gone(victim)
    harness.answer(victim)
    assert observe_disk(harness, memory="8Gi").orders
    (past,) = harness.tick(after=600).decision.evictions
    assert past.pod.name == victim
