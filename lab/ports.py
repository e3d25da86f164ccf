"""Hand out loopback ports that parallel test processes do not share."""

import os
import socket
from itertools import cycle, islice
from random import SystemRandom

PORTS = range(20_000, 32_000)
"""Below the ephemeral range, so a reconnecting client cannot take a stopped broker's port."""


def _shuffle_own_ports() -> list[int]:
    """Return this pytest-xdist worker's share of `PORTS`, in an order unlike other runs'."""
    index = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    ports = PORTS[index :: int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))]
    return SystemRandom().sample(ports, len(ports))


_OWN_PORTS = cycle(_shuffle_own_ports())


def free_port() -> int:
    """Return an unused port that no other test of this run gets, even while it is not bound."""
    for port in islice(_OWN_PORTS, len(PORTS)):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            return port
    raise AssertionError(f"no free port in {PORTS}")
