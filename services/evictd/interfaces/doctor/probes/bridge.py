"""Test a node's bridge to the fleet's central broker, by logging in with the bridge's settings.

Mosquitto's own log does not say why a bridge fails to connect.
"""

from evictd.app.credentials import bridge_settings
from evictd.client import connect
from evictd.core.errors import PeerError
from evictd.interfaces.doctor.checks.bridge import BridgeFacts
from evictd_schemas import topics
from evictd_schemas.configuration import Configuration

CONNECT_SECONDS = 5.0


async def probe_bridge(configuration: Configuration) -> BridgeFacts | None:
    """Return what the central broker knows about this node, or None if it has no bridge."""
    settings = bridge_settings(configuration)
    if settings is None:
        return None
    url, node = settings.address.url, settings.node
    try:
        async with connect(settings.address, node, seconds=CONNECT_SECONDS) as cache:
            is_known = bool(cache.objects(topics.WORKER))
            return BridgeFacts(url=url, is_reporting=is_known and not cache.is_bridge_down(node))
    except PeerError as error:
        return BridgeFacts(url=url, failure=str(error).replace("brokerTls.", "bridge.tls."))
