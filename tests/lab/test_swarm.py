"""Swarm services on a real engine."""

import pytest
from tests.lab.node import Node
from tests.lab.projects import act_mode_settings

THRESHOLD_MIB = 1200  # of 1536 MiB
LEAK = """
import signal, sys, time
signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(3))
held = []
for _ in range(100):
    held.append(b"x" * (5 << 20))
    time.sleep(0.1)
time.sleep(120)
"""


@pytest.fixture
def swarm(docker_engine):
    docker_engine.docker("swarm", "init", "--advertise-addr=127.0.0.1", "--listen-addr=127.0.0.1")
    try:
        yield docker_engine
    finally:
        docker_engine.docker("swarm", "leave", "--force")


def test_leaking_service_is_stopped_each_time_and_left_to_swarm(swarm, tmp_path):
    settings = act_mode_settings(swarm, THRESHOLD_MIB, workloads={"site_app": {}})
    node = Node(directory=tmp_path, settings=settings)
    with node.run_single_process():
        swarm.docker(
            *("service", "create", "--detach", "--no-resolve-image", "--name=site_app"),
            *("--restart-delay=1s", swarm.image, "python3", "-c", LEAK),
        )
        node.until("two tasks are evicted", lambda: len(node.subscriber.events("Evicted")) > 1, 90)
        assert {item["subject"] for item in node.subscriber.events("Evicted")} == {"_/site_app"}
        assert "exit (3)" in swarm.docker("service", "ps", "--no-trunc", "site_app")
        assert not node.subscriber.all("stopped/")
        assert not node.subscriber.events("Restored")
        assert not any(item.content.get("passedOver") for item in node.subscriber.all("decision"))
