"""Tests for the MQTT topic responder against the real controller, on virtual time."""

from collections.abc import Sequence
from typing import Any

import msgspec
import pytest
from tests.unit.responder.factories import make_work

from evictd.bus import Bus, Delivery, RetainedSnapshot, Router
from evictd.core.errors import InputError
from evictd.core.protocol.topic_templates import TopicPair
from evictd.responder import Responder
from evictd.testing import ResponderHarness, responder_harness
from evictd.workers.responder.hooks.remote_hooks import REPORTED_ERRORS_MAX, WorkloadTopic

pytestmark = pytest.mark.looptime
QUESTION, ANSWER = "plant/shop/web/evict", "plant/shop/web/evict/answer"
TEMPLATES = TopicPair(
    question="plant/{namespace}/{name}/evict", answer="plant/{namespace}/{name}/evict/answer"
)
COMPLETION = "2026-11-30T08:00:00Z"


class Workload:
    """A fake workload that records eviction notices and replies on demand."""

    def __init__(self, bus: Bus, *filters: str) -> None:
        self.filters: Sequence[str] = filters or (QUESTION,)
        self._bus = bus
        self.notices: list[Any] = []
        bus.attach(self)

    def deliver(self, delivery: Delivery) -> None:
        self.notices.append(msgspec.json.decode(delivery.payload))

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Ignore the end of the retained snapshot."""

    @property
    def states(self) -> list[str]:
        return [notice["state"] for notice in self.notices]

    def reply(self, topic: str = ANSWER, **fields: Any) -> None:
        reply = {"evictionUid": self.notices[-1]["evictionUid"], **fields}
        self.publish(msgspec.json.encode(reply), topic)

    def publish(self, payload: bytes, topic: str = ANSWER, *, retain: bool = False) -> None:
        self._bus.publish(topic, payload, retain=retain)


def responder(seconds: float = 600.0, **settings: Any) -> Responder:
    handler = WorkloadTopic(TEMPLATES, timeout_seconds=seconds)
    return Responder(
        name="acme.io/ask",
        respond=handler.respond,
        restore=handler.restore,
        subscriptions=handler.subscriptions,
        **settings,
    )


def messages(harness: ResponderHarness, name: str = "web") -> list[str]:
    return [report.message for report in harness.reports(name)]


async def test_activation_publishes_notice() -> None:
    async with responder_harness(responder()) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        (notice,) = workload.notices
        eviction = harness.eviction("web")
        assert eviction is not None
        assert set(notice) == {"evictionUid", "node", "state", "resumed", "eviction"}
        assert notice["evictionUid"] == eviction.metadata.uid
        assert (notice["node"], notice["state"], notice["resumed"]) == ("stage-1", "Active", False)
        assert notice["eviction"]["spec"]["target"]["pod"]["name"] == "web"
        assert QUESTION not in harness.bus.retained


async def test_replies_report_progress_and_completion() -> None:
    async with responder_harness(responder()) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        for part in range(3):
            await harness.after(25)
            workload.reply(message=f"saved {part} of 3", expectedCompletionTime=COMPLETION)
        await harness.after(25)
        workload.reply(message="everything is saved", completionTime=COMPLETION)
        await harness.until(lambda: harness.state("web") == "Completed", 5)
        reported = messages(harness)
        assert reported[0] == "started"
        assert reported[-4:] == [
            *(f"saved {part} of 3" for part in range(3)),
            "everything is saved",
        ]
        completion = harness.reports("web")[-1].completion_time
        assert completion is not None
        assert abs((completion - harness.clock.now().utc).total_seconds()) < 5  # responder's clock


async def test_workload_can_report_a_failure() -> None:
    async with responder_harness(responder()) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        workload.reply(message="refused: password=abc", failed=True, completionTime=COMPLETION)
        await harness.until(lambda: harness.state("web") == "Completed", 5)
        assert harness.reports("web")[-1].failed
        assert messages(harness)[-1].endswith("refused: password=(not shown)")


async def test_reply_without_message_keeps_previous_message() -> None:
    async with responder_harness(responder()) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        workload.reply(message="saving")
        await harness.after(30)
        workload.reply(heartbeatTime=COMPLETION)
        await harness.after(30)
        assert messages(harness)[-2:] == ["saving", "saving"]
        workload.reply(completionTime=COMPLETION)
        await harness.until(lambda: harness.state("web") == "Completed", 5)
        assert messages(harness)[-1] == "done"


async def test_repeated_reply_is_not_a_heartbeat() -> None:
    async with responder_harness(
        responder(seconds=5_000, heartbeat_deadline_seconds=300)
    ) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        for _ in range(8):
            await harness.after(60)
            workload.reply(message="working")
        assert harness.state("web") == "Interrupted"


async def test_changing_replies_keep_responder_active() -> None:
    async with responder_harness(
        responder(seconds=5_000, heartbeat_deadline_seconds=300)
    ) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        for part in range(8):
            await harness.after(60)
            workload.reply(message=f"part {part}")
        assert harness.state("web") == "Active"


async def test_silent_workload_times_out() -> None:
    async with responder_harness(responder(seconds=100)) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        await harness.until(lambda: harness.state("web") == "Completed", 110)
        assert messages(harness)[-1] == (
            f"TimeoutError: timed out after 100 s: sent eviction notice to {QUESTION}; no reply yet"
        )
        eviction = harness.eviction("web")
        assert eviction is not None
        assert eviction.status.target_responders[-1].state == "Active"
        assert len(workload.notices) == 4  # resent every 30 s


async def test_notice_is_resent_less_often_after_first_reply() -> None:
    async with responder_harness(responder()) as harness:
        await harness.evict("web")
        await harness.after(20)
        workload = Workload(harness.bus)
        await harness.after(15)
        assert workload.states == ["Active"]
        workload.reply(message="working")
        await harness.after(170)
        assert workload.states == ["Active"]
        await harness.after(20)  # past the heartbeat interval, so a reply may have been lost
        assert workload.states == ["Active", "Active"]
        assert len({notice["evictionUid"] for notice in workload.notices}) == 1


async def test_notice_is_resent_after_reconnect() -> None:
    async with responder_harness(responder()) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        workload.reply(message="working")
        await harness.after(25)
        harness.bus.listing(RetainedSnapshot(authoritative=True))
        await harness.after(1)
        assert workload.states == ["Active", "Active"]
        assert not workload.notices[-1]["resumed"]
        workload.reply(completionTime=COMPLETION)
        await harness.until(lambda: harness.state("web") == "Completed", 5)


async def test_withdrawal_sends_canceled_notice_without_completing() -> None:
    async with responder_harness(responder()) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        workload.reply(message="saving")
        await harness.after(5)
        await harness.withdraw("web")
        await harness.after(5)
        assert workload.states == ["Active", "Canceled"]
        assert len({notice["evictionUid"] for notice in workload.notices}) == 1
        assert harness.state("web") == "Canceled"
        workload.reply(completionTime=COMPLETION)
        await harness.after(60)
        assert harness.reports("web")[-1].completion_time is None
        assert workload.states == ["Active", "Canceled"]


async def test_withdrawal_during_downtime_is_sent_once_after_restart() -> None:
    async with responder_harness(responder()) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        await harness.die()
        await harness.withdraw("web")
        await harness.after(5)
        assert workload.states == ["Active"]
        for _ in range(3):
            await harness.restart()
            await harness.after(5)
            assert [(item["state"], item["resumed"]) for item in workload.notices] == [
                ("Active", False),
                ("Canceled", True),
            ]
        assert harness.state("web") == "Canceled"


async def test_hard_eviction_interrupts_without_canceled_notice() -> None:
    async with responder_harness(responder()) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        await harness.force("web")
        await harness.after(60)
        assert harness.state("web") == "Interrupted"
        assert workload.states == ["Active"]


async def test_restart_resends_notice_as_resumed() -> None:
    async with responder_harness(responder()) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        await harness.restart()
        await harness.after(1)
        assert [notice["resumed"] for notice in workload.notices] == [False, True]
        workload.reply(completionTime=COMPLETION)
        await harness.until(lambda: harness.state("web") == "Completed", 5)


async def test_withdrawal_is_ignored_after_point_of_no_return() -> None:
    async with responder_harness(responder()) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        workload.reply(message="moving", pointOfNoReturn=True)
        await harness.after(5)
        await harness.withdraw("web")
        await harness.after(5)
        assert harness.state("web") == "Active"
        workload.reply(message="moved", completionTime=COMPLETION)
        await harness.until(lambda: harness.state("web") == "Completed", 5)
        assert harness.reports("web")[-1].point_of_no_return
        assert workload.states == ["Active"]


async def test_unrelated_and_retained_replies_are_ignored() -> None:
    async with responder_harness(responder()) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        uid = workload.notices[0]["evictionUid"]
        await harness.restart()
        workload.reply(evictionUid="5b0e3a56-9a51-4c7e-8f2b-0f3f6f7d2b10", completionTime="x")
        other = {
            "evictionUid": "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11",
            "completionTime": COMPLETION,
        }
        workload.publish(msgspec.json.encode(other))
        workload.publish(b"")
        await harness.after(1)
        assert harness.state("web") == "Active"
        await harness.lose_contact()
        done = msgspec.json.encode({"evictionUid": uid, "completionTime": COMPLETION})
        workload.publish(done, retain=True)
        await harness.find_contact()
        await harness.restart()
        await harness.after(60)
        assert harness.state("web") == "Active"


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        (b"yes", "JSON is malformed"),
        (b"\xff{}", "JSON is malformed"),
        (b"[1]", "Expected `object`, got `array`"),
        (b'{"message": "working"}', "missing required field `evictionUid`"),
        (b'{"evictionUid": "UID", "completionTime": "soon"}', "Invalid RFC3339"),
        (b'{"evictionUid": "UID", "completionTime": "2026-11-30T08:00:00"}', "timezone component"),
        (b'{"evictionUid": "UID", "pointOfNoReturn": 1}', "Expected `bool`"),
        (b'{"evictionUid": "UID", "expectedCompletionTime": "2926-11-30T08:00:00Z"}', "ten years"),
        (b'{"evictionUid": "UID", "message": "' + b"x" * 20_000 + b'"}', "longer than 16384 bytes"),
        # Nested too deeply, or truncated if the stack has room for all levels.
        (b'{"evictionUid": "UID", "x": ' + b"[" * 10_000, ": $: "),
    ],
)
async def test_invalid_reply_is_reported(payload: bytes, expected: str) -> None:
    async with responder_harness(responder()) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        workload.publish(payload.replace(b"UID", workload.notices[0]["evictionUid"].encode()))
        await harness.after(30)
        last = messages(harness)[-1]
        assert last.startswith(f"invalid reply on {ANSWER}: ")
        assert expected in last
        assert harness.state("web") == "Active"
        workload.reply(message="saved", completionTime=COMPLETION)
        await harness.until(lambda: harness.state("web") == "Completed", 5)
        assert messages(harness)[-1] == "saved"


async def test_flood_of_invalid_replies_does_not_keep_responder_active() -> None:
    async with responder_harness(
        responder(seconds=5_000, heartbeat_deadline_seconds=300)
    ) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        for number in range(1_000):
            workload.publish(b'{"evictionUid": %d}' % number + b"x" * number)
            await harness.after(1)
        assert harness.state("web") == "Interrupted"
        assert len(set(messages(harness))) <= REPORTED_ERRORS_MAX + 3


async def test_long_message_is_truncated() -> None:
    async with responder_harness(responder()) as harness:
        workload = Workload(harness.bus)
        await harness.evict("web")
        workload.reply(message="y" * 10_000, completionTime=COMPLETION)
        await harness.until(lambda: harness.state("web") == "Completed", 5)
        assert messages(harness)[-1] == "y" * 4_000


async def test_each_workload_has_its_own_topic() -> None:
    async with responder_harness(responder()) as harness:
        web, db = Workload(harness.bus), Workload(harness.bus, "plant/shop/db/evict")
        await harness.evict("web")
        await harness.evict("db")
        db.reply("plant/shop/db/evict/answer", completionTime=COMPLETION)
        await harness.until(lambda: harness.state("db") == "Completed", 5)
        assert (len(web.notices), len(db.notices)) == (1, 1)
        assert harness.state("web") == "Active"


@pytest.mark.parametrize("name", ["a/b", "+", "#", "a\nb", ""])
async def test_name_that_is_invalid_in_a_topic_publishes_nothing(name: str) -> None:
    """The controller never produces such names, but an Eviction is untrusted input."""
    bus = Router()
    listener = Workload(bus, "#")
    handler = WorkloadTopic(TEMPLATES)
    for callback in (handler.respond, handler.restore):
        with pytest.raises(InputError, match="cannot build an MQTT topic for shop/"):
            await callback(make_work(name, bus))
    assert listener.notices == []
