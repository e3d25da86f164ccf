"""Replace built-in workers with the examples and with plain MQTT clients, as the manual says."""

import json
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
import yaml
from tests.integration.deployment import LOCAL_NODE, TIMEOUT_SECONDS, Deployment, until
from tests.integration.fake_cgroups import FakeCgroups
from tests.integration.scenarios.conftest import (
    DEMO,
    ObservationFactory,
    act_settings,
    cgroups,
    pod,
    settings,
)

from evictd_schemas.values.eviction import DEFAULT_RESPONDER
from lab.paths import ROOT

__all__ = ["act_settings", "cgroups"]

EXAMPLES = ROOT / "examples"
GUIDE = (ROOT / "docs/guides/replacing-a-worker.md").read_text()
CACHE_NODE = "cache-1"
NO_RESTORE = "evictd does not start it again"


@contextmanager
def run_example(deployment: Deployment, name: str, login: str, node: str) -> Iterator[Any]:
    """Run an example with a login of evictd's own broker, and kill it on exit."""
    url = deployment.call("client-config", "--login", login, "-o", "url").stdout.strip()
    command = [sys.executable, EXAMPLES / f"custom_{name}.py", url, node]
    environment = {**deployment.environment, "TMPDIR": str(deployment.directory)}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            await_status(deployment, node, name, "ready")
            yield process
        finally:
            process.kill()


def announce(deployment: Deployment, node: str, worker: str) -> None:
    """Publish the least status that the guide asks of a custom worker."""
    status = {"worker": worker, "status": "ready"}
    deployment.publish(f"evictd/v1/{node}/workers/{worker}", status, retain=True)


def pressure_of(node: str) -> str:
    return f"evictd/v1/{node}/pressure"


def await_status(deployment: Deployment, node: str, worker: str, status: str) -> None:
    topic = f"evictd/v1/{node}/workers/{worker}"
    until(
        f"the {worker} is {status}",
        lambda: (deployment.subscriber.latest(topic) or {}).get("status") == status,
    )


def await_victims(deployment: Deployment, node: str, count: int) -> list[str]:
    until("the evictions end", lambda: len(deployment.subscriber.events(node, "Evicted")) >= count)
    return [event["data"]["pod"]["name"] for event in deployment.subscriber.events(node, "Evicted")]


def read_status(deployment: Deployment, *options: str) -> Any:
    return json.loads(deployment.ends("status", "-o", "json", *options).stdout)


def list_problems(deployment: Deployment) -> list[str]:
    return [problem["detail"] for problem in read_status(deployment)["problems"]]


def list_notices(deployment: Deployment, node: str) -> list[str]:
    events = deployment.subscriber.events(node, "MessageIgnored")
    return [event["data"]["cause"] for event in events]


def read_cache_settings() -> dict[str, Any]:
    """Return the guide's settings for the example collector's node."""
    (text,) = re.findall(r"```yaml\n(.*?)```", GUIDE, re.DOTALL)
    return settings(**yaml.safe_load(text))


@pytest.mark.parametrize("name", ["custom_evictor.py", "custom_collector.py"])
def test_example_is_short_and_uses_only_public_packages(name: str) -> None:
    source = (EXAMPLES / name).read_text()
    assert len(source.splitlines()) < 100
    assert set(re.findall(r"from (evictd\S*) import", source)) == {
        "evictd.client",
        "evictd_schemas",
    }


def test_example_evictor_stops_a_real_workload(
    tmp_path: Path, cgroups: FakeCgroups, act_settings: Callable[[], dict[str, Any]]
) -> None:
    deployment = Deployment(directory=tmp_path, settings=act_settings(), without=("evictor",))
    small, large = cgroups.start("small"), cgroups.start("large")
    small.set_usage(100)
    with deployment.running("up"):
        deployment.await_workloads()
        until(
            "the missing evictor is the only problem",
            lambda: list_problems(deployment) == ["the evictor is not connected to the broker"],
        )

        with run_example(deployment, "evictor", "evictor", LOCAL_NODE):
            assert "in mode act" in deployment.call("wait").stdout
            deployment.call("reload")
            status = deployment.call("status", "--check").stdout
            assert "collector, controller, evaluator, evictor (custom), responder" in status
            assert "unknown, because a custom evictor chooses" in status
            assert "has a custom evictor" in deployment.call("rank").stderr

            hold = deployment.call("hold", "1h", "--include-hard").stdout
            assert "a custom evictor does not answer holds, but the responder obeys them" in hold
            large.set_usage(600)
            evictions = f"{deployment.root}/evictions/"
            until("the stop is held", lambda: "held" in str(deployment.subscriber.below(evictions)))
            assert large.is_running

            deployment.call("hold", "--end")
            assert await_victims(deployment, LOCAL_NODE, 1) == ["large"]
            requests = f"{deployment.root}/evictionrequests/"
            until("the request is deleted", lambda: not deployment.subscriber.below(requests))
            (event,) = deployment.subscriber.events(LOCAL_NODE, "Evicted")
            assert event["data"]["outlook"] == NO_RESTORE
            assert (large.is_running, small.is_running) == (False, True)

            stopped = f"{deployment.root}/stopped/"
            until("the stop is recorded", lambda: deployment.subscriber.below(stopped))
            for verb in ("restore", "forget"):
                result = deployment.ends(verb, "large")
                assert result.returncode == 1
                assert f"a custom evictor does not answer `evictd {verb}`" in result.stdout
            assert not deployment.subscriber.below(f"{deployment.root}/wishes/")

        await_status(deployment, LOCAL_NODE, "evictor", "lost")
        assert "evictor" in {item["subject"] for item in read_status(deployment)["problems"]}


