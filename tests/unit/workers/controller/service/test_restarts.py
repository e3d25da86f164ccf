"""Recovery from controller crashes and from the loss of the journal or retained messages."""

from collections.abc import Sequence
from typing import Any

import msgspec
import pytest
from tests.unit.workers.controller.service.harness import (
    DEFAULT,
    DRAIN,
    OTHER,
    ControllerHarness,
    CrashInjector,
    request_topic,
    web,
    web_with_drain,
)

from evictd.bus import RetainedSnapshot, Router
from evictd.core.effects import BusEffect
from evictd.framework.journal.interface import Codec, MemoryJournal
from evictd.rules.eviction_requests.state import TargetState

pytestmark = pytest.mark.looptime

CHECKPOINTS_MAX = 200
"""An upper bound on the crash points (commits and publishes) in any scenario here."""


class SilentBroker:
    """A broker connection that delivers no retained snapshot until the test supplies one."""

    def outgoing(self, topic: str, payload: bytes, *, retain: bool) -> None:
        """Discard the message."""

    def interested(self, filters: Sequence[str]) -> None:
        """Ignore the subscription."""


async def run_eviction(harness: ControllerHarness) -> None:
    """Run a full eviction: a drain responder completes, then the built-in one stops the pod."""
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request(reason={"signal": "memory.available"})
    await harness.advance(3)
    await harness.report(DRAIN, heartbeatTime=harness.time(), completionTime=harness.time())
    await harness.observe()
    await harness.advance(3)
    await harness.report(completionTime=harness.time(), targetGone=True)
    await harness.observe(empty=True)
    await harness.advance(12)
    await harness.observe()
    await harness.advance(6)


async def test_crash_at_any_point_evicts_exactly_once() -> None:
    crashes = 0
    for checkpoints in range(CHECKPOINTS_MAX):
        harness = ControllerHarness()
        harness.crash_injector = CrashInjector(checkpoints)
        await run_eviction(harness)
        assert harness.names() == ["pod-1-web"], f"crash at checkpoint {checkpoints}"
        assert harness.request_result() == ("False", "Succeeded"), (
            f"crash at checkpoint {checkpoints}"
        )
        assert sorted(harness.reasons()) == [
            "Evicted",
            "EvictionRequested",
            "ResponderActive",
            "ResponderActive",
            "ResponderCompleted",
            "ResponderCompleted",
        ], f"crash at checkpoint {checkpoints}"
        await harness.withdraw()
        await harness.advance(62)
        assert harness.names() == [], f"crash at checkpoint {checkpoints}"
        await harness.kill()
        if harness.start_count == 1:
            break
        crashes += 1
    assert crashes > 10


async def test_crash_at_any_point_forces_hard_eviction_once() -> None:
    for checkpoints in range(CHECKPOINTS_MAX):
        harness = ControllerHarness()
        harness.crash_injector = CrashInjector(checkpoints)
        await harness.begin()
        await harness.observe(web_with_drain())
        await harness.request(requester="evictd.io/node-pressure", type="Hard")
        await harness.advance(1)
        assert harness.states() == {DRAIN: "Interrupted", DEFAULT: "Active"}
        assert harness.names() == ["pod-1-web"]
        assert harness.reasons().count("ResponderActive") == 1
        await harness.kill()
        if harness.start_count == 1:
            break


async def test_crash_at_any_point_still_cancels_on_withdrawal() -> None:
    for checkpoints in range(CHECKPOINTS_MAX):
        harness = ControllerHarness()
        harness.crash_injector = CrashInjector(checkpoints)
        await harness.begin()
        await harness.request()
        await harness.withdraw()
        await harness.advance(1)
        assert harness.eviction_result() == ("True", "CanceledDueToNoRequesters")
        assert harness.reasons().count("EvictionCanceled") == 1
        assert harness.status() is None
        await harness.kill()
        if harness.start_count == 1:
            break


async def test_restart_keeps_deadlines(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain(startDeadlineSeconds=60))
    await harness.request(type="SoftWithDeadline", deadlineSeconds=500)
    before = harness.eviction()
    await harness.advance(20)
    await harness.kill()
    await harness.advance(20)
    await harness.start()
    after = harness.eviction()
    assert before is not None
    assert after is not None
    assert after.status.deadline_time == before.status.deadline_time
    assert after.status.responders == before.status.responders
    await harness.advance(21)
    assert harness.states() == {DRAIN: "Interrupted", DEFAULT: "Active"}


