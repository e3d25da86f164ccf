"""The message bus: an in-memory router, optionally linked to an MQTT broker.

Workers in one process exchange encoded messages directly through the router. A slow or unreachable
broker therefore delays only what other processes receive. Tests and simulations use the router
alone.
"""

from evictd.bus.router import (
    BrokerLink,
    Bus,
    Delivery,
    Listener,
    RetainedSnapshot,
    Router,
    attached,
)

__all__ = ["BrokerLink", "Bus", "Delivery", "Listener", "RetainedSnapshot", "Router", "attached"]
