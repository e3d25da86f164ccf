"""Create and follow eviction requests on behalf of an operator.

Interprets the controller's replies as progress messages and outcomes. The caller prints them.

A request is a retained message. The controller answers it with a `RequestStatus`, and creates an
*Eviction*, which records the progress of the responders. The requester must *clear* the retained
request once it has finished. Clearing it earlier withdraws it.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime

from evictd.client import Cache
from evictd.core import structs
from evictd.core.protocol.annotations import RequestAnnotations
from evictd.core.protocol.constants import CLI_PARTICIPANT
from evictd.core.text.formatting import sanitize_text
from evictd.core.text.plain_words import name_participant
from evictd.core.time import format_time
from evictd.interfaces.operations.name_lookup import (
    find_workload,
    list_known_pods,
    pod_names,
    resolve_name,
)
from evictd.interfaces.operations.reply_watcher import (
    ChangeWatcher,
    TimedOutError,
    explain_early_expiry,
)
from evictd.interfaces.views.health.node_health import explain_unresponsive
from evictd.interfaces.views.text.formatting import format_age, format_deadline, format_duration
from evictd.rules.eviction_manager.requests.builder import request_name
from evictd.rules.eviction_requests.conditions import (
    REFUSALS,
    failure_reason,
    find_condition,
    is_condition_true,
    is_request_finished,
)
from evictd.rules.eviction_requests.outcomes import is_restarting, list_warnings, summarize_warnings
from evictd.rules.eviction_requests.responders import active_responder_status
from evictd_schemas import (
    Condition,
    Eviction,
    EvictionRequest,
    EvictionRequestSpec,
    EvictionStatus,
    PodReference,
    PodTarget,
    Reason,
    RequestStatus,
    Target,
    topics,
)
from evictd_schemas.events import read_data
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.workers import MessageRejected
from evictd_schemas.topics import Role
from evictd_schemas.values.eviction import (
    DEFAULT_RESPONDER,
    ConditionReason,
    Intent,
    RequestConditionType,
    RequestType,
    ResponderState,
)

WATCHED_TOPICS = (topics.REQUEST_STATUS, topics.EVICTION, topics.EVENT)

FIRST_STATUS_TIMEOUT_SECONDS = 2.0
"""How long to wait for the controller's first status before reporting that there is none."""
CLEAR_TIMEOUT_SECONDS = 5.0
"""How long to wait for the controller to remove the status of a cleared request."""
POLL_SECONDS = 1.0
PROGRESS_INTERVAL_SECONDS = 30.0
"""Interval at which progress is reported even if it has not changed."""


@dataclass(frozen=True, kw_only=True)
class RequestOutcome:
    """The result of an eviction request. If `final`, the retained request should be cleared.

    `warnings` say why work may have been lost. `is_restarting` means that a start follows the stop.
    `is_stop_requested` means that some requester wanted no restart. After an eviction, `summary`
    is the text without the workload's name.
    """

    text: str
    exit_code: int
    final: bool = True
    warnings: tuple[str, ...] = ()
    is_restarting: bool = False
    is_stop_requested: bool = False
    summary: str = ""


@dataclass(frozen=True, kw_only=True)
class RequestHandle:
    """Identifies a published eviction request and looks up its status and Eviction."""

    node: str
    requester: str
    namespace: str
    name: str
    pod: str
    dry_run: bool
    expiration_time: datetime | None = None

    @property
    def levels(self) -> dict[str, str]:
        """The requester, namespace and name in the request's topic."""
        names = {"namespace": self.namespace, "name": self.name}
        return {**topics.levels(self.requester), **names}

    @property
    def topic(self) -> str:
        """The MQTT topic on which the request is retained."""
        return topics.REQUEST.at(self.node, **self.levels)

    def status(self, cache: Cache) -> RequestStatus | None:
        """Return the request's status, or None if the controller has not published one yet."""
        return cache.get(topics.REQUEST_STATUS, self.node, **self.levels)

    def eviction(self, cache: Cache) -> Eviction | None:
        """Return the Eviction created for this request, or None if it is not on the bus."""
        return find_eviction(cache, self.node, self.status(cache))


def find_eviction(cache: Cache, node: str, status: RequestStatus | None) -> Eviction | None:
    """Return the Eviction that a request's status names, or None if it is not on the bus."""
    if status is None or (reference := status.eviction) is None:
        return None
    eviction = cache.get(topics.EVICTION, node, namespace=reference.namespace, name=reference.name)
    return eviction if eviction is not None and eviction.metadata.uid == reference.uid else None


