"""Broker connection options for the commands that read or publish on the bus.

The address and credentials come from the first available source: flags, environment or
configuration; the broker that evictd runs on this host; the files saved by `evictd client-config`.
"""

import asyncio
import logging
import sys
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import wraps
from operator import attrgetter
from pathlib import Path
from typing import Any

import anyio
import click

from evictd.app.credentials import broker_address, connect_client
from evictd.bus import Delivery, Router
from evictd.bus.broker.acl import OPERATOR, USERS
from evictd.bus.mqtt import MqttLink
from evictd.client import Address, Cache, CacheEntry
from evictd.client.cache import ALL_NODES
from evictd.core.errors import InputError, PeerError
from evictd.core.protocol.constants import CENTRAL_NODE
from evictd.interfaces.cli.config_loading import load_running_config
from evictd.interfaces.cli.options import active_config_option
from evictd.interfaces.cli.output import print_notice
from evictd.interfaces.cli.parameter_types import Command, Duration
from evictd.interfaces.views.health.node_health import is_self_sufficient
from evictd.system import logs
from evictd.system.concurrency import in_thread
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import DECISION, OBSERVATION, PRESSURE, WORKER, Topic, segment_problem

CONNECT_SECONDS = 5.0
"""How long the broker may be silent until the command has received all retained messages."""
CHECK_QUIET_SECONDS = 0.02
"""Every command waits for the check for dropped messages, so it ends after a short pause."""
NODE_STATE: tuple[Topic[Any], ...] = (OBSERVATION, PRESSURE, WORKER)
"""Without one of these messages, a running node looks unhealthy or empty."""
INTERRUPTED = 130
"""Exit code after Ctrl-C."""
READ_ONLY_USERS = frozenset(USERS) - {OPERATOR}
"""Users whose requests the broker silently drops under the default access control list."""


@dataclass(frozen=True, kw_only=True)
class BusOptions:
    """The values of `--config`, `--broker`, `--node` and `--timeout`."""

    file: Path | None
    broker: str | None
    node: str | None
    timeout: float | None
    loaded: Configuration | None = None
    """The configuration to use instead of reading `file`."""

    def __post_init__(self) -> None:
        if self.node is not None and (problem := segment_problem(self.node)) is not None:
            raise InputError(f"invalid node name {self.node!r}: {problem}")

    def configuration(self) -> Configuration:
        """Load the selected configuration. Raises `ConfigurationError`."""
        return self.loaded or load_running_config(self.file, self.broker)

    @asynccontextmanager
    async def connect(
        self,
        seconds: float = CONNECT_SECONDS,
        *,
        writable: bool = False,
        is_sufficient: Callable[[Cache], bool] = lambda _cache: True,
    ) -> AsyncIterator[Cache]:
        """Connect and yield a cache of the retained messages for the selected node, or all.

        If `is_sufficient` rejects the selected node's messages, this reads all nodes instead, which
        takes seconds in a large fleet.

        Raises `PeerError` if the broker is unreachable, and `InputError` if `writable` is set but
        the broker user is read-only.
        """
        configuration = self.configuration()
        address = await in_thread(lambda: broker_address(configuration))
        if writable and address.username in READ_ONLY_USERS:
            raise InputError(
                f"broker user {address.username} is read-only; use the operator login, for "
                "example with `docker compose run --rm cli`"
            )
        role = (address.username or "").partition(".")[0]
        if writable and configuration.node == CENTRAL_NODE and role in READ_ONLY_USERS:
            raise InputError(
                f"a {role} login cannot run this command; use the fleet's operator.yaml"
            )
        logs.configure(worker="reader", node=self.node or "", level=logging.CRITICAL)

        for scope in (self.node or ALL_NODES, ALL_NODES):
            async with connect_client(configuration, address, scope, seconds) as cache:
                if scope == ALL_NODES or is_sufficient(cache):
                    await warn_about_dropped_messages(cache, address, scope)
                    yield cache
                    return

    async def follow_serving_workers(self, cache: Cache) -> None:
        """Read the other nodes' worker statuses if the selected node depends on any of them."""
        if self.node is not None and not is_self_sufficient(cache, self.node):
            with anyio.move_on_after(self.connect_seconds):
                await cache.follow_all_workers()

    @property
    def connect_seconds(self) -> float:
        """The connection timeout for commands whose `--timeout` applies to the broker."""
        return CONNECT_SECONDS if self.timeout is None else self.timeout


async def warn_about_dropped_messages(cache: Cache, address: Address, scope: str) -> None:
    """Warn if the broker has dropped the retained messages that overflowed its queue.

    MQTT does not report that, so a second connection asks again for a small sample. Any message
    that only this connection receives was dropped. The broker drops from the end, so the sample is
    each node's Decision, plus the state of the node that arrived last, its missing kinds first.

    After a loss, `cache.authoritative` is false: a missing message no longer proves anything.
    """
    listed = [entry for entry in _list_node_state(cache) if entry.is_retained]
    last_node = (
        max(listed, key=attrgetter("received_seconds")).parsed_topic.node if listed else scope
    )
    kinds = sorted(NODE_STATE, key=lambda kind: len(cache.objects(kind, last_node)))
    filters = [DECISION.everywhere(scope), *(kind.everywhere(last_node) for kind in kinds)]

    router = Router()
    link = MqttLink(router, address, filters=filters, quiet_seconds=CHECK_QUIET_SECONDS)
    with suppress(PeerError):  # The command itself needs no second connection.
        async with link.running(CONNECT_SECONDS):
            pass

    # Filter the extra messages through a cache, so that invalid ones do not count as dropped.
    dropped = Cache(Router())
    for topic, payload in router.retained.items():
        if topic not in cache:
            dropped.deliver(Delivery(topic=topic, payload=payload))
    if count := len({entry.parsed_topic.node for entry in _list_node_state(dropped)}):
        cache.authoritative = False
        print_notice(
            f"warning: {address.url} dropped the messages of at least {count} "
            f"{'node' if count == 1 else 'nodes'}, so this output may be wrong; "
            "raise its max_queued_messages and max_queued_bytes"
        )


def _list_node_state(cache: Cache) -> list[CacheEntry[Any]]:
    return [*cache.objects(kind) for kind in (DECISION, *NODE_STATE)]


def bus_options(
    *, node: str = "all nodes", timeout: str = "for the broker. Default: 5s"
) -> Callable[[Command], Command]:
    """Add the broker connection options, passed to the command as one `BusOptions` argument.

    `node` describes the default of `--node` in the help text, and `timeout` completes the sentence
    "Time to wait ...".
    """
    options = (
        click.option("--timeout", type=Duration(unlimited=True), help=f"Time to wait {timeout}."),
        click.option("--node", help=f"Only this node. Default: {node}."),
        click.option("--broker", help="Broker URL. Default: the configured or local broker."),
        active_config_option,
    )

    def decorate(command: Command) -> Command:
        wrapped: Command = _with_bus_options(command)
        for option in options:
            wrapped = option(wrapped)
        return wrapped

    return decorate


def _with_bus_options(command: Command) -> Command:
    @wraps(command)  # Click stores a command's options on the function.
    def call(
        *,
        file: Path | None,
        broker: str | None,
        node: str | None,
        timeout: float | None,
        **rest: Any,
    ) -> Any:
        return command(BusOptions(file=file, broker=broker, node=node, timeout=timeout), **rest)

    return call


def run_async[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine. On Ctrl-C, exit with code 130 and no traceback."""
    try:
        return asyncio.run(work)
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)


def utc_now() -> datetime:
    return datetime.now(UTC)
