"""Self-tests of the lab's engine and cgroup fixtures."""

import subprocess
from pathlib import Path
from typing import Any

import pytest
from tests.rigs.images.host import connect

from lab.docker_engine import ENGINE_SCRIPT, make_engine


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


@pytest.mark.timeout(900)
def test_recent_engine_can_keep_layers_apart_from_its_data_root(tmp_path: Path) -> None:
    with make_engine(ENGINE_DATA_MIB="20", ENGINE_CONTAINERD_MIB="100") as engine:
        version = engine.docker("version", "--format={{.Server.Version}}")
        assert [int(part) for part in version.split(".")[:2]] >= [28, 5]
        host = connect(engine, tmp_path)
        host.load(30 << 20, "large")
        host.start("web", "large")
        process = engine.docker("inspect", "--format={{.State.Pid}}", "web").strip()
        assert f"upperdir={engine.containerd_root}/" in Path(f"/proc/{process}/mounts").read_text()
        containerd = engine.containerd_root.with_suffix(".pid").read_text().strip()
    assert not Path(f"/proc/{containerd}/exe").exists()


def test_capped_cgroup_lists_and_kills_descendant_processes(capped_cgroup: Any) -> None:
    with subprocess.Popen(["sleep", "60"]) as process:
        capped_cgroup.child("workload").add(process.pid)
        assert process.pid in capped_cgroup.processes()
        capped_cgroup.kill_processes()
        assert process.wait(timeout=5) == -9
