"""Report misaddressed messages: unknown topics, the workers' own topics and unserved nodes.

The same subscription shows registrations that lack the retain flag, and invalid reload requests.

MQTT has no filter for "everything else", so finding these messages takes `evictd/v1/#`. All
evaluators on a broker join one shared subscription to it. The broker hands each message to only
one of them, so a node's share of the traffic does not grow with the number of nodes.

The monitor has its own connection because overlapping subscriptions would deliver messages to the
workers twice, and because eviction must not depend on the broker allowing this subscription.
"""

from collections.abc import Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from typing import Any

import msgspec
import structlog
from aiomqtt import Client

from evictd.bus.address import Address
from evictd.bus.client import SubscriptionRefusedError, subscribe
from evictd.bus.presence import read_status
from evictd.bus.router import Delivery
from evictd.bus.side_connection import run_side_connection
from evictd.core.network import bridge_topics
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.core.protocol.workers import is_custom
from evictd.framework.ignored_message_events import Notices
from evictd.framework.reload_requests import decode_request
from evictd.messages.validation.authorship import (
    INPUT_TOPICS,
    is_hand_written_output,
    needs_retain_flag,
)
from evictd.messages.validation.topic_advice import explain_output_topic, explain_unknown_topic
from evictd.system.concurrency import DECODE_ERRORS
from evictd_schemas import Event, topics
from evictd_schemas.events import read_data
from evictd_schemas.events.workers import MessageIgnored
from evictd_schemas.topics import ALL, ROOT, ParsedTopic, Role
from evictd_schemas.values.events import IgnoreCause

SHARED_FILTER = f"$share/evictd-notices/{ROOT}/#"
RETRY_SECONDS = 5.0
STATUSES_MAX = 20_000

_WORKERS = (ALL, Role.EVALUATOR, Role.COLLECTOR)
_CAUSES = (
    IgnoreCause.UNKNOWN_TOPIC,
    IgnoreCause.OUTPUT_TOPIC,
    IgnoreCause.UNSERVED_NODE,
    IgnoreCause.NOT_RETAINED,
)
_NOT_RETAINED = (
    "a restart of evictd can undo this message, because it is not retained;"
    " publish it again with the retain flag (mosquitto_pub -r)"
)
_INVALID_RELOAD = 'nothing was reloaded; send {"uid": "TEXT"}, with a new short text each time'
_NOTICES = topics.EVENT.everywhere(worker=Role.EVALUATOR, reason=MessageIgnored.reason)

log = structlog.get_logger(__name__)


class TopicMonitor:
    """Warns about MQTT messages sent to unknown evictd topics or to nodes that no worker handles.

    `serves` holds glob patterns of the nodes that this process handles besides `node`.
    """

    def __init__(self, node: str, serves: Sequence[str], notices: Notices) -> None:
        self._node = node
        self._serves = (node, *serves)
        self._notices = notices
        self._patterns: dict[tuple[str, str], Sequence[str]] = {}
        """What each (node, worker) serves. Empty while that worker is disconnected."""
        self._custom: set[tuple[str, str]] = set()
        """The (node, worker) of each custom worker, whose output needs no `epoch`."""

    async def run(self, address: Address) -> None:
        """Watch the broker for misaddressed messages on a separate connection until cancelled."""
        await run_side_connection(
            address, "notices", self._subscribe, self._receive, RETRY_SECONDS, is_advisory=True
        )

    def inspect(self, topic: str, payload: bytes, *, is_retained: bool = True) -> None:
        """Publish `MessageIgnored` if no worker expects a message, or if it would not last."""
        parsed_topic = topics.parse(topic)
        if parsed_topic is None:
            if payload and not _is_probe_topic(topic) and bridge_topics.parse(topic) is None:
                self._notices.publish(
                    topic, IgnoreCause.UNKNOWN_TOPIC, explain_unknown_topic(topic[:400])
                )
        elif parsed_topic.kind is topics.WORKER:
            self._track_worker(parsed_topic.node, parsed_topic.names["worker"], payload)
        elif topics.matches(_NOTICES, topic):  # Do not repeat another evaluator's warning.
            with suppress(*DECODE_ERRORS):
                data = read_data(msgspec.json.decode(payload, type=Event))
                if isinstance(data, MessageIgnored) and data.cause in _CAUSES:
                    self._notices.reserve(data.topic, data.cause)
        elif is_hand_written_output(parsed_topic, payload):
            if (parsed_topic.node, parsed_topic.kind.writer) in self._custom:
                return
            self._notices.publish(
                topic, IgnoreCause.OUTPUT_TOPIC, explain_output_topic(parsed_topic)
            )
        elif (
            payload and parsed_topic.kind in INPUT_TOPICS and not self._is_served(parsed_topic.node)
        ):
            explanation = (
                f"no evictd on this broker serves node {parsed_topic.node!r}; publish to"
                f" {' or '.join(self._serves)}, or add the node to `serve` in the configuration"
            )
            self._notices.publish(topic, IgnoreCause.UNSERVED_NODE, explanation)
        else:
            self._inspect_effect(topic, parsed_topic, payload, is_retained=is_retained)

    def _inspect_effect(
        self, topic: str, parsed_topic: ParsedTopic[Any], payload: bytes, *, is_retained: bool
    ) -> None:
        """Warn of a correctly addressed message that lacks the retain flag, or is a bad reload."""
        is_clearing = is_retained and not payload
        if not is_retained and needs_retain_flag(parsed_topic, payload):
            self._notices.publish(topic, IgnoreCause.NOT_RETAINED, _NOT_RETAINED)
        elif parsed_topic.kind is topics.RELOAD and not (is_clearing or decode_request(payload)):
            self._notices.publish(topic, IgnoreCause.INVALID_VALUE, _INVALID_RELOAD)

    def _track_worker(self, node: str, worker: str, payload: bytes) -> None:
        self._patterns.pop((node, worker), None)
        self._custom.discard((node, worker))
        status = read_status(payload)
        is_online = status is not None and status.status in ONLINE_STATUSES
        if status and is_online and is_custom(status) and len(self._custom) < STATUSES_MAX:
            self._custom.add((node, worker))
        if status is not None and worker in _WORKERS and len(self._patterns) < STATUSES_MAX:
            self._patterns[node, worker] = status.serves if is_online else ()

    def _is_served(self, node: str) -> bool:
        """Return whether any evictd process handles this node, counting its own offline workers."""
        return any((node, worker) in self._patterns for worker in _WORKERS) or any(
            fnmatchcase(node, pattern)
            for patterns in (self._serves, *self._patterns.values())
            for pattern in patterns
        )

    def _receive(self, message: Delivery) -> None:
        self.inspect(message.topic, message.payload, is_retained=message.is_retained)

    async def _subscribe(self, client: Client) -> None:
        self._patterns.clear()
        self._custom.clear()
        try:
            await subscribe(client, (topics.WORKER.everywhere(), _NOTICES), no_local=False, qos=0)
            await subscribe(client, (SHARED_FILTER,), no_local=False, keeps_flag=True, qos=0)
        except SubscriptionRefusedError as error:
            log.info("reporting unknown topics for this node only", reason=str(error))
            with suppress(SubscriptionRefusedError):
                own = (f"{ROOT}/{self._node}/#",)
                await subscribe(client, own, no_local=False, listing=False, keeps_flag=True, qos=0)


def _is_probe_topic(topic: str) -> bool:
    """Return whether `evictd doctor` publishes its test message on this topic."""
    return topic.startswith(f"{topics.ROOT}/doctor-") and topic.endswith("/trial")
