"""Keep an extra broker connection for a subscription that cannot share the main one.

Overlapping subscriptions on one connection would deliver messages to the workers twice.
"""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any
from uuid import uuid4

import anyio
from aiomqtt import Client, MqttError

from evictd.bus.address import Address
from evictd.bus.client import connect, get_socket, receive
from evictd.bus.read_pause import ReadPause
from evictd.bus.receive_queue import ReceiveQueue
from evictd.bus.router import Delivery


async def run_side_connection(
    address: Address,
    name: str,
    subscribe: Callable[[Client], Coroutine[Any, Any, None]],
    handle: Callable[[Delivery], None],
    retry_seconds: float,
    *,
    is_advisory: bool = False,
) -> None:
    """Pass messages to `handle` until cancelled, calling `subscribe` on each new connection.

    Set `is_advisory` if no eviction needs the messages. Each then begins a `ReadPause`.
    """
    stopping = asyncio.Event()

    async def read(client: Client) -> None:
        pause = ReadPause(get_socket(client) if is_advisory else None)

        def take(delivery: Delivery) -> None:
            pause.begin()
            handle(delivery)

        await receive(client, ReceiveQueue(), take)

    async def stay_connected() -> None:
        with anyio.CancelScope(shield=True):  # Cancelling aiomqtt's exit leaks its task.
            while not stopping.is_set():
                try:
                    async with (
                        connect(address, f"evictd-{name}-{uuid4().hex[:12]}") as client,
                        anyio.create_task_group() as session,
                    ):
                        session.start_soon(read, client)
                        session.start_soon(subscribe, client)
                        await stopping.wait()
                        session.cancel_scope.cancel()
                except* MqttError:  # The main connection reports broker outages.
                    with anyio.move_on_after(retry_seconds):
                        await stopping.wait()

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(stay_connected)
        try:
            await anyio.sleep_forever()
        finally:
            stopping.set()
