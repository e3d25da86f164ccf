"""Scenarios for the evaluator's step function on one node."""

from datetime import timedelta

import pytest
from tests.unit.workers.evaluator.harness import (
    GI,
    MEMORY,
    NODEFS,
    START,
    Node,
    condition_statuses,
    make_threshold,
    threshold_status,
)

from evictd.core.compiled_config import HOST
from evictd.core.effects import Retract, Tick, WakeAt
from evictd.rules.eviction_manager.evaluation.state import (
    EvaluatorState,
    NodeRemoved,
    ObservationUpdate,
    RecoveredPressure,
)
from evictd_schemas import Layout, Observation, SignalReading


def test_reading_equal_to_threshold_is_not_met() -> None:
    node = Node(make_threshold(MEMORY, 1))
    assert not threshold_status(node.observe(memory=1)).met


def test_soft_threshold_sets_condition_immediately_and_is_due_after_grace_period() -> None:
    node = Node(make_threshold(MEMORY, 2, grace_seconds=60))
    first = node.observe(memory=1.5)
    assert condition_statuses(first)[0] == "True"
    assert not threshold_status(first).due
    assert not threshold_status(node.observe(59.999, memory=1.5)).due
    due = threshold_status(node.observe(0.001, memory=1.5))
    assert (due.due, due.fresh) == (True, True)


def test_recovered_signal_resets_grace_timer() -> None:
    node = Node(make_threshold(MEMORY, 2, grace_seconds=60))
    node.observe(memory=1.5)
    node.observe(50, memory=3)
    assert not threshold_status(node.observe(20, memory=1.5)).due


def test_condition_clears_exactly_at_transition_period() -> None:
    node = Node(make_threshold(MEMORY, 1), transition=300)
    assert condition_statuses(node.observe(memory=0.5))[0] == "True"
    assert condition_statuses(node.observe(299.999, memory=2))[0] == "True"
    assert condition_statuses(node.observe(0.001, memory=2))[0] == "False"
    assert node.events == ["NodeHasSufficientMemory"]


def test_minimum_reclaim_applies_only_to_previously_due_thresholds() -> None:
    node = Node(make_threshold(MEMORY, 1, reclaim_gi=1))
    assert not threshold_status(node.observe(memory=1.5)).met
    assert threshold_status(node.observe(memory=0.5)).met
    status = threshold_status(node.observe(memory=1.5))
    assert (status.met, status.due, status.met_with_minimum_reclaim) == (True, True, True)
    assert not threshold_status(node.observe(memory=2)).met
    assert not threshold_status(node.observe(memory=1.5)).met


def test_conditions_without_readings_are_unknown() -> None:
    node = Node()
    pressure = node.observe(memory=1)
    assert pressure is not None
    assert [condition.type for condition in pressure.conditions] == [
        "MemoryPressure",
        "DiskPressure",
        "PIDPressure",
    ]
    assert condition_statuses(pressure) == ["False", "Unknown", "Unknown"]
    assert pressure.conditions[2].reason == "NoObservation"


def test_condition_message_names_reading_and_threshold() -> None:
    node = Node(make_threshold(MEMORY, 1))
    pressure = node.observe(memory=0.375)
    assert pressure is not None
    condition = pressure.conditions[0]
    assert condition.reason == "NodeHasInsufficientMemory"
    assert condition.message == "memory.available is 384Mi, below the hard threshold 1Gi"


def test_the_last_transition_is_kept_while_the_status_stays() -> None:
    node = Node(make_threshold(MEMORY, 1))
    first = node.observe(memory=0.5)
    second = node.observe(memory=0.5)
    assert first is not None
    assert second is not None
    assert second.conditions[0].last_transition_time == first.time
    assert second.conditions[0].last_observed != first.conditions[0].last_observed


def test_retained_observation_is_not_evaluated() -> None:
    node = Node(make_threshold(MEMORY, 1))
    assert node.observe(is_retained=True, memory=0.5) is None
    assert node.events == []
    assert node.observe(memory=0.5) is not None


def test_an_older_or_equal_observation_is_ignored() -> None:
    node = Node(make_threshold(MEMORY, 1))
    node.observe(memory=0.5)
    state = node.state
    assert node.observe(after=0, memory=2) is None
    assert node.observe(after=-5, memory=2) is None
    assert node.state == state


