"""Fixtures that run Mosquitto with a private port, configuration and data directory."""

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.mosquitto import Mosquitto


@pytest.fixture
def broker(tmp_path: Path) -> Iterator[Mosquitto]:
    """A private broker that the test may disrupt."""
    broker = Mosquitto(tmp_path)
    broker.start()
    yield broker
    broker.kill()


@pytest.fixture
def unreachable_url() -> Iterator[str]:
    """A broker URL that refuses connections: its port is reserved but not listening."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"mqtt://127.0.0.1:{reserved.getsockname()[1]}"
