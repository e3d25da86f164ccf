"""What the notifier reads from the gateway's view of the bus."""

from datetime import UTC, datetime
from unittest.mock import Mock

import pytest

from evictd.gateway.notifications.live_situation import LiveSituation
from evictd_schemas import Observation, Pod


@pytest.mark.parametrize(
    ("fields", "is_running"),
    [
        ({"uid": "new"}, True),
        ({"uid": "stopped"}, False),
        ({"uid": "new", "phase": "Succeeded"}, False),
        ({"uid": "new", "restarting": True}, False),
    ],
    ids=["new instance", "outdated observation", "exited", "waiting for its restart"],
)
def test_only_a_new_instance_counts_as_running_again(fields, is_running):
    pods = (Pod(namespace="shop", name="web", **fields),)
    state = Mock(is_ready=True)
    state.cache.select().get.return_value = Observation(
        node="edge", time=datetime.now(UTC), signals={}, pods=pods
    )
    assert LiveSituation(state).is_running_again("edge", {"shop/web": "stopped"}) is is_running
