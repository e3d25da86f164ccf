"""Run the controller on an in-memory bus and virtual time, with crash injection.

Tests act as the collector, requesters and responders.
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from typing import Any

import msgspec

from evictd.bus import Delivery, Listener, RetainedSnapshot, Router
from evictd.bus.revision_counter import Epoch
from evictd.core.compiled_config import Rules
from evictd.core.effects import OwnedMessage
from evictd.framework.context import WorkerContext
from evictd.framework.inbox import Inbox
from evictd.framework.journal.interface import MemoryJournal, Row
from evictd.rules.eviction_requests.state import TargetState
from evictd.system.clock import LoopClock
from evictd.system.concurrency import inline
from evictd.workers.controller.service import Controller
from evictd_schemas import Eviction, RequestStatus, topics
from evictd_schemas.values.decision import Mode

START = datetime(2026, 1, 1, tzinfo=UTC)
WEB = "0d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
OTHER = "1d9f6a52-3a52-4f0e-9a43-1c8f6f2f2a11"
DEFAULT = "imperative-eviction.k8s.io/evictor"
DRAIN = "acme.io/drain"


class Crash(Exception):
    """Simulates `kill -9` of the controller."""


class CrashInjector:
    """Raises `Crash` once, after the given number of checkpoints. None disables it."""

    def __init__(self, checkpoints: int | None) -> None:
        self.remaining = checkpoints

    def checkpoint(self) -> None:
        if self.remaining is None:
            return
        self.remaining -= 1
        if self.remaining < 0:
            self.remaining = None
            raise Crash


class CrashingJournal:
    """A journal that can crash the controller just before or after a commit."""

    def __init__(self, inner: MemoryJournal[TargetState, Any], injector: CrashInjector) -> None:
        self._inner = inner
        self._injector = injector
        self.was_complete = inner.was_complete
        self.synced_connection = inner.synced_connection
        self.mark_recovered = inner.mark_recovered

    async def rows(self) -> Sequence[Row[TargetState, Any]]:
        return await self._inner.rows()

    async def records(self) -> Mapping[str, OwnedMessage]:
        return await self._inner.records()

    def hold(self, topic: str, message: OwnedMessage | None) -> None:
        self._inner.hold(topic, message)

    async def commit(self, rows: Sequence[Row[TargetState, Any]]) -> None:
        self._injector.checkpoint()
        await self._inner.commit(rows)
        self._injector.checkpoint()


class CrashingBus:
    """A bus that can crash the controller just after a publish."""

    def __init__(self, inner: Router, injector: CrashInjector) -> None:
        self._inner = inner
        self._injector = injector

    def publish(
        self, topic: str, payload: bytes, *, retain: bool, publisher: Listener | None = None
    ) -> None:
        self._inner.publish(topic, payload, retain=retain, publisher=publisher)
        self._injector.checkpoint()

    def relay(self, topic: str, payload: bytes, *, retain: bool) -> None:
        self._inner.relay(topic, payload, retain=retain)

    def expect(self, topic: str) -> None:
        self._inner.expect(topic)

    def attach(self, listener: Listener) -> None:
        self._inner.attach(listener)

    def detach(self, listener: Listener) -> None:
        self._inner.detach(listener)


class EventRecorder:
    filters = ("evictd/v1/+/events/#",)

    def __init__(self) -> None:
        self.events: list[dict[str, Any]] = []

    def deliver(self, delivery: Delivery) -> None:
        self.events.append(msgspec.json.decode(delivery.payload))

    def on_snapshot(self, listing: RetainedSnapshot) -> None:
        """Ignore the snapshot; events are not retained."""


class ControllerHarness:
    """A controller for one node, with methods to publish its inputs and read its outputs."""

    def __init__(self) -> None:
        self.router = Router()
        self.journal: MemoryJournal[TargetState, Any] = MemoryJournal()
        self.recorder = EventRecorder()
        self.router.attach(self.recorder)
        self.crash_injector = CrashInjector(None)
        self.rules = Rules(node="edge", mode=Mode.ACT)
        self.pods: list[dict[str, Any]] = []
        self.boot_id: str | None = None
        self.start_count = 0
        self.sequence = 0
        self._settles = True
        self._task: asyncio.Task[None] | None = None

    async def begin(self) -> None:
        """Start the controller and publish an observation with one workload."""
        await self.start()
        await self.observe(web())

    async def start(self) -> Controller:
        """Start a new controller on the same journal and bus."""
        clock = LoopClock(START)
        self.start_count += 1
        self.inbox: Inbox[Any] = Inbox(clock)
        context: WorkerContext[Any, Any, Any] = WorkerContext(
            node="edge",
            scope="+",
            bus=CrashingBus(self.router, self.crash_injector),
            epoch=Epoch(self.start_count),
            inbox=self.inbox,
            clock=clock,
            journal=CrashingJournal(self.journal, self.crash_injector),
            run_blocking=inline,
            rules=lambda node: replace_node(self.rules, node) if node != "unserved" else None,
        )
        self.worker = Controller(context, boot_id=self.boot_id)
        self._task = asyncio.create_task(self.worker.run())
        await self.settle()
        return self.worker

    async def kill(self) -> None:
        """Stop the controller without a graceful shutdown."""
        if self._task is None:
            return
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)
        self._task = None

    async def advance(self, seconds: float) -> None:
        """Let virtual time pass."""
        await asyncio.sleep(seconds)
        await self.settle()

    async def settle(self) -> None:
        """Let the controller process its inbox, and restart it after an injected crash."""
        for _ in range(20):
            await asyncio.sleep(0)
            if self._task is not None and self._task.done():
                error = self._task.exception()
                self._task = None
                if error is None or not is_injected_crash(error):
                    raise error or AssertionError("the controller exited unexpectedly")
                await self.start()

    async def observe(self, *pods: dict[str, Any], **fields: Any) -> None:
        """Publish an observation of these pods, or of the previous ones if none are given."""
        if fields.pop("empty", False) or pods:
            self.pods = list(pods)
        self.sequence += 1
        observation = {
            "node": "edge",
            "time": self.time(),
            "sequence": self.sequence,
            "signals": {},
            "pods": self.pods,
            **fields,
        }
        await self.publish(topics.OBSERVATION.at("edge"), observation)

    async def request(
        self, name: str = "move", requester: str = "acme.io/mover", uid: str = WEB, **spec: Any
    ) -> None:
        """Publish an EvictionRequest for `web`, or for the workload named by `pod`."""
        body = {
            "target": {"pod": {"name": spec.pop("pod", "web"), "uid": uid}},
            "requester": requester,
            "intent": "Eviction",
            **spec,
        }
        await self.publish(request_topic(name, requester), {"spec": body})

    async def withdraw(self, name: str = "move", requester: str = "acme.io/mover") -> None:
        await self.publish(request_topic(name, requester), None)

    async def report(
        self, responder: str = DEFAULT, name: str = "pod-1-web", **report: Any
    ) -> None:
        """Publish a responder's report on the named Eviction."""
        domain, _, key = responder.partition("/")
        topic = topics.REPORT.at("edge", namespace="shop", name=name, domain=domain, key=key)
        eviction = self.eviction(name)
        uid = eviction.metadata.uid if eviction is not None else OTHER
        await self.publish(topic, {"evictionUid": uid, **report})

    async def register(self, responder: str, **registration: Any) -> None:
        domain, _, key = responder.partition("/")
        await self.publish(topics.REGISTRATION.at("edge", domain=domain, key=key), registration)

    async def publish(self, topic: str, message: dict[str, Any] | None) -> None:
        payload = b"" if message is None else msgspec.json.encode(message)
        self.router.publish(topic, payload, retain=True)
        if self._task is not None and topics.matches(self.worker.retain_flag_filter, topic):
            self.worker.observe_retain_flag(topic, payload, is_retained=True)
        if self._settles:
            await self.settle()

    @contextmanager
    def in_one_read(self) -> Iterator[None]:
        """Deliver the messages of the block before the controller reconciles any of them."""
        self._settles = False
        yield
        self._settles = True

    def time(self, seconds: float = 0) -> str:
        moment = START + timedelta(seconds=asyncio.get_running_loop().time() + seconds)
        return moment.isoformat()

    def eviction(self, name: str = "pod-1-web") -> Eviction | None:
        payload = self.router.retained.get(f"evictd/v1/edge/evictions/shop/{name}")
        return None if payload is None else msgspec.json.decode(payload, type=Eviction)

    def states(self, name: str = "pod-1-web") -> dict[str, str]:
        """Return an Eviction's responder states by name."""
        eviction = self.eviction(name)
        assert eviction is not None, f"no {name}"
        return {item.name: item.state for item in eviction.status.target_responders}

    def eviction_result(self, name: str = "pod-1-web") -> tuple[str, str]:
        """Return the status and reason of the Eviction's Failed condition."""
        eviction = self.eviction(name)
        assert eviction is not None, f"no {name}"
        return condition(eviction.status.conditions, "Failed")

    def status(self, name: str = "move", requester: str = "acme.io/mover") -> RequestStatus | None:
        payload = self.router.retained.get(f"{request_topic(name, requester)}/status")
        return None if payload is None else msgspec.json.decode(payload, type=RequestStatus)

    def request_result(
        self, name: str = "move", requester: str = "acme.io/mover"
    ) -> tuple[str, str]:
        """Return the status and reason of the request's Failed condition."""
        status = self.status(name, requester)
        assert status is not None, f"no status of {name}"
        return condition(status.conditions, "Failed")

    def names(self) -> list[str]:
        """Return the names of all published Evictions."""
        return [
            topic.rpartition("/")[2]
            for topic in self.router.retained
            if topic.startswith("evictd/v1/edge/evictions/") and topic.count("/") == 5
        ]

    def reasons(self) -> list[str]:
        """Return the reasons of all events, deduplicated by ID."""
        by_id = {event["id"]: event["data"]["reason"] for event in self.recorder.events}
        return list(by_id.values())

    def event(self, reason: str) -> dict[str, Any]:
        """Return the latest event with this reason."""
        matching = [item for item in self.recorder.events if item["data"]["reason"] == reason]
        assert matching, f"no {reason} among {self.reasons()}"
        return matching[-1]


def replace_node(rules: Rules, node: str) -> Rules:
    return msgspec.structs.replace(rules, node=node)


def condition(conditions: Sequence[Any], kind: str) -> tuple[str, str]:
    matching = next(item for item in conditions if item.type == kind)
    return matching.status, matching.reason


def request_topic(name: str, requester: str) -> str:
    domain, _, key = requester.partition("/")
    return topics.REQUEST.at("edge", domain=domain, key=key, namespace="shop", name=name)


def is_injected_crash(error: BaseException) -> bool:
    if isinstance(error, BaseExceptionGroup):
        return all(is_injected_crash(item) for item in error.exceptions)
    return isinstance(error, Crash)


def web(uid: str = WEB, **fields: Any) -> dict[str, Any]:
    """Build the default target pod."""
    return {"namespace": "shop", "name": "web", "uid": uid, **fields}


def web_with_drain(**fields: Any) -> dict[str, Any]:
    """Build the default target pod with a custom drain responder."""
    return web(evictionResponders=[{"name": DRAIN, "priority": 10000, **fields}])
