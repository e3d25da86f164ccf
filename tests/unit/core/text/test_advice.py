"""The setting that is suggested for the cause of an incident."""

import re
from typing import Any

import pytest
from hypothesis import given, strategies
from msgspec import structs

from evictd.core.protocol.annotations import RequestAnnotations, read_annotations
from evictd.core.text.advice import (
    advise,
    build_offender,
    compute_ceiling,
    measure_spare,
    suggest_setting,
)
from evictd_schemas import Pod, Reason, ThresholdStatus
from evictd_schemas.events.offender import Excess

MI = 2**20
APP = Pod(namespace="shop", name="app-2", service="app", uid="1", runtime="docker")
LIMIT = "set `mem_limit: 250m` in its Compose file"
RESTART = ", and `restartAbove: 80%` in evictd's configuration if it leaks"


@pytest.mark.parametrize(
    ("fields", "setting"),
    [
        ({}, LIMIT + RESTART),
        ({"restart_above": "1Gi"}, LIMIT),
        ({"restore": "never"}, LIMIT),
        ({"critical": True}, LIMIT),
        ({"namespace": "_"}, f"set `--memory 250m` in its run command{RESTART}"),
        ({"runtime": "systemd"}, f"set `MemoryMax=250M` in its unit{RESTART}"),
        (
            {"kind": "SwarmTask", "namespace": "_"},
            f"set `deploy.resources.limits.memory: 250M` in its stack file{RESTART}",
        ),
        (
            {"runtime": "kubernetes"},
            "set `resources.limits.memory: 250Mi` in its pod spec"
            + RESTART.replace("80%", "200Mi"),
        ),
        ({"runtime": "process"}, "run it with systemd, and set `MemoryMax=250M` in its unit"),
        ({"kind": "Build"}, "run fewer build jobs in parallel, or build on another host"),
    ],
)
def test_limit_lies_halfway_to_the_peak(fields: dict[str, Any], setting: str) -> None:
    pod = structs.replace(APP, **fields)
    offender = build_offender(pod, Excess.MEMORY, normal=61 * MI, peak=450 * MI)
    assert advise(offender) == f"normally 61Mi, peak 450Mi; {setting}"


def test_similar_peaks_get_the_same_limit() -> None:
    offenders = (
        build_offender(APP, Excess.MEMORY, normal=54 * MI, peak=peak * MI)
        for peak in (1_286, 1_306, 1_326)
    )
    assert {suggest_setting(item) for item in offenders} == {LIMIT.replace("250", "700") + RESTART}


def test_limit_stays_clear_of_the_normal_usage_and_the_tightest_peak() -> None:
    for normal in range(5, 3_000):
        offender = build_offender(APP, Excess.PIDS, normal=normal, peak=2 * normal)
        limit = int(suggest_setting(offender).split()[2].rstrip("`"))
        assert 1.2 * normal <= limit <= 1.8 * normal


def test_no_limit_is_suggested_close_to_the_normal_usage() -> None:
    offender = build_offender(APP, Excess.MEMORY, normal=400 * MI, peak=500 * MI)
    assert advise(offender).endswith("so add memory or move a workload")


@pytest.mark.parametrize(
    ("ceiling", "setting"),
    [
        (20_000, "set `mem_limit: 10240m` in its Compose file, or `restartAbove: 80%`"),
        (5_799, "set `mem_limit: 5700m` in its Compose file (the host can spare no more), or `"),
        (5_400, "add memory, because the host cannot spare a higher limit, or set `restartAbove"),
        (0, "add memory, because"),
        (None, "raise its memory limit as far as the host can spare, or set `restartAbove"),
    ],
)
def test_reached_limit_is_doubled_as_far_as_the_host_can_spare(
    ceiling: int | None, setting: str
) -> None:
    offender = build_offender(
        APP, Excess.MEMORY, peak=5_120 * MI, at_limit=True, ceiling=ceiling and ceiling * MI
    )
    assert advise(offender).startswith(f"at its limit of 5Gi; {setting}")


@pytest.mark.parametrize(
    ("ceiling", "setting"),
    [
        (9_000, "set `pids_limit: 128` in its Compose file"),
        (65, "raise the host's PID limit, because the host cannot spare a higher limit"),
    ],
)
def test_reached_pid_limit_fits_the_host(ceiling: int, setting: str) -> None:
    offender = build_offender(APP, Excess.PIDS, peak=64, at_limit=True, ceiling=ceiling)
    assert advise(offender) == f"at its limit of 64 PIDs; {setting}"


SIZES = strategies.integers(0, 2**36)


@given(SIZES, SIZES, SIZES, strategies.booleans())
def test_every_figure_lies_between_the_normal_usage_and_the_ceiling(
    normal: int, growth: int, ceiling: int, at_limit: bool
) -> None:
    peak = normal + growth
    offender = build_offender(
        APP, Excess.MEMORY, normal=normal, peak=peak, at_limit=at_limit, ceiling=ceiling
    )
    text = suggest_setting(offender)
    limit = int(found[1]) * MI if (found := re.search(r"mem_limit: (\d+)m", text)) else None
    assert limit is None or normal < limit <= ceiling
    if found := re.search(r"restartAbove: (\d+)%", text):
        assert normal < int(found[1]) / 100 * (peak if at_limit else limit or 0)


@pytest.mark.parametrize(
    ("ceiling", "setting"),
    [(1_290 * MI, LIMIT.replace("250", "1200") + RESTART), (None, "give it a memory limit")],
)
def test_without_a_normal_usage_the_limit_is_the_highest_that_fits(
    ceiling: int | None, setting: str
) -> None:
    offender = build_offender(APP, Excess.MEMORY, peak=1_536 * MI, ceiling=ceiling)
    assert advise(offender) == f"peak 1.5Gi; {setting}"


def test_replicas_share_what_the_host_can_spare() -> None:
    thresholds = [
        ThresholdStatus(
            signal=signal, operator="", value="", grace_period_seconds=0, quantity=quantity
        )
        for signal, quantity in (
            ("memory.available", 100),
            ("memory.available", 200),
            ("nodefs.available", 900),
        )
    ]
    spare = measure_spare(thresholds, "memory.available", 1_000)
    assert (spare, compute_ceiling(500, spare, replicas=4)) == (800, 700)
    assert compute_ceiling(500, -100, replicas=4) == 400


def test_offender_passes_through_a_request() -> None:
    offender = build_offender(APP, Excess.MEMORY, normal=MI, peak=9 * MI)
    found = read_annotations(
        Reason(annotations=RequestAnnotations(offender=offender).encode())
    ).offender
    assert found == offender
    assert offender.workload == "shop/app"


@pytest.mark.parametrize("value", [1, "{", {"workload": "a", "excess": "pids", "peak": 10**400}])
def test_malformed_offender_is_ignored(value: object) -> None:
    assert read_annotations(Reason(annotations={"offender": str(value)})).offender is None
