"""Batch, rate-limit and retry the notifications for one URL.

A *notice* is one occurrence to report. Related notices, such as a stop and its restore, form an
*incident*, and one message combines several incidents. A *silent* notice only updates others.

Urgent and routine incidents have a sender each, with its own rate limit, its own queue limit and
its own retries. Routine ones therefore never delay or displace urgent ones. If a retry fails, the
sender *probes* with a single incident, in case the service refuses only that one message.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence

import anyio
import structlog
from msgspec import Struct

from evictd.core.backoff import BackOff
from evictd.core.text.redaction import redact
from evictd.interfaces.gateway.notifications.attempts import (
    FULL_PROBES,
    build_substitute,
    fill_message,
)
from evictd.interfaces.gateway.notifications.messages import (
    Incident,
    Message,
    compose,
    group_notices,
    is_worth_waiting,
)
from evictd.interfaces.gateway.notifications.notices import Notice
from evictd.interfaces.gateway.notifications.situation import Situation
from evictd_schemas.worker_status import DeliveryFailure

log = structlog.get_logger(__name__)

BATCH_SECONDS = 2.0
"""Delay before sending. It merges related events and lets the host recover from the pressure."""
RESTORE_SECONDS = 45.0
"""A routine stop waits this long for its restore, so that a short outage is one message."""
FOLLOWER_SECONDS = 12.0
"""An urgent stop waits this long for the workloads that stop with it, which have 10 s to exit."""
CHECK_SECONDS = 1.0
"""A waiting sender checks the nodes' state this often, since not every start has an event."""
INTERVAL_SECONDS = 60.0
BURST = 3
"""Messages that may follow each other closely. After that, one is sent per `INTERVAL_SECONDS`."""
RETRY_SECONDS_MIN, RETRY_SECONDS_MAX = 15.0, 900.0
SHUTDOWN_SECONDS = 1.0
"""A delivery may finish for this long at shutdown. Otherwise it is repeated after the start."""
INCIDENTS_MAX = 20
"""Incidents that wait for one sender. Further ones displace the oldest, which are only counted."""
NOTICES_MAX = 10
"""Notices in one incident."""

Deliver = Callable[[Message], Awaitable[str | None]]
"""Sends a message, and returns the reason for a failure."""


