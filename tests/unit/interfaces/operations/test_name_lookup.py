"""Resolving the names that an operator types."""

import pytest
from msgspec import structs
from tests.unit.interfaces.views.bus import NODE, WEB, FakeBus, ago, pod

from evictd.client import Delivery
from evictd.core.errors import NotFoundError
from evictd.core.network import bridge_topics
from evictd.interfaces.cli.get import select
from evictd.interfaces.cli.resource_selection import parse_selections
from evictd.interfaces.operations import name_lookup
from evictd.interfaces.operations.holds import is_related
from evictd.interfaces.operations.name_lookup import find_one, find_running_pod
from evictd.interfaces.operations.operator_commands import resolve_hold_target
from evictd_schemas import OperatorCommand, topics

OTHER = "5b0e3a56-9a51-4c7e-8f2b-0f3f6f7d2b10"


def test_workload_is_found_by_any_of_its_names() -> None:
    bus = FakeBus()
    bus.observe(pod("web"))
    for name in ("web", "shop/web", WEB, f"{NODE} shop/web"):
        assert find_running_pod(bus.cache, name)[0] == NODE


def test_swarm_task_is_found_by_its_service_name() -> None:
    bus = FakeBus()
    bus.observe(pod("web") | {"aliases": ["_/shop_web"]})
    assert name_lookup.resolve_name(bus.cache, "shop_web") == "shop/web"


def test_an_eviction_is_found_by_its_workload_too() -> None:
    bus = FakeBus()
    bus.evict()
    for name in ("shop/pod-1-web", "shop/web", "web", f"{NODE} shop/pod-1-web"):
        (found,) = bus.cache.objects(topics.EVICTION)
        assert name in tuple(name_lookup.eviction_names(found))


def test_unknown_name_lists_the_available_ones() -> None:
    bus = FakeBus()
    bus.observe(pod("web"))
    with pytest.raises(
        NotFoundError, match=f"there is no workload 'wbe'; available: {NODE} shop/w"
    ):
        find_running_pod(bus.cache, "wbe")


def test_outdated_list_does_not_deny_a_workload() -> None:
    bus = FakeBus()
    listing = {"pods": [pod("web")], "intervalSeconds": 10}
    bus.publish(topics.OBSERVATION, {"node": NODE, "time": ago(1), "signals": {}, **listing})
    bus.cache.deliver(Delivery(topic=bridge_topics.build(NODE, bridge_topics.STATE), payload=b"0"))
    assert find_running_pod(bus.cache, "web")[0] == NODE
    with pytest.raises(NotFoundError, match=f"workloads of {NODE} are not all known"):
        find_running_pod(bus.cache, "db")


async def test_incomplete_list_does_not_deny_a_workload() -> None:
    bus = FakeBus()
    listing = {"pods": [pod("web")], "podsComplete": False}
    bus.publish(topics.OBSERVATION, {"node": NODE, "time": ago(1), "signals": {}, **listing})
    assert resolve_hold_target(bus.cache, "web", NODE) == (NODE, "shop/web")
    with pytest.raises(NotFoundError, match=f"workloads of {NODE} are not all known"):
        find_running_pod(bus.cache, "db")
    with pytest.raises(NotFoundError, match="evictd hold --file"):
        resolve_hold_target(bus.cache, "db", NODE)
    (selection,) = parse_selections("workloads", ["db"], None, None)
    with pytest.raises(NotFoundError, match=f"workloads of {NODE} are not all known"):
        await select(None, bus.cache, selection)


def test_ambiguous_name_is_rejected() -> None:
    bus = FakeBus()
    bus.observe(pod("web"))
    bus.observe(pod("web", uid=OTHER), node="other")
    with pytest.raises(NotFoundError, match=f"shop/web exists on {NODE} and other; use --node"):
        find_running_pod(bus.cache, "web")
    with pytest.raises(NotFoundError, match=r"there is no thing 'x'$"):
        find_one("thing", "x", [], str)


def test_kind_prefix_is_accepted_unless_it_is_a_namespace() -> None:
    bus = FakeBus()
    bus.observe(pod("web"))
    assert find_running_pod(bus.cache, "pod/web")[1].name == "web"
    bus.observe(
        structs.replace(find_running_pod(bus.cache, "web")[1], namespace="pod"), node="other"
    )
    assert find_running_pod(bus.cache, "pod/web")[0] == "other"


@pytest.mark.parametrize(
    ("replicas", "text", "target"),
    [
        (["web-1", "web-2"], "web", "shop/web"),
        (["web-1", "web-2"], "shop/web-2", "shop/web-2"),
        (["web"], "web", "shop/web"),
        (["web"], "shop/web-1", "shop/web-1"),
    ],
)
def test_hold_names_a_service_or_a_replica_at_any_scale(replicas, text, target) -> None:
    bus = FakeBus()
    single = {"replicaName": "web-1"} if len(replicas) == 1 else {"aliases": ["shop/web"]}
    pods = (pod(name, uid=uid) for name, uid in zip(replicas, (WEB, OTHER), strict=False))
    bus.observe(*(item | {"service": "web"} | single for item in pods))
    assert resolve_hold_target(bus.cache, text, NODE) == (NODE, target)


@pytest.mark.parametrize(
    ("target", "expected"),
    [("shop/web", True), ("shop/db", False), ("shop/web-2", False), (None, True)],
)
def test_only_holds_that_cover_a_replica_are_related_to_it(target, expected) -> None:
    bus = FakeBus()
    bus.observe(pod("web-1") | {"service": "web"}, pod("db", uid=OTHER))
    hold = OperatorCommand(verb="Hold", target=target)
    assert is_related(bus.cache, NODE, hold, "shop/web-1") is expected


@pytest.mark.parametrize("name", ["shop/web", "web", "shop-web-1"])
def test_real_workload_wins_over_a_demo_node(name: str) -> None:
    bus = FakeBus()
    bus.observe(pod("web", uid=OTHER), pod("shop-web-1", uid=OTHER[:-1] + "1"), node="demo-7")
    assert find_running_pod(bus.cache, name)[0] == "demo-7"

    bus.observe(pod("web"))
    assert find_running_pod(bus.cache, name)[0] == NODE
    assert resolve_hold_target(bus.cache, name, NODE) == (NODE, "shop/web")


def test_real_host_with_a_demo_name_stays_ambiguous() -> None:
    bus = FakeBus()
    bus.observe(pod("web"))
    bus.observe(pod("web", uid=OTHER), node="demo-server")
    status = {"worker": "all", "status": "ready", "machine": "real"}
    bus.publish(topics.WORKER, status, node="demo-server", worker="all")
    with pytest.raises(NotFoundError, match="use --node"):
        find_running_pod(bus.cache, "shop/web")
