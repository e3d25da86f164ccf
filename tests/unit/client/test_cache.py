"""Tests for the client cache on an in-memory bus."""

import asyncio

import msgspec
import pytest

from evictd.bus import Router
from evictd.client import Cache
from evictd.client import cache as client_cache
from evictd_schemas import EvictionRequest, OperatorCommand, WorkerStatus, topics

NODE = "edge-7"
WISH = topics.OPERATOR_COMMAND.at(NODE, domain="acme.io", key="person", name="hold")
STATUS = topics.WORKER.at(NODE, worker="all")
PRESSURE = topics.PRESSURE.at(NODE)
REQUEST = {"domain": "acme.io", "key": "mover", "namespace": "shop", "name": "move-web"}


@pytest.fixture
def bus() -> Router:
    return Router()


@pytest.fixture
def cache(bus: Router) -> Cache:
    reader = Cache(bus)
    bus.attach(reader)
    return reader


def pressure(epoch: int, rev: int, sequence: int = 1) -> bytes:
    return (
        b'{"node":"edge-7","epoch":%d,"rev":%d,"time":"2026-01-01T00:00:00Z","sequence":%d,'
        b'"conditions":[],"thresholds":[]}' % (epoch, rev, sequence)
    )


def test_objects_are_found_by_kind_and_by_name(bus: Router, cache: Cache) -> None:
    bus.publish(WISH, b'{"verb":"Hold"}', retain=True)
    bus.publish(
        topics.OPERATOR_COMMAND.at("other", domain="a.io", key="b", name="c"),
        b'{"verb":"Restore"}',
        retain=True,
    )
    assert [entry.message.verb for entry in cache.objects(topics.OPERATOR_COMMAND)] == [
        "Hold",
        "Restore",
    ]
    assert [entry.topic for entry in cache.objects(topics.OPERATOR_COMMAND, NODE)] == [WISH]
    assert cache.get(
        topics.OPERATOR_COMMAND, NODE, domain="acme.io", key="person", name="hold"
    ) == OperatorCommand(verb="Hold")
    assert cache.get(topics.PRESSURE, NODE) is None


def test_empty_payload_deletes_entry(bus: Router, cache: Cache) -> None:
    bus.publish(WISH, b'{"verb":"Hold"}', retain=True)
    bus.publish(WISH, b"", retain=True)
    assert cache.objects(topics.OPERATOR_COMMAND) == []


def test_only_newer_revision_applies_until_topic_is_cleared(bus: Router, cache: Cache) -> None:
    for epoch, rev, sequence in ((2, 5, 1), (2, 4, 2), (1, 9, 3), (2, 5, 4)):
        bus.publish(PRESSURE, pressure(epoch, rev, sequence), retain=True)
    entry = cache.get(topics.PRESSURE, NODE)
    assert entry is not None
    assert entry.sequence == 1
    bus.publish(PRESSURE, b"", retain=True)
    bus.publish(PRESSURE, pressure(1, 1, 7), retain=True)
    again = cache.get(topics.PRESSURE, NODE)
    assert again is not None
    assert again.sequence == 7


def test_worker_status_accepts_same_revision_but_ignores_stale_last_will(
    bus: Router, cache: Cache
) -> None:
    for status, connection in (("ready", 2), ("lost", 1), ("disconnected", 2)):
        message = WorkerStatus(worker="all", status=status, epoch=1, connection=connection)
        bus.publish(STATUS, msgspec.json.encode(message), retain=True)
        cached = cache.get(topics.WORKER, NODE, worker="all")
        assert cached is not None
        assert cached.status == ("disconnected" if status == "disconnected" else "ready")


@pytest.mark.parametrize("payload", [b"{", b"\xff", b"[" * 200_000, b'{"verb":1}', b"null"])
def test_invalid_payload_is_recorded_with_reason(bus: Router, cache: Cache, payload: bytes) -> None:
    bus.publish(WISH, payload, retain=True)
    assert cache.objects(topics.OPERATOR_COMMAND) == []
    assert cache.unreadable[WISH].reason
    bus.publish(WISH, b'{"verb":"Hold"}', retain=True)
    assert cache.unreadable == {}


def test_cache_can_be_limited_to_one_node(bus: Router) -> None:
    reader = Cache(bus, NODE)
    bus.attach(reader)
    bus.publish(WISH, b'{"verb":"Hold"}', retain=True)
    bus.publish(topics.PRESSURE.at("other"), pressure(1, 1), retain=True)
    assert [entry.parsed_topic.node for entry in reader.objects(topics.OPERATOR_COMMAND)] == [NODE]
    assert reader.objects(topics.PRESSURE) == []


def test_publish_and_clear(bus: Router, cache: Cache) -> None:
    cache.publish(topics.REQUEST, EvictionRequest(), NODE, **REQUEST)
    assert topics.REQUEST.at(NODE, **REQUEST) in bus.retained
    cache.clear(topics.REQUEST, NODE, **REQUEST)
    assert bus.retained == {}


@pytest.mark.looptime
async def test_watch_yields_changes_and_events_in_order(bus: Router, cache: Cache) -> None:
    event = topics.EVENT.at(NODE, worker="controller", reason="Evicted")
    text = (
        b'{"id":"1","source":"s","type":"evictd.Evicted.v1","time":"2026-01-01T00:00:00Z",'
        b'"data":{}}'
    )
    seen: list[tuple[str, bool]] = []

    async def read() -> None:
        async for change in cache.watch(topics.OPERATOR_COMMAND, topics.EVENT):
            kind, gone = change.parsed_topic.kind, change.found is None
            seen.append((kind.path, gone))

    task = asyncio.create_task(read())
    await asyncio.sleep(0)
    bus.publish(PRESSURE, pressure(1, 1), retain=True)
    bus.publish(WISH, b'{"verb":"Hold"}', retain=True)
    bus.publish(WISH, b'{"verb":"Hold"}', retain=True)
    bus.publish(event, text, retain=False)
    bus.publish(event, text, retain=False)
    bus.publish(WISH, b"", retain=True)
    await asyncio.sleep(1)
    task.cancel()
    await asyncio.wait([task])
    events = [(topics.EVENT.path, False)] * 2
    assert seen == [
        (topics.OPERATOR_COMMAND.path, False),
        *events,
        (topics.OPERATOR_COMMAND.path, True),
    ]
    assert cache.objects(topics.EVENT) == []


@pytest.mark.looptime
async def test_slow_watcher_drops_and_counts_oldest_changes(
    bus: Router, cache: Cache, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client_cache, "CHANGES_MAX", 2)
    changes = cache.watch()
    first = asyncio.ensure_future(anext(changes))
    await asyncio.sleep(0)
    for verb in (b"Hold", b"Restore", b"Forget", b"Hold"):
        bus.publish(WISH, b'{"verb":"%s"}' % verb, retain=True)
    await first
    assert cache.missed == 2
    await changes.aclose()