class Backlog(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """What an outbox has not delivered: notices, and the numbers of displaced incidents."""

    notices: tuple[Notice, ...] = ()
    omitted_urgent: int = 0
    omitted_routine: int = 0
    failure: DeliveryFailure | None = None

    def count_incidents(self) -> int:
        return len(group_notices(self.notices)) + self.omitted_urgent + self.omitted_routine


class Outbox:
    """Keeps notices until they are delivered. Those that have to wait share one message."""

    def __init__(
        self,
        name: str,
        deliver: Deliver,
        situation: Situation,
        on_change: Callable[[], None] = lambda: None,
    ) -> None:
        self.name = name
        self._deliver = deliver
        self._situation = situation
        self._on_change = on_change
        self._notices: dict[str, Notice] = {}
        self._sending: set[str] = set()
        # The next two are keyed by `is_urgent`. `_omitted` counts the displaced incidents.
        self._omitted = {True: 0, False: 0}
        self._added = {True: asyncio.Event(), False: asyncio.Event()}
        self._probes: dict[str, int] = {}
        """How often each incident has been probed, by its first notice."""
        self.failure: DeliveryFailure | None = None
        """None unless the latest delivery has failed. It is stored, so it names no target."""

    @property
    def backlog(self) -> Backlog:
        return Backlog(
            notices=tuple(self._notices.values()),
            omitted_urgent=self._omitted[True],
            omitted_routine=self._omitted[False],
            failure=self.failure,
        )

    def add(self, notice: Notice) -> None:
        topics = ((item.node, item.topic) for item in self._notices.values())
        if not notice.is_silent or (notice.node, notice.topic) in topics:
            self._notices.setdefault(_identify(notice), notice)
            self._announce()

    def resume(self, backlog: Backlog) -> None:
        """Put what an earlier outbox has not delivered before the present notices."""
        self._notices = {_identify(notice): notice for notice in backlog.notices} | self._notices
        self._omitted[True] += backlog.omitted_urgent
        self._omitted[False] += backlog.omitted_routine
        self.failure = backlog.failure or self.failure
        self._announce()

    def wake(self) -> None:
        """End the senders' long pauses between retries."""
        for added in self._added.values():
            added.set()

    async def run(self) -> None:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._run_sender, True)
            tasks.start_soon(self._run_sender, False)

    async def _run_sender(self, is_urgent: bool) -> None:
        added = self._added[is_urgent]
        refilled_seconds = anyio.current_time()
        back_off = BackOff(RETRY_SECONDS_MIN, RETRY_SECONDS_MAX)
        batch_max = INCIDENTS_MAX
        is_retry = False

        while True:
            while not self._list_waiting(is_urgent=is_urgent):
                batch_max = INCIDENTS_MAX
                is_retry = False
                added.clear()
                await added.wait()
            # A token bucket of `BURST` messages, which is full again at `refilled_seconds`. Wait
            # until it holds at least one.
            await anyio.sleep_until(refilled_seconds - (BURST - 1) * INTERVAL_SECONDS)
            await self._wait_for_more(is_urgent=is_urgent)
            added.clear()
            if not (incidents := self._list_waiting(is_urgent=is_urgent)):
                continue
            batch = fill_message(incidents[:batch_max], self._situation)
            is_sent = await self._send(batch, is_urgent=is_urgent)
            if not is_sent and is_retry and await self._probe(batch, is_urgent=is_urgent):
                # The service works, so it has refused this batch. Continue with smaller ones.
                batch_max = max(1, len(batch) // 2)
                is_sent = True
            if is_sent:
                refilled_seconds = max(refilled_seconds, anyio.current_time()) + INTERVAL_SECONDS
                back_off = BackOff(RETRY_SECONDS_MIN, RETRY_SECONDS_MAX)
                self._added[not is_urgent].set()  # The service works, so the other need not pause.
                continue
            is_retry = True
            await anyio.sleep(RETRY_SECONDS_MIN)
            with anyio.move_on_after(back_off.pause_seconds() - RETRY_SECONDS_MIN):
                await added.wait()  # News does not wait for a long pause to end.

    async def _wait_for_more(self, *, is_urgent: bool) -> None:
        """Wait for the events that are expected, and then briefly for any that follow them."""

        def is_expecting() -> bool:
            return is_worth_waiting(self._list_waiting(is_urgent=is_urgent), self._situation)

        added = self._added[is_urgent]
        with anyio.move_on_after(FOLLOWER_SECONDS if is_urgent else RESTORE_SECONDS):
            while True:
                while is_expecting():
                    added.clear()
                    with anyio.move_on_after(CHECK_SECONDS):
                        await added.wait()
                await anyio.sleep(BATCH_SECONDS)
                if not is_expecting():
                    return

    async def _probe(self, failed: Sequence[Incident], *, is_urgent: bool) -> bool:
        """Try the newest of the least probed incidents alone. Return whether the service works."""
        waiting = {_identify(i.notices[0]): i for i in self._list_waiting(is_urgent=is_urgent)}
        if not waiting:
            return False
        key = min(reversed(waiting), key=lambda key: self._probes.get(key, 0))
        alone = [waiting[key]]
        probes = self._probes.get(key, 0)
        self._probes[key] = probes + 1
        if probes < FULL_PROBES:
            return alone != failed and await self._send(alone, is_urgent=is_urgent)
        node = waiting[key].leader.node
        if not await self._attempt(build_substitute(compose(alone, self._situation), node, probes)):
            return False
        # The substitute was accepted. Try the full text once more, in case an outage has only just
        # ended. If it is refused again, drop it.
        if not await self._send(alone, is_urgent=is_urgent):
            self.failure = None
            self._remove(_list_keys(alone))
        return True

    async def _attempt(self, message: Message) -> bool:
        """Pass a message to the service, and record whether deliveries fail."""
        if (problem := await self._deliver(message)) is None:
            self.failure = None
            return True
        log.warning("failed to send a notification", to=self.name, problem=redact(problem))
        since = self.failure.since if self.failure else self._situation.now
        self.failure = DeliveryFailure(target="", since=since, error=redact(problem))
        self._on_change()
        return False

    async def _send(self, incidents: Sequence[Incident], *, is_urgent: bool) -> bool:
        """Send one message, and return whether it was delivered. Otherwise its notices stay."""
        omitted = self._omitted[is_urgent]
        keys = _list_keys(incidents)
        message = compose(incidents, self._situation, omitted)

        async def deliver() -> bool:
            if not await self._attempt(message):
                return False
            self._omitted[is_urgent] -= omitted
            self._remove(keys)
            return True

        self._sending |= keys
        delivery = asyncio.create_task(deliver())
        try:
            return await asyncio.shield(delivery)
        finally:
            with anyio.CancelScope(shield=True):
                await asyncio.wait([delivery], timeout=SHUTDOWN_SECONDS)
            delivery.cancel()
            self._sending -= keys

    def _list_waiting(self, *, is_urgent: bool) -> list[Incident]:
        waiting = (item for key, item in self._notices.items() if key not in self._sending)
        return [item for item in group_notices(waiting) if item.is_urgent is is_urgent]

    def _announce(self) -> None:
        """Enforce the limits, and wake each sender that has work."""
        for is_urgent, added in self._added.items():
            incidents = self._list_waiting(is_urgent=is_urgent)
            excess = max(0, len(incidents) - INCIDENTS_MAX)
            self._omitted[is_urgent] += excess
            # Drop the oldest incidents, but those that report lost work last.
            displaced = _list_keys(sorted(incidents, key=lambda item: item.has_loss)[:excess])
            # Within an incident, keep the first notice, the latest ones, and all about lost work.
            for incident in incidents:
                later = (item for item in incident.notices if not item.wording.loss)
                displaced.update(list(map(_identify, later))[1:-NOTICES_MAX])
            self._remove(displaced)
            if incidents:
                added.set()

    def _remove(self, keys: set[str]) -> None:
        """Drop these notices, and the silent ones that have nothing left to bring up to date."""
        kept = (item for key, item in self._notices.items() if key not in keys)
        remaining = _list_keys(group_notices(kept))
        self._notices = {key: item for key, item in self._notices.items() if key in remaining}
        self._probes = {key: count for key, count in self._probes.items() if key in remaining}
        self._on_change()


def _identify(notice: Notice) -> str:
    return f"{notice.node} {notice.id}"


def _list_keys(incidents: Iterable[Incident]) -> set[str]:
    return {_identify(notice) for incident in incidents for notice in incident.notices}
