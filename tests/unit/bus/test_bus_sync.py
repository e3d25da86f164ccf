"""The parts of the MQTT link that need no broker: queues, revisions, presence and URL parsing."""

import asyncio
from datetime import UTC, datetime

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from tests.bus_recorder import BusRecorder

from evictd.bus import Delivery, Router, retained_message_sync
from evictd.bus.address import Address, parse_address
from evictd.bus.presence import NodeTaken, Presence, ProcessIdentity, StatusVerdict, output_filters
from evictd.bus.retained_loss_detection import Revision, RevisionLedger, read_revision
from evictd.bus.retained_message_sync import OVERWRITTEN_MAX, Intake, Outbox
from evictd.bus.revision_counter import Epoch
from evictd.bus.tombstones import TOMBSTONES_MAX
from evictd.core.errors import InputError
from evictd_schemas import WorkerStatus, topics
from evictd_schemas.topics import ALL, Role

NODE = "edge-7"
DECISION = topics.DECISION.at(NODE)
OBSERVATION = topics.OBSERVATION.at(NODE)
REPORT = topics.REPORT.at(
    NODE, namespace="shop", name="web", domain="imperative-eviction.k8s.io", key="evictor"
)
WISH = topics.OPERATOR_COMMAND.at(NODE, domain="acme.io", key="person", name="hold")
ALL_FILTERS = (f"{topics.ROOT}/#",)


async def drain(outbox: Outbox) -> list[tuple[str, bytes]]:
    sent = []
    while len(outbox):
        outgoing = await outbox.take()
        sent.append((outgoing.topic, outgoing.payload))
        outbox.confirm()
    return sent


async def test_outbox_coalesces_retained_messages_but_not_events() -> None:
    outbox = Outbox()
    for number in (b"1", b"2"):
        outbox.put("state", number, retain=True)
        outbox.put("event", number, retain=False)
    assert await drain(outbox) == [("state", b"2"), ("event", b"1"), ("event", b"2")]


