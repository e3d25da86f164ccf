"""Responders that delegate to another program through a webhook or an MQTT topic.

Both send an `EvictionNotice` as JSON:

- `Webhook` POSTs it to a URL. Status 200 or 201 means complete; 202 means poll again.
- `WorkloadTopic` publishes it on the workload's own topic, repeating it while the workload is
  silent. The workload replies with Report messages and needs no evictd library.

The operator configures the URL and topics; they never come from an MQTT message.
"""

from asyncio import IncompleteReadError
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import cast
from urllib.parse import urlsplit

import aiohttp
import anyio
import msgspec
import structlog
from aiohttp import ClientResponse, ClientSession, ClientTimeout
from anyio.abc import TaskGroup

from evictd.bus.workload_topics import EXTERNAL_PAYLOAD_BYTES_MAX, TopicSubscription
from evictd.core.errors import InputError, PeerError
from evictd.core.protocol.constants import HEARTBEAT_SECONDS, MESSAGE_LENGTH_MAX
from evictd.core.protocol.topic_templates import TopicPair, render_topic, template_filter
from evictd.messages.validation.decoding import decode
from evictd.responder.api import TIMEOUT_SECONDS, Work
from evictd_schemas import Eviction, Report
from evictd_schemas.values.eviction import ResponderState

REQUEST_TIMEOUT_SECONDS = 60.0
"""Timeout for one HTTP request to a webhook."""

WEBHOOK_POLL_SECONDS = 10.0
"""Polling interval if the response has no `Retry-After` header in seconds."""

RETRY_AFTER_SECONDS_MIN = 0.5
"""Lower bound on `Retry-After`, so that a struggling server is not polled in a tight loop."""

RETRY_AFTER_SECONDS_MAX = 300.0
"""Upper bound on `Retry-After`, because the responder must keep reporting progress."""

RESPONSE_BYTES_MAX = MESSAGE_LENGTH_MAX
"""Response bodies are truncated to the maximum size of a report message."""

COMPLETE_STATUSES = (200, 201)

IN_PROGRESS_STATUS = 202

NOTICE_RESEND_SECONDS = 30.0
"""Interval for resending a notice until the first reply, since the workload may be offline. After a
reply, the interval is `HEARTBEAT_SECONDS`. A reconnect triggers an immediate resend, because a
reply may have been lost.
"""

REPORTED_ERRORS_MAX = 10
"""How many distinct errors about invalid replies are reported for one Eviction."""

log = structlog.get_logger(__name__)