async def test_deadlines_are_suspended_until_snapshot_completes(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain(startDeadlineSeconds=60))
    await harness.request()
    await harness.kill()
    harness.router.attach_link(SilentBroker())
    await harness.advance(100)
    await harness.start()
    await harness.advance(100)
    assert harness.states()[DRAIN] == "Active"
    harness.router.listing(RetainedSnapshot(authoritative=True))
    await harness.advance(9)
    assert harness.states()[DRAIN] == "Active"
    await harness.advance(2)
    assert harness.states()[DRAIN] == "Interrupted"


async def test_lost_journal_is_recovered_from_retained_messages(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain(startDeadlineSeconds=60))
    await harness.request()
    eviction, status = harness.eviction(), harness.status()
    await harness.advance(5)
    await harness.report(DRAIN, heartbeatTime=harness.time(), message="copying")
    await harness.kill()
    harness.journal = MemoryJournal()
    await harness.advance(5)
    await harness.start()
    await harness.observe()
    recovered, recovered_status = harness.eviction(), harness.status()
    assert eviction is not None
    assert recovered is not None
    assert status is not None
    assert recovered_status is not None
    assert recovered.metadata == eviction.metadata
    assert (recovered_status.uid, recovered_status.creation_timestamp) == (
        status.uid,
        status.creation_timestamp,
    )
    assert harness.states() == {DRAIN: "Active", DEFAULT: "Inactive"}
    assert harness.names() == ["pod-1-web"]
    assert harness.reasons().count("EvictionRequested") == 1
    await harness.report(DRAIN, completionTime=harness.time())
    await harness.report(completionTime=harness.time(), targetGone=True)
    assert harness.reasons().count("Evicted") == 1


