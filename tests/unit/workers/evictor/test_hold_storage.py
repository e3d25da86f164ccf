"""The evictor's stored holds when the broker or the disk fails."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import msgspec
import pytest
from tests.unit.system.failing_disk import fail_reads
from tests.unit.workers.evictor.harnesses.service import context_of, observation, pressure

from evictd.bus import Delivery, RetainedSnapshot, Router
from evictd.rules.host.state import EvictorState
from evictd.system.concurrency import RunBlocking, inline
from evictd.workers.evictor import holds
from evictd.workers.evictor.service import Evictor
from evictd_schemas import AcceptedHolds, Decision, OperatorCommand, topics

pytestmark = pytest.mark.looptime

NAME = "acme.io/ann/hold"
TOPIC = f"evictd/v1/edge/wishes/{NAME}"
HARD = OperatorCommand(verb="Hold", include_hard=True)
SOFT = OperatorCommand(verb="Hold")
EXPIRED = msgspec.json.decode(
    b'{"verb": "Hold", "until": "2001-01-01T00:00:00Z"}', type=OperatorCommand
)


@pytest.fixture(autouse=True)
def forbid_blocking_calls() -> None:
    """Allow blocking calls: on a virtual clock, the file is read and written without a thread."""


async def hang(_function: Callable[[], Any]) -> Any:
    await asyncio.Event().wait()


class Broker(Router):
    filters = ("evictd/v1/edge/events/#",)

    def __init__(self) -> None:
        super().__init__()
        self.events: list[str] = []
        self.warnings: list[str] = []
        self.attach(self)

    def deliver(self, delivery: Delivery) -> None:
        self.events.append(delivery.topic.rpartition("/")[2])
        if warning := msgspec.json.decode(delivery.payload)["data"].get("warning"):
            self.warnings.append(warning)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Ignore the end of the snapshot."""

    def put(self, topic: str, message: object) -> None:
        self.relay(topic, b"" if message is None else msgspec.json.encode(message), retain=True)

    def read_decision(self) -> Decision:
        return msgspec.json.decode(self.retained[topics.DECISION.at("edge")], type=Decision)

    async def does_breach_evict(self) -> bool:
        self.publish(topics.OBSERVATION.at("edge"), observation(1, 0.5), retain=True)
        self.publish(topics.PRESSURE.at("edge"), pressure(1), retain=True)
        await asyncio.sleep(0.01)
        return any("/evictionrequests/" in topic for topic in self.retained)


@asynccontextmanager
async def serving(
    broker: Broker, path: Path, run_blocking: RunBlocking = inline
) -> AsyncIterator[Evictor]:
    context = replace(context_of(broker, EvictorState), run_blocking=run_blocking)
    worker = Evictor(context, path)
    task = asyncio.create_task(worker.run())
    await asyncio.sleep(2)
    yield worker
    context.inbox.close()
    await task


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "holds.json"


def build_list(revision: int, hold: OperatorCommand | None) -> AcceptedHolds:
    return AcceptedHolds(revision=revision, holds={} if hold is None else {NAME: hold})


@pytest.mark.parametrize(
    ("stored", "listed", "retained", "expected"),
    [
        pytest.param((2, HARD), None, None, HARD, id="empty broker"),
        pytest.param((2, HARD), (1, SOFT), SOFT, HARD, id="replacement lost"),
        pytest.param((2, None), (1, HARD), HARD, None, id="end lost"),
        pytest.param((2, HARD), (2, HARD), None, None, id="ended while down"),
        pytest.param((2, HARD), (1, SOFT), None, None, id="ended on an old broker"),
        pytest.param((2, HARD), None, SOFT, SOFT, id="replaced on an empty broker"),
        pytest.param((2, None), (2, None), HARD, HARD, id="set again while down"),
        pytest.param((1, HARD), (2, None), None, None, id="end not stored"),
        pytest.param((1, None), (2, HARD), HARD, HARD, id="hold not stored"),
        pytest.param((2, EXPIRED), None, None, None, id="expired"),
    ],
)
async def test_restart_merges_the_stored_and_the_retained_hold(
    path: Path,
    stored: Any,
    listed: Any,
    retained: OperatorCommand | None,
    expected: OperatorCommand | None,
) -> None:
    content = msgspec.json.encode({"edge": build_list(*stored)})
    await inline(lambda: path.write_bytes(content))
    broker = Broker()
    broker.put(topics.HOLDS.at("edge"), listed and build_list(*listed))
    broker.put(TOPIC, retained)
    async with serving(broker, path):
        assert broker.retained.get(TOPIC) == (expected and msgspec.json.encode(expected))
        assert await broker.does_breach_evict() == (expected != HARD)
    async with serving(emptied := Broker(), path):
        assert emptied.retained.get(TOPIC) == broker.retained.get(TOPIC)


