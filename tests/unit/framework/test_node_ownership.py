"""A remote node is served only while its own worker is offline, according to the newest status."""

import msgspec
import pytest

from evictd.bus import Delivery
from evictd.core.compiled_config import Rules
from evictd.framework.node_ownership import NodeOwnership
from evictd_schemas import WorkerStatus, topics
from evictd_schemas.topics import Role

NODE = "demo-1"


@pytest.fixture
def ownership() -> NodeOwnership:
    tracker = NodeOwnership("edge-7", lambda node: Rules(node=node, thresholds=()))
    deliver_status(tracker, status="ready", connection=3)
    return tracker


def deliver_status(
    ownership: NodeOwnership, *, status: str, epoch: int = 5, connection: int
) -> None:
    """Deliver a status of the remote node's evaluator."""
    message = WorkerStatus(worker="evaluator", status=status, epoch=epoch, connection=connection)
    deliver(ownership, msgspec.json.encode(message))


def deliver(ownership: NodeOwnership, payload: bytes) -> None:
    ownership.deliver(Delivery(topic=topics.WORKER.at(NODE, worker="evaluator"), payload=payload))


def is_served(ownership: NodeOwnership) -> bool:
    return ownership.rules_of(Role.EVALUATOR)(NODE) is not None


def test_mqtt_will_of_an_earlier_connection_is_ignored(ownership: NodeOwnership) -> None:
    """The broker may notice a lost connection only after the worker has reconnected."""
    deliver_status(ownership, status="lost", connection=2)
    assert not is_served(ownership)
    deliver_status(ownership, status="lost", connection=3)
    assert is_served(ownership)


def test_status_from_an_earlier_epoch_is_ignored(ownership: NodeOwnership) -> None:
    deliver_status(ownership, status="disconnected", epoch=4, connection=9)
    assert not is_served(ownership)
    deliver_status(ownership, status="disconnected", connection=3)
    assert is_served(ownership)


def test_offline_status_from_a_newer_epoch_is_accepted(ownership: NodeOwnership) -> None:
    """After a disconnect, the retained snapshot shows only the last of the missed statuses."""
    deliver_status(ownership, status="lost", epoch=6, connection=1)
    assert is_served(ownership)


def test_invalid_status_is_ignored_and_cleared_status_is_forgotten(
    ownership: NodeOwnership,
) -> None:
    deliver(ownership, b"invalid")
    assert not is_served(ownership)
    deliver(ownership, b"")
    assert is_served(ownership)
    deliver_status(ownership, status="ready", epoch=1, connection=1)
    assert not is_served(ownership), "clearing the status resets its revision"
