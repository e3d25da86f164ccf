"""A request that was accepted just before evictd and its broker died is not taken as withdrawn."""

from collections.abc import Callable
from typing import Any

from tests.integration.deployment import Deployment, until
from tests.integration.fake_cgroups import PARENT, FakeCgroups
from tests.integration.scenarios.local_node import (
    DRAIN,
    ROOT,
    active_responders,
    await_samples,
    observed_uid,
)


def test_request_survives(
    separate: Deployment, broker: Any, cgroups: FakeCgroups, act_settings: Callable[[], Any]
) -> None:
    web = cgroups.start("web")
    drain = {"name": DRAIN, "priority": 10000, "startDeadlineSeconds": 600}
    separate.settings = act_settings() | {"workloads": {"web": {"responders": [drain]}}}
    with separate.running("collector", "controller"):
        until("the workload is observed", lambda: observed_uid(separate, web))
        target = {"pod": {"name": "web", "uid": observed_uid(separate, web)}}
        separate.publish(
            f"{ROOT}/evictionrequests/acme.io/mover/{PARENT}/move-web",
            {"spec": {"target": target, "requester": "acme.io/mover", "intent": "Eviction"}},
            retain=True,
        )
        until("the drain responder is Active", lambda: active_responders(separate))
        epoch = separate.status("controller")["epoch"]
        separate.kill("controller")
        broker.kill()
        broker.start()
        separate.start("controller")
        separate.await_ready("controller", after_epoch=epoch)
        await_samples(separate)
        assert active_responders(separate) == [DRAIN]
