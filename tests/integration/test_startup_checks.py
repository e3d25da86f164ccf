"""What the workers and the checks do with a lost file and with a gateway that cannot start."""

import socket

import pytest
from tests.integration.deployment import ROLES, Deployment, until
from tests.integration.fake_cgroups import create_cgroups

ANY_PORT = "127.0.0.1:0"


@pytest.fixture
def cgroups(tmp_path):
    with create_cgroups(tmp_path) as tree:
        tree.start("db").set_usage(300)
        yield tree


@pytest.fixture
def node(tmp_path, cgroups, broker, monkeypatch):
    """Configure a 1Gi node in act mode. No command finds the host's engine, even without a file."""
    environment = Deployment.environment.fget
    isolated = {"DOCKER_HOST": f"unix://{tmp_path}/no-engine"}
    monkeypatch.setattr(Deployment, "environment", property(lambda it: environment(it) | isolated))
    settings = {
        "mode": "act",
        "profile": "kubelet",
        "sources": cgroups.sources,
        "evictionHard": {"memory.available": "200Mi"},
    }
    return Deployment(directory=tmp_path, settings=settings, broker=broker.url)


def assert_protects(node, cgroups):
    cgroups.workloads["db"].set_usage(900)
    until("the leak is evicted", lambda: node.subscriber.events(node.node, "Evicted"))


@pytest.mark.parametrize(("content", "reason"), [("# a\n", "is empty"), (None, "cannot be read")])
def test_lost_file_ends_neither_protection_nor_commands(node, cgroups, content, reason):
    file = node.directory / "evictd.yaml"
    with node.running("up"):
        epoch = node.status("up")["epoch"]
        file.unlink()
        if content is not None:
            file.write_text(content)
        assert "the running configuration is unchanged" in node.ends("reload").stderr
        node.end()
        assert node.ends("up").returncode == 3

        node.start("up", EVICTD_KEEP_LAST_VALID_CONFIG="true")
        node.await_ready("up", after_epoch=epoch)
        result = node.ends("wait")
        assert (result.returncode, "keeps running" in result.stderr) == (3, True)
        assert reason in node.call("status").stdout
        assert reason in node.ends("doctor").stdout
        assert reason in node.ends("config", "check").stderr
        for command in (("hold", "1m"), ("admit",), ("rank",)):
            assert "using the last valid configuration" in node.call(*command).stderr
        assert_protects(node, cgroups)


@pytest.mark.parametrize("workers", [("up",), (*ROLES, "gateway")], ids=["one process", "Compose"])
@pytest.mark.slow
def test_gateway_without_its_token_fails_the_checks_until_it_has_one(node, cgroups, workers):
    token = node.directory / "token"
    node.settings["gateway"] = {"listen": ANY_PORT, "published": ANY_PORT, "tokenFile": str(token)}
    with node.running(*workers):
        result = node.ends("wait")
        assert (result.returncode, "gateway.tokenFile" in result.stderr) == (6, True)
        assert "the gateway does not work: gateway.tokenFile" in node.call("status").stdout
        assert "the gateway does not work: gateway.tokenFile" in node.ends("doctor").stdout
        assert_protects(node, cgroups)

        token.write_text("0123456789abcdef\n")
        assert "evictd is ready" in node.call("wait").stdout
        combined = "all in one process, with the gateway"
        names = combined if len(workers) == 1 else ", ".join(sorted(workers))
        status = node.call("status").stdout
        assert (f"workers:     {names}\n" in status, "warning:" in status) == (True, False)


def test_taken_port_fails_the_wait(node):
    with socket.create_server(("127.0.0.1", 0)) as other_program:
        node.settings["gateway"] = {"listen": f"127.0.0.1:{other_program.getsockname()[1]}"}
        with node.running("up"):
            result = node.ends("wait")
            assert (result.returncode, "cannot listen on" in result.stderr) == (6, True)


def test_separate_workers_without_a_gateway_announce_no_dashboard(node):
    node.settings["gateway"] = {"listen": "127.0.0.1:9"}
    with node.running(*ROLES):
        assert node.call("wait").stdout == f"evictd is ready on node {node.node} in mode act\n"
        assert "the gateway is not running" in node.call("status").stdout