class EvictionNotice(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The payload that asks a webhook or workload to prepare for eviction, or to undo that.

    Receivers deduplicate by `eviction_uid`. `state` is `Active`, or `Canceled` if the eviction was
    withdrawn. `resumed` is true if an earlier attempt was interrupted.
    """

    eviction_uid: str
    node: str
    state: str
    resumed: bool
    eviction: Eviction


def encode_notice(work: Work, state: ResponderState) -> bytes:
    """Encode the `EvictionNotice` for this Eviction as JSON."""
    notice = EvictionNotice(
        eviction_uid=work.eviction.metadata.uid,
        node=work.node,
        state=state,
        resumed=work.resumed,
        eviction=work.eviction,
    )
    return msgspec.json.encode(notice)


class Webhook:
    """POSTs the eviction notice to a URL repeatedly until the response is final."""

    def __init__(self, url: str, *, timeout_seconds: float = TIMEOUT_SECONDS) -> None:
        self._url = url
        self._display_url = _origin(url)
        self._timeout_seconds = timeout_seconds

    async def respond(self, work: Work) -> str:
        """Poll the webhook and return its final response body, reporting new bodies as progress.

        Raises `PeerError` for any status other than 200, 201 and 202, and `TimeoutError` if the
        overall timeout expires.
        """
        last = ""
        try:
            with anyio.fail_after(self._timeout_seconds):
                while True:
                    async with self._post(work, ResponderState.ACTIVE) as response:
                        text = await _read_body(response)
                        if response.status in COMPLETE_STATUSES:
                            return text or "done"
                        wait_seconds = _retry_after_seconds(response)
                    if text != last:
                        work.progress(text)
                        last = text
                    await anyio.sleep(wait_seconds)
        except TimeoutError as error:
            raise TimeoutError(f"timed out after {self._timeout_seconds:g} s: {last}") from error

    async def restore(self, work: Work) -> None:
        """Notify the webhook that the eviction was withdrawn."""
        async with self._post(work, ResponderState.CANCELED):
            return

    @asynccontextmanager
    async def _post(self, work: Work, state: ResponderState) -> AsyncIterator[ClientResponse]:
        try:
            async with (
                ClientSession(timeout=ClientTimeout(total=REQUEST_TIMEOUT_SECONDS)) as session,
                session.post(
                    self._url,
                    data=encode_notice(work, state),
                    headers={"Content-Type": "application/json"},
                    allow_redirects=False,
                ) as response,
            ):
                if response.status not in (*COMPLETE_STATUSES, IN_PROGRESS_STATUS):
                    text = await _read_body(response)
                    raise PeerError(f"{self._display_url} returned HTTP {response.status}: {text}")
                yield response
        except aiohttp.ClientError as error:
            raise PeerError(f"{self._display_url}: {_describe_error(error)}") from error
        except TimeoutError as error:
            raise PeerError(
                f"{self._display_url}: no response within {REQUEST_TIMEOUT_SECONDS:g} s"
            ) from error


def _origin(url: str) -> str:
    """Return the URL's scheme, host and port. The other parts often contain secrets."""
    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"


def _describe_error(error: aiohttp.ClientError) -> str:
    """Describe an HTTP client error without revealing the full URL."""
    if isinstance(error, aiohttp.ClientResponseError):
        return error.message
    return "invalid URL" if isinstance(error, aiohttp.InvalidURL) else str(error)


async def _read_body(response: ClientResponse) -> str:
    try:
        body = await response.content.readexactly(RESPONSE_BYTES_MAX)
    except IncompleteReadError as shorter:
        body = shorter.partial
    return body.decode(errors="replace").strip()


def _retry_after_seconds(response: ClientResponse) -> float:
    header = response.headers.get("Retry-After", "")
    seconds = float(header) if header.isdecimal() else WEBHOOK_POLL_SECONDS
    return min(max(seconds, RETRY_AFTER_SECONDS_MIN), RETRY_AFTER_SECONDS_MAX)


class WorkloadTopic:
    """Publishes the eviction notice on a workload's MQTT topic and waits for its replies."""

    def __init__(self, topic_pair: TopicPair, *, timeout_seconds: float = TIMEOUT_SECONDS) -> None:
        self._topic_pair = topic_pair
        self._timeout_seconds = timeout_seconds

    @property
    def subscriptions(self) -> tuple[str, ...]:
        """The topic filter that matches the replies of all workloads."""
        return (template_filter(self._topic_pair.answer),)

    async def respond(self, work: Work) -> str:
        """Notify the workload, wait for a reply with a `completionTime`, and return its message.

        Raises `InputError` if the workload's name is not valid in a topic, `TimeoutError` if the
        timeout expires, and `PeerError` if the reply has `failed` set.
        """
        topic_pair = _render_topics(self._topic_pair, work)
        last_message = f"sent eviction notice to {topic_pair.question}; no reply yet"
        work.progress(last_message, expected_completion=timedelta(seconds=self._timeout_seconds))

        with work.subscribe(topic_pair.answer) as subscription:
            conversation = _Conversation(work, topic_pair, subscription, last_message)
            try:
                with anyio.fail_after(self._timeout_seconds):
                    async with anyio.create_task_group() as tasks:
                        reply = await conversation.run(tasks)
                        tasks.cancel_scope.cancel()
            except TimeoutError as error:
                reason = f"timed out after {self._timeout_seconds:g} s: {conversation.last_message}"
                raise TimeoutError(reason) from error

        if reply.failed:
            raise PeerError(reply.message or "the workload reported a failure")
        return reply.message or "done"

    async def restore(self, work: Work) -> None:
        """Notify the workload that the eviction was withdrawn."""
        work.publish(
            _render_topics(self._topic_pair, work).question,
            encode_notice(work, ResponderState.CANCELED),
        )


class _Conversation:
    """Sends the notice for one Eviction and processes the workload's replies until completion."""

    def __init__(
        self, work: Work, topic_pair: TopicPair, subscription: TopicSubscription, last_message: str
    ) -> None:
        self._work = work
        self._topic_pair = topic_pair
        self._subscription = subscription
        self._last_reply: Report | None = None
        self._committed = False
        self._resend_at = 0.0
        self._reported_errors: dict[str, None] = {}
        self.last_message = last_message
        """The most recently reported progress message."""

    async def run(self, tasks: TaskGroup) -> Report:
        """Send the eviction notice to the workload over MQTT, and return its final reply.

        Earlier replies are forwarded as progress. Background waits run in `tasks`.
        """
        self._send_notice()
        while True:
            payload = await self._receive()
            try:
                reply = _decode_reply(payload)
                if reply.eviction_uid != self._work.eviction.metadata.uid:
                    continue  # a reply about a different Eviction
                if reply.completion_time is not None:
                    return reply
                if reply != self._last_reply:
                    self._report_progress(reply, tasks)
            except ValueError as error:
                self._reject(str(error))

    def _send_notice(self) -> None:
        self._work.publish(
            self._topic_pair.question, encode_notice(self._work, ResponderState.ACTIVE)
        )
        self._schedule_resend()

    def _schedule_resend(self) -> None:
        seconds = NOTICE_RESEND_SECONDS if self._last_reply is None else HEARTBEAT_SECONDS
        self._resend_at = anyio.current_time() + seconds

    async def _receive(self) -> bytes:
        """Wait for the next reply, resending the notice after silence or a reconnect."""
        while True:
            with anyio.CancelScope(deadline=self._resend_at):
                payload = await self._subscription.take()
                if payload is not None:
                    return payload
            self._send_notice()

    def _report_progress(self, reply: Report, tasks: TaskGroup) -> None:
        """Forward a reply's progress and point of no return to the controller."""
        self.last_message = reply.message or self.last_message
        self._work.progress(self.last_message, expected_completion=reply.expected_completion_time)
        self._last_reply = reply
        self._schedule_resend()
        if reply.point_of_no_return and not self._committed:
            self._committed = True
            tasks.start_soon(self._work.point_of_no_return)

    def _reject(self, reason: str) -> None:
        """Log and report an invalid reply, once per distinct reason."""
        if reason in self._reported_errors or len(self._reported_errors) >= REPORTED_ERRORS_MAX:
            return
        self._reported_errors[reason] = None
        topic = self._topic_pair.answer
        log.warning(
            "invalid reply from workload", topic=topic, pod=self._work.pod.name, reason=reason
        )
        self.last_message = f"invalid reply on {topic}: {reason}"
        self._work.progress(self.last_message)


def _render_topics(topic_pair: TopicPair, work: Work) -> TopicPair:
    """Fill the topic templates with the workload's namespace, name and node."""
    pod = work.pod
    values = {"namespace": pod.namespace, "name": pod.name, "node": work.node}
    try:
        question = render_topic(topic_pair.question, values)
        reply = render_topic(topic_pair.answer, values)
    except ValueError as error:
        raise InputError(
            f"cannot build an MQTT topic for {pod.namespace}/{pod.name}: {error}"
        ) from error
    return TopicPair(question=question, answer=reply)


def _decode_reply(payload: bytes) -> Report:
    """Decode a workload's reply. Raises `ValueError` unless it is a valid Report."""
    if len(payload) > EXTERNAL_PAYLOAD_BYTES_MAX:
        raise ValueError(f"payload is longer than {EXTERNAL_PAYLOAD_BYTES_MAX} bytes")
    decoded = decode(Report, payload, node="")
    if decoded.problems:
        raise ValueError("; ".join(f"{item.field}: {item.reason}" for item in decoded.problems))
    return cast("Report", decoded.message)
