"""The setting that is suggested for the cause of an incident."""

from typing import Any

import pytest
from msgspec import structs

from evictd.core.advice import (
    Excess,
    advise,
    build_offender,
    find_annotated_offender,
    offender_annotations,
    suggest_setting,
)
from evictd_schemas import Pod, Reason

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


def test_reached_limit_is_doubled() -> None:
    offender = build_offender(APP, Excess.PIDS, peak=64, at_limit=True)
    assert advise(offender) == "at its limit of 64 PIDs; set `pids_limit: 128` in its Compose file"


def test_offender_passes_through_a_request() -> None:
    offender = build_offender(APP, Excess.MEMORY, normal=MI, peak=9 * MI)
    found = find_annotated_offender(Reason(annotations=offender_annotations(offender)))
    assert found == offender
    assert offender.workload == "shop/app"


@pytest.mark.parametrize("value", [1, "{", {"workload": "a", "excess": "pids", "peak": 10**400}])
def test_malformed_offender_is_ignored(value: object) -> None:
    assert find_annotated_offender(Reason(annotations={"offender": str(value)})) is None