def test_reboot_resets_grace_timers() -> None:
    node = Node(make_threshold(MEMORY, 2, grace_seconds=60))
    node.observe(memory=1)
    node.boot = "another boot"
    status = threshold_status(node.observe(100, memory=1))
    assert not status.due
    assert status.first_observed is not None
    assert status.first_observed.boot_id == "another boot"


def test_gap_resets_grace_timers_and_defers_one_pass() -> None:
    node = Node(make_threshold(MEMORY, 1), make_threshold(MEMORY, 2, grace_seconds=60))
    node.observe(memory=0.5, interval=10)
    for _ in range(6):
        pressure = node.observe(memory=0.5, interval=10)
    assert [status.due for status in pressure.thresholds] == [True, True]
    after_gap = node.observe(31, memory=0.5, interval=10)
    assert after_gap is not None
    assert [(status.due, status.fresh) for status in after_gap.thresholds] == [(False, False)] * 2
    assert after_gap.next_observation_seconds == 0.25
    awake = node.observe(0.25, memory=0.5, interval=10)
    assert awake is not None
    assert [status.due for status in awake.thresholds] == [True, False]


def test_repeated_gaps_defer_hard_threshold_by_one_pass_at_most() -> None:
    stall = make_threshold("psi.memory.full.avg10", 40 / GI)
    node = Node(make_threshold(MEMORY, 1), make_threshold(MEMORY, 2, grace_seconds=40), stall)
    node.observe(memory=0.5, interval=10)
    readings = {stall.signal: SignalReading(available=10, capacity=100)}
    passes = [node.observe(50, memory=0.5, interval=10, readings=readings) for _ in range(4)]
    actual = [
        [(status.due, status.fresh) for status in pressure.thresholds]
        for pressure in passes
        if pressure is not None
    ]
    only_observed = [(False, False)] * 3
    acted = [(True, True), (False, False), (True, False)]
    assert actual == [only_observed, acted, only_observed, acted]


@pytest.mark.parametrize(
    ("interval", "step", "is_gap"),
    [(10, 30, False), (10, 30.5, True), (1, 15, False), (1, 15.5, True)],
)
def test_gap_must_exceed_three_intervals_and_15_seconds(
    interval: float, step: float, is_gap: bool
) -> None:
    node = Node(make_threshold(MEMORY, 1))
    node.observe(memory=0.5, interval=interval)
    assert threshold_status(node.observe(step, memory=0.5, interval=interval)).due is not is_gap


def test_without_an_interval_there_is_no_gap() -> None:
    node = Node(make_threshold(MEMORY, 2, grace_seconds=60))
    node.observe(memory=0.5)
    assert threshold_status(node.observe(1000, memory=0.5)).due


def test_derived_thresholds_count_from_the_second_pass() -> None:
    node = Node(make_threshold(NODEFS, 1))
    single = Layout()
    first = node.observe(nodefs=2, containerfs=0.5, layout=single)
    assert first is not None
    assert [status.signal for status in first.thresholds] == [NODEFS, "containerfs.available"]
    assert not threshold_status(first, 1).met
    assert threshold_status(node.observe(nodefs=2, containerfs=0.5, layout=single), 1).met


def test_layout_error_aborts_pass_until_layout_is_known() -> None:
    node = Node(make_threshold(NODEFS, 1))
    broken = Layout(error="no such device")
    assert node.observe(nodefs=0.5, layout=broken) is None
    assert node.state.pressure is None
    assert node.observe(nodefs=0.5, layout=Layout()) is not None
    assert node.observe(nodefs=0.5, layout=broken) is not None


def test_split_layout_without_feature_gate_aborts_one_pass() -> None:
    split = Layout(dedicated_image_fs=True, dedicated_container_fs=True)
    node = Node(make_threshold(NODEFS, 1), separate_disk_gc=False)
    assert node.observe(nodefs=0.5, layout=split) is None
    second = node.observe(nodefs=0.5, layout=split)
    assert second is not None
    assert [status.signal for status in second.thresholds] == [NODEFS]
    assert condition_statuses(second)[1] == "True"


