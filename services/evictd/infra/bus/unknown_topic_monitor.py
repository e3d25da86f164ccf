"""Report messages that no worker reads: unknown topics and unserved nodes.

MQTT has no filter for "everything else", so finding these messages takes `evictd/v1/#`. All
evaluators on a broker join one shared subscription to it. The broker hands each message to only
one of them, so a node's share of the traffic does not grow with the number of nodes.

The monitor has its own connection because overlapping subscriptions would deliver messages to the
workers twice, and because eviction must not depend on the broker allowing this subscription.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from difflib import get_close_matches
from fnmatch import fnmatchcase
from functools import lru_cache
from uuid import uuid4

import anyio
import msgspec
import structlog
from aiomqtt import Client, MqttError

from evictd.core import bridge_topics
from evictd.core.protocol.constants import ONLINE_STATUSES
from evictd.infra.bus.address import Address
from evictd.infra.bus.client import SubscriptionRefusedError, connect, receive, subscribe
from evictd.infra.bus.presence import read_status
from evictd.infra.bus.receive_queue import ReceiveQueue
from evictd.infra.concurrency import DECODE_ERRORS
from evictd.infra.ignored_message_events import REASON, Notices
from evictd_schemas import Event, topics
from evictd_schemas.topics import ALL, ROOT, Role

SHARED_FILTER = f"$share/evictd-notices/{ROOT}/#"
RETRY_SECONDS = 5.0
STATUSES_MAX = 20_000

_WORKERS = (ALL, Role.EVALUATOR, Role.COLLECTOR)
_NOTICES = topics.EVENT.everywhere(worker=Role.EVALUATOR, reason=REASON)
_INPUTS = (
    topics.OBSERVATION,
    topics.REQUEST,
    topics.REPORT,
    topics.REGISTRATION,
    topics.OPERATOR_COMMAND,
)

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

    async def run(self, address: Address) -> None:
        """Watch the broker for misaddressed messages on a separate connection until cancelled."""
        stopping = asyncio.Event()
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._stay_connected, address, stopping)
            try:
                await anyio.sleep_forever()
            finally:
                stopping.set()

    def inspect(self, topic: str, payload: bytes) -> None:
        """Publish `MessageIgnored` if a message's topic is unknown or its node has no worker."""
        parsed_topic = topics.parse(topic)
        if parsed_topic is None:
            if payload and not _is_probe_topic(topic) and bridge_topics.parse(topic) is None:
                self._notices.publish(topic, "UnknownTopic", _suggest_topic(topic[:400]))
        elif parsed_topic.kind is topics.WORKER:
            self._track_worker(parsed_topic.node, parsed_topic.names["worker"], payload)
        elif topics.matches(_NOTICES, topic):  # Evaluators share one rate limit.
            with suppress(*DECODE_ERRORS):
                data = msgspec.json.decode(payload, type=Event).data
                self._notices.reserve(str(data.get("topic")), str(data.get("cause")))
        elif payload and parsed_topic.kind in _INPUTS and not self._is_served(parsed_topic.node):
            explanation = (
                f"no evictd on this broker serves node {parsed_topic.node!r}; publish to"
                f" {' or '.join(self._serves)}, or add the node to `serve` in the configuration"
            )
            self._notices.publish(topic, "UnservedNode", explanation)

    def _track_worker(self, node: str, worker: str, payload: bytes) -> None:
        self._patterns.pop((node, worker), None)
        status = read_status(payload)
        if status is not None and worker in _WORKERS and len(self._patterns) < STATUSES_MAX:
            self._patterns[node, worker] = status.serves if status.status in ONLINE_STATUSES else ()

    def _is_served(self, node: str) -> bool:
        """Return whether any evictd process handles this node, counting its own offline workers."""
        return any((node, worker) in self._patterns for worker in _WORKERS) or any(
            fnmatchcase(node, pattern)
            for patterns in (self._serves, *self._patterns.values())
            for pattern in patterns
        )

    async def _stay_connected(self, address: Address, stopping: asyncio.Event) -> None:
        with anyio.CancelScope(shield=True):  # Cancelling aiomqtt's exit leaks its task.
            while not stopping.is_set():
                try:
                    async with (
                        connect(address, f"evictd-notices-{uuid4().hex[:12]}") as client,
                        anyio.create_task_group() as tasks,
                    ):
                        tasks.start_soon(self._receive, client)
                        tasks.start_soon(self._subscribe, client)
                        await stopping.wait()
                        tasks.cancel_scope.cancel()
                except* MqttError:  # The main connection reports broker outages.
                    with anyio.move_on_after(RETRY_SECONDS):
                        await stopping.wait()

    async def _receive(self, client: Client) -> None:
        await receive(client, ReceiveQueue(), lambda item: self.inspect(item.topic, item.payload))

    async def _subscribe(self, client: Client) -> None:
        self._patterns.clear()
        statuses = [topics.WORKER.everywhere(worker=worker) for worker in _WORKERS]
        try:
            await subscribe(client, (*statuses, _NOTICES), no_local=False, qos=0)
            await subscribe(client, (SHARED_FILTER,), no_local=False, qos=0)
        except SubscriptionRefusedError as error:
            log.info("reporting unknown topics for this node only", reason=str(error))
            with suppress(SubscriptionRefusedError):
                own = (f"{ROOT}/{self._node}/#",)
                await subscribe(client, own, no_local=False, listing=False, qos=0)


@lru_cache(maxsize=100)
def _suggest_topic(topic: str) -> str:
    levels = topic.lower().split("/")
    names = {kind.levels[0] for kind in _INPUTS}
    for level in levels[3:4] + levels[2:3]:  # The sender may have left out the node.
        if similar := get_close_matches(level, names, n=1):
            path = next(kind.path for kind in _INPUTS if kind.levels[0] in similar)
            return f"unknown topic; did you mean {ROOT}/{{node}}/{path}?"
    return "unknown topic; docs/reference/mqtt-protocol.md lists all topics"


def _is_probe_topic(topic: str) -> bool:
    """Return whether `evictd doctor` publishes its test message on this topic."""
    return topic.startswith(f"{topics.ROOT}/doctor-") and topic.endswith("/trial")
