"""The gateway worker: follows the bus and serves HTTP. It makes no decisions.

A crash of any other worker ends its process. The gateway instead restarts each of its own tasks, so
that none of its failures can interrupt evictions.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import anyio
import structlog

from evictd.app.credentials import state_directory_of
from evictd.app.live_configuration import LiveConfiguration
from evictd.config.listen_address import format_url, parse_listen_address
from evictd.core.backoff import CONNECTION_SECONDS_MAX, BackOff
from evictd.core.errors import EvictdError
from evictd.core.text.redaction import redact
from evictd.framework.context import WorkerContext
from evictd.interfaces.gateway import demo, preview_api, read_api, write_api
from evictd.interfaces.gateway.access import load_policy
from evictd.interfaces.gateway.commands import clear_finished
from evictd.interfaces.gateway.home_assistant.publisher import Publisher
from evictd.interfaces.gateway.metrics.endpoint import Metrics
from evictd.interfaces.gateway.node_history import load_local_history, load_snapshots
from evictd.interfaces.gateway.notifications.notifier import Notifier
from evictd.interfaces.gateway.openapi import build_openapi_route
from evictd.interfaces.gateway.routing import Route
from evictd.interfaces.gateway.server import open_listener, serve
from evictd.interfaces.gateway.session_api import SessionApi
from evictd.interfaces.gateway.state import GatewayState
from evictd.interfaces.gateway.static_files import load_static_routes
from evictd.interfaces.gateway.stream import Stream
from evictd.interfaces.gateway.usage_api import UsageApi
from evictd.interfaces.gateway.web_app import build_app
from evictd.interfaces.views.health.gateway_health import SERVE_RETRY_SECONDS_MAX
from evictd.system.concurrency import in_thread
from evictd.system.logs import is_startup_quiet
from evictd_schemas import GatewayStatus

ERROR_LENGTH_MAX = 1000

log = structlog.get_logger(__name__)


class Gateway:
    """The worker that serves the API, the dashboard and the integrations.

    A `standalone` gateway has its own process: it follows every node on the broker, serves requests
    at full speed, and exits if it cannot listen. In a container it keeps trying instead: restarts
    would hide the reason and interrupt notifications.
    """

    def __init__(
        self,
        context: WorkerContext[Any, Any, Any],
        live: LiveConfiguration,
        *,
        standalone: bool,
    ) -> None:
        configuration = live.current
        self._context = context
        self._standalone = standalone
        self._directory = state_directory_of(configuration)
        scope = "+" if standalone else context.scope
        self.state = GatewayState(live, context.bus, scope, context.is_connected)
        self.state.subscribe(partial(clear_finished, self.state.cache))
        self.url: str | None = None
        """The dashboard's address, or None until the gateway is listening."""
        self._status = GatewayStatus()
        self._stream = Stream(self.state)
        self._routes: list[Route] = [
            *read_api.ROUTES,
            *preview_api.ROUTES,
            UsageApi(self._directory).route,
            *write_api.ROUTES,
            *demo.ROUTES,
            self._stream.route,
            Metrics(self.state).route,
        ]
        self._tasks: list[Callable[[], Awaitable[None]]] = [self.state.cache.run, self._stream.run]
        self._notifier = Notifier(self.state, self._directory)
        live.subscribe(self._notifier.configure)
        self._tasks.append(self._notifier.run)
        if configuration.home_assistant.broker:
            self._tasks.append(Publisher(self.state).run)

    def get_gateway_status(self) -> GatewayStatus:
        deliveries = self._notifier.deliveries
        return GatewayStatus(
            serving=self._status.serving,
            error=self._status.error or deliveries.problem,
            delivery_failures=deliveries.list_failures(),
        )

    async def run(self) -> None:
        await self._load_history()
        # `gateway.published` is set if the gateway runs in a container.
        exits_on_error = self._standalone and not self.state.configuration.gateway.published
        async with anyio.create_task_group() as tasks:
            for task in self._tasks:
                tasks.start_soon(supervise, task)
            tasks.start_soon(
                self._serve
                if exits_on_error
                else partial(supervise, self._serve, SERVE_RETRY_SECONDS_MAX)
            )
            async for _ in self._context.inbox:  # The inbox is closed at shutdown.
                pass
            tasks.cancel_scope.cancel()

    async def _serve(self) -> None:
        try:
            await self._listen()
        except Exception as error:
            self._status = GatewayStatus(error=redact(str(error) or repr(error))[:ERROR_LENGTH_MAX])
            raise

    async def _listen(self) -> None:
        settings = self.state.configuration.gateway
        policy = await in_thread(
            partial(load_policy, settings, self.state.local_node, self._directory)
        )
        await policy.sessions.load()
        api = [*self._routes, *SessionApi(policy).routes]
        routes = [*api, build_openapi_route(api), *await in_thread(load_static_routes)]
        app = build_app(routes, self.state, policy, throttled=not self._standalone)
        address = parse_listen_address(settings.listen)
        with open_listener(address) as listener:
            bound = address._replace(port=listener.getsockname()[1])
            shown = parse_listen_address(settings.published) if settings.published else bound
            self.url, self._status = format_url(shown), GatewayStatus(serving=True)
            report = log.debug if is_startup_quiet() else log.info
            if shown.port:
                report("the dashboard is ready", url=self.url, sign_in="evictd sign-in")
            else:
                report(
                    "the dashboard is ready; `docker compose ps` shows its port",
                    sign_in="evictd sign-in",
                )
            await serve(app, listener, self._stream.is_streaming)

    async def _load_history(self) -> None:
        load = partial(load_local_history, self.state.local_node, self._directory)
        try:
            self.state.local_history = await in_thread(load)
        except Exception:
            log.exception("failed to load the eviction history")
        try:
            self._tasks += await load_snapshots(self.state.local_history, self._directory)
        except Exception:
            log.exception("failed to load the dashboard's history")


async def supervise(
    task: Callable[[], Awaitable[None]], pause_seconds_max: float = CONNECTION_SECONDS_MAX
) -> None:
    """Run a task until it returns, restarting it after errors. Repeated ones are logged once."""
    back_off, previous = BackOff(maximum=pause_seconds_max), None
    while True:
        started_seconds = time.monotonic()
        try:
            return await task()
        except Exception as error:
            if repr(error) != previous:
                log.warning(
                    "a gateway task failed and will be retried; evictions are not affected",
                    problem=str(error),
                    exc_info=not isinstance(error, EvictdError),
                )
            previous = repr(error)
        await asyncio.sleep(back_off.pause_seconds(time.monotonic() - started_seconds))
