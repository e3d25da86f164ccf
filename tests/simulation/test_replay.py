"""Replay reproduces the workers' recorded decisions and reports any differences."""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path

import anyio
import msgspec
import pytest

from evictd.bus import Delivery, Router
from evictd.config import load_text, rules_of
from evictd.core.errors import InputError
from evictd.interfaces.simulation.node import (
    BUILDERS,
    SimulatedCollector,
    SimulatedMachine,
    SimulatedNode,
    SimulatedWorkload,
    growing,
    steady,
)
from evictd.interfaces.simulation.recording import (
    RecordedMessage,
    Recorder,
    Recording,
    encode_header,
    parse_recording,
    to_recorded_message,
)
from evictd.interfaces.simulation.replay import replay
from evictd.system.clock import LoopClock
from evictd_schemas import Decision, DiskDecline, topics
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import Role
from evictd_schemas.values.decision import Mode

NODE = "edge-7"
CONFIG_TEMPLATE = """\
mode: act
profile: {profile}
candidates: all
evictionHard: {{memory.available: {hard}}}
evictionSoft: {{memory.available: 1Gi}}
evictionSoftGracePeriod: {{memory.available: 5s}}
evictionPressureTransitionPeriod: 20s
"""
WISH = topics.OPERATOR_COMMAND.at(NODE, domain="acme.io", key="ann", name="backup")
HOLD = b'{"verb": "Hold", "target": "shop/batch"}'
START = datetime(2026, 1, 1, tzinfo=UTC)


def configuration(profile: str = "kubelet", hard: str = "500Mi") -> Configuration:
    text = CONFIG_TEMPLATE.format(profile=profile, hard=hard)
    return load_text(text, "test.yaml").configuration


def shop() -> SimulatedMachine:
    """Build a 4 GiB host on which `batch` breaches the soft threshold and `cache` the hard one."""
    machine = SimulatedMachine(node=NODE, memory_mib=4096, interval_seconds=10)
    for name, curve, starts_at in (
        ("db", steady(1200), 0.0),
        ("web", steady(700), 0.0),
        ("batch", growing(600, 60, 1400), 0.0),
        ("cache", growing(200, 400, 1900), 60.0),
    ):
        machine.add(
            SimulatedWorkload(
                namespace="shop",
                name=name,
                memory=curve,
                request_mib=256,
                starts_at_seconds=starts_at,
                priority=1000 if name == "db" else 0,
            )
        )
    return machine


async def record_run(
    config: Configuration,
    *,
    seconds: float = 180,
    restarted: Role | None = None,
    burst: int = 0,
    wishes: Sequence[tuple[float, bytes]] = (),
) -> Recording:
    """Run the real workers on a simulated host and record their messages.

    Each of `wishes` is a delay and a payload to publish on the topic `WISH`.
    """
    router, clock = Router(), LoopClock()
    recorder = Recorder(clock)
    router.attach(recorder)
    machine = shop()
    rules = rules_of(config, NODE)
    node = SimulatedNode(
        machine=machine, rules=lambda name: rules if name == NODE else None, clock=clock, bus=router
    )
    async with anyio.create_task_group() as tasks:
        for role in BUILDERS:
            if role is not restarted:
                tasks.start_soon(node.worker(role).run)
        collector = SimulatedCollector(machine, router, clock)
        tasks.start_soon(collector.run)
        tasks.start_soon(_publish_wishes, router, wishes)
        if burst:
            tasks.start_soon(_publish_bursts, collector, burst)
        if restarted is not None:
            with anyio.move_on_after(seconds / 4):
                await node.worker(restarted).run()
            tasks.start_soon(node.worker(restarted).run)
        await anyio.sleep(seconds)
        tasks.cancel_scope.cancel()
    assert machine.killed
    text = encode_header(config, "test", START) + recorder.take()
    return parse_recording(text.splitlines(keepends=True), "test")


@pytest.mark.looptime
async def test_replay_says_when_the_configuration_differs() -> None:
    recording = await record_run(configuration(), seconds=60)
    assert replay(recording, configuration()).other_rules is None
    other = replay(recording, configuration(hard="900Mi"))
    assert other.other_rules == f"the configuration of {NODE} differs"


async def _publish_wishes(router: Router, wishes: Sequence[tuple[float, bytes]]) -> None:
    for delay, payload in wishes:
        await anyio.sleep(delay)
        router.publish(WISH, payload, retain=True)


