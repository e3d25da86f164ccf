"""`docker logs` shows new lines after every truncation, on the old engine and the recent one."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.lab.small_engine import BYTES, DISK_MIB, IDLE, IMAGE, Machine, node_on

from lab.docker_engine import ENGINE_SCRIPT, make_engine
from lab.node import Node
from lab.worker_processes import until

pytestmark = pytest.mark.timeout(240, func_only=True)

ENGINES = {"old": {}, "recent": {"ENGINE_CONTAINERD_STORE": "1"}}
TRUNCATION = {"enabled": True, "above": "1Mi"}
MEGABYTES = "yes $(printf %0999d 0) | head -n {}000"


@pytest.fixture(params=ENGINES)
def machine(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Machine]:
    with make_engine(ENGINE_DATA_MIB=str(DISK_MIB), **ENGINES[request.param]) as engine:
        host = Machine(engine, tmp_path)
        host.image(0, IMAGE)
        yield host


def log_from(machine: Machine, name: str, script: str, *options: str) -> None:
    machine.engine.docker("exec", *options, name, "sh", "-c", f"({script}) >/proc/1/fd/1")


def expect_new_line(machine: Machine, name: str, line: str) -> None:
    log_from(machine, name, f"echo {line}")
    until(f"{name} shows {line}", lambda: machine.engine.docker("logs", name).endswith(f"{line}\n"))


def find_log(machine: Machine, name: str) -> Path:
    path = Path(machine.engine.docker("inspect", "--format={{.LogPath}}", name).strip())
    return machine.disk / path.relative_to(machine.data)


def list_truncated(node: Node) -> list[str]:
    events = node.subscriber.events("ReclaimFinished")
    steps = (step for event in events for step in event["data"]["steps"])
    return [name for step in steps if step["step"] == "truncateLogs" for name in step["taken"]]


def rotate_by_default(machine: Machine) -> None:
    """Restart the engine with a `max-size` in its daemon.json."""
    file = machine.engine.socket.parent / "daemon.json"
    options = {"log-opts": {"max-size": "3m", "max-file": "2"}}
    file.write_text(json.dumps(json.loads(file.read_text()) | options))
    version = machine.engine.docker("version", "--format={{.Server.Version}}")
    machine.engine.run(str(ENGINE_SCRIPT), "relaunch")
    assert machine.engine.docker("version", "--format={{.Server.Version}}") == version


def test_unrotated_log_is_truncated_repeatedly_and_a_rotated_one_never(machine: Machine) -> None:
    machine.run("plain", "sh", "-c", IDLE)
    rotate_by_default(machine)
    machine.engine.docker("start", "plain")  # keeps the options that it was created with
    machine.run("rotated", "sh", "-c", IDLE)
    log_from(machine, "rotated", MEGABYTES.format(5))
    rotated = find_log(machine, "rotated")
    until("the log has rotated", rotated.with_suffix(".log.1").exists)
    settings = {"candidates": "labelled", "lastResort": "none"}
    node = node_on(machine, BYTES, reclaim={"truncateLogs": TRUNCATION}, **settings)
    with node.run_single_process():
        machine.fill()
        for number in range(3):
            log_from(machine, "plain", MEGABYTES.format(4))
            log = find_log(machine, "plain")
            until("it is truncated", lambda log=log: log.stat().st_size <= 1 << 20, 60)
            for name in ("plain", "rotated"):
                expect_new_line(machine, name, f"after-{number}")
        node.until("all are reported", lambda: len(list_truncated(node)) >= 3)
        assert set(list_truncated(node)) == {"_/plain"}
        assert rotated.stat().st_size > 1 << 20
        assert (node.pod("rotated") or {})["hasLogRotation"]


def test_log_of_a_stopped_flood_is_truncated_and_continues_after_the_restore(
    machine: Machine,
) -> None:
    for name in ("flood", "requested"):
        machine.run(name, "sh", "-c", IDLE)
    log_from(machine, "requested", MEGABYTES.format(2))
    suspended = {"truncateLogs": TRUNCATION | {"keep": ["a, b"]}}
    node = node_on(machine, {"nodefs.available": "70Mi"}, reclaim=suspended, lastResort="none")
    with node.run_single_process():
        node.call("request", "_/requested", "--wait")
        flood = f"for _ in $(seq 80); do {MEGABYTES.format(1)}; sleep 0.25; done"
        log_from(machine, "flood", flood, "--detach")
        node.until("the flood is stopped", lambda: len(node.subscriber.events("Evicted")) == 2, 60)
        assert list_truncated(node) == []

        # A target that is out of reach gives every eligible log its turn.
        corrected = {
            "reclaim": {"truncateLogs": TRUNCATION},
            "evictionHard": {"nodefs.available": f"{DISK_MIB - 1}Mi"},
        }
        (node.directory / "evictd.yaml").write_text(json.dumps(node.settings | corrected))
        node.call("reload")
        node.until("its log is truncated", lambda: list_truncated(node), 90)
        assert list_truncated(node) == ["_/flood"]
        node.call("restore", "--force", "_/flood")
        machine.wait_until_running("flood")
        expect_new_line(machine, "flood", "restored")
        assert machine.engine.docker("logs", "--tail=100", "flood") == "restored\n"
