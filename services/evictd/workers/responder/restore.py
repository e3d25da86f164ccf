"""Restart evicted workloads when the evictor asks, and keep the list of stopped ones current.

Each stopped workload has a retained `Stopped` message. It is deleted once the workload runs again
or is removed or superseded, or when the evictor sends a Forget order.

A record's `wait` says why an automatic restore must not happen yet, for example because the
operator has stopped the rest of the project. The runtime finds that out from the workload's
surroundings, which are the other containers.
"""

from collections.abc import Callable
from typing import Any

import anyio
from anyio.abc import TaskGroup

from evictd.core import structs
from evictd.core.effects import Emit, StartOutcome
from evictd.core.workload_rules.restore_waits import (
    Surroundings,
    SurroundingsQuery,
    find_wait,
    is_superseded,
)
from evictd.core.workloads.identity import identify_stopped, index_by_name
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.policy import is_restored_automatically
from evictd.framework.context import WorkerContext
from evictd.framework.journal.migrations import migrate_stopped
from evictd.framework.publisher import Publisher
from evictd.workers.responder.address_monitor import AddressMonitor
from evictd.workers.responder.outage_monitor import OutageMonitor
from evictd.workers.responder.policy import orders
from evictd.workers.responder.policy.drain_reminder import REMINDER_DELAY_SECONDS, remind_of_drain
from evictd.workers.responder.runtime_executor import NetworkReattacher
from evictd_schemas import (
    Moment,
    Observation,
    Order,
    OrderStatus,
    Pod,
    PodReference,
    Stopped,
    topics,
)
from evictd_schemas.orders import RestoreWait

START_SECONDS = 60.0
"""Timeout for starting a workload if the order has no deadline. Matches the evictor's value."""
EXISTENCE_CHECK_SECONDS = 5.0
"""Interval between checks that stopped workloads still exist, and are still wanted."""
MISSES_BEFORE_REMOVAL = 2
"""Consecutive checks that must miss a workload, since recreating one removes it briefly."""