class RequestWatcher(ChangeWatcher):
    """Tracks one eviction request. Create it before publishing to miss no reply."""

    def __init__(self, cache: Cache, request: RequestHandle) -> None:
        super().__init__(cache, *WATCHED_TOPICS)
        self._cache = cache
        self._request = request
        self._answered = False
        self._rejection: str | None = None

    @property
    def answered(self) -> bool:
        """Whether the controller has published a status or a rejection for the request."""
        return self._rejection is not None or self._request.status(self._cache) is not None

    async def wait_for_change(self, seconds: float) -> bool:
        """Wait for any request status, Eviction or event. Return False on timeout."""
        change = await self.next_change(seconds)
        if change is None:
            return False
        if change.parsed_topic.kind is topics.EVENT and change.found is not None:
            self._handle_event(read_data(change.found.message))
        return True

    def outcome(self) -> RequestOutcome | None:
        """Return the request's outcome, or None while it is pending."""
        if self._rejection is not None:
            return RequestOutcome(text=self._rejection, exit_code=1)
        status = self._request.status(self._cache)
        if status is None:
            # A status that has disappeared means that another client has cleared the request.
            return _WITHDRAWN if self._answered else self._find_unreported_expiry()
        self._answered = True
        outcome = determine_outcome(self._request, status, self._request.eviction(self._cache))
        return outcome or self._find_unreported_expiry()

    def _find_unreported_expiry(self) -> RequestOutcome | None:
        """Give up on an expired request whose node cannot report its result."""
        request, now = self._request, datetime.now(UTC)
        if request.expiration_time is None or now < request.expiration_time:
            return None
        if not (problem := explain_unresponsive(self._cache, request.node, Role.CONTROLLER, now)):
            return None
        text = f"the request expired, and {request.node} has reported no result: {problem}"
        return RequestOutcome(text=text, exit_code=1)

    def _handle_event(self, data: EventData) -> None:
        if isinstance(data, MessageRejected) and data.topic == self._request.topic:
            problems = "; ".join(f"{item.field}: {item.reason}" for item in data.problems)
            self._rejection = f"rejected: {problems or data.message}"


_WITHDRAWN = RequestOutcome(text="the request was withdrawn", exit_code=1, final=False)


def determine_outcome(
    request: RequestHandle, status: RequestStatus, eviction: Eviction | None
) -> RequestOutcome | None:
    """Return the message and exit code for a finished eviction request, or None while pending.

    A request is still pending after every responder has failed to evict the workload, because the
    controller retries them.
    """
    conditions = status.conditions
    result = EvictionStatus() if eviction is None else eviction.status
    warnings = tuple(map(str, list_warnings(result)))
    if is_condition_true(conditions, RequestConditionType.TARGET_EVICTED):
        verb = "stopped for a restart" if is_restarting(result) else "evicted"
        summary = "; ".join((verb + _describe_duration(eviction), *warnings))
        return RequestOutcome(
            text=f"{request.namespace}/{request.pod} was {summary}",
            summary=summary,
            exit_code=0,
            warnings=warnings,
            is_restarting=is_restarting(result),
            is_stop_requested=not result.restart,
        )
    cause, message = (
        failure_reason(conditions),
        _get_condition_message(conditions, RequestConditionType.FAILED),
    )
    if cause in REFUSALS:
        return RequestOutcome(text=f"refused: {message}", exit_code=1)
    if cause == ConditionReason.EXPIRED:
        hint = explain_early_expiry(request.expiration_time)
        return RequestOutcome(text=f"expired: {message.removesuffix('.')}{hint}", exit_code=1)
    if cause == ConditionReason.DRY_RUN:
        return RequestOutcome(
            text="; ".join((message, *warnings)),
            exit_code=0 if request.dry_run else 1,
            warnings=warnings,
        )
    return None


def _describe_duration(eviction: Eviction | None) -> str:
    if eviction is None or eviction.metadata.creation_timestamp is None:
        return ""
    evicted = find_condition(eviction.status.conditions, RequestConditionType.TARGET_EVICTED)
    if evicted is None or evicted.last_transition_time is None:
        return ""
    duration = evicted.last_transition_time - eviction.metadata.creation_timestamp
    return f" after {format_duration(duration.total_seconds())}"


