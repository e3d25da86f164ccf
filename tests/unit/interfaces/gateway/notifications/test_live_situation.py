"""What the notifier reads from the gateway's view of the bus."""

from datetime import UTC, datetime
from unittest.mock import Mock

import pytest
from tests.unit.interfaces.gateway.notifications.events import API, reference

from evictd.interfaces.gateway.notifications.live_situation import LiveSituation
from evictd_schemas import Observation, Pod
from evictd_schemas.outages import Outage
from evictd_schemas.worker_status import UnreadyRestart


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


@pytest.mark.parametrize("is_recovering", [False, True])
def test_readiness_comes_from_the_responder(is_recovering):
    times = dict.fromkeys(("time", "since"), datetime.now(UTC))
    outage = Outage(
        pod=reference(API), cause="Start", failure="Exited", recovering=is_recovering, **times
    )
    restart = UnreadyRestart(pod=reference("shop/web"), time=times["time"])
    state = Mock()
    status = Mock(worker="responder", epoch=1, unready_restarts=(restart,), outages=(outage,))
    state.cache.objects.return_value = [Mock(message=status)]
    assert LiveSituation(state).is_unready("edge", API) is not is_recovering
    assert LiveSituation(state).is_unready("edge", "shop/web")
    assert not LiveSituation(state).is_unready("edge", "shop/db")
