"""A worker process without a broker: startup, liveness, logging, crashes and shutdown."""

import asyncio
import json
import logging
import shutil
import socket
import threading
import traceback
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from io import StringIO
from pathlib import Path
from typing import Any

import msgspec
import pytest
import structlog
from msgspec import Struct
from tests.sockets import short_path
from tests.waiting import until

from evictd.bus import Delivery, RetainedSnapshot
from evictd.bus.presence import read_status
from evictd.bus.revision_counter import Epoch, first_epoch
from evictd.core.compiled_config import Rules
from evictd.core.effects import Publish, Tick, WakeAt
from evictd.core.errors import Bug, HostError
from evictd.core.time import Now
from evictd.framework import health
from evictd.framework.context import WorkerContext
from evictd.framework.health import Liveness, SystemdNotifier
from evictd.framework.inbox import Inbox
from evictd.framework.loop import run_steps
from evictd.framework.node_ownership import NodeOwnership
from evictd.framework.publisher import Publisher
from evictd.framework.supervisor import Process, WorkerSpec, run_workers
from evictd.system import concurrency, logs
from evictd.system.clock import SystemClock
from evictd_schemas import Decision, WorkerStatus, topics
from evictd_schemas.topics import Role

NODE = "edge-7"
Effects = Publish | WakeAt


class Count(Struct, frozen=True, kw_only=True):
    """A minimal worker state."""

    number: int = 0