def _get_condition_message(conditions: tuple[Condition, ...], kind: RequestConditionType) -> str:
    condition = find_condition(conditions, kind)
    return "" if condition is None else condition.message or condition.reason


def summarize_progress(
    status: RequestStatus | None, eviction: Eviction | None
) -> tuple[str, EvictionStatus | None]:
    """Return a progress message and the Eviction's status, if any.

    The result contains no relative times, so it can be compared to detect a change.
    """
    if status is None:
        return "no controller has answered yet", None
    cause = failure_reason(status.conditions)
    if cause == ConditionReason.NO_FURTHER_RESPONDER:
        return "no responder evicted the workload; the responder chain will be retried", None
    if eviction is None:
        condition = find_condition(status.conditions, RequestConditionType.TARGET_EVICTED)
        waiting = f": {condition.message}" if condition is not None and condition.message else ""
        return f"no Eviction yet{waiting}", None
    entry = active_responder_status(eviction.status)
    if entry is None:
        return _describe_idle(eviction.status), eviction.status
    report = f": {sanitize_text(entry.message)}" if entry.message else ""
    name = name_participant(entry.name)
    return f"{name} is active{report}{summarize_warnings(eviction.status)}", eviction.status


def _describe_idle(status: EvictionStatus) -> str:
    """Describe an Eviction without an active responder."""
    if failure_reason(status.conditions):
        return "the Eviction has ended without evicting the workload"
    last = status.target_responders[-1] if status.target_responders else None
    if last is None or last.state != ResponderState.COMPLETED or status.dry_run:
        return "no responder is active"
    if any(entry.name == last.name and entry.failed for entry in status.responders):
        return f"no responder is active{summarize_warnings(status)}"
    return "waiting for the workload to terminate"


def format_progress(status: RequestStatus | None, eviction: Eviction | None, now: datetime) -> str:
    """Describe a request's progress, including the heartbeat age and the deadlines."""
    text, running = summarize_progress(status, eviction)
    entry = None if running is None else active_responder_status(running)
    if entry is None:
        return text
    parts = [text]
    if running is not None and running.dry_run:
        parts.append("dry run: nothing will be stopped")
    is_custom = entry.name != DEFAULT_RESPONDER  # The built-in one runs until the stop has ended.
    if is_custom and entry.heartbeat_time is not None:
        parts.append(f"heartbeat {format_age(entry.heartbeat_time, now)} ago")
    if is_custom and entry.deadline_time is not None:
        parts.append(f"interrupted {format_deadline(entry.deadline_time, now)} unless it reports")
    if running is not None and running.type == RequestType.SOFT_WITH_DEADLINE:
        parts.append(f"eviction deadline {format_deadline(running.deadline_time, now)}")
    return "; ".join(parts)


@dataclass(frozen=True, kw_only=True)
class RequestOptions:
    """The operator's settings for an eviction request. Durations are in seconds."""

    pod: str
    uid: str | None
    kind: str
    deadline: float | None
    grace: int | None
    reason: str | None
    dry_run: bool
    requester: str = CLI_PARTICIPANT
    expiration_time: datetime | None = None
    restart: bool = False
    annotations: RequestAnnotations = field(default_factory=RequestAnnotations)

    def build_request(self, target: PodReference) -> EvictionRequest:
        """Build the request message for the resolved workload."""
        return EvictionRequest(
            spec=EvictionRequestSpec(
                target=Target(pod=PodTarget(name=target.name, uid=target.uid)),
                requester=self.requester,
                intent=Intent.EVICTION,
                type=self.kind,
                deadline_seconds=self.deadline,
                grace_period_seconds=self.grace,
                dry_run=self.dry_run,
                expiration_time=self.expiration_time,
                reason=None
                if self.reason is None
                else Reason(message=self.reason, annotations=self.annotations.encode()),
                restart=self.restart,
            )
        )


def build_handle(
    node: str, target: PodReference, options: RequestOptions, prefix: str = ""
) -> RequestHandle:
    """Build the object that identifies the eviction request for `target` on the broker.

    `prefix` changes the request's name and thus its topic, so that it does not overwrite a pending
    request for the same workload. A restart always gets the prefix `restart-`.
    """
    prefix = "restart-" if options.restart else prefix
    return RequestHandle(
        node=node,
        requester=options.requester,
        namespace=target.namespace,
        name=request_name(structs.replace(target, name=prefix + target.name)),
        pod=target.name,
        dry_run=options.dry_run,
        expiration_time=options.expiration_time,
    )


