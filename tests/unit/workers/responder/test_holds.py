"""Tests for holds on stops, restores and reclaim, and for clearing `Stopped` records."""

import asyncio
from datetime import timedelta
from pathlib import Path

import pytest
from msgspec import structs
from tests.unit.workers.responder.fake_node import NODE, START, WEB, FakeNode, evict_web, eviction
from tests.unit.workers.responder.restore_orders import RECORD, observation, order, run_order

from evictd.messages.validation.operator_commands import parse_hold_file
from evictd.workers.responder.hold_file import WATCH_SECONDS, Holds
from evictd_schemas import Eviction, OperatorCommand, Order, OrderStatus, PodReference, topics
from evictd_schemas.values.decision import Mode

pytestmark = pytest.mark.looptime

FORGET = topics.ORDER.at(NODE, name="forget")
RECLAIM = topics.ORDER.at(NODE, name="reclaim")
HOLD_TOPIC = topics.OPERATOR_COMMAND.at(NODE, domain="example.com", key="admin", name="hold")
HARD = '{"verb": "Hold", "includeHard": true}'


class FakeHoldFile:
    """An in-memory hold file, since real I/O does not work with virtual time."""

    def __init__(self) -> None:
        self.holds: tuple[OperatorCommand, ...] = ()

    def write(self, text: str = "", *, changed: float = 0.0) -> None:
        """Set the contents, with a modification time `changed` seconds after `START`."""
        self.holds = parse_hold_file(text, START + timedelta(seconds=changed))

    def remove(self) -> None:
        self.holds = ()


@pytest.fixture
def hold_file(monkeypatch: pytest.MonkeyPatch) -> FakeHoldFile:
    hold_file = FakeHoldFile()
    monkeypatch.setattr(Holds, "_read", lambda _: hold_file.holds)
    return hold_file


@pytest.fixture
def node(hold_file: FakeHoldFile) -> FakeNode:
    node = FakeNode()
    assert not hold_file.holds
    node.hold_file = Path("hold")
    return node


def with_type(base: Eviction, kind: str) -> Eviction:
    return structs.replace(base, status=structs.replace(base.status, type=kind))


async def test_workload_that_exits_during_hold_is_not_recorded(
    node: FakeNode, hold_file: FakeHoldFile
) -> None:
    """A `Stopped` record would make evictd restore a workload that its owner stopped."""
    web = node.runtime.begin(WEB)
    hold_file.write()
    async with node.run_responder():
        node.publish(with_type(eviction(web), "Soft"))
        await asyncio.sleep(1)
        node.runtime.end("shop", "web")
        hold_file.remove()
        await asyncio.sleep(60)
    assert node.reports()[-1].target_gone
    assert node.stopped() is None


@pytest.mark.parametrize(
    "text", ["", "1h", "2026-01-01T01:00:00Z", '{"verb": "Hold", "target": "shop/web"}', "nonsense"]
)
async def test_soft_stop_waits_until_hold_ends(
    node: FakeNode, hold_file: FakeHoldFile, text: str
) -> None:
    async with node.run_responder():
        web = node.runtime.begin(WEB)
        hold_file.write(text)
        node.publish(with_type(eviction(web), "Soft"))
        await asyncio.sleep(60)
        assert node.runtime.stops == []
        report = node.reports()[-1]
        assert "held until 2026-01-0" in report.message
        assert f"by the file {node.hold_file}" in report.message
        # Reporting a point of no return would prevent a withdrawal.
        assert not any(report.point_of_no_return for report in node.reports())
        hold_file.remove()
        await asyncio.sleep(600)
        assert len(node.runtime.stops) == 1
    assert node.stopped() is not None


@pytest.mark.parametrize("kind", ["Soft", "Hard"])
@pytest.mark.parametrize("end", ["expiry", "file", "bus"])
async def test_stop_skips_its_backoff_when_a_long_hold_ends(node, hold_file, kind, end):
    duration = timedelta(hours=1 if end == "expiry" else 2)
    hold = OperatorCommand(verb="Hold", include_hard=True, until=START + duration)
    async with node.run_responder():
        if end == "bus":
            node.publish(hold, HOLD_TOPIC)
        else:
            hold_file.holds = (hold,)
        node.publish(with_type(eviction(node.runtime.begin(WEB)), kind))
        await asyncio.sleep(3599)
        assert node.runtime.stops == []

        if end == "bus":
            node.publish(None, HOLD_TOPIC)
        elif end == "file":
            hold_file.remove()
        await asyncio.sleep(2 * WATCH_SECONDS)
        assert len(node.runtime.stops) == 1


@pytest.mark.parametrize(("text", "stops"), [("", 1), (HARD, 0)])
async def test_hard_stop_proceeds_unless_hold_includes_hard(
    node: FakeNode, hold_file: FakeHoldFile, text: str, stops: int
) -> None:
    async with node.run_responder():
        web = node.runtime.begin(WEB)
        hold_file.write(text)
        node.publish(with_type(eviction(web), "Hard"))
        await asyncio.sleep(60)
    assert len(node.runtime.stops) == stops


async def test_held_eviction_skips_backoff_when_it_becomes_hard(
    node: FakeNode, hold_file: FakeHoldFile
) -> None:
    async with node.run_responder():
        web = node.runtime.begin(WEB)
        hold_file.write()
        node.publish(with_type(eviction(web), "Soft"))
        await asyncio.sleep(400)
        assert node.runtime.stops == []
        node.publish(with_type(eviction(web), "Hard"))
        await asyncio.sleep(1)
        assert len(node.runtime.stops) == 1


