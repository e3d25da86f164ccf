"""The topics below `evictd/v1/{node}/` that describe a node's bridge. They are not JSON objects.

In a fleet, each node has its own broker, and a Mosquitto *bridge* connects that to the *central*
broker.
"""

from evictd_schemas.topics import ROOT

STATE = "bridge"
"""Mosquitto retains `1` or `0` here on both brokers: whether the bridge is connected."""
LOCAL = "bridge/local"
"""Retained only on the node's own broker, whose messages stay current without the bridge."""
CENTRAL = "bridge/central/"
"""The prefix under which a bridge delivers the central broker's copies of the node's objects."""
INBOUND = f"{CENTRAL}inbound/"
"""The prefix of the copies of the central broker's requests and operator commands."""
LISTING = f"{CENTRAL}listing"
"""Like `STATE`, for the connection that delivers the `INBOUND` copies."""
LISTING_END_PREFIX = f"{CENTRAL}end/"
LISTING_END = f"{LISTING_END_PREFIX}listing"
"""The central broker's copy of `LISTING`, which arrives after all retained `INBOUND` copies."""
CONNECTED = b"1"


def build(node: str, path: str) -> str:
    """Return the full topic for a path below a node."""
    return f"{ROOT}/{node}/{path}"


def parse(topic: str) -> tuple[str, str] | None:
    """Split a bridge topic into its node and path. Return None for any other topic."""
    node, _, path = topic.removeprefix(f"{ROOT}/").partition("/")
    is_bridge = path in (STATE, LOCAL) or path.startswith(CENTRAL)
    return (node, path) if is_bridge and topic.startswith(f"{ROOT}/") else None


def is_state(topic: str) -> bool:
    """Return whether a topic is a node's `STATE` or `LOCAL`."""
    parsed = parse(topic)
    return parsed is not None and parsed[1] in (STATE, LOCAL)