async def publish_request(
    cache: Cache, request: RequestHandle, watcher: RequestWatcher, message: EvictionRequest
) -> None:
    """Publish an eviction request, replacing a finished one with the same name."""
    await clear_previous_request(cache, request, watcher)
    cache.publish(topics.REQUEST, message, request.node, **request.levels)


def resolve_target(cache: Cache, options: RequestOptions) -> tuple[str | None, PodReference]:
    """Return the node and workload instance to evict. Raises `NotFoundError`.

    An unobserved workload can be targeted by full name and UID. Its node is then None, and the
    controller decides whether the request is valid.
    """
    workloads = [
        workload for workload in list_known_pods(cache) if options.uid in (None, workload[1].uid)
    ]
    text = resolve_name(cache, options.pod)
    namespace, _, name = text.partition("/")
    known = any(text in tuple(pod_names(workload)) for workload in workloads)
    if options.uid is not None and name and not known:
        return None, PodReference(namespace=namespace, name=name, uid=options.uid)
    node, pod = find_workload(cache, text, workloads)
    return node, PodReference(namespace=pod.namespace, name=pod.name, uid=pod.uid)


async def clear_previous_request(
    cache: Cache, request: RequestHandle, watcher: RequestWatcher
) -> None:
    """Clear a finished request with the same name; republishing alone would not restart it."""
    status = request.status(cache)
    if status is None or not is_request_finished(status.conditions):
        return
    cache.clear(topics.REQUEST, request.node, **request.levels)
    deadline = asyncio.get_running_loop().time() + CLEAR_TIMEOUT_SECONDS
    while request.status(cache) is not None:
        remaining = deadline - asyncio.get_running_loop().time()
        if remaining <= 0 or not await watcher.wait_for_change(remaining):
            break


async def wait_for_first_status(watcher: RequestWatcher) -> RequestOutcome | None:
    """Wait briefly for the controller's reply. Return the outcome, or None if still pending."""
    deadline = asyncio.get_running_loop().time() + FIRST_STATUS_TIMEOUT_SECONDS
    while not watcher.answered:
        remaining = deadline - asyncio.get_running_loop().time()
        if remaining <= 0 or not await watcher.wait_for_change(remaining):
            break
    return watcher.outcome()


async def wait_for_outcome(
    cache: Cache,
    request: RequestHandle,
    watcher: RequestWatcher,
    seconds: float | None,
    on_progress: Callable[[], None],
) -> RequestOutcome:
    """Call `on_progress` on each change until the request finishes. Raises `TimedOutError`."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + (float("inf") if seconds is None else seconds)
    # Treat "no status yet" as already reported, so that it is shown only if it persists.
    reported: object = summarize_progress(None, None)
    next_report = loop.time() + FIRST_STATUS_TIMEOUT_SECONDS
    while (outcome := watcher.outcome()) is None:
        progress = summarize_progress(request.status(cache), request.eviction(cache))
        if progress != reported or loop.time() >= next_report:
            reported, next_report = progress, loop.time() + PROGRESS_INTERVAL_SECONDS
            on_progress()
        remaining = deadline - loop.time()
        if remaining <= 0:
            raise TimedOutError(f"timed out after {seconds:g} s; {describe_pending(request)}")
        await watcher.wait_for_change(min(remaining, POLL_SECONDS))
    return outcome


def describe_delay(cache: Cache, request: RequestHandle, now: datetime) -> str:
    """Say why a node may not act on a request now and how long it will wait; empty if it can."""
    if not (problem := explain_unresponsive(cache, request.node, Role.CONTROLLER, now)):
        return ""
    return f"{request.node} is unreachable: {problem}; {describe_wait(request)}"


def describe_wait(request: RequestHandle) -> str:
    """Say how long an unanswered request waits for its node."""
    wait = "with no time limit, unless you withdraw it"
    if request.expiration_time is not None:
        wait = f"until it expires at {format_time(request.expiration_time)}"
    return f"the request will wait for it {wait}"


def describe_pending(request: RequestHandle) -> str:
    """Return the notice that a request is still pending, with the command that cancels it."""
    command = f"evictd withdraw {request.namespace}/{request.name}"
    return f"the request is still pending; cancel it with `{command}`"


def clear_if_final(cache: Cache, request: RequestHandle, outcome: RequestOutcome) -> None:
    """Clear the retained request once it has finished, which is the requester's job."""
    if outcome.final:
        cache.clear(topics.REQUEST, request.node, **request.levels)