class RestoreExecutor:
    """Restarts workloads that evictd stopped and maintains their `Stopped` records.

    `moment` returns the current time in a form comparable with Observations.
    """

    def __init__(
        self,
        context: WorkerContext[Any, Any, Any],
        publisher: Publisher,
        reattacher: NetworkReattacher,
        moment: Callable[[], Moment],
        *,
        addresses: AddressMonitor,
        outages: OutageMonitor,
    ) -> None:
        self._node = context.node
        self._journal = context.journal
        self._publisher = publisher
        self._executor = reattacher.executor
        self._reattacher = reattacher
        self._addresses = addresses
        self._outages = outages
        self._moment = moment
        self._missed: dict[str, int] = {}
        """By a record's topic, how many consecutive checks have not found its workload."""
        self._last_check_seconds = float("-inf")
        self._checking = False
        self._reminder_seconds = float("inf")

    def observe(self, observation: Observation, tasks: TaskGroup | None) -> None:
        """Clear the `Stopped` records of workloads that are running again or have been removed."""
        self._migrate_records()
        records = self._records()
        pods_by_name = index_by_name((observation.pods or ()) if records else ())
        for topic, target, record in records:
            for pod in pods_by_name.get(qualified_name(target), ()):
                if orders.is_running_again(record, target.namespace, target.name, (pod,)):
                    # If a restart policy has revived the workload and evictd stops it again, record
                    # the new UID. The evictor would otherwise take that instance for a restore.
                    is_unwanted = self._executor.is_unwanted_restart(pod)
                    updated = structs.replace(record, uid=pod.uid) if is_unwanted else None
                    self._update_record(topic, record, updated)

        due = anyio.current_time() - self._last_check_seconds >= EXISTENCE_CHECK_SECONDS
        if tasks is not None and due and not self._checking and records:
            self._last_check_seconds = anyio.current_time()
            tasks.start_soon(self._review_records)

        now_seconds = anyio.current_time()
        # The first observation sets the time from which reminders are due.
        self._reminder_seconds = min(self._reminder_seconds, now_seconds + REMINDER_DELAY_SECONDS)
        if records and now_seconds >= self._reminder_seconds:
            self._remind_of_drain(observation)

    def _migrate_records(self) -> None:
        for topic, _, record in self._records():
            if (migrated := migrate_stopped(record)) != record:
                self._update_record(topic, record, migrated)

    def index_records(self) -> dict[str, Stopped]:
        """Return the `Stopped` records by `namespace/name`."""
        return {qualified_name(target): record for _, target, record in self._records()}

    def _remind_of_drain(self, observation: Observation) -> None:
        for effect in remind_of_drain(self._node, self.index_records(), observation):
            if isinstance(effect, Emit):
                self._publisher.emit(effect.topic, effect.event)
            else:
                self._publisher.publish(effect.topic, effect.message)

    def identify(self, target: PodReference) -> Pod | str:
        """Return a stopped workload with all of its names, or only its own if it has no record."""
        name = qualified_name(target)
        record = self._publisher.published.get(self._topic(target))
        return identify_stopped(name, record) if isinstance(record, Stopped) else name

    async def forget(self, order: Order, target: PodReference) -> OrderStatus:
        """Delete the record that evictd stopped a workload, so that it is never restored.

        This also ends its outage, or its entry as a stale proxy. Succeeds even if it has none.
        """
        self._outages.forget(qualified_name(target))
        self._addresses.clear_proxy(target)
        topic = self._topic(target)
        current = self._publisher.published.get(topic)
        if isinstance(current, Stopped) and orders.check_stopped_record(target, current) is None:
            self._publisher.retract(topic)
            await self._flush_journal()
        return orders.finished_status(order, (), self._moment())

    async def execute(self, order: Order, target: PodReference) -> OrderStatus:
        """Start the workload identified by the target's `Stopped` record.

        The record is updated before the status is returned, so a client that sees a successful
        order never sees the workload as stopped.
        """
        topic = self._topic(target)
        current = self._publisher.published.get(topic)
        record = current if isinstance(current, Stopped) else None
        reason = orders.check_stopped_record(target, record)
        if record is None or reason is not None:
            return orders.refused_status(order, reason or "", self._moment())

        if order.automatic:
            wait = await self.check_wanted(record) or self.check_address(target, record)
            record = self._record_wait(topic, record, wait)
            if record.wait is not None:
                status = orders.refused_status(order, record.wait.message, self._moment())
                return structs.replace(status, deferred=True)

        outcome = await self._start(order, target, record)
        status, updated = orders.restore_result(order, record, outcome, self._moment())
        self._update_record(topic, record, updated)
        self._outages.record_start(identify_stopped(qualified_name(target), record), outcome)
        changes = self._addresses.compare_with_stop(qualified_name(target), outcome.addresses)
        await self._flush_journal()
        return structs.replace(status, address_changes=changes)

    async def check_wanted(self, record: Stopped) -> RestoreWait | None:
        """Return why a start must wait, or None. Call it just before every automatic start."""
        return find_wait(
            record, await self._executor.read_surroundings(record, self._start_query())
        )

    def check_address(self, target: PodReference, record: Stopped) -> RestoreWait | None:
        """Return a wait if the start could take the address of a crashed or stopped service."""
        return self._addresses.find_wait(record, {qualified_name(target), *self.index_records()})

    def _start_query(self) -> SurroundingsQuery:
        records = self._publisher.published.values()
        evicted = (record.runtime_id for record in records if isinstance(record, Stopped))
        return SurroundingsQuery(frozenset(evicted))

    def _record_wait(self, topic: str, record: Stopped, wait: RestoreWait | None) -> Stopped:
        """Return the record with this wait, and publish it if that is a change."""
        if wait == record.wait:
            return record
        end_time = None if wait else self._moment().time
        updated = structs.replace(record, wait=wait, wait_end_time=end_time)
        self._update_record(topic, record, updated)
        return updated

    def _update_record(self, topic: str, record: Stopped, updated: Stopped | None) -> None:
        """Replace a `Stopped` record, or delete it if `updated` is None, unless its UID changed.

        During the start, the record may have been deleted, or replaced by a later eviction.
        """
        current = self._publisher.published.get(topic)
        if not isinstance(current, Stopped) or current.uid != record.uid:
            return
        if updated is None:
            self._publisher.retract(topic)
        else:
            self._publisher.publish(topic, updated)

    async def _flush_journal(self) -> None:
        """Try to write changed `Stopped` records to disk before replying to the evictor.

        The evictor never resends a finished restore or forget request, so a crash would lose the
        change.
        """
        await self._journal.commit(())

    async def _start(self, order: Order, target: PodReference, record: Stopped) -> StartOutcome:
        seconds = order.deadline_seconds or START_SECONDS
        return await self._reattacher.start(target, record.runtime_id, seconds)

    async def _review_records(self) -> None:
        """Clear the `Stopped` records of removed workloads, and update the waits of the others."""
        self._checking = True
        try:
            query = self._start_query()
            for topic, target, record in self._records():
                await self._review_record(topic, target, record, query)
        finally:
            self._checking = False

        stopped = {topic for topic, _, _ in self._records()}
        self._missed = {topic: missed for topic, missed in self._missed.items() if topic in stopped}

    async def _review_record(
        self, topic: str, target: PodReference, record: Stopped, query: SurroundingsQuery
    ) -> None:
        exists = await self._executor.exists(target, record.runtime_id)
        is_missing = exists is False  # None means that no runtime has answered.
        missed = self._missed.get(topic, 0) + 1 if is_missing else 0
        self._missed[topic] = missed

        surroundings = Surroundings()
        if exists:
            surroundings = await self._executor.read_surroundings(record, query)
        if self._publisher.published.get(topic) != record:  # It has changed during the queries.
            return

        if exists:
            wait = find_wait(record, surroundings)
            if wait is None and is_restored_automatically(record):
                wait = self.check_address(target, record)
            self._record_wait(topic, record, wait)
        is_replaced = is_superseded(record, surroundings, self._moment().time)
        if is_replaced or missed >= MISSES_BEFORE_REMOVAL:
            self._publisher.retract(topic)
            self._addresses.forget_stop(qualified_name(target))

    def _records(self) -> list[tuple[str, PodReference, Stopped]]:
        """Return the topic, workload reference and `Stopped` record of each stopped workload."""
        records = []
        for topic, record in self._publisher.published.items():
            if isinstance(record, Stopped) and (parsed_topic := topics.parse(topic)) is not None:
                names = parsed_topic.names
                target = PodReference(
                    namespace=names["namespace"], name=names["name"], uid=record.uid
                )
                records.append((topic, target, record))
        return records

    def _topic(self, target: PodReference) -> str:
        return topics.STOPPED.at(self._node, namespace=target.namespace, name=target.name)
