"""Generate the Mosquitto bridge from a node's broker to the central broker.

On every connect, a bridge resends all retained messages in their direction. A topic bridged both
ways would swap its old and new values, so each has the direction of its writer:

- The node's state goes out at QoS 0, so that an outage builds no backlog of outdated states.
  Deletions lost that way are repeated by `bus.bridge_reconnect`.
- Events go out, and requests come in, at QoS 1. A persistent session queues them and their
  deletions. It needs MQTT 3.1.1, because Mosquitto 2.0 cannot set a bridge's session expiry.

That session can be lost, and its deletions with it. A second connection therefore lists the central
requests and commands under a prefix, for `bus.central_inputs`. One connection cannot deliver
a message under two topics.
"""

import hashlib
import ssl
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from evictd.bus.address import Address
from evictd.bus.tls import create_context, read_pem
from evictd.core.errors import InputError
from evictd.core.network import bridge_topics
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd_schemas import topics
from evictd_schemas.values.eviction import DEFAULT_RESPONDER

CONFIGURATION_FILE = "bridge.conf"
HEADER = """\
# The bridge has no local login, so this check would hide the retained messages that it delivers.
check_retain_source false
"""
CONNECTION = """
connection {name}
address {host}:{port}
remote_clientid {client_id}
local_clientid evictd-{purpose}
bridge_protocol_version mqttv311
bridge_attempt_unsubscribe false
cleansession {clean}
keepalive_interval 10
restart_timeout 2 10
notification_topic {state_topic}
"""


@dataclass(frozen=True, kw_only=True)
class BridgeSettings:
    """A node, the central broker's address, and the names of the node's configured responders."""

    node: str
    address: Address
    responders: Sequence[str] = ()

    def render(self, directory: Path) -> dict[str, bytes]:
        """Return by name the files to put in `directory`. Blocking. Raises `InputError`."""
        address, tls = self.address, self.address.tls_settings
        files, lines = {}, []
        for option, value in (("username", address.username), ("password", address.password)):
            if value and (not value.isprintable() or value != value.strip()):
                raise InputError(
                    f"bridge: the {option} has control characters or surrounding spaces, which "
                    "Mosquitto cannot read; choose another"
                )
            lines += [f"remote_{option} {value}"] if value else []
        if address.tls:
            create_context(tls, "bridge.tls")  # Mosquitto would not say which file is wrong.
            ca = tls.ca or ssl.get_default_verify_paths().cafile
            if ca is None:
                raise InputError("this host has no CA certificates; set bridge.tls.ca")
            for option, value in (("ca", ca), ("cert", tls.certificate), ("key", tls.key)):
                if value is not None:
                    name = f"bridge-{option}.pem"
                    files[name] = read_pem(value, "bridge.tls")
                    lines.append(f"bridge_{option}file {directory / name}")
        # Any login that knew the client ID could discard this node's session.
        secret = (address.password or "").encode() + files.get("bridge-key.pem", b"")
        suffix = hashlib.pbkdf2_hmac("sha256", secret, self.node.encode(), 1000, 8).hex()
        text = HEADER
        # The main connection has a persistent session, and the listing connection a clean one.
        for name, purpose, clean, state, rules in (
            ("evictd-central", "bridge", "false", bridge_topics.STATE, self._topic_rules()),
            ("evictd-listing", "listing", "true", bridge_topics.LISTING, self._listing_rules()),
        ):
            text += CONNECTION.format(
                name=name,
                purpose=purpose,
                clean=clean,
                host=address.host,
                port=address.port,
                client_id=f"evictd-{self.node}-{purpose}-{suffix}",
                state_topic=bridge_topics.build(self.node, state),
            )
            text += "".join(f"{line}\n" for line in (*lines, *rules))
        return {**files, CONFIGURATION_FILE: text.encode()}

    def _topic_rules(self) -> Iterator[str]:
        """Yield the main connection's rules: `topic PATTERN DIRECTION QOS [LOCAL REMOTE]`.

        `LOCAL` and `REMOTE` are the prefixes that the pattern has on the two brokers.
        """
        node, root = self.node, bridge_topics.build(self.node, "")
        states = (topics.OBSERVATION, topics.DISK, topics.PRESSURE, topics.DECISION, topics.WORKER)
        for kind in states:
            yield f"topic {kind.everywhere(node)} out 0"
        yield f"topic {topics.EVENT.everywhere(node)} out 1"
        # The prefix also keeps the node's own requests from returning through the wildcards below.
        for pattern in self._object_filters():
            yield f"topic {pattern} out 0"
            yield f"topic {pattern.removeprefix(root)} in 0 {root}{bridge_topics.CENTRAL} {root}"
        for inbound in (topics.REQUEST, topics.REGISTRATION, topics.OPERATOR_COMMAND):
            yield f"topic {inbound.everywhere(node)} in 1"
        # A central responder writes its report, but the node's controller deletes it.
        yield f"topic {topics.REPORT.everywhere(node)} both 0"

    def _listing_rules(self) -> Iterator[str]:
        """Yield the rules that copy the central requests and commands, and then an end marker."""
        root = bridge_topics.build(self.node, "")
        for kind in (topics.REQUEST, topics.OPERATOR_COMMAND):
            pattern = kind.everywhere(self.node).removeprefix(root)
            yield f"topic {pattern} in 0 {root}{bridge_topics.INBOUND} {root}"
        # Mosquitto publishes its state before it subscribes, and subscribes in this order.
        state = bridge_topics.LISTING.removeprefix(bridge_topics.CENTRAL)
        local, remote = bridge_topics.LISTING_END_PREFIX, bridge_topics.CENTRAL
        yield f"topic {state} in 0 {root}{local} {root}{remote}"

    def _object_filters(self) -> Iterator[str]:
        """Yield filters for the objects that the node's workers create and delete."""
        for kind in topics.TOPICS:
            if kind.writer in topics.WORKERS and len(kind.levels) > 1:
                yield kind.everywhere(self.node)
        for name in PRESSURE_REQUESTERS:
            yield topics.REQUEST.everywhere(self.node, **topics.levels(name))
        for name in (DEFAULT_RESPONDER, *self.responders):
            yield topics.REPORT.everywhere(self.node, **topics.levels(name))
        for name in self.responders:
            yield topics.REGISTRATION.everywhere(self.node, **topics.levels(name))
