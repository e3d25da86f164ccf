"""Kill a worker or the broker mid-eviction; exactly one workload must still be evicted.

The crash happens either while a responder drains the workload or during the grace period of a
workload that ignores SIGTERM.
"""

import json
import os
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Any

import pytest
from tests.integration.deployment import LOCAL_NODE, ROLES, Deployment, until
from tests.integration.fake_cgroups import PARENT, FakeCgroups
from tests.integration.scenarios.local_node import (
    DRAIN,
    ROOT,
    active_responders,
    await_samples,
    observed_uid,
)

GRACE_SECONDS = 4
Kill = Callable[[Deployment], None]
Settings = dict[str, Any]


class Scenario:
    """Three workloads, of which `greedy` is the expected victim under memory pressure."""

    def __init__(self, cgroups: FakeCgroups, settings: Settings, *, ignores_sigterm: bool) -> None:
        self.cgroups = cgroups
        self.greedy = cgroups.start("greedy", ignores_sigterm=ignores_sigterm)
        self.others = [cgroups.start("critical"), cgroups.start("modest")]
        self.settings = settings | {
            "workloads": {
                "critical": {"priority": 1000, "request": {"memory": "100Mi"}},
                "modest": {"priority": 0, "request": {"memory": "100Mi"}},
                "greedy": {"priority": 0, "request": {"memory": "50Mi"}},
            }
        }

    def with_drain(self) -> Scenario:
        """Give `greedy` a drain responder, and use a soft threshold so that it has time to run."""
        self.settings |= {
            "evictionSoft": self.settings["evictionHard"],
            "evictionSoftGracePeriod": {"memory.available": "1s"},
            "evictionMaxPodGracePeriod": GRACE_SECONDS,
            "evictionHard": {"memory.available": "50Mi"},
        }
        drain = {"name": DRAIN, "priority": 10000, "startDeadlineSeconds": 600}
        self.settings["workloads"]["greedy"]["responders"] = [drain]
        return self

    def create_pressure(self) -> None:
        """Breach the threshold. `critical` uses most, but `greedy` exceeds its request by most."""
        for workload, mib in zip((*self.others, self.greedy), (250, 50, 240), strict=True):
            workload.set_usage(mib)

    def assert_evicted_once(self, deployment: Deployment) -> None:
        """Assert that only `greedy` is evicted, exactly once, even after further samples."""
        until("the victim exits", lambda: not self.greedy.is_running)
        until(
            "the Evicted event is published",
            lambda: deployment.subscriber.events(LOCAL_NODE, "Evicted"),
        )
        until(
            "the request is cleared",
            lambda: not deployment.subscriber.below(f"{ROOT}/evictionrequests/"),
        )
        await_samples(deployment)
        evicted = [
            event["data"]["pod"]["name"]
            for event in deployment.subscriber.events(LOCAL_NODE, "Evicted")
        ]
        assert evicted == ["greedy"]
        assert len(deployment.subscriber.events(LOCAL_NODE, "EvictionRequested")) == 1
        assert deployment.subscriber.events(LOCAL_NODE, "EvictionFailed") == []
        assert [workload.sigterm_count for workload in self.others] == [0, 0]
        assert all(workload.is_running for workload in self.others)
        assert deployment.subscriber.events(LOCAL_NODE, "MessageRejected") == []


def worker_crash(worker: str) -> Kill:
    """Return an action that kills and restarts a worker, as a service manager would."""

    def kill(deployment: Deployment) -> None:
        epoch = deployment.status(worker)["epoch"]
        deployment.kill(worker)
        deployment.start(worker)
        deployment.await_ready(worker, after_epoch=epoch)

    return kill


def broker_crash(broker: Any) -> Kill:
    """Return an action that kills and restarts the external broker, losing its retained data."""

    def kill(deployment: Deployment) -> None:
        connections = {
            worker: deployment.status(worker)["connection"] for worker in deployment.processes
        }
        broker.kill()
        broker.start()
        deployment.await_subscribed()
        for worker, connection in connections.items():
            deployment.await_ready(worker, after_connection=connection)

    return kill


def crash_managed_broker(deployment: Deployment) -> None:
    """Kill the managed broker and wait for evictd to restart it."""
    connection = deployment.status("up")["connection"]
    os.kill(managed_broker_pid(deployment), signal.SIGKILL)
    deployment.await_ready("up", after_connection=connection)
    deployment.await_subscribed()


