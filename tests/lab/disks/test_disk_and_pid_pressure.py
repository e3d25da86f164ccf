"""Disk, inode and PID pressure on an engine with a small private filesystem.

evictd must reclaim unused data first, then stop only the workload that causes the pressure.
"""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.lab.projects import release
from tests.lab.small_engine import BYTES, DISK_MIB, IDLE, IMAGE, THRESHOLD_MIB, Machine, node_on

from evictd.core.protocol.orders import HOST_RECLAIM_STEPS, OPT_IN_RECLAIM_STEPS
from evictd.runtimes.docker import DockerRuntime, Engine
from evictd.runtimes.settings import ReclaimOptions, UnusedImages
from lab.cgroups import CGROUPS
from lab.docker_engine import make_engine
from lab.node import Node

INODES = 4_500
INODES_THRESHOLD = 3_000
TOLERANCE_MIB = 1
"""Allows for the engine's own small writes and for rounding to whole MiB."""
PIDS_MAX = 320
PIDS_THRESHOLD = 120
FILL = """
import time
with open("/filling", "wb", buffering=0) as file:
    while True:
        file.write(bytes(1 << 20))
        time.sleep(0.2)
"""
"""Writes 5 MiB per second to the container's writable layer."""
SHUT_DOWN_SLOWLY = """
import math, signal, time
end = math.inf
def begin_shutdown(*_):
    global end
    end = min(end, time.monotonic() + 40)
signal.signal(signal.SIGTERM, begin_shutdown)
with open("/filling", "wb", buffering=0) as file:
    while time.monotonic() < end:
        file.write(bytes(1 << 17))
        time.sleep(0.5)
print("shut down")
"""
"""Writes 256 KiB per second, also during a shutdown that takes 40 s."""
SCATTER = """
import itertools, time
for number in itertools.count():
    open(f"/many-{number}", "w").close()
    time.sleep(0 if number % 50 else 0.1)
"""
"""Creates up to 500 files per second."""
CHAT = f"head -c 40M /dev/zero | tr '\\0' x | fold -w 1000; echo; echo after; {IDLE}"
"""Logs 40 MiB, then idles."""
WAIT_FOR_RELEASE = "until [ -e /released ]; do sleep 0.05; done"
SPAWN = f"trap 'exit 0' TERM; {WAIT_FOR_RELEASE}; while :; do sleep 600 & sleep 0.04; done"


@pytest.fixture(scope="module")
def small_engine() -> Iterator[Any]:
    """Run an engine whose data root is a small tmpfs."""
    extra = {"ENGINE_DATA_MIB": str(DISK_MIB), "ENGINE_DATA_INODES": str(INODES)}
    with make_engine(**extra) as engine:
        yield engine
    assert not (engine.socket.parent / "small").exists()


@pytest.fixture
def machine(small_engine: Any, tmp_path: Path) -> Iterator[Machine]:
    """Provide the engine with one idle workload that has written 1 MiB."""
    host = Machine(small_engine, tmp_path)
    if not small_engine.docker("image", "ls", "--quiet", IMAGE):
        host.image(0, IMAGE)
    host.run_idle("web", 1)
    yield host
    host.clear()


def test_sufficient_reclaim_prevents_eviction(machine: Machine) -> None:
    with node_on(machine, BYTES).run_single_process() as node:
        for _ in range(3):
            machine.image(18)
        machine.fill()
        node.until("reclaim finishes", lambda: node.subscriber.events("ReclaimFinished"))
        node.wait_for_observations()
        (finished,) = node.subscriber.events("ReclaimFinished")
        assert finished["data"]["enough"]
        (step,) = finished["data"]["steps"]
        assert step["step"] == "danglingImages"
        assert step["freedBytes"] > 3 * 17 << 20
        assert step["takenTotal"] >= 3
        assert not node.subscriber.events("EvictionRequested")
        assert machine.available_mib() > THRESHOLD_MIB
        assert machine.running() == ["web"]


@pytest.mark.parametrize("mode", ["observe", "dry-run"])
def test_passive_modes_report_reclaim_once_without_deleting(mode: str, machine: Machine) -> None:
    with node_on(machine, BYTES, mode=mode).run_single_process() as node:
        images = [machine.image(18) for _ in range(3)]
        machine.fill()
        node.until("the dry run finishes", lambda: node.subscriber.events("ReclaimFinished"))
        left = machine.available_mib()
        node.wait_for_observations(4)
        (event,) = node.subscriber.events("ReclaimFinished")
        dangling, cache = event["data"]["steps"]
        assert event["data"]["dryRun"]
        assert sorted(dangling["taken"]) == sorted(image[: len("sha256:") + 12] for image in images)
        assert dangling["listedBytes"] >= 3 * 18 << 20
        assert (cache["takenTotal"], cache.get("error")) == (0, None)
        (kept,) = node.subscriber.newest("decision")["reclaims"]
        assert (kept["dryRun"], kept["steps"]) == (True, event["data"]["steps"])
        assert left < THRESHOLD_MIB
        assert machine.available_mib() == pytest.approx(left, abs=TOLERANCE_MIB)
        assert machine.running() == ["web"]