async def _publish_bursts(collector: SimulatedCollector, count: int) -> None:
    """Periodically publish `count` observations at once."""
    while True:
        await anyio.sleep(3.3)
        for _ in range(count):
            collector.sample()


@pytest.mark.looptime
async def test_observations_skipped_in_a_burst_are_skipped_in_replay() -> None:
    """The evaluator processes only the newest of five simultaneous observations."""
    recording = await record_run(configuration(), burst=5)
    observations = sum(line.topic == topics.OBSERVATION.at(NODE) for line in recording.lines)
    report = replay(recording)
    assert report.differences == ()
    assert report.compared[topics.PRESSURE.at(NODE)] < observations


@pytest.mark.looptime
@pytest.mark.parametrize("profile", ["kubelet", "host"])
async def test_live_and_replay_decide_the_same(profile: str) -> None:
    report = replay(await record_run(configuration(profile)))
    assert report.differences == ()
    assert min(report.compared.values()) > 20
    assert set(report.compared) == {topics.PRESSURE.at(NODE), topics.DECISION.at(NODE)}


@pytest.mark.looptime
@pytest.mark.parametrize("role", [Role.EVALUATOR, Role.EVICTOR])
async def test_worker_restart_is_reproduced(role: Role) -> None:
    assert replay(await record_run(configuration(), restarted=role)).differences == ()


@pytest.mark.looptime
async def test_different_configuration_reports_differences() -> None:
    recording = await record_run(configuration())
    report = replay(recording, configuration(hard="10Mi"))
    texts = [text for item in report.differences for text in item.what]
    assert any(text.startswith("thresholds: live ") for text in texts)
    assert any(text.startswith('action: live "Evict", replayed ') for text in texts)


@pytest.mark.looptime
async def test_modified_decision_is_detected() -> None:
    recording = await record_run(configuration(), seconds=30)
    lines = list(recording.lines)
    index = next(
        index for index, line in enumerate(lines) if line.topic == topics.DECISION.at(NODE)
    )
    decision = msgspec.json.decode(lines[index].content, type=Decision)
    forged = msgspec.json.encode(msgspec.structs.replace(decision, mode=Mode.OBSERVE.value))
    lines[index] = msgspec.structs.replace(lines[index], payload=msgspec.Raw(forged))
    report = replay(msgspec.structs.replace(recording, lines=tuple(lines)))
    assert [(item.line, item.what) for item in report.differences] == [
        (index + 2, ('mode: live "observe", replayed "act"',))
    ]


def with_losses(line: RecordedMessage) -> RecordedMessage:
    """Add disk growth to a recorded Decision, as if measured before the recording began."""
    if line.topic != topics.DECISION.at(NODE) or not line.content:
        return line
    loss = DiskDecline(signal="nodefs.available", lost=7, seconds=60, unattributed=7)
    decision = msgspec.json.decode(line.content, type=Decision)
    payload = msgspec.json.encode(msgspec.structs.replace(decision, losses=(loss,)))
    return msgspec.structs.replace(line, payload=msgspec.Raw(payload))


@pytest.mark.looptime
async def test_disk_growth_from_before_the_recording_is_ignored() -> None:
    recording = await record_run(configuration(), seconds=30)
    lines = tuple(map(with_losses, recording.lines))
    assert lines != recording.lines
    assert replay(msgspec.structs.replace(recording, lines=lines)).differences == ()


def test_credentials_are_not_recorded() -> None:
    login = {"broker": "mqtt://a:b@c", "broker_user": "a", "broker_password": "battery staple"}
    config = msgspec.structs.replace(configuration(), **login)
    head = encode_header(config, "test", START)
    assert b"battery" not in head
    assert b"mqtt://" not in head
    assert parse_recording([head], "test").header.configuration == configuration()


def test_non_json_payloads_are_preserved() -> None:
    payloads = (b"\xff{", b'{"a":\n1}', b"", b"null")
    lines = [
        to_recorded_message(Delivery(topic="t", payload=payload), START, 1.0)
        for payload in payloads
    ]
    assert [line.content for line in lines] == [b"\xff{", b'{"a": 1}', b"", b"null"]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda head: head[:0] + b"[]\n", "test:1: invalid recording: "),
        (lambda head: head.replace(b":1,", b":7,", 1), "test:1: unsupported format 7; expected 1"),
        (lambda head: head + b'{"topic":1}\n', "test:2: invalid recorded message: "),
    ],
)
def test_invalid_recording_reports_line_number(
    change: Callable[[bytes], bytes], message: str
) -> None:
    text = change(encode_header(configuration(), "test", START))
    with pytest.raises(InputError) as caught:
        parse_recording(text.splitlines(keepends=True), "test")
    assert str(caught.value).startswith(message)


