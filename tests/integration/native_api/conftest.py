"""The node on which the tests of both native roles run."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.integration.native_api.cluster import Cluster
from tests.integration.native_api.node import REQUESTER_RULES, Node
from tests.integration.native_api.server import run_api_server

from lab.mosquitto import Mosquitto


@pytest.fixture
def node(tmp_path: Path, broker: Mosquitto) -> Iterator[Node]:
    """A node whose account has the rights that the chart grants in mode `act`."""
    with run_api_server(Cluster(rules=dict(REQUESTER_RULES))) as server:
        yield Node(server, tmp_path, broker.url)
