"""Which entries cover the only replica of a Compose service."""

import pytest
from tests.unit.runtimes.docker.listings import add_service, list_pods


@pytest.mark.parametrize(
    ("entry", "is_covered"),
    [("shop/db", True), ("shop/db-1", True), ("db-1", True), ("db-*", False)],
)
async def test_numbered_name_covers_the_only_replica_unless_it_is_a_pattern(
    double, entry, is_covered
):
    add_service(double, "1", "db")
    pods = await list_pods(double, f"workloads: {{{entry}: {{protect: true}}}}")
    assert (pods["shop/db"].service, pods["shop/db"].protected) == ("db", is_covered)


async def test_numbered_name_of_another_service_does_not_cover_it(double):
    add_service(double, "1", "db")
    add_service(double, "2", "db-1")
    pods = await list_pods(double, "workloads: {shop/db-1: {}}")
    assert {name: pod.labelled for name, pod in pods.items()} == {
        "shop/db": False,
        "shop/db-1": True,
    }
