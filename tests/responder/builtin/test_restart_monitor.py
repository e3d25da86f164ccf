"""The built-in responder follows a restarted workload until it is ready."""

import asyncio
from pathlib import Path

import msgspec
import pytest
from tests.responder.builtin.fake_node import NODE, START, WEB, FakeNode, eviction, topic

from evictd.core import structs
from evictd.core.events.envelope import read_data
from evictd.core.events.restarts import RestartFailed, RestartFailure
from evictd.responder.builtin.service import DefaultResponder
from evictd_schemas import Event, Observation, Pod, PodReference, topics

pytestmark = pytest.mark.looptime

CHECKED = structs.replace(WEB, has_health_check=True)


@pytest.fixture
def forbid_blocking_calls() -> None:
    """Allow them: on virtual time, the state file is accessed without a thread."""


async def restart(node: FakeNode, pod: PodReference, name: str = "web-1") -> None:
    message = eviction(pod, name=name)
    status = structs.replace(message.status, restart=True, reason=None)
    node.publish(structs.replace(message, status=status), topic(name))
    await asyncio.sleep(1)


async def list_running(node: FakeNode) -> list[Pod]:
    return [workload.pod for workload in (await node.runtime.list()).workloads]


async def sample(node: FakeNode, times: int = 1, *, complete: bool = True, **changes) -> None:
    """Publish the running workloads with some fields changed, every 10 s."""
    for _ in range(times):
        pods = tuple(msgspec.structs.replace(pod, **changes) for pod in await list_running(node))
        message = Observation(node=NODE, time=START, signals={}, pods=pods, pods_complete=complete)
        node.publish(message, topics.OBSERVATION.at(NODE))
        await asyncio.sleep(10)


def list_events(node: FakeNode) -> list[RestartFailed]:
    payloads = (item.payload for item in node.received if item.topic.endswith("/RestartFailed"))
    events = (read_data(msgspec.json.decode(payload, type=Event)) for payload in payloads)
    return [data for data in events if isinstance(data, RestartFailed)]


def list_failures(responder: DefaultResponder) -> list[str]:
    return [item.failure for item in responder.list_unready_restarts()]


async def test_slow_starter_is_listed_without_an_alarm() -> None:
    node = FakeNode()
    async with node.run_responder() as responder:
        await restart(node, node.runtime.begin(CHECKED))
        await sample(node, 90, ready=False)
        assert list_failures(responder) == [""]
        await sample(node)
        assert list_failures(responder) == []
        await sample(node, 2)
        await sample(node, ready=False, unhealthy=True)  # no longer the restart's fault
        assert (list_failures(responder), list_events(node)) == ([], [])


async def test_unhealthy_workload_is_reported_once_and_listed_until_it_is_ready() -> None:
    node = FakeNode()
    async with node.run_responder() as responder:
        web = node.runtime.begin(CHECKED)
        await restart(node, web)
        await sample(node, 5, ready=False, unhealthy=True)
        (event,) = list_events(node)
        assert (event.pod, event.failure, event.requested) == (web, RestartFailure.UNHEALTHY, True)
        await sample(node)
        assert [item.recovering for item in responder.list_unready_restarts()] == [True]
        await sample(node, 2)
        assert (list_failures(responder), len(list_events(node))) == ([], 1)


@pytest.mark.parametrize(("crashes", "failures"), [(1, []), (6, ["Crashing"])])
@pytest.mark.parametrize("samples_per_run", [1, 3])
async def test_only_repeated_crashes_are_reported(
    crashes: int, failures: list[str], samples_per_run: int
) -> None:
    node = FakeNode()
    async with node.run_responder() as responder:
        await restart(node, node.runtime.begin(WEB))
        for _ in range(crashes):
            await sample(node, samples_per_run)
            node.runtime.begin(WEB)
        await sample(node)
        assert list_failures(responder) == failures
        await sample(node, 4)
        assert list_failures(responder) == []
        assert [event.failure for event in list_events(node)] == failures


@pytest.mark.parametrize("ending", ["removed", "replaced", "started"])
async def test_exit_outlasts_a_restart_of_evictd(tmp_path: Path, ending: str) -> None:
    node = FakeNode()
    node.restarts_file = tmp_path / "restarts.json"
    async with node.run_responder() as responder:
        await restart(node, node.runtime.begin(WEB))
        node.publish(None)
        node.runtime.end("shop", "web")
        await sample(node, 3, complete=False)
        assert list_failures(responder) == []
        await sample(node, 2)
    async with node.run_responder() as responder:
        assert list_failures(responder) == ["Exited"]
        await sample(node, 3)
        assert list_failures(responder) == ["Exited"]
        if ending == "removed":
            node.runtime.remove("shop", "web")
        else:
            node.runtime.begin(WEB)
        await (sample(node, runtime_id="new") if ending == "replaced" else sample(node, 5))
        assert list_failures(responder) == []
    async with node.run_responder() as responder:
        assert (list_failures(responder), len(list_events(node))) == ([], 1)


async def test_workload_that_is_removed_at_once_causes_no_alarm() -> None:
    node = FakeNode()
    async with node.run_responder() as responder:
        await restart(node, node.runtime.begin(WEB))
        node.runtime.end("shop", "web")
        await sample(node)
        node.runtime.remove("shop", "web")
        await sample(node)
        assert (list_failures(responder), list_events(node)) == ([], [])


async def test_evictions_of_the_new_instances_are_not_crashes() -> None:
    node = FakeNode()
    async with node.run_responder() as responder:
        node.runtime.begin(WEB)
        for number in range(4):
            (workload,) = (await node.runtime.list()).workloads
            await restart(node, workload.reference, f"web-{number}")
            await sample(node)
        (workload,) = (await node.runtime.list()).workloads
        node.publish(eviction(workload.reference, name="last"), topic("last"))
        await asyncio.sleep(1)
        await sample(node, 3)
        assert node.stopped() is not None
        assert (list_failures(responder), list_events(node)) == ([], [])


async def test_refused_start_is_left_to_the_stopped_record() -> None:
    node = FakeNode()
    node.runtime.start_failure = "port is already allocated"
    async with node.run_responder() as responder:
        await restart(node, node.runtime.begin(WEB))
        await sample(node, 3)
        assert node.stopped() is not None
        assert (list_failures(responder), list_events(node)) == ([], [])


async def test_restart_for_pressure_is_followed_too() -> None:
    node = FakeNode()
    async with node.run_responder():
        node.publish(eviction(node.runtime.begin(structs.replace(CHECKED, action="restart"))))
        await asyncio.sleep(1)
        await sample(node, ready=False, unhealthy=True)
        assert [event.requested for event in list_events(node)] == [False]
