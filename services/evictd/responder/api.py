"""The API for responder authors: `Responder` defines a handler, and `Work` is its argument.

    async def drain(work: Work) -> str:
        for step in range(1, 4):
            await save_a_part(work.pod)
            work.progress(f"saved {step} of 3 parts")
        return "everything is saved"

    run(Responder(name="acme.io/drain", respond=drain), "mqtt://127.0.0.1:1883", "edge-7")

The library manages the broker connection, the registration and the reports.
"""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from evictd.bus.workload_topics import ExternalTopics, TopicSubscription, filter_problem
from evictd.core.errors import InputError
from evictd.core.protocol.constants import HEARTBEAT_SECONDS
from evictd.responder.handler_state_machine import CancelReason
from evictd.rules.eviction_requests.validation import registration_problems
from evictd_schemas import Eviction, LabelSelector, PodReference, Reason, Registration

TIMEOUT_SECONDS = 600.0
"""Default timeout of a command, webhook or topic responder. It is half the default heartbeat
deadline, so the responder reports the timeout before the controller interrupts it.
"""
REPORT_INTERVAL_SECONDS = 20.0
"""Minimum time between reports with the same message, so that a handler cannot flood the broker."""
NAMED_ONLY: Mapping[str, str] = {"evictd.io/named-only": "true"}
"""A selector that matches no workload, so only workloads that name the responder use it."""

Expected = datetime | timedelta | None
"""An expected completion time: a timezone-aware datetime, or a duration from now."""


class Work:
    """An eviction handler's argument: the pod to evict, and methods to report progress."""

    def __init__(
        self,
        node: str,
        eviction: Eviction,
        *,
        resumed: bool,
        report_progress: Callable[[str, Expected], None],
        commit: Callable[[], Awaitable[None]],
        external_topics: ExternalTopics,
    ) -> None:
        self.node = node
        self.eviction = eviction
        """The latest known version of the Eviction."""
        self.resumed = resumed
        """True if a crash, restart or lost connection interrupted an earlier attempt."""
        self.cancel_reason: CancelReason | None = None
        """Why the handler was cancelled, or None if it was not."""
        self._report_progress = report_progress
        self._commit = commit
        self._external_topics = external_topics

    @property
    def pod(self) -> PodReference:
        """The workload instance to evict.

        Check its UID first: a newer one may have the same name.
        """
        target = self.eviction.spec.target.pod
        assert target is not None  # noqa: S101 - the runner skips Evictions without a pod
        namespace = self.eviction.metadata.namespace
        return PodReference(namespace=namespace, name=target.name, uid=target.uid)

    @property
    def reason(self) -> Reason:
        """The requester's reason for the eviction."""
        return self.eviction.status.reason or Reason()

    @property
    def dry_run(self) -> bool:
        """Whether the handler must only report what it would do, without changing anything."""
        return self.eviction.status.dry_run

    @property
    def deadline(self) -> datetime | None:
        """When the eviction becomes Hard and interrupts the handler; None for never."""
        return self.eviction.status.deadline_time

    def progress(self, message: str, *, expected_completion: Expected = None) -> None:
        """Report progress, which also sends a heartbeat.

        There are no automatic heartbeats, so a handler that hangs misses its heartbeat deadline and
        the next responder takes over.

        `expected_completion` is a timezone-aware datetime or a duration from now; None keeps the
        previous estimate. Raises `ValueError` for a naive datetime.
        """
        if isinstance(expected_completion, datetime) and expected_completion.tzinfo is None:
            raise ValueError("expected_completion needs a time zone")
        self._report_progress(message, expected_completion)

    async def point_of_no_return(self) -> None:
        """Declare the work irreversible, and wait until the controller has recorded that.

        The handler can still be cancelled while it waits. Afterwards, no withdrawal, deadline or
        lost connection cancels it, and a withdrawal no longer keeps the workload running.
        """
        await self._commit()

    def publish(self, topic: str, payload: bytes) -> None:
        """Publish to an application's MQTT topic with QoS 1, not retained.

        Raises `ValueError` for a topic under `evictd/`, which is reserved.
        """
        self._external_topics.publish(topic, payload)

    def subscribe(self, topic: str) -> AbstractContextManager[TopicSubscription]:
        """Receive messages from an application's MQTT topic for the duration of a `with` block.

        The topic must match one of `Responder.subscriptions`. Retained messages are skipped. The
        subscription's `take()` returns None after a reconnect, when messages may have been lost.
        """
        return self._external_topics.subscribe(topic)


