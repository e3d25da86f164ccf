"""Shutdown, crash recovery and replacement of worker processes on a real broker."""

import asyncio
import os
import signal
import sqlite3
import sys
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Any

from tests.waiting import until

from evictd.bus import mqtt
from evictd.client import Cache, connect
from evictd_schemas import WorkerStatus, topics

NODE = "edge-7"
TIMEOUT_SECONDS = 20.0
PROGRAM = """
import asyncio, sys
from datetime import UTC, datetime
from pathlib import Path

from msgspec import Struct

from evictd.core.effects import Publish, Retract
from evictd.core.errors import EvictdError
from evictd.system import logs
from evictd.bus.address import parse_address
from evictd.framework.supervisor import Process, WorkerSpec, run_workers
from evictd.framework.decoder import Publisher
from evictd.framework.loop import run_steps
from evictd_schemas import Eviction, topics
from evictd_schemas.topics import Role

NODE, url, directory = "edge-7", sys.argv[1], Path(sys.argv[2])
logs.configure(worker="controller", node=NODE)


class Count(Struct, frozen=True, kw_only=True):
    number: int = 0


class Controller:
    # Publishes one Eviction per request and never deletes it.

    def __init__(self, context):
        self.context = context
        self.publisher = Publisher(context.bus, context.epoch, self, context.inbox.wake_at)
        self.filters = (topics.REQUEST.everywhere(NODE),)

    def deliver(self, delivery):
        self.context.inbox.feed(topics.parse(delivery.topic).names["name"], delivery.payload)

    def on_snapshot(self, listing):
        print("listed", listing.authoritative, flush=True)

    async def run(self):
        self.context.bus.attach(self)
        await run_steps(self.step, Count(), self.context, self.publisher.perform)

    def step(self, key, state, payload, now):
        topic = topics.EVICTION.at(NODE, namespace="shop", name=key)
        return Count(number=state.number + 1), [Publish(topic=topic, message=Eviction())]


spec = WorkerSpec(role=Role.CONTROLLER, build=Controller, state=Count, effects=Publish | Retract)
try:
    asyncio.run(
        run_workers(
            Process(
                node=NODE,
                address=parse_address(url),
                rules=lambda node: None,
                state_directory=directory,
                runtime_directory=directory,
                machine=sys.argv[3],
            ),
            [spec],
        )
    )
except EvictdError as error:
    print(error, file=sys.stderr)
    sys.exit(error.exit_code)
"""


@asynccontextmanager
async def run_controller(
    broker: Any, directory: Path, machine: str = "aaaa"
) -> AsyncIterator[Process]:
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-c", PROGRAM, broker.url, str(directory), machine, stdout=PIPE, stderr=PIPE
    )
    try:
        yield process
    finally:
        if process.returncode is None:
            process.kill()
        await process.communicate()


async def is_snapshot_authoritative(process: Process) -> bool:
    """Wait for the process to receive its retained snapshot; return whether it is authoritative."""
    assert process.stdout is not None
    async with asyncio.timeout(20):
        return (await process.stdout.readline()).split() == [b"listed", b"True"]


async def await_acknowledged(directory: Path, count: int) -> None:
    """Wait until the journal records that the broker has acknowledged `count` Evictions."""

    def count_revisions() -> int:
        with closing(sqlite3.connect(directory / "controller.journal")) as connection:
            return int(connection.execute("SELECT count(*) FROM marks").fetchone()[0])

    async def is_complete() -> bool:
        return await asyncio.to_thread(count_revisions) >= count

    await until(is_complete)


def status(cache: Cache) -> WorkerStatus | None:
    return cache.get(topics.WORKER, NODE, worker="controller")


def has_status(cache: Cache, expected: str) -> bool:
    current = status(cache)
    return current is not None and current.status == expected


def request(cache: Cache, name: str) -> None:
    cache._bus.publish(
        topics.REQUEST.at(NODE, domain="acme.io", key="mover", namespace="shop", name=name),
        b"{}",
        retain=True,
    )