class Counter:
    """A worker that counts observations and publishes the count in a Decision."""

    def __init__(self, context: WorkerContext[Count, bytes, Effects]) -> None:
        self.context = context
        self.publisher = Publisher(context.bus, context.epoch, self, context.inbox.wake_at)
        self.states: dict[str, Count] = {}
        self.fails = ""

    @property
    def filters(self) -> Sequence[str]:
        return (topics.OBSERVATION.everywhere(self.context.scope),)

    def deliver(self, delivery: Delivery) -> None:
        self.context.inbox.feed(NODE, delivery.payload)

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Ignore the retained message snapshot."""

    async def run(self) -> None:
        if self.fails:
            raise RuntimeError(self.fails)
        self.context.bus.attach(self)
        await run_steps(self._step, Count(), self.context, self.publisher.perform, self.states)

    def _step(
        self, _key: str, state: Count, update: bytes | Tick, now: Now
    ) -> tuple[Count, list[Effects]]:
        if isinstance(update, Tick):
            return state, []
        number = state.number + 1
        decision = Decision(
            node=NODE, time=now.utc, sequence=number, mode="act", action="None", reason=""
        )
        return Count(number=number), [Publish(topic=topics.DECISION.at(NODE), message=decision)]


def process(directory: Path) -> Process:
    return Process(
        node=NODE,
        address=None,
        rules=lambda _node: None,
        state_directory=directory,
        runtime_directory=directory,
    )


def make_spec(built: list[Counter], *, fails: str = "") -> WorkerSpec:
    def build(context: WorkerContext[Any, Any, Any]) -> Counter:
        counter = Counter(context)
        counter.fails = fails
        built.append(counter)
        return counter

    return WorkerSpec(role=Role.EVICTOR, build=build, state=Count, effects=Effects)


@asynccontextmanager
async def running(directory: Path) -> AsyncIterator[Counter]:
    built: list[Counter] = []
    stopping = asyncio.Event()
    task = asyncio.create_task(
        run_workers(process(directory), [make_spec(built)], stopping=stopping)
    )
    await until(lambda: built)
    yield built[0]
    stopping.set()
    await task


def observe(counter: Counter) -> None:
    counter.context.bus.publish(topics.OBSERVATION.at(NODE), b"{}", retain=True)


async def wait_for_count(counter: Counter, number: int) -> None:
    await until(lambda: counter.states.get(NODE) == Count(number=number))


async def test_restarted_worker_resumes_its_state_with_a_higher_epoch(tmp_path: Path) -> None:
    async with running(tmp_path) as first:
        observe(first)
        await wait_for_count(first, 1)
    async with running(tmp_path) as second:
        observe(second)
        await wait_for_count(second, 2)
        await until(lambda: [one.sequence for one in second.publisher.published.values()] == [2])
        assert second.context.epoch.epoch > first.context.epoch.epoch
        (decision,) = second.publisher.published.values()
        assert isinstance(decision, Decision)
        assert (decision.epoch, decision.sequence) == (second.context.epoch.epoch, 2)


async def test_worker_crash_stops_the_process_with_its_traceback(tmp_path: Path) -> None:
    with pytest.raises(Bug, match=r"RuntimeError\('boom'\); please report this bug") as caught:
        await run_workers(
            process(tmp_path), [make_spec([], fails="boom")], stopping=asyncio.Event()
        )
    cause = caught.value.__cause__
    assert cause is not None
    assert "raise RuntimeError(self.fails)" in "".join(traceback.format_exception(cause))


async def test_unusable_journal_raises_host_error(tmp_path: Path) -> None:
    await asyncio.to_thread((tmp_path / "evictor.journal").mkdir)
    with pytest.raises(HostError, match=r"evictor.journal cannot be used"):
        await run_workers(process(tmp_path), [make_spec([])], stopping=asyncio.Event())


async def test_liveness_file_holds_boot_time_and_is_deleted_at_shutdown(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(health, "HEARTBEAT_SECONDS", 0.01)
    file = tmp_path / "evictor.alive"
    began_seconds = SystemClock().now().boot_seconds
    async with running(tmp_path):
        await until(lambda: asyncio.to_thread(file.exists))
        seconds = float(await asyncio.to_thread(file.read_text))
        assert began_seconds - 1 <= seconds <= SystemClock().now().boot_seconds
    assert not await asyncio.to_thread(file.exists)


def test_liveness_file_is_replaced_atomically(tmp_path: Path) -> None:
    liveness = Liveness(tmp_path, {"evictor": Inbox[Any](SystemClock())}, SystemClock())
    liveness._write(tmp_path, ["evictor"])
    with (tmp_path / "evictor.alive").open() as reading:
        liveness._write(tmp_path, ["evictor"])
        first = reading.read()
    assert 0 < float(first) <= float((tmp_path / "evictor.alive").read_text())
    liveness.close()
    assert [*tmp_path.iterdir()] == []


async def test_liveness_write_failure_is_reported_and_not_fatal(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A file in place of the runtime directory simulates a full disk."""
    monkeypatch.setattr(health, "HEARTBEAT_SECONDS", 0.01)
    path = tmp_path / "run"
    liveness = Liveness(path, {"evictor": Inbox[Any](SystemClock())}, SystemClock())
    await asyncio.to_thread(path.touch)
    assert await liveness.beat() == ["evictor"]
    assert liveness.problem == "cannot write liveness files: File exists"
    await asyncio.to_thread(path.unlink)
    assert await liveness.beat() == ["evictor"]
    assert liveness.problem == ""
    assert await asyncio.to_thread((path / "evictor.alive").exists)
    await asyncio.to_thread(shutil.rmtree, path)
    await asyncio.to_thread(path.touch)
    await asyncio.to_thread(liveness.close)


async def test_process_runs_and_shuts_down_when_no_thread_can_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    start_thread, is_running = threading.Thread.start, False

    def start(thread: threading.Thread) -> None:
        # The first heartbeat can precede the end of the start-up, and its thread would stay.
        if is_running or thread.name.startswith("alive"):
            raise RuntimeError("can't start new thread")
        start_thread(thread)

    monkeypatch.setattr(threading.Thread, "start", start)
    monkeypatch.setattr(health, "HEARTBEAT_SECONDS", 0.1)
    monkeypatch.setattr(concurrency, "THREAD_START_TIMEOUT_SECONDS", 0.05)
    notifications: list[str] = []
    monkeypatch.setattr(
        SystemdNotifier, "notify", lambda _notifier, **state: notifications.extend(state.values())
    )
    async with running(tmp_path) as counter:
        is_running = True
        await until(lambda: "cannot write liveness files: can't start new thread" in notifications)
        observe(counter)
        await wait_for_count(counter, 1)
    assert "1" in notifications, "systemd received READY=1 or WATCHDOG=1"