def test_example_evictor_takes_over_a_demo_node_and_hands_it_back(tmp_path: Path) -> None:
    deployment = Deployment(directory=tmp_path, settings=settings(nodes=[]))
    topic = f"evictd/v1/{DEMO}/observation"
    ranking = (EXAMPLES / "messages/ranking.json").read_bytes()
    plenty = (EXAMPLES / "messages/memory-plentiful.json").read_bytes()
    # The built-in evictor first uses the request topic that the example needs later.
    only_api = json.loads(ranking) | {"pods": json.loads(ranking)["pods"][:1]}
    with deployment.running("up"):
        deployment.publish(topic, only_api)
        assert await_victims(deployment, DEMO, 1) == ["api"]
        requests = f"evictd/v1/{DEMO}/evictionrequests/"
        until("the request is deleted", lambda: not deployment.subscriber.below(requests))

        with run_example(deployment, "evictor", "evictor", DEMO):
            # Each message would time out after 5 s if it waited for a Decision.
            for payload in (*[plenty] * 12, *[ranking] * 12):
                deployment.publish(topic, payload)
            assert await_victims(deployment, DEMO, 13) == ["api"] * 13
            status = read_status(deployment, "--node", DEMO)
            assert (status["customWorkers"], status["servedBy"]) == (["evictor"], [LOCAL_NODE])
            assert status["signal"] is None, "the built-in evictor's last Decision is outdated"

            hold = deployment.ends("hold", "1h", "--node", DEMO)
            assert hold.returncode == 1
            assert "no built-in responder is connected to obey it" in hold.stdout
            deployment.call("hold", "--end")
            until("the request is deleted", lambda: not deployment.subscriber.below(requests))

        await_status(deployment, DEMO, "evictor", "lost")
        deployment.publish(topic, ranking)
        assert await_victims(deployment, DEMO, 14)[-1] == "batch"
        assert list_notices(deployment, DEMO) == []


def test_killed_evictor_leaves_nothing_that_misleads_the_status(
    tmp_path: Path, broker: Any, act_settings: Callable[[], dict[str, Any]]
) -> None:
    deployment = Deployment(directory=tmp_path, settings=act_settings(), broker=broker.url)
    with deployment.running("up"):
        deployment.call("wait")
        until("it has a liveness file", (tmp_path / "run/evictor.alive").exists)
        epoch = deployment.status("up")["epoch"]
        deployment.kill("up")

        deployment.without = ("evictor",)
        deployment.start("up")
        deployment.await_ready("up", after_epoch=epoch)
        announce(deployment, LOCAL_NODE, "evictor")
        until("the node is healthy", lambda: deployment.ends("status", "--check").returncode == 0)
        assert deployment.subscriber.latest(f"{deployment.root}/decision")["epoch"] == epoch
        assert deployment.call("status").stderr == ""


def test_newer_example_evictor_ends_the_older_one(tmp_path: Path) -> None:
    deployment = Deployment(directory=tmp_path, settings=settings())
    with (
        deployment.running("up"),
        run_example(deployment, "evictor", "evictor", DEMO) as older,
        run_example(deployment, "evictor", "evictor", DEMO) as newer,
    ):
        assert older.wait(TIMEOUT_SECONDS) != 0
        assert newer.poll() is None


def test_example_collector_deletes_the_largest_directory(tmp_path: Path) -> None:
    deployment = Deployment(directory=tmp_path, settings=read_cache_settings())
    with (
        deployment.running("up"),
        run_example(deployment, "collector", "operator", CACHE_NODE) as process,
    ):
        root = Path(process.stdout.readline().strip())
        until("it is evaluated", lambda: deployment.subscriber.latest(pressure_of(CACHE_NODE)))
        status = deployment.call("status", "--check", "--node", CACHE_NODE).stdout
        assert (
            f"collector (custom), responder (custom); the others run on node {LOCAL_NODE}" in status
        )

        for name, mib in (("small", 5), ("large", 90)):
            (root / name).mkdir()
            with (root / name / "data").open("wb") as file:
                file.truncate(mib << 20)
        assert await_victims(deployment, CACHE_NODE, 1) == ["large"]
        assert [path.name for path in root.iterdir()] == ["small"]
        assert list_notices(deployment, CACHE_NODE) == []

        (event,) = deployment.subscriber.events(CACHE_NODE, "Evicted")
        assert event["data"]["outlook"] == NO_RESTORE
        restore = deployment.ends("restore", "large", "--node", CACHE_NODE)
        assert "has a custom responder, so evictd cannot restore anything" in restore.stderr


