"""`./install --uninstall` leaves no workload stopped that evictd would have restored."""

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.lab.compose_checkout import running_workloads, start_workload, wait_until_running
from tests.lab.installer import SHOP, Operator, load_built_image, prepare_operator

from lab.compose_stack import IMAGE

pytestmark = pytest.mark.timeout(900, func_only=True)

UNINSTALL = "./install --uninstall"
LEAK = (
    "import time; held = [time.sleep(0.1) or b'x' * (8 << 20) for _ in range(150)]; time.sleep(99)"
)


@pytest.fixture(scope="module")
def engine(docker_engine: Any) -> Any:
    load_built_image(docker_engine)
    return docker_engine


@pytest.fixture
def operator(engine: Any, tmp_path: Path) -> Iterator[Operator]:
    with prepare_operator(engine, tmp_path) as operator:
        yield operator


def evict_for_an_hour(operator: Operator, container: str) -> None:
    """Let a container leak, under settings that delay its automatic restore."""
    host = operator.host
    host.configure(
        evictionHard={"memory.available": "700Mi"},
        evictionPressureTransitionPeriod="1h",
        evictProcesses=False,
    )
    host.evictd("reload")
    others, count = running_workloads(host) - {container}, len(operator.describe_state()[2])
    host.engine.docker("exec", "--detach", container, "python3", "-c", LEAK)
    wait_until_running(host, others)
    host.until("the stop is recorded", lambda: len(operator.describe_state()[2]) > count)


def assert_nothing_is_removed(operator: Operator, reason: str) -> None:
    describe = f"docker images --quiet {IMAGE}; docker ps --quiet; command -v evictd"
    before = operator.run(describe)
    output = operator.run_failing(UNINSTALL)
    assert reason in output
    assert "mqtt://" not in output
    assert "nothing was removed" in output
    assert operator.run(describe) == before


def test_held_or_failed_start_removes_nothing(operator: Operator) -> None:
    host = operator.host
    assert "nothing was removed" in operator.run_failing(UNINSTALL)
    data = operator.home / "data"
    data.mkdir()
    start_workload(host, "importer", f"--mount=type=bind,src={data},dst=/data", "--restart=always")
    operator.run("./install; ./install --act")
    operator.stop_worker()
    evict_for_an_hour(operator, "importer")

    host.evictd("hold", "1h", "_/importer")
    assert_nothing_is_removed(operator, "A hold keeps it stopped")
    host.evictd("hold", "--end", "_/importer")
    data.rmdir()
    operator.run("docker stop evictd")
    assert_nothing_is_removed(operator, str(data))

    data.mkdir()
    files = operator.read_files()
    assert "shop/worker stays stopped" in operator.run(UNINSTALL)
    assert running_workloads(host) == {"importer", "shop-app-1", "shop-db-1"}
    assert "already gone" in operator.run(UNINSTALL)

    assert "in mode act" in operator.run("./install")
    assert "_/importer" in host.evictd("history")
    assert operator.read_files() == files


def test_workload_without_room_is_not_started(operator: Operator) -> None:
    operator.run("./install; ./install --act")
    evict_for_an_hour(operator, "shop-worker-1")
    host = operator.host
    host.configure(
        evictionSoft={"memory.available": "99%"}, evictionSoftGracePeriod={"memory.available": "1h"}
    )
    host.evictd("reload")
    assert_nothing_is_removed(operator, "start it anyway with `evictd restore shop/worker`")


def test_earlier_release_is_enabled_and_removed_only_after_an_upgrade(operator: Operator) -> None:
    operator.install_release("0193d45")
    operator.host.configure(mode="observe")
    operator.run("evictd reload")
    for command in ("./install --act", UNINSTALL):
        assert "run ./install first" in operator.run_failing(command)

    assert "Evictions are enabled." in operator.run("./install; ./install --act")
    evict_for_an_hour(operator, "shop-worker-1")
    operator.run(UNINSTALL)
    assert set(operator.run("docker ps --format '{{.Names}}'").split()) == SHOP


def test_eviction_at_the_last_moment_removes_nothing(operator: Operator) -> None:
    operator.run("./install; ./install --act")
    client = operator.home / ".local/bin/docker"
    client.write_text(
        '#!/bin/sh\n[ "$*" != "stop evictd" ] || evictd request --wait shop/worker\n'
        f'exec {shutil.which("docker")} "$@"\n'
    )
    client.chmod(0o755)
    assert "may just have stopped shop-worker-1, so" in operator.run_failing(UNINSTALL)
    assert operator.inspect("{{.State.Running}}") == "true"


def test_worker_of_a_stopped_project_stays_stopped(operator: Operator) -> None:
    operator.run("./install; ./install --act")
    evict_for_an_hour(operator, "shop-worker-1")
    output = operator.run(f"docker compose -p shop stop; {UNINSTALL}")
    assert "shop/worker stays stopped: the rest of its project was stopped" in output
    assert operator.run("docker ps --quiet") == ""
