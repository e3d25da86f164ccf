"""Find out whether other clients publish their messages with the retain flag.

On the main connection, the flag marks the snapshot of retained messages, so the broker clears it on
every live message. A second connection takes no snapshot, and asks for the flag as published.
"""

from typing import Protocol, runtime_checkable

from aiomqtt import Client

from evictd.bus.address import Address
from evictd.bus.client import subscribe
from evictd.bus.router import Delivery
from evictd.bus.side_connection import run_side_connection

RETRY_SECONDS = 1.0


@runtime_checkable
class RetainFlagListener(Protocol):
    """A worker that needs to know which messages the broker retains."""

    @property
    def retain_flag_filter(self) -> str:
        """The MQTT topic filter of those messages."""
        ...

    def observe_retain_flag(self, topic: str, payload: bytes, *, is_retained: bool) -> None:
        """Handle a live message, also one of this process, in the broker's order."""
        ...


async def monitor_retain_flags(address: Address, listener: RetainFlagListener) -> None:
    """Pass the retain flag of each matching message to the listener, until cancelled."""

    async def start(client: Client) -> None:
        filters = (listener.retain_flag_filter,)
        await subscribe(client, filters, no_local=False, listing=False, keeps_flag=True, qos=0)

    def handle(message: Delivery) -> None:
        listener.observe_retain_flag(
            message.topic, message.payload, is_retained=message.is_retained
        )

    await run_side_connection(address, "retention", start, handle, RETRY_SECONDS)
