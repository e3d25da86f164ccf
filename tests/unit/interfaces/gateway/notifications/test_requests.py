"""A drain or a requested restart sends one message, and a second only if it fails."""

from datetime import timedelta

import pytest
from tests.unit.interfaces.gateway.notifications.events import (
    API,
    KILLED,
    event,
    receive,
    requested_restart,
    requested_stop,
    restore,
    summarize,
)

from evictd.interfaces.gateway.notifications.drains import DrainSummaries
from evictd.interfaces.gateway.notifications.messages import compose, group_notices
from evictd.interfaces.problems import NodeState, find_problems
from evictd.interfaces.simulation.clock import START
from evictd_schemas import Stopped
from evictd_schemas.events.evictions import EvictionCanceled, EvictionLoop
from lab.incidents.notifications import FixedSituation, ProblemList

pytestmark = pytest.mark.looptime
REASON = "new kernel"
REPLICAS = ("shop/web-1", "shop/web-2", "shop/web-3")


def restart_replicas(start=0, **last):
    return [
        requested_restart(start + 60 * index, name, service="shop/web", **fields)
        for index, (name, fields) in enumerate(zip(REPLICAS, ({}, {}, last), strict=True))
    ]


async def receive_restarts(*events, running=(API, *REPLICAS)):
    return await receive(*events, situation=FixedSituation(running=dict.fromkeys(running, "2")))


def drain(*events):
    drains = DrainSummaries()
    assert all(drains.collect("vps", item, START, 0) for item in events)
    return drains


def pop(drains, seconds, *, is_draining=False, drained=()):
    return list(drains.pop_ended(lambda _: is_draining, lambda _: list(drained), seconds))


def send(notices, **situation):
    message = compose(group_notices(notices), FixedSituation(**situation))
    return f"{message.title}\n{message.body}"


async def test_rolling_restart_is_one_message_each_time():
    messages = await receive_restarts(*restart_replicas(), *restart_replicas(300))
    assert summarize(messages) == [(2, "shop/web-1 restarted"), (302, "shop/web-1 restarted")]
    assert messages[0].body == (
        "Requested from the command line. It is running again.\n"
        "Restarts of its other replicas are reported only if they fail."
    )


async def test_replica_that_may_have_lost_work_gets_a_second_message():
    messages = await receive_restarts(*restart_replicas(warnings=KILLED))
    assert summarize(messages)[1:] == [(122, "shop/web-3 restarted; work may be lost")]


async def test_replica_that_fails_to_start_is_reported_and_so_is_its_return():
    stopped = {"shop/web-3": Stopped(uid="1", time=START, start_error="port is taken")}
    problems = find_problems(NodeState(node="vps", time=START, stopped=stopped))
    lists = [
        ProblemList(START + timedelta(seconds=at), items)
        for at, items in ((121, problems), (900, ()))
    ]
    situation = FixedSituation(running=dict.fromkeys(REPLICAS, "2"))
    messages = await receive(
        *restart_replicas(), restore(900, "shop/web-3"), lists=lists, situation=situation
    )
    assert summarize(messages)[1:] == [
        (127, "shop/web-3 failed to start"),
        (932, "shop/web-3 is running again"),
    ]


async def test_eviction_loop_does_not_hide_the_warnings_of_a_request():
    messages = await receive_restarts(
        event(0, EvictionLoop()), requested_restart(600, warnings=KILLED)
    )
    assert summarize(messages)[1:] == [(602, "shop/api restarted; work may be lost")]


async def test_summary_waits_for_the_last_eviction_and_names_every_result():
    drains = drain(
        requested_stop(0, "shop/web", drain=REASON),
        requested_stop(0, "shop/job", drain=REASON, warnings=KILLED),
        event(0, EvictionCanceled(drain=REASON), "shop/db"),
    )
    assert not drains.collect("vps", requested_stop(0, "shop/leak"), START, 0)
    assert not pop(drains, 600, is_draining=True)
    assert not pop(drains, 602)
    pending = drains.list_pending()
    assert pop(drains, 610) == pending
    assert send(pending) == (
        "Host partly drained; work may be lost (vps)\n"
        '2 workloads stopped for "new kernel". evictd could not stop shop/db. '
        "Check shop/job (it had to be killed). "
        "To end the drain, run `evictd restore --all --node vps`.\n"
        "The drain stopped shop/job and shop/web."
    )
    assert not drains


async def test_summary_keeps_lost_work_but_not_the_advice_once_the_drain_has_ended():
    drains = drain(requested_stop(0, "shop/job", drain=REASON, warnings=KILLED))
    assert send(pop(drains, 10), running={"shop/job": "2"}) == (
        "Host is back from a drain; work may be lost (vps)\n"
        '1 workload stopped for "new kernel". Check shop/job (it had to be killed). '
        "Its workloads are running again.\nThe drain stopped shop/job."
    )


async def test_restores_that_end_a_drain_share_one_message():
    drains = drain(restore(0, "shop/db", drain=REASON))
    assert not pop(drains, 40, drained=["shop/web"])
    drains.collect("vps", restore(40, "shop/web", drain=REASON), START, 40)
    assert send(pop(drains, 43)) == (
        "Host is back from a drain (vps)\nshop/db and shop/web are running again."
    )


async def test_partial_restore_says_what_is_still_drained():
    drains = drain(restore(0, "shop/db", drain=REASON))
    assert send(pop(drains, 45, drained=["shop/web"])).startswith(
        "Host is partly back from a drain (vps)\nshop/web is stopped. To end the drain, run"
    )
