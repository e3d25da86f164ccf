"""Tell an instance that follows a crash from one that an operator or a deployment has started."""

import pytest
from tests.unit.runtimes.docker.listings import add_task, list_pods


@pytest.mark.parametrize(("count", "follows_crash"), [(0, False), (2, True)])
async def test_container_follows_a_crash_if_its_policy_restarted_it(double, count, follows_crash):
    double.inspections[double.add("1", "db")]["RestartCount"] = count
    assert (await list_pods(double))["_/db"].follows_crash == follows_crash


@pytest.mark.parametrize(
    ("codes", "follows_crash"),
    [((), False), ((1,), True), ((0, 139), True), ((1, 0), False), ((143,), False)],
)
async def test_task_follows_a_crash_if_the_last_one_failed(double, codes, follows_crash):
    for number, code in enumerate(codes):
        add_task(double, str(number))
        double.listing[0] |= {"State": "exited", "Status": f"Exited ({code}) 5 seconds ago"}
    add_task(double, "8")
    add_task(double, "9", slot="2")
    pods = await list_pods(double)
    assert [pod.follows_crash for pod in pods.values()] == [follows_crash, False]
