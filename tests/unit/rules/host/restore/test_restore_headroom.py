"""Tests of the usage that a stopped workload is expected to need, and of the resource it needs."""

from datetime import timedelta
from typing import Any

import pytest
from tests.unit.workers.evictor.harnesses.evictor import START, amount, rules_of, uid_of
from tests.unit.workers.evictor.harnesses.restore import (
    HARD,
    RestoreHarness,
    restore_harness,
    restored_names,
)

from evictd.rules.host.restore.headroom import EXITED_BASELINES_MAX, HALVING_SECONDS
from evictd_schemas.values.pressure import Resource


def stop_after(samples: list[tuple[str, str]], peak: str, **fields: Any) -> RestoreHarness:
    """Observe `web` at each (usage, available memory), then record its stop at `peak`."""
    harness = RestoreHarness(rules_of(HARD))
    for usage, available in samples:
        harness.gone("web")
        harness.pod("web", uid=uid_of("web 1"), uses=usage, **fields)
        harness.observe(available)
    harness.record_stop("web", last_usage=amount(peak))
    return harness


@pytest.mark.parametrize("restart", [False, True])
@pytest.mark.parametrize(
    ("samples", "peak", "fields", "needed_mib"),
    [
        pytest.param([("300Mi", "7Gi"), ("5Gi", "2Gi")], "6Gi", {}, 300, id="leak"),
        pytest.param([("4Gi", "3Gi"), ("4Gi", "1100Mi")], "4Gi", {}, 4096, id="steady"),
        pytest.param([("4Gi", "3Gi")], "4Gi", {"asks": "1Gi"}, 4096, id="low request"),
        pytest.param([("300Mi", "7Gi")], "6Gi", {"asks": "9Gi"}, 300, id="high request"),
        pytest.param([("6Gi", "1100Mi")], "6Gi", {}, 3072, id="first seen at peak"),
        pytest.param([("6Gi", "1100Mi")], "6Gi", {"asks": "1Gi"}, 1024, id="request"),
        pytest.param([("5Gi", "2Gi")], "6Gi", {}, 3072, id="first seen large"),
        pytest.param([("6100Mi", "2Gi")], "6Gi", {}, 3072, id="evicted early"),
        pytest.param([("6Gi", "2Gi")], "6Gi", {"start_time": START}, 3072, id="starting"),
        pytest.param(
            [("10Mi", "7Gi"), ("4Gi", "3Gi")],
            "4Gi",
            {"start_time": START - timedelta(seconds=45)},
            4096,
            id="warmed up",
        ),
        pytest.param([("5Mi", "7Gi")], "6Gi", {"start_time": START}, 3072, id="just started"),
        pytest.param([("2Gi", "5Gi")], "6Gi", {"asks": "1Gi"}, 2048, id="leak, low request"),
        pytest.param([("5Gi", "2Gi")], "6Gi", {"asks": "1Gi"}, 1024, id="large, with request"),
        pytest.param([], "6Gi", {}, 3072, id="never seen"),
    ],
)
def test_required_headroom(samples, peak, fields, needed_mib, restart) -> None:
    """The 1 GiB threshold and its margin take 1126.4 MiB."""
    harness = stop_after(samples, peak, **fields)
    assert not harness.observe(f"{needed_mib + 1126}Mi").orders
    if restart:
        harness.restart_with_records()
    assert not harness.observe(f"{needed_mib + 1126}Mi").orders
    assert restored_names(harness.observe(f"{needed_mib + 1127}Mi")) == ["web"]


def test_unknown_usage_is_eventually_tried() -> None:
    harness = stop_after([], "6Gi")
    assert not harness.observe("2Gi", after=HALVING_SECONDS).orders
    harness.restart_with_records()
    assert restored_names(harness.observe("2Gi", after=HALVING_SECONDS)) == ["web"]


def test_known_usage_is_required_indefinitely() -> None:
    harness = stop_after([("4Gi", "3Gi")], "4Gi")
    assert not harness.observe("5Gi", after=86_400).orders


@pytest.mark.parametrize(
    ("stopped_for", "low"),
    [
        ("memory.available", "nodefs.available"),
        ("memory.available", "pid.available"),
        ("pid.available", "nodefs.available"),
    ],
)
def test_other_resource_than_memory_does_not_block_restore(stopped_for: str, low: str) -> None:
    harness = restore_harness(HARD, "nodefs.available<1Gi", "pid.available<1000")
    harness.record_stop("web", signal=stopped_for, last_processes=50)
    signals = {"memory.available": "8Gi", "pid.available": "9000", low: "500"}
    assert restored_names(harness.observe(signals=signals)) == ["web"]
    assert "evictd/v1/edge/orders/restore" not in harness.observe(signals=signals).retracted


def test_baselines_of_exited_workloads_are_bounded() -> None:
    harness = restore_harness()
    for number in range(EXITED_BASELINES_MAX + 5):
        harness.pod(f"job-{number}", uses="1Mi")
        harness.observe_healthy()
        harness.gone(f"job-{number}")
    harness.observe_healthy()
    assert len(harness.state.restores.baselines[Resource.MEMORY]) == EXITED_BASELINES_MAX
