"""Run the gateway worker on an in-memory bus and a free loopback port."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from aiohttp import ClientSession
from tests.unit.interfaces.views.bus import MIB, NODE, FakeBus, pod
from tests.waiting import until

from evictd.app.gateway_token import read_generated_token
from evictd.app.live_configuration import LiveConfiguration
from evictd.bus.revision_counter import Epoch
from evictd.framework.context import WorkerContext
from evictd.framework.inbox import Inbox
from evictd.framework.journal.interface import MemoryJournal
from evictd.interfaces.gateway.service import Gateway
from evictd.system.clock import SystemClock
from evictd.system.concurrency import in_thread
from evictd_schemas import integrations
from evictd_schemas.configuration import Configuration

TOKEN = "test-token"  # noqa: S105
BEARER = {"Authorization": f"Bearer {TOKEN}"}
NO_TOKEN = {"Authorization": ""}
"""Replaces the header that the client of a `RunningGateway` sends by default."""
NODE_URL = f"/api/v1/nodes/{NODE}"


@dataclass(frozen=True)
class RunningGateway:
    worker: Gateway
    bus: FakeBus
    http: ClientSession
    stop: Callable[[], Awaitable[None]]

    async def call(self, path: str, method: str = "GET", **options: Any) -> tuple[int, Any]:
        """Send a request once the gateway has processed everything published so far."""
        await until(lambda: not self.worker.state.cache._pending)
        async with self.http.request(method, path, **options) as response:
            return response.status, await response.json()


StartGateway = Callable[..., Awaitable[RunningGateway]]


@pytest.fixture
async def start_gateway(tmp_path: Path) -> AsyncIterator[StartGateway]:
    """Start a gateway with the given `gateway` settings, for a healthy node that runs shop/web."""

    async def start(**settings: Any) -> RunningGateway:
        bus, clock = FakeBus(), SystemClock()
        context = WorkerContext(
            node=NODE,
            scope="+",
            bus=bus.router,
            epoch=Epoch(1),
            inbox=Inbox(clock),
            clock=clock,
            journal=MemoryJournal(),
            run_blocking=in_thread,
            rules=lambda _: None,
        )
        section = integrations.Gateway(**{"listen": "127.0.0.1:0", **settings})
        configuration = Configuration(
            state_directory=str(tmp_path), candidates="all", gateway=section
        )
        worker = Gateway(context, LiveConfiguration(configuration, NODE), standalone=False)
        bus.observe(pod("web"), memory_available=(900 * MIB, 4096 * MIB))
        bus.publish_pressure("False")
        task = asyncio.create_task(worker.run())

        async def stop() -> None:
            context.inbox.close()
            await asyncio.wait_for(task, 20)

        stack.push_async_callback(stop)
        await until(lambda: worker.url and NODE in worker.state.nodes)
        token = section.token or await in_thread(partial(read_generated_token, tmp_path))
        headers = {"Authorization": f"Bearer {token}"}
        http = await stack.enter_async_context(ClientSession(worker.url, headers=headers))
        return RunningGateway(worker, bus, http, stop)

    async with AsyncExitStack() as stack:
        yield start


@pytest.fixture
async def gateway(start_gateway: StartGateway) -> RunningGateway:
    return await start_gateway(token=TOKEN, allow_writes=True)
