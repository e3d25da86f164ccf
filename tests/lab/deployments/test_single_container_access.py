"""The manual's steps that open the single container to a fleet and to other hosts."""

import json
import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from tests.lab.compose_checkout import CANDIDATE, run_on_host, running_workloads, start_workload
from tests.lab.fleet import LONG_TIMEOUT, Network, run_center
from tests.lab.hung_engine import engine_process
from tests.lab.single_container import CONNECT, SingleContainer, find_example, run_single_container

from lab.compose_stack import ComposeStack, build_stack
from lab.paths import ROOT

pytestmark = pytest.mark.timeout(600, func_only=True)

GATEWAY_EXAMPLE = find_example((ROOT / "docs/reference/gateway.md").read_text(), "allowedHosts")
PORTS_EXAMPLE = find_example(
    (ROOT / "docs/deployments/the-single-container.md").read_text(), "ports:"
)
REMOVE_NODE = find_example((ROOT / "docs/deployments/fleets.md").read_text(), "--remove-retained")
REQUEST = """
import http.client, json, sys
connection = http.client.HTTPConnection(sys.argv[1], 18880, timeout=30)
connection.request("GET", "/api/v1/nodes", headers=json.loads(sys.argv[2]))
print(connection.getresponse().status)
"""
"""Takes an address and headers, and prints the status of the response."""


@pytest.fixture(scope="module")
def built(docker_engine: Any) -> ComposeStack:
    return build_stack(docker_engine)


@pytest.fixture
def host(built: ComposeStack, tmp_path: Path) -> Iterator[SingleContainer]:
    """Provide a host after `init`, with evictions enabled for the workloads `web` and `batch`."""
    with run_single_container(built, tmp_path, {}) as project:
        try:
            for name in ("web", "batch"):
                start_workload(project, name, CANDIDATE)
            project.evictd("init")
            project.configure(mode="act", lastResort="none")
            project.evictd("reload")
            yield project
        finally:
            project.engine.docker("rm", "--force", "web", "batch")


def list_nodes(host: SingleContainer) -> set[str]:
    return {row.split()[0] for row in host.evictd("get", "nodes", "--no-headers").splitlines()}


def request_from_bridge_network(host: SingleContainer, **headers: str) -> int:
    """Call the API as another host would, through an address other than loopback."""
    query = ("network", "inspect", "--format={{(index .IPAM.Config 0).Gateway}}", "outside")
    host.engine.docker("network", "create", "outside")
    try:
        arguments = (host.engine.docker(*query).strip(), json.dumps(headers))
        client = ("run", "--rm", "--network=outside", "--entrypoint=python3", "evictd:local")
        return int(host.engine.docker(*client, "-c", REQUEST, *arguments))
    finally:
        host.engine.docker("network", "rm", "outside")


def test_joins_a_fleet_under_a_new_name_and_restores_what_it_stopped_before(
    host: SingleContainer, tmp_path: Path
) -> None:
    host.until("batch is observed", lambda: "batch" in host.evictd("get", "workloads"))
    host.evictd("request", "batch", "--wait")
    [former_name] = list_nodes(host)
    with run_center(tmp_path, Network(engine_process(host.engine)), "127.0.0.1") as fleet:

        def at_center(*arguments: str) -> str:
            result = fleet.evictd(*arguments)
            assert result.returncode == 0, result.stderr
            return result.stdout

        at_center("fleet", "add-node", str(fleet.directory.path), "edge-1")
        with host.configuration.open("a") as file:
            file.write((fleet.directory.path / "nodes/edge-1/evictd.yaml").read_text())
        host.restart()
        fleet.await_bridge("edge-1")
        host.until("the node reports", lambda: "edge-1" in fleet.evictd("get", "nodes").stdout)

        assert list_nodes(host) == {former_name, "edge-1"}
        remove = REMOVE_NODE.strip().replace("edge-1", former_name).replace("./", f"{ROOT}/")
        run_on_host(host, f"{CONNECT}\n{remove} || [ $? = 27 ]")  # 27 is the timeout of -W.
        assert list_nodes(host) == {"edge-1"}
        host.restart()
        fleet.await_bridge("edge-1")
        assert list_nodes(host) == {"edge-1"}

        at_center("request", "web", "--node=edge-1", "--wait", *LONG_TIMEOUT)
        host.until("web has stopped", lambda: running_workloads(host) == set())
        at_center("restore", "--all", "--node=edge-1", *LONG_TIMEOUT)
        host.until("both run again", lambda: running_workloads(host) == {"web", "batch"})


@pytest.mark.parametrize("network", ["host", "compose"])
def test_other_hosts_need_the_token_from_the_file(host: SingleContainer, network: str) -> None:
    token = secrets.token_hex(24)
    file = host.configuration.with_name("token")
    file.write_text(f"{token}\n")
    file.chmod(0o600)
    settings = yaml.safe_load(GATEWAY_EXAMPLE)["gateway"]
    del settings["token"]
    host.configure(gateway=settings | {"tokenFile": "/etc/evictd/token"})
    if network == "host":
        host.restart()
    else:
        published = PORTS_EXAMPLE.replace("127.0.0.1:18880", "0.0.0.0:18880")
        with host.edit_service() as service:
            del service["network_mode"]
            service.update(yaml.safe_load(published))

    login = {"Authorization": f"Bearer {token}"}
    assert request_from_bridge_network(host) == 401
    assert request_from_bridge_network(host, **login) == 200
    assert request_from_bridge_network(host, **login, Host="nas.lan:18880") == 200
    assert request_from_bridge_network(host, **login, Host="other.lan:18880") == 403