async def test_held_hard_eviction_keeps_its_backoff(
    node: FakeNode, hold_file: FakeHoldFile
) -> None:
    async with node.run_responder():
        web = node.runtime.begin(WEB)
        hold_file.write(HARD)
        for kind in ("Soft", "Hard", "Hard"):
            node.publish(with_type(eviction(web), kind))
            await asyncio.sleep(1)
    assert node.runtime.stops == []
    assert "(attempts=2)" in node.reports()[-1].message


async def test_unrelated_and_expired_holds_are_ignored(
    node: FakeNode, hold_file: FakeHoldFile
) -> None:
    other = (
        '[{"verb": "Hold", "target": "shop/db"}, {"verb": "Hold", "until": "2026-01-01T00:00:00Z"}]'
    )
    async with node.run_responder():
        web = node.runtime.begin(WEB)
        hold_file.write(other)
        node.publish(with_type(eviction(web), "Soft"))
        await asyncio.sleep(10)
    assert len(node.runtime.stops) == 1


async def test_hold_file_expires_a_day_after_modification(
    node: FakeNode, hold_file: FakeHoldFile
) -> None:
    async with node.run_responder():
        web = node.runtime.begin(WEB)
        hold_file.write(changed=-86_399)
        node.publish(with_type(eviction(web), "Soft"))
        await asyncio.sleep(1)
        assert node.runtime.stops == []
        await asyncio.sleep(20)
        assert len(node.runtime.stops) == 1


async def test_hold_refuses_restore_without_counting_a_failure(
    node: FakeNode, hold_file: FakeHoldFile
) -> None:
    async with node.run_responder():
        web = await evict_web(node)
        hold_file.write()
        status = await run_order(node, order(web))
        assert status.state == "Refused"
        assert status.message.startswith("held until 2026-01-02T00:00:00Z by the file ")
        record = node.stopped()
        assert record is not None
        assert (record.attempts, record.next_try_time) == (0, None)
        hold_file.remove()
        assert (await run_order(node, order(web, "again"))).state == "Finished"


@pytest.mark.parametrize(("text", "state"), [("", "Finished"), (HARD, "Refused")])
async def test_reclaim_is_blocked_only_by_include_hard(
    node: FakeNode, hold_file: FakeHoldFile, text: str, state: str
) -> None:
    async with node.run_responder():
        hold_file.write(text)
        node.publish(Order(uid="1", kind="Reclaim", steps=("danglingImages",)), RECLAIM)
        await asyncio.sleep(10)
        status = node.retained(topics.ORDER_STATUS.at(NODE, name="reclaim"), OrderStatus)
        assert status.state == state


@pytest.mark.parametrize("mode", [Mode.ACT, Mode.OBSERVE])
async def test_forget_clears_matching_record_in_every_mode(node: FakeNode, mode: Mode) -> None:
    async with node.run_responder():
        web = await evict_web(node)
        node.rules = structs.replace(node.rules, mode=mode)
        other_instance = PodReference(namespace="shop", name="web", uid="earlier")
        for uid, target, record_remains in (
            ("1", other_instance, True),
            ("2", web, False),
            ("3", web, False),
        ):
            node.publish(Order(uid=uid, kind="Forget", target=target), FORGET)
            await asyncio.sleep(5)
            status = node.retained(topics.ORDER_STATUS.at(NODE, name="forget"), OrderStatus)
            assert (status.order_uid, status.state) == (uid, "Finished")
            assert (RECORD in node.bus.retained) is record_remains
    assert node.runtime.starts == []


async def test_record_is_cleared_after_workload_is_missing_twice(node: FakeNode) -> None:
    async with node.run_responder():
        web = await evict_web(node)
        node.runtime.remove("shop", "web")
        for number in range(1, 5):
            node.publish(observation(sequence=number), topics.OBSERVATION.at(NODE))
            await asyncio.sleep(1)
        assert RECORD in node.bus.retained
        await asyncio.sleep(2)
        node.publish(observation(sequence=9), topics.OBSERVATION.at(NODE))
        await asyncio.sleep(1)
        assert RECORD not in node.bus.retained
    assert web.name == "web"


async def test_record_survives_briefly_missing_workload(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with node.run_responder():
        await evict_web(node)
        answers = iter((False, True, False, None, False, True))

        async def exists(*_: str) -> bool | None:
            return next(answers)

        monkeypatch.setattr(node.runtime, "exists", exists)
        for number in range(1, 7):
            node.publish(observation(sequence=number), topics.OBSERVATION.at(NODE))
            await asyncio.sleep(6)
        assert RECORD in node.bus.retained
        assert next(answers, "exhausted") == "exhausted"


async def test_failed_starts_double_the_retry_delay(node: FakeNode) -> None:
    async with node.run_responder():
        web = await evict_web(node)
        node.runtime.failure = "no such network"
        pauses = []
        for number in range(3):
            status = await run_order(node, order(web, str(number)))
            record = node.stopped()
            assert record is not None
            assert record.next_try_time is not None
            assert status.finished is not None
            pauses.append((record.next_try_time - status.finished.time).total_seconds())
        assert [round(pause) for pause in pauses] == [60, 120, 240]
