"""Pass events and open problems through the gateway's notification logic, on virtual time."""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import NamedTuple

import looptime

from evictd.interfaces.gateway.notifications.alarms import NodeAlarms
from evictd.interfaces.gateway.notifications.messages import Message
from evictd.interfaces.gateway.notifications.outbox import Outbox
from evictd.interfaces.gateway.notifications.problem_watch import REVIEW_SECONDS, SWEEP_SECONDS
from evictd.interfaces.gateway.notifications.selection import NoticeSelector
from evictd.interfaces.problems import NodeState, Problem, find_problems
from evictd.interfaces.simulation.clock import START
from evictd.interfaces.simulation.pipeline import DecisionPipeline
from evictd.system.concurrency import cancel_and_wait
from evictd_schemas import Event, Pod
from evictd_schemas.events import read_data
from evictd_schemas.integrations import Notifications

NODE = "vps"


class Delivery(NamedTuple):
    """A notification, with the time at which it was sent."""

    seconds: float
    title: str
    body: str
    severity: str
    is_urgent: bool

    def __str__(self) -> str:
        return f"{self.title}\n{self.body}"


class ProblemList(NamedTuple):
    """The problems that are open from `time` until the next list."""

    time: datetime
    problems: Sequence[Problem]

    @property
    def keys(self) -> list[tuple[str, str, str]]:
        return [(item.code, item.subject, item.cause) for item in self.problems]


def record_problems(lists: list[ProblemList], pipeline: DecisionPipeline, time: datetime) -> None:
    """Append a simulated node's open problems, if they have changed."""
    evictor = pipeline.evictor_state
    stopped = {name: item.stopped for name, item in evictor.restores.stopped.items()}
    state = NodeState(
        node=NODE, time=time, pressure=pipeline.pressure, decision=evictor.decision, stopped=stopped
    )
    present = ProblemList(time, find_problems(state))
    if not lists or lists[-1].keys != present.keys:
        lists.append(present)


@dataclass(kw_only=True)
class FixedSituation:
    """A `Situation` that a test sets, on the event loop's clock. By default, nothing has ended."""

    origin_seconds: float = field(default_factory=lambda: asyncio.get_running_loop().time())
    running: dict[str, str] = field(default_factory=dict)
    """The UID of each running workload."""
    waits: dict[str, str] = field(default_factory=dict)
    """By name, why a restore is not wanted."""
    unready: set[str] = field(default_factory=set)
    relieved: set[str] = field(default_factory=set)
    alarms: NodeAlarms | None = None

    @property
    def seconds(self) -> float:
        return asyncio.get_running_loop().time() - self.origin_seconds

    @property
    def now(self) -> datetime:
        return START + timedelta(seconds=self.seconds)

    def is_known(self, node: str) -> bool:
        return node == NODE

    def is_running_again(self, node: str, stopped: dict[str, str]) -> bool:
        return node == NODE and all(self.running.get(n, uid) != uid for n, uid in stopped.items())

    def is_unready(self, node: str, name: str) -> bool:
        return node == NODE and name in self.unready

    def explain_wait(self, node: str, stopped: dict[str, str]) -> str:
        return next(
            (self.waits[name] for name in stopped if name in self.waits and node == NODE), ""
        )

    def has_pressure_ended(self, node: str, signal: str) -> bool:
        return node == NODE and signal in self.relieved

    def find_alarm(self, node: str, topic: str) -> Problem | None:
        return self.alarms.find(topic) if self.alarms and node == NODE else None


def list_messages(events: Iterable[Event], lists: Sequence[ProblemList] = ()) -> list[Delivery]:
    """Return the messages for a simulation's events. Call it outside an event loop."""
    with closing(looptime.new_event_loop()) as loop:
        return loop.run_until_complete(deliver_events(events, lists=lists))


async def deliver_events(
    events: Iterable[Event],
    pods: Iterable[Pod] = (),
    situation: FixedSituation | None = None,
    settings: Notifications | None = None,
    lists: Sequence[ProblemList] = (),
) -> list[Delivery]:
    """Return an operator's messages, with their seconds since `START`. It needs `looptime`.

    Without `lists` of problems, the events count as those of an older release.
    """
    deliveries: list[Delivery] = []
    present = situation or FixedSituation()
    wanted = settings or Notifications()
    selector = NoticeSelector(wanted, present)
    # An all-clear asks whether its workload runs, which a simulation shows only through events.
    restored: dict[str, str] = {}
    alarms = NodeAlarms(NODE, situation or replace(present, running=restored))
    present.alarms = alarms

    async def deliver(message: Message) -> None:
        parts = message.title, message.body, message.severity, message.is_urgent
        deliveries.append(Delivery(present.seconds, *parts))

    async def review(problems: Sequence[Problem]) -> None:
        while True:
            for notice in alarms.review(problems, wanted):
                outbox.add(notice)
            if not (alarms.has_delayed_news or alarms.record.alarms):
                return
            await asyncio.sleep(REVIEW_SECONDS if alarms.has_delayed_news else SWEEP_SECONDS)

    outbox = Outbox("test", deliver, present)
    sending, reviewing = asyncio.create_task(outbox.run()), asyncio.create_task(review(()))
    selector.observe(NODE, pods)
    timeline: list[Event | ProblemList] = [*events, *lists]
    for item in sorted(timeline, key=lambda item: item.time) if lists else timeline:
        await asyncio.sleep(round((item.time - present.now).total_seconds(), 1))
        _record_restore(restored, item)
        if isinstance(item, ProblemList):
            await cancel_and_wait(reviewing)
            reviewing = asyncio.create_task(review(item.problems))
        elif lists and read_data(item).mirrors_problem:
            continue
        elif notice := selector.select(NODE, item, present.seconds):
            alarms.overhear(notice)
            outbox.add(notice)
    await asyncio.sleep(300)
    await cancel_and_wait(reviewing)
    await cancel_and_wait(sending)
    return deliveries


def _record_restore(restored: dict[str, str], item: Event | ProblemList) -> None:
    if isinstance(item, Event) and read_data(item).reason == "Restored":
        restored[item.subject or ""] = item.id