def test_served_node_reports_that_it_has_no_evictor(tmp_path: Path) -> None:
    deployment = Deployment(
        directory=tmp_path, settings=read_cache_settings(), without=("evictor",)
    )
    with deployment.running("up"), run_example(deployment, "collector", "operator", CACHE_NODE):
        await_status(deployment, CACHE_NODE, "responder", "ready")
        until("it is evaluated", lambda: deployment.subscriber.latest(pressure_of(CACHE_NODE)))
        problems = read_status(deployment, "--node", CACHE_NODE)["problems"]
        assert [item["subject"] for item in problems] == ["evictor"]

        announce(deployment, CACHE_NODE, "evictor")
        await_status(deployment, CACHE_NODE, "evictor", "ready")
        deployment.call("status", "--check", "--node", CACHE_NODE)


def test_eviction_says_that_its_node_has_no_responder(tmp_path: Path) -> None:
    deployment = Deployment(directory=tmp_path, settings=read_cache_settings())
    factory = ObservationFactory(CACHE_NODE)
    web = pod("web", usage_mib=512, request_mib=256)
    with deployment.running("up"):
        announce(deployment, CACHE_NODE, "collector")
        signals = {"nodefs.available": {"available": 90, "capacity": 100}}
        observation = factory.observation(0, 3000, web) | {"signals": signals}
        deployment.publish(factory.topic, observation, retain=True)
        until("it is evaluated", lambda: deployment.subscriber.latest(pressure_of(CACHE_NODE)))
        problems = read_status(deployment, "--node", CACHE_NODE)["problems"]
        assert [item["subject"] for item in problems] == ["responder"]

        dry_run = deployment.call("request", "shop/web", "--dry-run", "--wait", "--timeout", "15s")
        assert "no responder worker" in dry_run.stderr

        deployment.call("request", "shop/web")
        until("the wait is explained", lambda: list_notices(deployment, CACHE_NODE))
        assert set(list_notices(deployment, CACHE_NODE)) == {"MissingResponder"}


def test_minimal_evaluator_causes_an_eviction(tmp_path: Path) -> None:
    deployment = Deployment(directory=tmp_path, settings=settings(nodes=[]))
    observation = ObservationFactory().observation(0, 3000, pod("web", usage_mib=9, request_mib=1))
    threshold = {"signal": "memory.available", "operator": "LessThan", "value": "4Gi"}
    threshold |= {"gracePeriodSeconds": 0, "available": 1, "met": True, "due": True, "fresh": True}
    pressure = {key: observation[key] for key in ("node", "time", "sequence")}
    pressure |= {"conditions": [], "thresholds": [threshold]}
    with deployment.running("up"):
        announce(deployment, DEMO, "evaluator")
        deployment.publish(f"evictd/v1/{DEMO}/observation", observation, retain=True)
        deployment.publish(pressure_of(DEMO), pressure, retain=True)
        assert await_victims(deployment, DEMO, 1) == ["web"]
        assert list_notices(deployment, DEMO) == []


def test_minimal_controller_has_a_workload_stopped(
    tmp_path: Path, cgroups: FakeCgroups, act_settings: Callable[[], dict[str, Any]]
) -> None:
    deployment = Deployment(directory=tmp_path, settings=act_settings(), without=("controller",))
    workload = cgroups.start("large")
    with deployment.running("up"):
        announce(deployment, LOCAL_NODE, "controller")
        workload.set_usage(600)
        requests = f"{deployment.root}/evictionrequests/"
        until("the evictor asks", lambda: deployment.subscriber.below(requests))
        ((topic, request),) = deployment.subscriber.below(requests).items()

        namespace = topic.split("/")[-2]
        chain = [{"name": DEFAULT_RESPONDER, "state": "Active"}]
        eviction = {
            "metadata": {"namespace": namespace, "name": "first", "uid": str(uuid4())},
            "spec": {"target": request["spec"]["target"]},
            "status": {"targetResponders": chain},
        }
        deployment.publish(f"{deployment.root}/evictions/{namespace}/first", eviction, retain=True)
        until("the workload is stopped", lambda: not workload.is_running)
        assert list_notices(deployment, LOCAL_NODE) == []


@pytest.mark.parametrize("worker", ["collector", "evaluator", "controller", "responder"])
def test_worker_that_is_left_out_can_run_in_another_process(
    tmp_path: Path,
    broker: Any,
    cgroups: FakeCgroups,
    act_settings: Callable[[], dict[str, Any]],
    worker: str,
) -> None:
    deployment = Deployment(
        directory=tmp_path, settings=act_settings(), broker=broker.url, without=(worker,)
    )
    workload = cgroups.start("large")
    with deployment.running("up", worker):
        deployment.call("wait")
        workload.set_usage(600)
        assert await_victims(deployment, LOCAL_NODE, 1) == ["large"]
        deployment.assert_running()


def test_up_needs_two_workers(tmp_path: Path) -> None:
    options = [f"--without={name}" for name in ("collector", "evaluator", "evictor", "responder")]
    result = Deployment(directory=tmp_path, settings={}).ends("up", *options)
    assert result.returncode == 2
    assert "`evictd run` starts a single one" in result.stderr
