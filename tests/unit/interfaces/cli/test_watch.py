"""`evictd watch` prints existing resources, then changes."""

import asyncio
from dataclasses import replace
from unittest.mock import Mock

import pytest
from tests.unit.interfaces.views.bus import EVICTED, NODE, FakeBus, ago

from evictd.interfaces.cli import watch
from evictd.interfaces.views.health import node_health
from evictd_schemas import topics

OTHER = "5b0e3a56-9a51-4c7e-8f2b-0f3f6f7d2b10"


def test_existing_eviction_is_formatted_as_name_and_json() -> None:
    bus = FakeBus()
    bus.evict()
    (item,) = watch._list_existing_evictions(bus.cache)
    assert watch.format_change(item, "evictions", "name") == "shop/pod-1-web"
    assert watch.format_change(item, "evictions", "json").startswith(
        '{"node":"edge-7","topic":"evictd/v1/'
    )


async def test_evictions_are_listed_updated_and_deleted() -> None:
    bus = FakeBus()
    bus.evict()
    items = watch.watch_items(bus.cache, "evictions")
    assert (await anext(items)).cells[4] == "Running"
    pending = asyncio.ensure_future(anext(items))
    await asyncio.sleep(0)
    bus.evict(conditions=EVICTED)
    assert (await pending).cells[4] == "Evicted"
    pending = asyncio.ensure_future(anext(items))
    bus.publish(topics.EVICTION, None, namespace="shop", name="pod-1-web")
    assert (await pending).cells[4] == "Deleted"


async def test_requests_are_repeated_only_when_they_change() -> None:
    bus = FakeBus()
    levels = {"domain": "acme.io", "key": "mover", "namespace": "shop", "name": "move"}
    spec = {"target": {"pod": {"name": "web", "uid": OTHER}}, "requester": "acme.io/mover"}
    bus.publish(topics.REQUEST, {"spec": {**spec, "intent": "Eviction"}}, **levels)
    items = watch.watch_items(bus.cache, "requests")
    assert (await anext(items)).cells[5] == "no status yet"
    pending = asyncio.ensure_future(anext(items))
    await asyncio.sleep(0)
    bus.evict()
    status = {"uid": OTHER, "generation": 1, "creationTimestamp": ago(0), "conditions": []}
    bus.publish(topics.REQUEST_STATUS, status, **levels)
    item = await pending
    assert item.cells[5] == "Awaiting"
    assert watch.format_change(item, "requests", "yaml").startswith("---\n")
    pending = asyncio.ensure_future(anext(items))
    await asyncio.sleep(0)
    bus.publish(topics.REQUEST, None, **levels)
    assert (await pending).document["gone"] is True


async def test_responders_are_added_updated_and_deleted() -> None:
    bus = FakeBus()
    items = watch.watch_items(bus.cache, "responders")
    pending = asyncio.ensure_future(anext(items))
    await asyncio.sleep(0)
    bus.publish(topics.REGISTRATION, {"status": "ready"}, domain="acme.io", key="copy")
    assert (await pending).cells[:3] == (NODE, "acme.io/copy", "ready")
    pending = asyncio.ensure_future(anext(items))
    bus.publish(topics.REGISTRATION, {"status": "lost"}, domain="acme.io", key="copy")
    assert (await pending).cells[2] == "lost"
    pending = asyncio.ensure_future(anext(items))
    bus.publish(topics.REGISTRATION, None, domain="acme.io", key="copy")
    assert (await pending).cells[-1] == "Deleted"


async def test_burst_of_messages_builds_the_rows_once(monkeypatch: pytest.MonkeyPatch) -> None:
    build = Mock(wraps=watch.KINDS["nodes"].items)
    monkeypatch.setattr(watch, "KINDS", {"nodes": replace(watch.KINDS["nodes"], items=build)})
    bus = FakeBus()
    items = watch.watch_items(bus.cache, "nodes")
    names = [f"edge-{number}" for number in range(10)]

    for burst in (names, ["late"]):
        pending = asyncio.ensure_future(anext(items))
        await asyncio.sleep(0)
        for name in burst:
            bus.observe(node=name)
        rows = [await pending, *[await anext(items) for _ in burst[1:]]]
        assert [row.name for row in rows] == burst

    assert build.call_count == 3  # at the start, and for each burst


async def test_events_are_streamed_as_rows() -> None:
    bus = FakeBus()
    pending = asyncio.ensure_future(anext(watch.watch_items(bus.cache, "events")))
    await asyncio.sleep(0)
    data = {"reason": "Evicted", "message": "shop/web is gone"}
    event = {"id": "1", "source": "s", "type": "t", "time": ago(0), "data": data}
    bus.publish(topics.EVENT, event, worker="controller", reason="Evicted")
    assert (await pending).cells == (
        "2026-11-30T08:10:00Z",
        NODE,
        "controller",
        "Evicted",
        "shop/web is gone",
    )


@pytest.mark.parametrize("kind", ["nodes", "conditions"])
@pytest.mark.parametrize("death", ["last will", "silence"])
async def test_dead_node_becomes_unknown(kind, death, monkeypatch):
    bus = FakeBus()
    sample = {"node": NODE, "time": ago(0), "signals": {}, "intervalSeconds": 0.001}
    bus.publish(topics.OBSERVATION, sample)
    bus.publish_pressure("False")
    items = watch.watch_items(bus.cache, kind)
    assert "Unknown" not in (await anext(items)).cells

    if death == "silence":
        monkeypatch.setattr(node_health, "SILENCE_SECONDS_MIN", 0)
    else:
        bus.publish(topics.WORKER, {"worker": "all", "status": "lost"}, worker="all")

    async with asyncio.timeout(10):
        row = await anext(item async for item in items if "Unknown" in item.cells)
    assert row.cells[0] == NODE