def test_optional_reclaim_steps_run_before_eviction(machine: Machine) -> None:
    switched_on = {
        "evictionMinimumReclaim": {"nodefs.available": "40Mi"},
        "reclaim": {
            "unusedImages": {"enabled": True},
            "deadContainers": {"enabled": True, "exitedFor": "0s"},
            "truncateLogs": {"enabled": True, "above": "1Mi"},
        },
    }
    with node_on(machine, BYTES, **switched_on).run_single_process() as node:
        machine.run("dead", "sh", "-c", "head -c 24M /dev/urandom > /held")
        machine.engine.docker("wait", "dead")
        machine.run("chatty", "sh", "-c", CHAT)
        node.until("reclaim finishes", lambda: node.subscriber.events("ReclaimFinished"), 30)
        (finished,) = node.subscriber.events("ReclaimFinished")
        taken = {step["step"]: step for step in finished["data"]["steps"]}
        assert list(taken) == list(HOST_RECLAIM_STEPS + OPT_IN_RECLAIM_STEPS)
        assert taken["deadContainers"]["taken"] == ["_/dead"]
        assert taken["deadContainers"]["freedBytes"] > 20 << 20
        assert taken["truncateLogs"]["taken"] == ["_/chatty"]
        node.wait_for_observations()
        assert not node.subscriber.events("EvictionRequested")
        assert machine.running() == ["chatty", "web"]
        assert "dead" not in machine.engine.docker("ps", "--all", "--format={{.Names}}").split()
        assert machine.available_mib() > THRESHOLD_MIB + 40
        node.end()
    kept = json.loads((machine.directory / "state" / "image-uses").read_text())
    assert kept["content"]["remembered"]["unused_seconds"], "image usage is saved on shutdown"


def test_only_unreferenced_images_can_be_removed(machine: Machine) -> None:
    """A locally built image has no digest to pull it by, so reclaim never selects it."""
    image_id = machine.image(1, "spare:1")

    async def scenario() -> None:
        engine = Engine(machine.engine.host)
        all_of_them = UnusedImages(unused_seconds=0, minimum_age_seconds=0)
        runtime = DockerRuntime(engine, reclaims=ReclaimOptions(unused_images=all_of_them))
        listed = {image.id: image for image in await engine.images()}
        assert listed[image_id].repo_tags == ("spare:1",)
        offered = await runtime.preview_reclaim("unusedImages", stopped=frozenset())
        assert (offered.taken, offered.error) == ((), None)
        assert not await engine.remove_image(IMAGE), "web runs it"
        assert await engine.remove_image("spare:1")
        assert not await engine.remove_image("spare:1"), "it is gone"
        await runtime.close()

    asyncio.run(scenario())


def test_writer_is_evicted_instead_of_a_larger_idle_workload(machine: Machine) -> None:
    machine.image(4)
    machine.run_idle("archive", 48)
    with node_on(machine, BYTES).run_single_process() as node:
        machine.run("writer", "python3", "-c", FILL)
        node.until("a workload is evicted", lambda: node.subscriber.events("Evicted"), 40)
        left = machine.available_mib()
        node.wait_for_observations()
        (evicted,) = node.subscriber.events("Evicted")
        assert evicted["subject"] == "_/writer"
        decisions = [message.content for message in node.subscriber.all("decision")]
        actions = [decision["action"] for decision in decisions if decision]
        assert actions[actions.index("Evict") - 1] == "Reclaim", "reclaim comes first"
        machine.wait_until_running("archive", "web")
        assert left > 0
        same = pytest.approx(left, abs=TOLERANCE_MIB)
        assert machine.available_mib() == same, "growth has ended; nothing is removed"
        rows = {row["pod"]["name"]: row for row in _first_evict_decision(node)["ranking"]}
        assert "wrote" in rows["writer"]["why"]
        assert "wrote" not in rows["archive"]["why"]
        (grown, *_) = _first_evict_decision(node)["losses"][0]["growing"]
        assert grown["pod"]["name"] == "writer"
        assert grown["perSecond"] * grown["seconds"] == pytest.approx(grown["grown"])
        statuses = [
            one.content["status"]
            for one in node.subscriber.all("evictions/_/")
            if one.content and "status" in one.content
        ]
        assert "that explains the" in statuses[-1]["reason"]["message"]


@pytest.mark.timeout(240, func_only=True)
def test_writer_with_a_long_stop_timeout_finishes_its_shutdown(machine: Machine) -> None:
    """The disk is below half of its threshold from the start, but lasts for three minutes."""
    machine.run_idle("archive", machine.available_mib() - 45)
    with node_on(machine, {"nodefs.available": "92Mi"}).run_single_process() as node:
        machine.run("writer", "python3", "-c", SHUT_DOWN_SLOWLY, stop_timeout=60)
        node.until("a workload is evicted", lambda: node.subscriber.events("Evicted"), 180)
        machine.wait_until_running("archive", "web")

        assert machine.engine.docker("logs", "writer").strip() == "shut down"
        assert machine.engine.docker("wait", "writer").strip() == "0"
        assert len(node.subscriber.events("EvictionRequested")) == 1
        assert machine.available_mib() > 0


