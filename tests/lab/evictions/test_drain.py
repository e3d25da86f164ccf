"""`evictd drain` and `evictd restore --all` on a Compose project on a real Docker Engine."""

import json
from pathlib import Path
from typing import Any

import pytest
from tests.lab.projects import act_mode_settings, compose_project, service

from lab.node import Node


@pytest.mark.timeout(240)
def test_project_stops_and_starts_in_dependency_order(docker_engine: Any, tmp_path: Path) -> None:
    common = {"labels": {"evictd.priority": "low"}, "restart": "always"}
    services = {
        "db": service(docker_engine, 1, **common),
        "web": service(docker_engine, 1, depends_on=["db"], **common),
        "job": service(docker_engine, 1, labels={"evictd.action": "restart"}),
        "vpn": service(docker_engine, 1, labels={"evictd.protect": "true"}),
    }
    node = Node(directory=tmp_path, settings=act_mode_settings(docker_engine, 50))

    def read_time(name: str, field: str) -> str:
        return json.loads(docker_engine.docker("inspect", f"shop-{name}-1"))[0]["State"][field]

    with (
        compose_project(docker_engine, "shop", tmp_path, services) as compose,
        node.run_single_process(),
    ):
        compose("up", "--detach")
        node.until("the project is observed", lambda: all(map(node.pod, services)))
        assert "3 evicted, 1 skipped" in node.call("drain", "--node", node.node).stderr
        assert read_time("web", "FinishedAt") < read_time("db", "FinishedAt")
        node.wait_for_observations(2)
        assert compose("ps", "--format={{.Service}}").split() == ["vpn"]

        node.call("restore", "--all")
        assert sorted(compose("ps", "--format={{.Service}}").split()) == sorted(services)
        assert read_time("db", "StartedAt") < read_time("web", "StartedAt")