def test_the_recheck_after_a_reclaim_changes_no_state_in_the_kubelet_profile() -> None:
    node = Node(make_threshold(NODEFS, 1, reclaim_gi=1))
    before = node.observe(nodefs=0.5)
    node.reclaimed()
    checked = node.observe(2, nodefs=1.5)
    assert before is not None
    assert checked is not None
    assert (threshold_status(checked).met, threshold_status(checked).met_with_minimum_reclaim) == (
        False,
        True,
    )
    assert checked.conditions[1].last_observed == before.conditions[1].last_observed
    assert node.state.unresolved
    assert threshold_status(node.observe(2, nodefs=1.5)).met


def test_host_profile_recheck_is_a_full_pass() -> None:
    node = Node(make_threshold(NODEFS, 1, reclaim_gi=1), profile=HOST)
    before = node.observe(nodefs=0.5)
    node.reclaimed()
    after = node.observe(2, nodefs=1.5)
    assert before is not None
    assert after is not None
    assert threshold_status(after).met
    assert after.conditions[1].last_observed != before.conditions[1].last_observed


@pytest.mark.parametrize("state", ["Running", "Failed", "Refused"])
def test_unfinished_reclaim_triggers_no_recheck(state: str) -> None:
    node = Node(make_threshold(NODEFS, 1))
    node.observe(nodefs=0.5)
    node.reclaimed(state)
    assert node.state.reclaimed is None


def test_reclaim_before_last_pass_triggers_no_recheck() -> None:
    node = Node(make_threshold(NODEFS, 1))
    node.observe(nodefs=0.5)
    node.seconds -= 5
    node.reclaimed()
    assert node.state.reclaimed is None


def test_sampling_interval_shrinks_toward_threshold() -> None:
    node = Node(make_threshold(MEMORY, 1))
    intervals = [
        pressure.next_observation_seconds
        for gi in (4, 4, 3, 2, 1.05, 0.5)
        if (pressure := node.observe(memory=gi, interval=10)) is not None
    ]
    assert intervals == [10, 10, 10, 5, pytest.approx(0.263, abs=0.001), 0.25]


def test_no_sample_is_requested_without_interval_or_nearby_threshold() -> None:
    node = Node(make_threshold(MEMORY, 1))
    quiet = node.observe(memory=4)
    assert quiet is not None
    assert quiet.next_observation_seconds is None


def test_early_tick_reschedules_timer() -> None:
    node = Node(make_threshold(MEMORY, 1))
    node.observe(memory=0.5, interval=10)
    node.seconds += 29.9
    assert node.feed(Tick()) is None
    assert node.effects == (WakeAt(boot_seconds=40.0),)
    node.seconds += 0.1
    assert node.feed(Tick()) is not None


def test_removed_node_retracts_pressure() -> None:
    node = Node(make_threshold(MEMORY, 1))
    node.observe(memory=0.5)
    node.feed(NodeRemoved())
    assert node.state == EvaluatorState()
    assert [type(effect) for effect in node.effects] == [Retract]


def test_recovery_drops_unconfigured_thresholds() -> None:
    former = Node(make_threshold(MEMORY, 2, grace_seconds=60))
    pressure = former.observe(memory=1)
    node = Node(make_threshold(MEMORY, 3, grace_seconds=60))
    assert pressure is not None
    node.feed(RecoveredPressure(pressure=pressure))
    assert node.state.first_observed == {}
    assert node.state.conditions


def after_boot(seconds: float) -> ObservationUpdate:
    """Build an observation from a rebooted host whose wall clock is three hours behind."""
    return ObservationUpdate(
        observation=Observation(
            node="edge",
            time=START - timedelta(hours=3) + timedelta(seconds=seconds),
            sequence=10**15 + int(seconds),
            boot_id="two",
            uptime_seconds=seconds,
            signals={MEMORY: SignalReading(available=6 * GI, capacity=8 * GI)},
        )
    )


def test_condition_clears_after_reboot_despite_wrong_clock() -> None:
    node = Node(make_threshold(MEMORY, 1), transition=60)
    assert condition_statuses(node.observe(memory=0.5))[0] == "True"
    assert [
        condition_statuses(node.feed(after_boot(seconds)))[0] for seconds in (5, 60, 65, 75)
    ] == [
        "True",
        "True",
        "False",
        "False",
    ]