@pytest.mark.parametrize("kind", ["volume", "bind"])
def test_only_the_writers_to_a_shared_mount_are_evicted(kind: str, machine: Machine) -> None:
    volume = f"{machine.data / 'media' if kind == 'bind' else 'media'}:/media"
    machine.run("idle", "sh", "-c", IDLE, volume=volume)
    machine.run("reader", "sh", "-c", IDLE, volume=f"{volume}:ro")
    with node_on(machine, {"nodefs.available": "50Mi"}).run_single_process() as node:
        for name in ("one", "two"):
            record = f"while :; do head -c 1M /dev/zero >> /media/recording-{name}; sleep 0.5; done"
            machine.run(name, "sh", "-c", record, volume=volume)
        node.until("both are evicted", lambda: len(node.subscriber.events("Evicted")) >= 2, 40)
        node.wait_for_observations()
        machine.wait_until_running("idle", "reader", "web")
        assert machine.available_mib() > 0


def test_disk_filled_from_outside_evicts_nothing(machine: Machine) -> None:
    with node_on(machine, BYTES).run_single_process() as node:
        node.until("web is measured", lambda: _layer_bytes(node, "web"))
        machine.fill()
        node.until(
            "NothingLeftToEvict is published", lambda: node.subscriber.events("NothingLeftToEvict")
        )
        node.wait_for_observations(3)
        (event,) = node.subscriber.events("NothingLeftToEvict")
        assert event["data"]["consumers"][0]["pod"] == "_/web"
        assert event["data"]["unattributed"] > 40 << 20
        assert event["data"]["lostUnattributed"] > 40 << 20
        assert not node.subscriber.events("EvictionRequested")
        assert machine.running() == ["web"]


def test_inode_pressure_evicts_the_file_creator(machine: Machine) -> None:
    thresholds = {"nodefs.inodesFree": str(INODES_THRESHOLD)}
    with node_on(machine, thresholds).run_single_process() as node:
        machine.run("scatter", "python3", "-c", SCATTER)
        node.until("a workload is evicted", lambda: node.subscriber.events("Evicted"), 40)
        (evicted,) = node.subscriber.events("Evicted")
        assert evicted["subject"] == "_/scatter"
        assert evicted["data"]["signal"] == "nodefs.inodesFree"
        machine.wait_until_running("web")
        assert machine.available_mib() > THRESHOLD_MIB


def test_pid_pressure_ranks_by_priority_before_process_count(machine: Machine) -> None:
    directory = CGROUPS / "pids" / machine.engine.cgroup
    limit = (directory if directory.is_dir() else CGROUPS / machine.engine.cgroup) / "pids.max"
    many = "i=0; while [ $i -lt 140 ]; do sleep 600 & i=$((i+1)); done;"
    machine.run("db", "sh", "-c", many + IDLE, priority="high")
    limit.write_text(str(PIDS_MAX))
    with node_on(machine, {"pid.available": str(PIDS_THRESHOLD)}).run_single_process() as node:
        machine.run("spawner", "sh", "-c", SPAWN, priority="low")
        node.until("the spawner is observed", lambda: node.pod("spawner"))
        release(machine.engine, "spawner")
        node.until("a workload is evicted", lambda: node.subscriber.events("Evicted"), 30)
        node.wait_for_observations()
        (evicted,) = node.subscriber.events("Evicted")
        assert evicted["subject"] == "_/spawner"
        # evictd also sees a build that another test runs on this host.
        pods = (row["pod"] for row in _first_evict_decision(node)["ranking"])
        order = [pod["name"] for pod in pods if pod["namespace"] != "build"]
        assert order == ["spawner", "web", "db"]
        machine.wait_until_running("db", "web")
        signal = node.subscriber.newest("observation")["signals"]["pid.available"]
        assert signal["available"] > PIDS_THRESHOLD


def _first_evict_decision(node: Node) -> Any:
    decisions = [message.content for message in node.subscriber.all("decision")]
    return next(decision for decision in decisions if decision and decision["action"] == "Evict")


def _layer_bytes(node: Node, name: str) -> int:
    pod = node.pod(name) or {}
    containers = pod.get("stats", {}).get("containers", [{}])
    return int(containers[0].get("rootfs", {}).get("usedBytes", 0))


@pytest.mark.timeout(180, func_only=True)
def test_writer_is_stopped_when_only_the_engine_can_measure_its_layer(machine: Machine) -> None:
    machine.run_idle("archive", 40)
    unmounted = node_on(machine, BYTES)
    unmounted.settings["sources"]["rootPath"] = str(machine.directory)
    with unmounted.run_single_process() as node:
        slowly = "while :; do head -c 1M /dev/zero >> /filling; sleep 0.4; done"
        machine.run("writer", "sh", "-c", slowly)
        node.until("the writer is evicted", lambda: node.subscriber.events("Evicted"), 50)
        machine.wait_until_running("archive", "web")
        pods = {pod["name"]: pod for pod in node.subscriber.newest("observation")["pods"]}
        assert pods["web"]["diskUsageError"].startswith("inode count unknown")
