"""The order of a restart's replicas, and the checks between them."""

import asyncio
from uuid import uuid4

import pytest
from tests.unit.interfaces.views.bus import NODE, FakeBus, ago, pod

from evictd.core.errors import HostError, InputError, NotFoundError
from evictd.interfaces.operations.restarts import Replacement, check_restart_support, find_replicas
from evictd.interfaces.operations.withdrawals import find_own_request
from evictd_schemas import topics

pytestmark = pytest.mark.looptime


def replica(number, **fields):
    return pod(f"web-{number}", str(uuid4()), service="web", aliases=["shop/web"], **fields)


def follow_replica():
    bus = FakeBus()
    bus.observe(replica(1))
    return bus, Replacement(bus.cache, NODE, find_replicas(bus.cache, "web", None)[1][0])


async def test_unready_replica_goes_first():
    bus = FakeBus()
    bus.observe(replica(10), replica(2), replica(3, ready=False), pod("web-assets"))
    for text, names in (("shop/web", ["web-3", "web-2", "web-10"]), ("web-2", ["web-2"])):
        assert [item.name for item in find_replicas(bus.cache, text, None)[1]] == names
    with pytest.raises(NotFoundError, match="no running instance with UID"):
        find_replicas(bus.cache, "web", str(uuid4()))


async def test_restart_needs_workers_on_the_node():
    bus = FakeBus()
    with pytest.raises(InputError, match="no workers of its own"):
        check_restart_support(bus.cache, NODE)
    bus.publish(topics.WORKER, {"worker": "all", "status": "ready"}, worker="all")
    check_restart_support(bus.cache, NODE)


async def test_old_instance_does_not_count_as_ready():
    _, replacement = follow_replica()
    with pytest.raises(HostError, match="has not started after"):
        await replacement.wait_until_ready(5)


async def test_crash_loop_is_not_ready():
    bus, replacement = follow_replica()
    bus.observe(replica(1))
    await replacement.wait_until_ready(5)
    await replacement.check_stays_ready(5)
    bus.observe(replica(1))
    with pytest.raises(HostError, match="has exited again"):
        await replacement.check_stays_ready()


async def test_failed_start_names_the_remedy():
    bus, replacement = follow_replica()
    bus.observe()
    bus.publish(
        topics.STOPPED, {"uid": replacement.old.uid, "time": ago(0)}, namespace="shop", name="web-1"
    )
    with pytest.raises(HostError, match="evictd restore shop/web-1"):
        await replacement.wait_until_ready(5)


async def test_incomplete_list_only_delays_the_next_replica():
    bus, replacement = follow_replica()
    bus.observe(new := replica(1))
    await replacement.wait_until_ready(5)
    incomplete = {"node": NODE, "time": ago(10), "signals": {}, "pods": [], "podsComplete": False}
    bus.publish(topics.OBSERVATION, incomplete)
    with pytest.raises(HostError, match=r"unknown state .* incomplete workload list"):
        await replacement.check_stays_ready(5)
    asyncio.get_running_loop().call_later(20, bus.observe, new)
    await replacement.check_stays_ready(5)


async def test_service_name_withdraws_the_current_replica():
    bus = FakeBus()
    bus.observe(replica(1), second := replica(2))
    bus.request(target={"pod": {"name": "web-2", "uid": second["uid"]}})
    assert find_own_request(bus.cache, "shop/web").message.spec.target.pod.name == "web-2"