def crash_evictd(deployment: Deployment) -> None:
    """Kill and restart `evictd up`, which also terminates its managed broker."""
    epoch = deployment.status("up")["epoch"]
    deployment.kill("up")
    deployment.start("up")
    until("the broker has restarted", lambda: deployment.log("up").count('"connected"') == 2)
    deployment.await_subscribed()
    deployment.await_ready("up", after_epoch=epoch)


def managed_broker_pid(deployment: Deployment) -> int:
    record = json.loads((deployment.directory / "state" / "broker-record.json").read_text())
    return int(record["pid"])


def check_crash_during_drain(deployment: Deployment, scenario: Scenario, kill: Kill) -> None:
    """Crash while the drain responder is Active; the stop must still wait for its report."""
    scenario.create_pressure()
    until("the drain responder is Active", lambda: active_responders(deployment) == [DRAIN])
    kill(deployment)
    assert active_responders(deployment) == [DRAIN]
    assert scenario.greedy.sigterm_count == 0
    ((topic, eviction),) = deployment.subscriber.below(f"{ROOT}/evictions/").items()
    report = {
        "evictionUid": eviction["metadata"]["uid"],
        "completionTime": datetime.now(UTC).isoformat(),
    }
    deployment.publish(f"{topic}/responders/{DRAIN}", report, retain=True)
    scenario.assert_evicted_once(deployment)
    assert scenario.greedy.sigterm_count == 1
    completed = [
        e["data"]["responder"]
        for e in deployment.subscriber.events(LOCAL_NODE, "ResponderCompleted")
    ]
    assert completed[:1] == [DRAIN]


def check_crash_during_grace_period(deployment: Deployment, scenario: Scenario, kill: Kill) -> None:
    """Crash during the victim's grace period and check that it is evicted once.

    The request must reach the broker first. Otherwise it would be lost with the evictor, which
    would then create a second one.
    """
    scenario.create_pressure()
    until("the victim receives SIGTERM", lambda: scenario.greedy.sigterm_count)
    until(
        "the request reaches the broker",
        lambda: deployment.subscriber.below(f"{ROOT}/evictionrequests/"),
    )
    kill(deployment)
    scenario.assert_evicted_once(deployment)


@pytest.mark.parametrize("worker", ROLES)
@pytest.mark.slow
def test_worker_crash_during_drain(
    worker: str, separate: Deployment, cgroups: FakeCgroups, act_settings: Callable[[], Settings]
) -> None:
    scenario = Scenario(cgroups, act_settings(), ignores_sigterm=False).with_drain()
    separate.settings = scenario.settings
    with separate.running(*ROLES):
        check_crash_during_drain(separate, scenario, worker_crash(worker))


def test_broker_data_loss_during_drain(
    separate: Deployment, broker: Any, cgroups: FakeCgroups, act_settings: Callable[[], Settings]
) -> None:
    scenario = Scenario(cgroups, act_settings(), ignores_sigterm=False).with_drain()
    separate.settings = scenario.settings
    with separate.running(*ROLES):
        check_crash_during_drain(separate, scenario, broker_crash(broker))


@pytest.mark.parametrize("kill", [crash_managed_broker, crash_evictd])
@pytest.mark.slow
def test_managed_broker_or_evictd_crash_during_drain(
    kill: Kill, combined: Deployment, cgroups: FakeCgroups, act_settings: Callable[[], Settings]
) -> None:
    scenario = Scenario(cgroups, act_settings(), ignores_sigterm=False).with_drain()
    combined.settings = scenario.settings
    with combined.running("up"):
        check_crash_during_drain(combined, scenario, kill)


@pytest.mark.parametrize("worker", ["evictor", "controller", "responder"])
def test_worker_crash_during_grace_period(
    worker: str, separate: Deployment, cgroups: FakeCgroups, act_settings: Callable[[], Settings]
) -> None:
    """Only a restarted responder may repeat SIGTERM, as it may not know whether it was sent."""
    scenario = Scenario(
        cgroups, act_settings() | {"evictionHardGracePeriod": GRACE_SECONDS}, ignores_sigterm=True
    )
    separate.settings = scenario.settings
    with separate.running(*ROLES):
        check_crash_during_grace_period(separate, scenario, worker_crash(worker))
        assert scenario.greedy.sigterm_count <= (2 if worker == "responder" else 1)


@pytest.mark.parametrize("kill", [crash_managed_broker, crash_evictd])
def test_managed_broker_or_evictd_crash_during_grace_period(
    kill: Kill, combined: Deployment, cgroups: FakeCgroups, act_settings: Callable[[], Settings]
) -> None:
    scenario = Scenario(
        cgroups, act_settings() | {"evictionHardGracePeriod": GRACE_SECONDS}, ignores_sigterm=True
    )
    combined.settings = scenario.settings
    with combined.running("up"):
        check_crash_during_grace_period(combined, scenario, kill)