def evictions(cache: Cache) -> list[str]:
    return [entry.parsed_topic.names["name"] for entry in cache.objects(topics.EVICTION)]


async def test_sigterm_exits_cleanly(broker: Any, tmp_path: Path) -> None:
    async with connect(broker.url) as cache, run_controller(broker, tmp_path) as process:
        await until(lambda: has_status(cache, "ready"))
        process.send_signal(signal.SIGTERM)
        assert await asyncio.wait_for(process.wait(), TIMEOUT_SECONDS) == 0
        await until(lambda: has_status(cache, "disconnected"))


async def test_state_survives_sigkill(broker: Any, tmp_path: Path) -> None:
    async with connect(broker.url) as cache:
        async with run_controller(broker, tmp_path) as process:
            await until(lambda: has_status(cache, "ready"))
            for number in range(20):
                request(cache, f"r{number}")
            await until(lambda: len(evictions(cache)) == 20)
            await await_acknowledged(tmp_path, 20)
            process.kill()
            await until(lambda: has_status(cache, "lost"))
        first = status(cache)
        async with run_controller(broker, tmp_path) as process:
            assert await is_snapshot_authoritative(process)
            await until(lambda: has_status(cache, "ready"))
        second = status(cache)
        assert first is not None
        assert second is not None
        assert second.epoch > first.epoch
        assert len(evictions(cache)) == 20


async def test_journal_restores_state_lost_by_broker(broker: Any, tmp_path: Path) -> None:
    async with connect(broker.url) as cache, run_controller(broker, tmp_path) as process:
        await until(lambda: has_status(cache, "ready"))
        request(cache, "web")
        await until(lambda: evictions(cache) == ["web"])
        await await_acknowledged(tmp_path, 1)
        process.kill()
        await process.wait()
    await asyncio.to_thread(broker.kill)
    await asyncio.to_thread(broker.start)
    async with run_controller(broker, tmp_path) as process, connect(broker.url) as cache:
        assert not await is_snapshot_authoritative(process)
        await until(lambda: evictions(cache) == ["web"])  # from the journal


async def test_replaced_process_exits_with_9(broker: Any, tmp_path: Path) -> None:
    async with connect(broker.url) as cache, run_controller(broker, tmp_path / "a") as older:
        await until(lambda: has_status(cache, "ready"))
        async with run_controller(broker, tmp_path / "b") as newer:
            assert await asyncio.wait_for(older.wait(), 20) == 9
            await until(lambda: has_status(cache, "ready"))
            assert newer.returncode is None


async def test_duplicate_node_name_exits_with_3(broker: Any, tmp_path: Path) -> None:
    async with (
        connect(broker.url) as cache,
        run_controller(broker, tmp_path / "a", "aaaa") as holder,
    ):
        await until(lambda: has_status(cache, "ready"))
        async with run_controller(broker, tmp_path / "b", "bbbb") as other:
            assert other.stderr is not None
            text = await asyncio.wait_for(other.stderr.read(), 20)
            assert await other.wait() == 3
        assert b"aaaa" in text
        assert b"bbbb" in text
        assert holder.returncode is None


async def test_broker_outage_is_logged_and_survived(broker: Any, tmp_path: Path) -> None:
    async with run_controller(broker, tmp_path) as process:
        async with connect(broker.url) as cache:
            await until(lambda: has_status(cache, "ready"))
        assert process.stderr is not None
        broker.signal(signal.SIGSTOP)
        assert mqtt.PING_INTERVAL_SECONDS + mqtt.STALL_SECONDS <= 5
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while b"is not responding" not in await process.stderr.readline():
                pass
        broker.signal(signal.SIGCONT)
        async with connect(broker.url) as cache:
            await until(lambda: has_status(cache, "ready"))
        await asyncio.to_thread(broker.kill)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while b"broker connection failed" not in await process.stderr.readline():
                pass
        alive = await asyncio.to_thread((tmp_path / "controller.alive").read_text)
        assert float(alive) > 0
        os.kill(process.pid, signal.SIGTERM)
        assert await asyncio.wait_for(process.wait(), TIMEOUT_SECONDS) == 0
