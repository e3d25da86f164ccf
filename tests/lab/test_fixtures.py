"""Self-tests of the lab's engine and cgroup fixtures."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

from tests.lab.conftest import ENGINE_SCRIPT


def test_containers_run_under_the_capped_cgroup(docker_engine: Any) -> None:
    printed = docker_engine.docker(
        "run", "--rm", "--network=none", docker_engine.image, "cat", "/proc/self/cgroup"
    )
    assert f"/{docker_engine.cgroup}/" in printed


def test_reset_leaves_only_the_base_images(docker_engine: Any, tmp_path: Path) -> None:
    docker, image = docker_engine.docker, docker_engine.image

    def list_contents() -> list[set[str]]:
        listings = ("ps -aq", "volume ls -q", "network ls -q", "images --format={{.ID}},{{.Tag}}")
        return [set(docker(*listing.split()).split()) for listing in listings]

    before = list_contents()
    docker("network", "create", "left")
    docker("create", "--name=left", "--network=left", "--volume=left:/left", image)
    docker("commit", "left")
    docker("tag", image, "left:over")
    (tmp_path / "Dockerfile").write_text("FROM scratch\nCOPY Dockerfile /\n")
    docker_engine.run(
        "docker", "build", "--tag=built", str(tmp_path), variables={"DOCKER_BUILDKIT": "1"}
    )
    docker_engine.run(str(ENGINE_SCRIPT), "reset")
    assert list_contents() == before
    assert "Build Cache 0" in docker("system", "df", "--format={{.Type}} {{.TotalCount}}")


def test_capped_cgroup_lists_and_kills_descendant_processes(capped_cgroup: Any) -> None:
    with subprocess.Popen(["sleep", "60"]) as process:
        capped_cgroup.child("workload").add(process.pid)
        assert process.pid in capped_cgroup.processes()
        capped_cgroup.kill_processes()
        assert process.wait(timeout=5) == -9