async def test_completion_reported_during_journal_loss_is_applied(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request()
    await harness.kill()
    harness.journal = MemoryJournal()
    await harness.report(DRAIN, completionTime=harness.time())
    await harness.start()
    await harness.observe()
    assert harness.states() == {DRAIN: "Completed", DEFAULT: "Active"}


@pytest.mark.parametrize("field", ["lastTransitionTime", "startTime", "heartbeatTime"])
@pytest.mark.parametrize("time", ["9999-12-31T23:59:59Z", "9999-12-31T23:59:29Z"])
async def test_eviction_with_implausible_times_is_not_recovered(
    harness: ControllerHarness, field: str, time: str
) -> None:
    """No controller can have published it, and it must not disrupt the running request."""
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request()
    await harness.report(DRAIN, heartbeatTime=harness.time())
    await harness.kill()
    harness.journal = MemoryJournal()
    topic = "evictd/v1/edge/evictions/shop/pod-1-web"
    document = msgspec.json.decode(harness.router.retained[topic])
    for item in (*document["status"]["conditions"], *document["status"]["responders"]):
        if field in item:
            item[field] = time
    await harness.publish(topic, document)
    await harness.start()
    await harness.observe()
    await harness.advance(60)
    assert harness.states() == {DRAIN: "Active", DEFAULT: "Inactive"}
    await harness.report(DRAIN, completionTime=harness.time())
    assert harness.states() == {DRAIN: "Completed", DEFAULT: "Active"}


@pytest.mark.parametrize("known", ["nothing", "chain"])
async def test_outdated_journal_leads_to_same_result(
    harness: ControllerHarness, known: str
) -> None:
    """After a power cut, the broker can have updates that the journal lacks."""
    await harness.begin()
    await harness.observe(web_with_drain(startDeadlineSeconds=60))
    older = MemoryJournal[TargetState, Any]()
    await harness.request(type="SoftWithDeadline", deadlineSeconds=500)
    if known == "chain":
        older.kept = dict(harness.journal.kept)
    await harness.report(DRAIN, completionTime=harness.time(), message="saved")
    await harness.advance(5)
    await harness.report(message="stopping", pointOfNoReturn=True)
    before, status = harness.eviction(), harness.status()
    await harness.kill()
    harness.journal = older
    await harness.start()
    after, recovered_status = harness.eviction(), harness.status()
    assert before is not None
    assert after is not None
    assert status is not None
    assert recovered_status is not None
    assert recovered_status.uid == status.uid
    assert after.metadata == before.metadata
    assert after.status.deadline_time == before.status.deadline_time
    assert harness.states() == {DRAIN: "Completed", DEFAULT: "Active"}
    assert after.status.responders[1].point_of_no_return
    ends = [entry.deadline_time for entry in after.status.responders]
    assert all(
        new is None or old is None or new <= old
        for new, old in zip(
            ends, [entry.deadline_time for entry in before.status.responders], strict=True
        )
    )
    await harness.report(completionTime=harness.time(), targetGone=True)
    assert harness.reasons().count("Evicted") == 1
    assert harness.request_result() == ("False", "Succeeded")


async def test_request_missing_from_authoritative_snapshot_is_withdrawn(
    harness: ControllerHarness,
) -> None:
    await harness.begin()
    await harness.request()
    await harness.kill()
    await harness.withdraw()
    await harness.start()
    assert harness.eviction_result() == ("True", "CanceledDueToNoRequesters")


async def restart_without_snapshot(harness, *, loses_data=False):
    """Restart the controller on a broker that does not answer until the test lets it."""
    await harness.kill()
    if loses_data:
        harness.router = Router()
        harness.router.attach(harness.recorder)
    harness.router.attach_link(SilentBroker())
    await harness.start()


async def finish_snapshot(harness, **fields):
    harness.router.listing(RetainedSnapshot(**{"authoritative": False} | fields))
    await harness.settle()


async def test_complete_journal_restores_what_the_broker_has_lost(harness):
    await harness.begin()
    await harness.request()
    eviction, status = harness.eviction(), harness.status()

    await restart_without_snapshot(harness, loses_data=True)
    await finish_snapshot(harness)

    assert request_topic("move", "acme.io/mover") in harness.router.retained
    assert (harness.eviction().metadata, harness.status().uid) == (eviction.metadata, status.uid)
    assert harness.states() == {DEFAULT: "Active"}


async def test_request_fails_if_the_journal_and_the_broker_have_both_lost_data(harness):
    await harness.begin()
    await harness.request()
    harness.journal.was_complete = False

    await restart_without_snapshot(harness, loses_data=True)
    await finish_snapshot(harness)
    assert harness.request_result() == ("True", "Unconfirmed")
    assert harness.states() == {DEFAULT: "Canceled"}

    harness.journal.was_complete = True
    await restart_without_snapshot(harness)
    await finish_snapshot(harness, authoritative=True)
    assert harness.request_result() == ("True", "Unconfirmed")

    await harness.request()
    assert harness.states("pod-2-web") == {DEFAULT: "Active"}


async def test_incomplete_journal_yields_to_a_broker_that_saw_the_run_end(harness):
    await harness.begin()
    await harness.request()
    harness.journal.was_complete, harness.journal.synced_connection = False, "1-1"

    await restart_without_snapshot(harness)
    await finish_snapshot(harness, ended_connections=frozenset({"1-1"}))

    assert harness.states() == {DEFAULT: "Active"}


async def test_outdated_journal_does_not_revive_a_deleted_request(harness):
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request()
    rows = dict(harness.journal.kept)
    await harness.withdraw()
    await harness.kill()

    harness.journal = MemoryJournal()
    harness.journal.kept = rows
    await harness.start()

    assert harness.states() == {DRAIN: "Canceled", DEFAULT: "Inactive"}
    assert harness.status() is None


async def test_topic_that_was_reused_during_a_restart_holds_a_new_request(harness):
    await harness.begin()
    await harness.observe(web(), web(OTHER, name="api"))
    await harness.request()
    await harness.kill()
    await harness.withdraw()
    await harness.request(uid=OTHER, pod="api")

    await harness.start()

    assert harness.states() == {DEFAULT: "Canceled"}
    assert harness.status().eviction.name == "pod-1-api"


async def test_deadline_waits_for_the_snapshot(harness):
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request(type="SoftWithDeadline", deadlineSeconds=6)

    await restart_without_snapshot(harness)
    await harness.advance(60)
    assert harness.states()[DRAIN] == "Active"

    await finish_snapshot(harness, authoritative=True)
    assert harness.states() == {DRAIN: "Interrupted", DEFAULT: "Active"}


async def test_slow_start_without_a_journal_keeps_the_retained_eviction(harness):
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request()
    eviction = harness.eviction()
    harness.journal = MemoryJournal()

    await restart_without_snapshot(harness)
    await harness.request()
    await harness.request("second", intent="Withdrawn")
    await harness.advance(20)
    await harness.observe()
    await finish_snapshot(harness, authoritative=True)

    assert harness.names() == ["pod-1-web"]
    assert harness.eviction().metadata.uid == eviction.metadata.uid
    assert harness.states() == {DRAIN: "Active", DEFAULT: "Inactive"}


async def test_eviction_past_its_point_of_no_return_does_not_wait_for_the_snapshot(harness):
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request()
    await harness.report(DRAIN, pointOfNoReturn=True)

    await restart_without_snapshot(harness)
    await harness.report(DRAIN, completionTime=harness.time())

    assert harness.states() == {DRAIN: "Completed", DEFAULT: "Active"}


async def test_report_is_rejected_only_after_the_first_snapshot(harness: ControllerHarness) -> None:
    """The report's Eviction may be missing from the journal but still be on the broker."""
    harness.router.attach_link(SilentBroker())
    await harness.begin()
    await harness.report(DEFAULT, heartbeatTime=harness.time())
    assert "MessageRejected" not in harness.reasons()
    harness.router.listing(RetainedSnapshot(authoritative=True))
    await harness.report(DEFAULT, heartbeatTime=harness.time(1))
    assert harness.event("MessageRejected")["data"]["field"] == "topic"


async def test_unresponsive_broker_delays_the_evictors_retained_request_by_two_seconds() -> None:
    harness = ControllerHarness()
    harness.router.attach_link(SilentBroker())
    await harness.observe(web())
    await harness.request(requester="evictd.io/node-pressure")
    await harness.start()
    await harness.observe(web())
    assert harness.names() == []
    await harness.advance(2.1)
    assert harness.states() == {DEFAULT: "Active"}
    await harness.kill()


async def test_only_the_evictors_live_request_does_not_wait_for_the_snapshot() -> None:
    harness = ControllerHarness()
    harness.router.attach_link(SilentBroker())
    await harness.begin()
    await harness.request()
    assert harness.names() == []
    await harness.request(requester="evictd.io/node-pressure")
    assert harness.states() == {DEFAULT: "Active"}
    await harness.kill()


async def test_unserved_node_is_ignored(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.request()
    topic = next(topic for topic in harness.router.retained if "/evictionrequests/" in topic)
    payload = harness.router.retained[topic]
    harness.router.publish(topic.replace("/edge/", "/unserved/"), payload, retain=True)
    await harness.settle()
    assert list(harness.worker.states) == ["edge/shop/web/0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"]


async def test_replayed_deletion_spares_newer_object_with_same_name(
    harness: ControllerHarness,
) -> None:
    """Each start replays a target's last effects, and Eviction names are reused."""
    await harness.begin()
    await harness.request()
    await harness.report(completionTime=harness.time(), targetGone=True)
    await harness.withdraw()
    await harness.advance(62)
    assert harness.names() == []
    await harness.observe(web(uid=OTHER))
    await harness.request(uid=OTHER)
    await harness.report(message="stopping")
    await harness.kill()
    await harness.start()
    assert harness.states() == {DEFAULT: "Active"}
    assert harness.request_result() == ("False", "AwaitingEviction")
    assert [name for name in harness.router.retained if "/responders/" in name]


async def test_journal_row_survives_round_trip(harness: ControllerHarness) -> None:
    await harness.begin()
    await harness.observe(web_with_drain())
    await harness.request(type="SoftWithDeadline", deadlineSeconds=90)
    await harness.report(DRAIN, message="copying")
    (row,) = harness.journal.kept.values()
    codec = Codec[TargetState, BusEffect](TargetState, BusEffect)
    state, effects = codec.read(*codec.write(row.state, row.effects))
    assert state == row.state
    assert effects == tuple(row.effects)