async def test_worker_stuck_on_a_batch_is_not_alive(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    inbox: Inbox[bytes] = Inbox(SystemClock())
    liveness = Liveness(None, {"evictor": inbox}, SystemClock())
    inbox.feed(NODE, b"")
    batches = aiter(inbox)
    await anext(batches)
    assert liveness.alive() == ["evictor"]
    monkeypatch.setattr(health, "STUCK_SECONDS", 0)
    assert liveness.alive() == []
    liveness.close()


def test_first_epoch_is_the_clock_or_above_all_previous_epochs() -> None:
    assert [first_epoch(100), first_epoch(100, 50, 300), first_epoch(0, 0)] == [100, 301, 1]


def test_raising_the_epoch_calls_the_republish_callbacks() -> None:
    epoch = Epoch(10)
    raised: list[int] = []
    epoch.on_raise(lambda: raised.append(epoch.epoch))
    epoch.raise_above(9)
    epoch.raise_above(10)
    assert (epoch.epoch, raised) == (11, [11])


def rules(node: str) -> Rules | None:
    return Rules(node=node) if node == NODE or node.startswith("demo-") else None


def make_status(node: str, worker: str, status: str) -> Delivery:
    message = WorkerStatus(worker=worker, status=status)
    return Delivery(
        topic=topics.WORKER.at(node, worker=worker), payload=msgspec.json.encode(message)
    )


def test_remote_node_with_its_own_online_worker_is_not_served() -> None:
    ownership = NodeOwnership(NODE, rules)
    evictor = ownership.rules_of(Role.EVICTOR)
    assert evictor("demo-1") is not None
    ownership.deliver(make_status("demo-1", "collector", "ready"))
    assert evictor("demo-1") is not None
    ownership.deliver(make_status("demo-1", "all", "init"))
    assert evictor("demo-1") is None
    ownership.deliver(make_status("demo-1", "all", "lost"))
    assert evictor("demo-1") is not None


def test_local_node_is_always_served() -> None:
    ownership = NodeOwnership(NODE, rules)
    ownership.deliver(make_status(NODE, "all", "ready"))
    ownership.hand_over(NODE)
    assert ownership.rules_of(Role.EVICTOR)(NODE) is not None


def test_released_and_unconfigured_nodes_have_no_rules() -> None:
    ownership = NodeOwnership(NODE, rules)
    ownership.hand_over("demo-1")
    evictor = ownership.rules_of(Role.EVICTOR)
    assert [evictor("demo-1"), evictor("other")] == [None, None]


def test_systemd_is_notified_and_a_missing_socket_is_ignored(tmp_path: Path) -> None:
    with short_path(tmp_path) as directory:
        path = str(directory / "notify")
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind(path)
            SystemdNotifier({"NOTIFY_SOCKET": path}).notify(READY="1", STATUS="well")
            assert systemd.recv(100) == b"READY=1\nSTATUS=well"
        SystemdNotifier({"NOTIFY_SOCKET": path}).notify(READY="1")
    SystemdNotifier({}).notify(READY="1")


def test_logs_outside_a_terminal_are_json_lines_that_name_worker_and_node() -> None:
    before = list(logging.getLogger().handlers)
    stream = StringIO()
    try:
        logs.configure(worker="evictor", node=NODE, stream=stream)
        structlog.get_logger().info("hello", number=1)
        logging.getLogger("other").warning("from a library")
    finally:
        logging.getLogger().handlers[:] = before
        structlog.contextvars.clear_contextvars()
        structlog.reset_defaults()
    structured, library = (json.loads(line) for line in stream.getvalue().splitlines())
    assert {
        "event": "hello",
        "number": 1,
        "worker": "evictor",
        "node": NODE,
    }.items() <= structured.items()
    assert {"event": "from a library", "worker": "evictor"}.items() <= library.items()


def test_invalid_status_decodes_to_none() -> None:
    for payload in (b"", b"[", b"\xff", b"[" * 200_000, b"{}"):
        assert read_status(payload) is None
