"""Real workers that start while a file that their configuration refers to is broken."""

import select
import socket

import pytest
from tests.integration.deployment import LastValidDeployment, until
from tests.integration.fake_cgroups import create_cgroups
from tests.integration.monitored_node import run_webhook

from lab.ports import free_port


@pytest.fixture
def cgroups(tmp_path):
    with create_cgroups(tmp_path) as tree:
        tree.start("job").set_usage(100)
        yield tree


@pytest.fixture
def node(tmp_path, cgroups):
    settings = {
        "mode": "act",
        "profile": "kubelet",
        "sources": cgroups.sources,
        "evictionHard": {"memory.available": "200Mi"},
    }
    return LastValidDeployment(directory=tmp_path, settings=settings)


def check_eviction(cgroups):
    cgroups.workloads["job"].set_usage(950)
    until("the workload is stopped", lambda: cgroups.workloads["job"].sigterm_count)


def test_missing_certificate_leaves_out_the_bridge(node, cgroups):
    node.settings["bridge"] = {
        "broker": f"mqtts://127.0.0.1:{free_port()}",
        "tls": {"ca": "ca.crt"},
    }
    with node.running("up"):
        waited = node.ends("wait")
        assert waited.returncode == 3
        assert "keeps running without the bridge on node edge-7 in mode act" in waited.stderr
        assert node.call("status").stdout.count("bridge.tls.ca cannot be read") == 1
        check_eviction(cgroups)


def test_empty_password_file_opens_no_connection(node, cgroups, tmp_path):
    (tmp_path / "password").touch()
    node.variables["EVICTD_BROKER_PASSWORD_FILE"] = str(tmp_path / "password")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        node.broker = f"mqtt://127.0.0.1:{listener.getsockname()[1]}"
        with node.started("up"):
            check_eviction(cgroups)
            assert "without a connection to the broker" in node.ends("status").stdout
            assert "password is empty" in node.ends("wait").stderr
        assert select.select([listener], [], [], 0)[0] == []


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_last_valid_urls_are_told_of_broken_files(node, cgroups, tmp_path):
    urls, token, port = tmp_path / "notifications.yaml", tmp_path / "token", free_port()
    node.variables["EVICTD_NOTIFICATIONS_FILE"] = str(urls)
    node.settings["gateway"] = {"listen": f"127.0.0.1:{port}", "tokenFile": str(token)}
    with run_webhook() as (url, messages):
        urls.write_text(f"urls: ['{url}']")
        token.write_text("a1" * 24)
        with node.running("up"):
            epoch = node.status("up")["epoch"]
            node.end()
            urls.write_text(f"urls: ['{url}']\nrepeatInterval: 1 day")
            token.unlink()
            node.start("up")
            node.await_ready("up", after_epoch=epoch)
            check_eviction(cgroups)
            causes = ("repeatInterval", "gateway.tokenFile")
            until("both are notified", lambda: all(text in str(messages) for text in causes), 120)
            for output in (node.call("status").stdout, node.ends("wait").stderr):
                assert all(text in output for text in causes), output
            with socket.socket() as client:
                assert client.connect_ex(("127.0.0.1", port))