Respond = Callable[[Work], Awaitable[str | None]]
"""A responder's handler. Returning a final message, or None, reports completion. Raising reports
failure; either way the next responder takes over. If the handler is cancelled, `work.cancel_reason`
gives the reason, and returning afterwards does not count as completion.
"""


async def skip_restore(_work: Work) -> None:
    """Do nothing. This is the default `Responder.restore` callback."""


@dataclass(frozen=True, kw_only=True)
class Responder:
    """A responder's name, callbacks and registration settings.

    - `respond`: the handler, called when the responder becomes Active for an Eviction.
    - `restore`: undoes the handler's changes after the eviction is canceled, also if the handler
      had finished. It cannot be cancelled, and ends before the handler runs again for the workload.
    - `restore_deadline_seconds`: how long after a withdrawal a responder that was down can still
      run `restore`. The default is 60, and the maximum a day.
    - `priority`: higher values run first. The default is 10000, and the minimum 1000.
    - `selector`: labels of workloads to handle in addition to those that name the responder. `{}`
      selects all workloads and None selects none.
    - `namespaces`: restricts the selector to these namespaces; empty means all.
    - `start_deadline_seconds`, `heartbeat_deadline_seconds`: the time allowed before the first
      report, and between reports. The default is 1200.
    - `heartbeat_seconds`: the advertised interval between progress reports.
    - `supports_dry_run`: also call the handler for dry runs, with `work.dry_run` set.
    - `subscriptions`: MQTT topic filters for `Work.subscribe`.

    Both callbacks must be idempotent:

    - After a crash, restart or lost connection, the handler runs again with `work.resumed` set.
      Completed work is not repeated, because the responder reads its retained reports.
    - If the eviction was withdrawn while the responder was down, only `restore` runs, with
      `work.resumed` set. The responder must be back within `restore_deadline_seconds`.
    - `restore` runs again if it finished during a broker outage, and the process exited before it
      reconnected.
    - Within a process, the callbacks for one workload instance never overlap. A process that takes
      over the name waits 3 s for the old one, so a handler that exits more slowly overlaps with it.

    Raises `InputError` if the controller would reject the registration.
    """

    name: str
    respond: Respond
    restore: Callable[[Work], Awaitable[None]] = skip_restore
    priority: int | None = None
    selector: Mapping[str, str] | None = None
    namespaces: tuple[str, ...] = field(default_factory=tuple)
    start_deadline_seconds: float | None = None
    heartbeat_deadline_seconds: float | None = None
    heartbeat_seconds: float = HEARTBEAT_SECONDS
    supports_dry_run: bool = False
    subscriptions: tuple[str, ...] = ()
    restore_deadline_seconds: float | None = None

    def __post_init__(self) -> None:
        problems = tuple(registration_problems(self.name, self.registration("ready")))
        if problems:
            details = "; ".join(f"{problem.field}: {problem.reason}" for problem in problems)
            raise InputError(f"responder {self.name!r}: {details}")

        for topic_filter in self.subscriptions:
            if (problem := filter_problem(topic_filter)) is not None:
                raise InputError(
                    f"responder {self.name!r}: invalid subscription {topic_filter!r}: {problem}"
                )

    @property
    def pause_seconds(self) -> float:
        """The minimum time between two progress reports with the same message."""
        return min(REPORT_INTERVAL_SECONDS, self.heartbeat_seconds)

    def registration(self, status: str, *, epoch: int = 0, connection: int = 0) -> Registration:
        """Build the Registration message that announces this responder."""
        labels = NAMED_ONLY if self.selector is None else self.selector
        return Registration(
            status=status,
            epoch=epoch,
            connection=connection,
            priority=self.priority,
            selector=LabelSelector(match_labels=dict(labels)),
            namespaces=self.namespaces,
            start_deadline_seconds=self.start_deadline_seconds,
            heartbeat_deadline_seconds=self.heartbeat_deadline_seconds,
            heartbeat_seconds=self.heartbeat_seconds,
            supports_dry_run=self.supports_dry_run,
            restore_deadline_seconds=self.restore_deadline_seconds,
        )