async def test_full_outbox_drops_and_counts_the_oldest_event(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(retained_message_sync, "EVENTS_MAX", 2)
    outbox = Outbox()
    for number in (b"1", b"2", b"3"):
        outbox.put("event", number, retain=False)
    outbox.put("state", b"s", retain=True)
    assert await drain(outbox) == [("event", b"2"), ("event", b"3"), ("state", b"s")]
    assert outbox.dropped == 1


async def test_requeued_message_is_sent_first_unless_superseded() -> None:
    outbox = Outbox()
    outbox.put("event", b"1", retain=False)
    outbox.put("state", b"old", retain=True)
    first, second = await outbox.take(), await outbox.take()
    outbox.put("event", b"2", retain=False)
    outbox.put("state", b"new", retain=True)
    outbox.requeue(second)
    outbox.requeue(first)
    assert await drain(outbox) == [("event", b"1"), ("event", b"2"), ("state", b"new")]


@pytest.mark.looptime
async def test_drained_waits_for_in_flight_messages() -> None:
    outbox = Outbox()
    await outbox.drained()
    outbox.put("state", b"1", retain=True)
    await outbox.take()
    waiting = asyncio.ensure_future(outbox.drained())
    await asyncio.sleep(1)
    assert not waiting.done()
    outbox.confirm()
    await waiting


@pytest.mark.parametrize(
    ("topic", "payload", "revision"),
    [
        (DECISION, b'{"epoch":3,"rev":4,"sequence":9}', Revision(epoch=3, rev=4)),
        (OBSERVATION, b'{"epoch":3,"sequence":9}', Revision(rev=9)),
        (OBSERVATION, b'{"sequence":null}', Revision()),
        (
            topics.WORKER.at(NODE, worker="all"),
            b'{"epoch":3,"connection":2}',
            Revision(epoch=3, rev=2),
        ),
        (WISH, b'{"verb":"Hold"}', Revision()),
        (DECISION, b'{"epoch":"3"}', None),
        (DECISION, b'{"epoch":-1}', None),
        (DECISION, b'{"epoch":9223372036854775807}', None),
        (DECISION, b'{"epoch":99999999999999999999999}', None),
        (DECISION, b"[" * 200_000, None),
        (DECISION, b"\xff", None),
    ],
)
def test_revision_fields_depend_on_the_topic(
    topic: str, payload: bytes, revision: Revision | None
) -> None:
    place = topics.parse(topic)
    assert place is not None
    assert read_revision(place, payload) == revision


@given(st.binary(max_size=200))
def test_read_revision_never_raises(payload: bytes) -> None:
    place = topics.parse(DECISION)
    assert place is not None
    assert isinstance(read_revision(place, payload), Revision | None)


def test_snapshot_is_authoritative_only_if_it_reflects_acknowledged_writes() -> None:
    ledger = RevisionLedger({DECISION: Revision(epoch=2, rev=5)})
    for payload, expected in (
        (b"", False),
        (b'{"epoch":2,"rev":4}', False),
        (b'{"epoch":2,"rev":5}', True),
        (b'{"epoch":3,"rev":1}', True),
        (b"{", False),
    ):
        ledger.connect()
        if payload:
            ledger.record_received(DECISION, payload)
        assert ledger.is_authoritative(ALL_FILTERS) is expected
    ledger.confirm(DECISION, b"")
    assert not ledger.is_authoritative(ALL_FILTERS)
    ledger.connect()
    assert ledger.is_authoritative(ALL_FILTERS)


def test_unsubscribed_topics_do_not_indicate_data_loss() -> None:
    ledger = RevisionLedger({DECISION: Revision(epoch=2, rev=5)})
    assert ledger.is_authoritative((topics.OBSERVATION.everywhere(),))


def test_number_of_remembered_cleared_topics_is_bounded() -> None:
    ledger, router = RevisionLedger(), Router()
    for number in range(TOMBSTONES_MAX + 10):
        topic = topics.EVICTION.at(NODE, namespace="shop", name=f"n{number}")
        ledger.confirm(topic, b"")
        router.publish(topic, b"", retain=True)
    assert len(ledger._cleared) == TOMBSTONES_MAX
    assert len(router.own) == TOMBSTONES_MAX


def make_identity(worker: str = "evictor", machine: str = "aaaa") -> ProcessIdentity:
    roles = tuple(topics.WORKERS) if worker == ALL else (Role(worker),)
    return ProcessIdentity(
        node=NODE,
        worker=worker,
        roles=roles,
        start_time=datetime(2026, 1, 1, tzinfo=UTC),
        machine=machine,
    )


def status(**fields: str | int) -> bytes:
    return msgspec.json.encode({"worker": "evictor", **fields})


def test_peer_with_a_higher_epoch_replaces_the_process() -> None:
    presence = Presence(make_identity(), Epoch(5))
    own, combined = make_identity().peer_topics
    assert presence.classify(combined, status(status="init", epoch=6)) is StatusVerdict.REPLACED
    assert presence.classify(own, status(status="init", epoch=6)) is StatusVerdict.REPLACED
    assert presence.classify(own, status(status="lost", epoch=5)) is StatusVerdict.OVERWRITE
    assert presence.classify(own, status(status="ready", epoch=4)) is StatusVerdict.OVERWRITE
    assert presence.classify(own, b"") is StatusVerdict.OVERWRITE
    assert presence.classify(combined, status(status="ready", epoch=4)) is StatusVerdict.OTHER
    assert presence.classify(own, presence.encode_status("ready")) is StatusVerdict.ECHO


def test_combined_process_can_be_replaced_by_any_role_but_the_gateway() -> None:
    rivals = make_identity(ALL).peer_topics
    assert rivals[0] == topics.WORKER.at(NODE, worker=ALL)
    roles = set(topics.WORKERS) - {topics.Role.GATEWAY}
    assert set(rivals[1:]) == {topics.WORKER.at(NODE, worker=role) for role in roles}


def test_takeover_fails_only_if_the_node_is_online_on_another_host() -> None:
    presence = Presence(make_identity(), Epoch(5))
    for state, machine in (("lost", "bbbb"), ("disconnected", "bbbb"), ("ready", "aaaa")):
        presence.take_over([WorkerStatus(worker="all", status=state, epoch=7, machine=machine)])
    assert presence.epoch.epoch == 8
    with pytest.raises(NodeTaken, match=r"bbbb.*aaaa"):
        presence.take_over([WorkerStatus(worker="all", status="init", epoch=1, machine="bbbb")])


def test_each_role_subscribes_to_its_own_output() -> None:
    assert output_filters(Role.EVALUATOR, "+") == (topics.PRESSURE.everywhere(),)
    assert topics.REPORT.everywhere(NODE) in output_filters(Role.RESPONDER, NODE)
    assert topics.REQUEST_STATUS.everywhere() in output_filters(Role.CONTROLLER, "+")


class IntakeHarness:
    """An `Intake` connected to a router, an outbox and a recording listener."""

    def __init__(self, *, stays: bool = True) -> None:
        self.router, self.outbox, self.listener = Router(), Outbox(), BusRecorder(ALL_FILTERS)
        self.router.attach(self.listener)
        self.on_conflict: list[Revision] = []
        self.validated: list[Delivery] = []
        self.intake = Intake(
            self.router,
            RevisionLedger(),
            self.outbox,
            None,
            self._on_conflict,
            validate=self.validated.append,
        )
        self._stays = stays

    def _on_conflict(self, _place: topics.ParsedTopic[object], revision: Revision) -> bool:
        self.on_conflict.append(revision)
        return self._stays

    def own(self, topic: str, payload: bytes) -> None:
        self.router.publish(topic, payload, retain=True, publisher=self.listener)

    def take(self, topic: str, payload: bytes, *, is_retained: bool = False) -> None:
        self.intake.take(topic, payload, is_retained=is_retained)


@pytest.mark.looptime
async def test_competing_writers_do_not_flood_the_broker() -> None:
    harness = IntakeHarness()
    harness.own(DECISION, b'{"epoch":1,"rev":1}')
    written = 0
    for _ in range(100):
        harness.take(DECISION, b"invalid")
        await asyncio.sleep(0.1)
        written += len(await drain(harness.outbox))
    assert 9 <= written <= 11


async def test_number_of_remembered_repairs_is_bounded() -> None:
    harness = IntakeHarness()
    for number in range(OVERWRITTEN_MAX + 10):
        topic = topics.EVICTION.at(NODE, namespace="shop", name=f"n{number}")
        harness.router.publish(topic, b"{}", retain=True)
        harness.take(topic, b"invalid")
    assert len(harness.intake._republish_at) == OVERWRITTEN_MAX


@pytest.mark.looptime
async def test_other_writer_on_an_owned_topic_is_validated_but_not_delivered() -> None:
    """Snapshot messages are not validated, since this process may have published them earlier."""
    harness = IntakeHarness()
    harness.own(DECISION, b'{"epoch":1,"rev":1}')
    harness.take(DECISION, b'{"epoch":1,"rev":0}', is_retained=True)
    harness.take(DECISION, b"invalid")
    assert harness.validated == [Delivery(topic=DECISION, payload=b"invalid")]
    assert harness.listener.received == []


@pytest.mark.looptime
async def test_topic_ceded_to_a_newer_writer_is_not_republished() -> None:
    harness = IntakeHarness(stays=False)
    harness.own(DECISION, b'{"epoch":1,"rev":1}')
    harness.take(DECISION, b'{"epoch":2,"rev":1}')
    await asyncio.sleep(5)
    assert harness.on_conflict == [Revision(epoch=2, rev=1)]
    assert len(harness.outbox) == 0


@pytest.mark.looptime
async def test_report_cleared_by_the_controller_is_not_republished() -> None:
    harness = IntakeHarness()
    harness.own(REPORT, b'{"evictionUid":"u"}')
    harness.take(REPORT, b"")
    await asyncio.sleep(5)
    assert len(harness.outbox) == 0
    assert REPORT not in harness.router.retained
    assert harness.listener.received == [Delivery(topic=REPORT, payload=b"")]


@pytest.mark.looptime
async def test_manual_observation_is_delivered_only_with_a_higher_sequence() -> None:
    harness = IntakeHarness()
    harness.own(OBSERVATION, b'{"sequence":5,"pods":[]}')
    harness.take(OBSERVATION, b'{"sequence":4,"pods":[]}')
    harness.take(OBSERVATION, b'{"sequence":9,"pods":[]}')
    assert [delivery.payload for delivery in harness.listener.received] == [
        b'{"sequence":9,"pods":[]}'
    ]


@pytest.mark.looptime
async def test_observation_without_pods_does_not_replace_the_retained_one() -> None:
    harness = IntakeHarness()
    harness.take(OBSERVATION, b'{"sequence":4,"pods":[]}', is_retained=True)
    harness.take(OBSERVATION, b'{"sequence":5}')
    assert harness.router.retained[OBSERVATION] == b'{"sequence":4,"pods":[]}'
    assert len(harness.listener.received) == 2


@pytest.mark.looptime
async def test_snapshot_never_overrides_owned_topics() -> None:
    harness = IntakeHarness()
    harness.own(DECISION, b'{"epoch":2,"rev":1}')
    harness.own(WISH, b"")
    harness.take(DECISION, b'{"epoch":1,"rev":1}', is_retained=True)
    harness.take(WISH, b'{"verb":"Hold"}', is_retained=True)
    harness.intake.finish_snapshot(ALL_FILTERS)
    assert harness.listener.received == []
    assert sorted(await drain(harness.outbox)) == [(DECISION, b'{"epoch":2,"rev":1}'), (WISH, b"")]


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("mqtt://broker", Address(host="broker", port=1883)),
        ("mqtts://broker", Address(host="broker", port=8883, tls=True)),
        (
            "mqtt://ada:se%2Fcret@10.0.0.5:18830",
            Address(host="10.0.0.5", port=18830, username="ada", password="se/cret"),  # noqa: S106 - an example
        ),
        ("mqtt://[::1]:1", Address(host="::1", port=1)),
    ],
)
def test_broker_url_is_parsed(url: str, expected: Address) -> None:
    assert parse_address(url) == expected
    assert "cret" not in expected.url


@pytest.mark.parametrize(
    "url",
    [
        *("broker", "http://broker", "mqtt://", "mqtt://broker:port", ""),
        *("mqtt://me:secret@[bus", "mqtt://me:secret@bus:port", "http://me:secret@bus"),
    ],
)
def test_invalid_url_is_rejected_without_revealing_the_password(url: str) -> None:
    with pytest.raises(InputError) as refused:
        parse_address(url)
    assert "secret" not in str(refused.value)


def test_only_local_addresses_are_loopback() -> None:
    hosts = ("localhost", "127.0.0.1", "127.9.9.9", "::1", "10.0.0.1", "broker")
    assert [Address(host=host).loopback for host in hosts] == [True] * 4 + [False] * 2


def test_disk_inventory_that_an_older_access_list_refuses_is_no_data_loss() -> None:
    ledger = RevisionLedger()
    ledger.confirm(topics.DISK.at("edge"), b"{}")
    assert ledger.is_authoritative(["evictd/v1/edge/#"])
    ledger.confirm(topics.OBSERVATION.at("edge"), b"{}")
    assert not ledger.is_authoritative(["evictd/v1/edge/#"])