@pytest.mark.parametrize(
    "content", [b"", b'{"edge": {"hol', b"\xff", b'{"edge": {"holds": {"#": {"verb": "Hold"}}}}']
)
async def test_damaged_file_is_reported_until_its_copy_is_deleted(
    path: Path, content: bytes
) -> None:
    await inline(lambda: path.write_bytes(content))
    async with serving(broker := Broker(), path) as worker:
        assert await broker.does_breach_evict()
        (copy,) = await inline(lambda: list(path.parent.glob("*.damaged-*")))
        assert str(copy) in worker.problems()[0]
        await inline(copy.unlink)
        await asyncio.sleep(10)
        assert not worker.problems()


async def test_unreadable_file_is_kept_when_a_hold_replaces_it(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    content = msgspec.json.encode({"edge": build_list(2, HARD)})
    await inline(lambda: path.write_bytes(content))
    fail_reads(monkeypatch, path, 1)
    async with serving(broker := Broker(), path) as worker:
        assert "cannot read the stored holds" in worker.problems()[0]
        broker.put(TOPIC, SOFT)
        await asyncio.sleep(2)
        (copy,) = await inline(lambda: list(path.parent.glob("*.damaged-*")))
        assert await inline(copy.read_bytes) == content
        assert str(copy) in worker.problems()[0]
        assert "WishAnswered" in broker.events
        assert not broker.warnings


async def test_failed_write_is_reported_and_retried(path: Path) -> None:
    path = path.parent / "obstacle" / path.name
    await inline(path.parent.touch)
    async with serving(broker := Broker(), path) as worker:
        broker.put(TOPIC, SOFT)
        assert await broker.does_breach_evict()
        assert "WishAnswered" in broker.events
        [warning] = broker.warnings
        assert warning.startswith("the hold is not stored and may not survive a restart: cannot")
        assert "cannot write" in worker.problems()[-1]
        await inline(path.parent.unlink)
        await asyncio.sleep(2)
        assert not worker.problems()
        assert NAME in await inline(path.read_text)
        broker.put(TOPIC, HARD)
        await asyncio.sleep(2)
        assert broker.warnings == [warning]


async def test_hung_write_delays_only_the_reply(path: Path) -> None:
    runner = inline

    async with serving(broker := Broker(), path, lambda function: runner(function)) as worker:  # noqa: PLW0108 - late binding
        runner = hang
        broker.put(TOPIC, SOFT)
        assert await broker.does_breach_evict()
        assert "WishAnswered" not in broker.events
        await asyncio.sleep(10)
        assert "WishAnswered" in broker.events
        assert broker.warnings[0].endswith("is slow")
        assert "is slow" in worker.problems()[0]


@pytest.mark.parametrize("hold", [SOFT, HARD])
async def test_evictor_works_while_the_read_hangs(path: Path, hold: OperatorCommand) -> None:
    async with serving(broker := Broker(), path, hang) as worker:
        broker.put(TOPIC, hold)
        assert await broker.does_breach_evict() == (hold == SOFT)
        await asyncio.sleep(10)
        assert "is slow" in worker.problems()[0]


async def test_holds_beyond_the_limit_apply_and_are_reported(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(holds, "HOLDS_MAX", 1)
    async with serving(broker := Broker(), path) as worker:
        broker.put(TOPIC, SOFT)
        broker.put(f"{TOPIC}-2", HARD)
        assert not await broker.does_breach_evict()
        assert "further ones are not stored" in worker.problems()[0]
        assert "hold-2" not in await inline(path.read_text)
        [warning] = broker.warnings
        assert warning.endswith("edge already has 1 holds")


async def test_decision_lists_a_hold_without_another_sample(path: Path) -> None:
    broker = Broker()
    async with serving(broker, path):
        await broker.does_breach_evict()
        broker.publish(topics.OBSERVATION.at("edge"), observation(2, 0.5), retain=True)
        broker.publish(topics.PRESSURE.at("edge"), pressure(2), retain=True)
        for hold, expected in ((SOFT, [NAME]), (None, [])):  # the first shares the sample's batch
            broker.put(TOPIC, hold)
            await asyncio.sleep(0.01)
            decision = broker.read_decision()
            assert (decision.sequence, [item.command for item in decision.commands]) == (
                2,
                expected,
            )


async def test_hold_does_not_repeat_the_decision_of_an_earlier_process(path: Path) -> None:
    broker = Broker()
    async with serving(broker, path):
        await broker.does_breach_evict()
    before = broker.read_decision()
    async with serving(broker, path):
        broker.put(TOPIC, SOFT)
        await asyncio.sleep(0.01)
    assert "WishAnswered" in broker.events
    assert broker.read_decision() == before


async def test_interrupted_snapshot_is_not_taken_for_the_next_one(path: Path) -> None:
    async with serving(broker := Broker(), path) as worker:
        broker.put(TOPIC, HARD)
        lost = frozenset((TOPIC, topics.HOLDS.at("edge")))
        for topic in lost:
            worker.deliver(
                Delivery(topic=topic, payload=broker.retained.pop(topic), is_retained=True)
            )
        worker.on_snapshot(RetainedSnapshot(authoritative=False, unconfirmed=lost))
        assert lost <= broker.retained.keys()
        assert not await broker.does_breach_evict()