def test_truncated_last_line_is_ignored(tmp_path: Path) -> None:
    head = encode_header(configuration(), "test", START)
    assert parse_recording([head, b'{"topic":'], "test").lines == ()


@pytest.mark.looptime
async def test_status_that_the_send_queue_replaced_is_no_difference() -> None:
    recording = await record_run(configuration())
    statuses = topics.REQUEST_STATUS.everywhere()
    lines = tuple(
        line
        for line in recording.lines
        if not (line.content and topics.matches(statuses, line.topic))
    )
    assert len(lines) < len(recording.lines)
    assert replay(msgspec.structs.replace(recording, lines=lines)).differences == ()


@pytest.mark.looptime
@pytest.mark.parametrize("late", [("observation",), ("pressure",), ("observation", "pressure")])
async def test_causes_that_arrive_after_their_decision_are_no_difference(
    late: tuple[str, ...],
) -> None:
    recording = await record_run(configuration())
    lines = sorted(recording.lines, key=lambda line: (line.boot_seconds, line.topic.endswith(late)))
    assert tuple(lines) != recording.lines
    report = replay(msgspec.structs.replace(recording, lines=tuple(lines)))
    assert report.differences == ()
    assert report.compared == replay(recording).compared


def move_wish(recording: Recording, number: int, passes: int) -> Recording:
    """Move a wish across `passes` new Decisions, forward or backward, as a race would."""
    lines = list(recording.lines)
    index = [at for at, line in enumerate(lines) if line.topic == WISH][number]
    wish = lines.pop(index)
    decisions = [
        at
        for at, line in enumerate(lines)
        if line.topic == topics.DECISION.at(NODE) and line.boot_seconds != wish.boot_seconds
    ]
    if passes > 0:
        at = [at for at in decisions if at >= index][passes - 1] + 1
    else:
        at = [at for at in decisions if at < index][passes]
    neighbor = lines[at - 1 if passes > 0 else at]
    moved = msgspec.structs.replace(wish, time=neighbor.time, boot_seconds=neighbor.boot_seconds)
    lines.insert(at, moved)
    return msgspec.structs.replace(recording, lines=tuple(lines))


@pytest.mark.looptime
@pytest.mark.parametrize("passes", [-1, 1])
@pytest.mark.parametrize("number", [0, 1, 2], ids=["new", "changed", "deleted"])
async def test_command_applies_from_when_the_evictor_accepted_it(number: int, passes: int) -> None:
    other = HOLD.replace(b"batch", b"web")
    recording = await record_run(configuration(), wishes=[(3.3, HOLD), (30, other), (30, b"")])
    assert replay(recording).differences == ()
    assert replay(move_wish(recording, number, passes)).differences == ()


@pytest.mark.looptime
async def test_command_that_the_evictor_never_received_is_a_difference() -> None:
    recording = await record_run(configuration())
    first, *rest = recording.lines
    hold = to_recorded_message(Delivery(topic=WISH, payload=HOLD), first.time, first.boot_seconds)
    report = replay(msgspec.structs.replace(recording, lines=(first, hold, *rest)))
    assert any("wishes: live []" in text for item in report.differences for text in item.what)


@pytest.mark.looptime
@pytest.mark.parametrize(
    "payload",
    [b'{"verb": "Hold", "workload": "shop/x"}', b'{"verb": "hold"}', b'{"verb": "Forget"}', b"{"],
)
async def test_rejected_command_is_not_replayed(payload: bytes) -> None:
    recording = await record_run(configuration(), wishes=[(3.3, payload)])
    assert any(line.topic.endswith("/MessageRejected") for line in recording.lines)
    assert replay(recording).differences == ()


@pytest.mark.looptime
async def test_decision_may_arrive_before_its_stopped_record() -> None:
    recording = await record_run(configuration("host"), seconds=60)
    lines = recording.lines
    end = 1 + next(index for index, line in enumerate(lines) if b'"absent":[{' in line.content)
    early = sorted(lines[:end], key=lambda line: "/stopped/" in line.topic)
    assert tuple(early) != lines[:end]
    assert (
        replay(msgspec.structs.replace(recording, lines=(*early, *lines[end:]))).differences == ()
    )