def test_stopped_record_is_republished_from_journal(
    separate: Deployment, broker: Any, cgroups: FakeCgroups, act_settings: Callable[[], Settings]
) -> None:
    """Simulate a power failure with a broker that has no persistence."""
    scenario = Scenario(cgroups, act_settings(), ignores_sigterm=False)
    separate.settings = scenario.settings
    record = f"{ROOT}/stopped/{PARENT}/greedy"
    with separate.running(*ROLES):
        scenario.create_pressure()
        scenario.assert_evicted_once(separate)
        until("the Stopped record is published", lambda: separate.subscriber.latest(record))
        before = separate.subscriber.latest(record)
        separate.kill("responder")
        broker_crash(broker)(separate)
        separate.start("responder")
        until(
            "the Stopped record is republished",
            lambda: separate.subscriber.latest(record)["epoch"] > before["epoch"],
        )
        assert separate.subscriber.latest(record)["uid"] == before["uid"]


@pytest.mark.parametrize("during_grace", [False, True])
def test_stopped_record_survives_crash_of_evictd_and_broker(
    separate: Deployment,
    broker: Any,
    cgroups: FakeCgroups,
    act_settings: Callable[[], Settings],
    *,
    during_grace: bool,
) -> None:
    """A stop that is interrupted during the grace period resumes from the journal."""
    # The kill must fall within the grace period, even if the test stalls for a few seconds.
    grace_seconds = 2 * GRACE_SECONDS if during_grace else GRACE_SECONDS
    scenario = Scenario(
        cgroups, act_settings() | {"evictionHardGracePeriod": grace_seconds}, ignores_sigterm=True
    )
    separate.settings = scenario.settings
    record = f"{ROOT}/stopped/{PARENT}/greedy"
    with separate.running("up"):
        scenario.create_pressure()
        until("the victim receives SIGTERM", lambda: scenario.greedy.sigterm_count)
        if not during_grace:
            until("the Stopped record is published", lambda: separate.subscriber.latest(record))
        epoch = separate.status("up")["epoch"]
        separate.kill("up")
        assert scenario.greedy.is_running is during_grace
        broker.kill()
        broker.start()
        separate.subscriber.state.clear()
        separate.start("up")
        until("the Stopped record is republished", lambda: separate.subscriber.latest(record))
        assert separate.subscriber.latest(record)["epoch"] > epoch
        assert not scenario.greedy.is_running
        assert all(workload.is_running for workload in scenario.others)


def test_request_published_during_controller_outage_is_executed_once(
    separate: Deployment, cgroups: FakeCgroups, act_settings: Callable[[], Settings]
) -> None:
    modest = cgroups.start("modest")
    separate.settings = act_settings()
    with separate.running(*ROLES):
        until("the workload is observed", lambda: observed_uid(separate, modest))
        separate.kill("controller")
        separate.publish(
            f"{ROOT}/evictionrequests/acme.io/mover/{PARENT}/move-modest",
            {
                "spec": {
                    "target": {"pod": {"name": "modest", "uid": observed_uid(separate, modest)}},
                    "requester": "acme.io/mover",
                    "intent": "Eviction",
                }
            },
            retain=True,
        )
        separate.start("controller")
        until("the workload exits", lambda: not modest.is_running)
        until(
            "the Evicted event is published",
            lambda: separate.subscriber.events(LOCAL_NODE, "Evicted"),
        )
        await_samples(separate)
        (evicted,) = separate.subscriber.events(LOCAL_NODE, "Evicted")
        assert evicted["data"]["requesters"] == ["acme.io/mover"]
        assert modest.sigterm_count == 1


@contextmanager
def suspended(pid: int) -> Iterator[None]:
    """Suspend a process with SIGSTOP for the duration of the block."""
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def test_hung_broker_does_not_delay_eviction(
    combined: Deployment, cgroups: FakeCgroups, act_settings: Callable[[], Settings]
) -> None:
    """The events are delivered once the broker resumes."""
    scenario = Scenario(cgroups, act_settings(), ignores_sigterm=False)
    combined.settings = scenario.settings
    with combined.running("up"):
        until("the workload is observed", lambda: observed_uid(combined, scenario.greedy))
        with suspended(managed_broker_pid(combined)):
            scenario.create_pressure()
            until("the victim exits", lambda: not scenario.greedy.is_running)
            assert combined.subscriber.events(LOCAL_NODE, "EvictionRequested") == []
        scenario.assert_evicted_once(combined)
        assert scenario.greedy.sigterm_count == 1
