"""The gateway in real processes: start-up, the write API and conformance to OpenAPI."""

import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.integration.deployment import LOCAL_NODE, Deployment, until
from tests.integration.fake_cgroups import create_cgroups
from tests.integration.gateway_api import GATEWAY, TOKEN, Api
from tests.integration.scenarios.conftest import settings

from lab.mosquitto import Mosquitto
from lab.ports import free_port

EXAMPLES = Path(__file__).parents[2] / "examples/messages"


def observe(deployment: Deployment, node: str, example: str) -> None:
    deployment.publish(f"evictd/v1/{node}/observation", (EXAMPLES / f"{example}.json").read_bytes())


@pytest.fixture(scope="module")
def deployment(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    configured = settings(nodes=[], gateway=GATEWAY)
    with Deployment(directory=tmp_path_factory.mktemp("host"), settings=configured).running(
        "up"
    ) as up:
        yield up
        assert "Traceback" not in up.log("up")


def test_request_can_be_withdrawn(deployment: Deployment) -> None:
    api = Api(deployment)
    observe(deployment, "demo-2", "workload-with-responders")
    until("the workload is ranked", lambda: api.items("demo-2/ranking", "pod"))
    status, request = api.call("POST", "demo-2/requests", workload="web", reason="moving")
    assert status == 202, request
    assert api.call("DELETE", "demo-2/requests/shop/web") == (200, {"removed": [request["topic"]]})
    until("it is canceled", lambda: api.items("demo-2/history", "outcome") == ["Canceled"])


def test_hold_is_confirmed_and_can_be_ended(deployment: Deployment) -> None:
    api, commands = Api(deployment), "evictd/v1/demo-3/wishes/"
    observe(deployment, "demo-3", "memory-recovered")
    until("the workloads are ranked", lambda: api.items("demo-3/ranking", "pod"))
    status, hold = api.call("POST", "demo-3/holds", seconds=600, workload="cache")
    assert (status, hold["target"], hold["done"]) == (202, "shop/cache", True)
    until("the broker retains the hold", lambda: deployment.subscriber.below(commands))
    assert api.call("DELETE", "demo-3/holds?workload=db") == (200, {"removed": []})
    assert len(api.call("DELETE", "demo-3/holds")[1]["removed"]) == 1
    until("the hold is cleared", lambda: not deployment.subscriber.below(commands))


@pytest.mark.timeout(240)
@pytest.mark.slow
def test_schemathesis_finds_no_server_error_or_undocumented_response(
    deployment: Deployment, tmp_path: Path
) -> None:
    api = Api(deployment)
    observe(deployment, "demo-1", "memory-pressure")
    until("the victim is evicted", lambda: api.items("demo-1/history", "workload") == ["shop/web"])
    (tmp_path / "schemathesis.toml").write_text('[parameters]\n"path.node" = "demo-1"\n')
    result = subprocess.run(
        [
            *(Path(sys.executable).with_name("st"), "run", f"http://{api.address}/openapi.json"),
            f"--header=Authorization: Bearer {TOKEN}",
            "--checks=not_a_server_error,content_type_conformance,response_schema_conformance",
            "--exclude-path=/api/v1/stream",  # never ends
            *("--phases=examples,coverage,fuzzing", "--max-examples=10", "--seed=1"),
        ],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
        timeout=200,
    )
    assert result.returncode == 0, result.stdout + result.stderr


def test_eviction_works_while_the_port_is_taken(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", free_port())) as other_program:
        address = f"127.0.0.1:{other_program.getsockname()[1]}"
        configured = settings(nodes=[], gateway={"listen": address})
        with Deployment(directory=tmp_path, settings=configured).running("up") as up:
            until("the conflict is logged", lambda: f"cannot listen on {address}" in up.log("up"))
            observe(up, "demo-1", "memory-pressure")
            until("the victim is evicted", lambda: up.subscriber.events("demo-1", "Evicted"))
            other_program.close()
            assert Api(up).address == address


def test_standalone_gateway_follows_a_real_node(tmp_path: Path, broker: Mosquitto) -> None:
    with create_cgroups(tmp_path) as cgroups:
        workload = cgroups.start("job")
        gateway = {**GATEWAY, "allowWrites": True}
        configured = settings(
            mode="act", candidates="all", sources=cgroups.sources, gateway=gateway
        )
        with Deployment(directory=tmp_path, settings=configured, broker=broker.url).running(
            "up", "gateway"
        ) as both:
            api = Api(both, "gateway")
            until("the workload is ranked", lambda: api.items(f"{LOCAL_NODE}/ranking", "pod"))
            assert api.call("POST", f"{LOCAL_NODE}/requests", workload="job")[0] == 202
            until(
                "it is evicted",
                lambda: api.items(f"{LOCAL_NODE}/history", "outcome") == ["Evicted"],
            )
            assert not workload.is_running
            until(
                "the request is cleared",
                lambda: not both.subscriber.below(f"{both.root}/evictionrequests"),
            )
            both.assert_running()

            both.kill("up")
            until(
                "the node is Unknown", lambda: api.items("/api/v1/nodes", "health") == ["Unknown"]
            )
            status = both.ends("status")
            assert status.returncode == 5
            assert "conditions:  Unknown: evictd is not connected" in status.stdout

            both.end()
            broker.kill()
            broker.start()  # Without retained messages, the history can only come from disk.
            both.start("gateway")
            both.publish(
                f"{both.root}/workers/all", {"worker": "all", "status": "lost"}, retain=True
            )
            api = Api(both, "gateway", start=2)
            until(
                "the history is back",
                lambda: api.items(f"{LOCAL_NODE}/history", "outcome") == ["Evicted"],
            )
            assert any(api.call("GET", f"{LOCAL_NODE}/signals")[1]["signals"]["memory.available"])
            broker.kill()
            until("the gateway is not ready", lambda: api.call("GET", "/readyz")[0] == 503)


def test_disabled_gateway_does_not_import_aiohttp(tmp_path: Path, broker: Mosquitto) -> None:
    with Deployment(directory=tmp_path, settings=settings(), broker=broker.url).running("up") as up:
        assert "aiohttp" not in Path(f"/proc/{up.processes['up'].pid}/maps").read_text()
