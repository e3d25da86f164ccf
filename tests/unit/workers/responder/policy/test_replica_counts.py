"""Scaling, renaming and replacing a workload do not change a budget's total."""

from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import uuid4

import pytest
from msgspec import structs

from evictd.core.workloads.kinds import SWARM_TASK_LABEL
from evictd.core.workloads.pods import COMPOSE_SERVICE_LABEL
from evictd.workers.responder.policy.disruption_budgets import stopped_pod
from evictd.workers.responder.policy.replica_counts import count_expected, count_healthy
from evictd_schemas import Pod, Stopped

START = datetime(2026, 1, 1, tzinfo=UTC)


def pod(name: str, **fields: Any) -> Pod:
    return Pod(namespace="shop", name=name, uid=str(uuid4()), **fields)


def stopped(name: str, **fields: Any) -> Pod:
    record = Stopped(uid=str(uuid4()), time=START, **fields)
    return stopped_pod({"namespace": "shop", "name": name}, record)


@pytest.mark.parametrize(
    ("record", "names", "total"),
    [
        ("web", ("web-1", "web-2", "web-3"), 3),
        ("web", ("web-2", "web-3"), 3),
        ("web-1", ("web",), 1),
        ("web-2", ("web",), 2),
    ],
)
def test_stopped_replica_counts_once_after_scaling(
    record: str, names: tuple[str, ...], total: int
) -> None:
    away = stopped(record, labels={COMPOSE_SERVICE_LABEL: "web"})
    assert count_expected([pod(name, service="web") for name in names], [away]) == total


def test_unrelated_workloads_with_replica_like_names_count_separately() -> None:
    assert count_expected([pod("web-1")], [stopped("web")]) == 2


def test_renamed_workload_counts_once() -> None:
    renamed = pod("new", runtime_id="abc")
    assert count_expected([renamed], [stopped("old", runtime_id="abc")]) == 1
    stopping = structs.replace(renamed, name="old", runtime_id="")
    assert count_expected([renamed], [stopping]) == 1
    assert count_healthy([renamed], [stopping]) == 0


def test_two_tasks_of_one_slot_are_one_replica() -> None:
    tasks = [
        pod(name, service="web", labels={SWARM_TASK_LABEL: f"shop_web.{task}"})
        for name, task in (("web", "1.old"), ("web-0123456789ab", "1.new"), ("web-2", "2.old"))
    ]
    assert (count_expected(tasks, []), count_healthy(tasks, [])) == (2, 2)
    assert count_healthy(tasks, tasks[:1]) == 2


@pytest.mark.parametrize(
    ("starts", "total"), [((-9,), 3), ((-9, 1), 3), ((-9, 1, 2), 4), ((-9, 1, 11), 3)]
)
def test_kubernetes_pod_is_replaced_by_one_that_started_after_its_eviction(
    starts: tuple[int, ...], total: int
) -> None:
    def replica(field: str, seconds: int) -> Pod:
        time = {field: START + timedelta(seconds=seconds)}
        return pod(f"web-{uuid4().hex}", owner="ReplicaSet/web", **time)

    away = [replica("deletion_time", seconds) for seconds in (0, 10)]
    assert count_expected([replica("start_time", seconds) for seconds in starts], away) == total
