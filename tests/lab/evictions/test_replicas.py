"""Scaling and restarting the replicas of a Compose service on a real Docker Engine."""

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from tests.lab.projects import act_mode_settings, compose_project, service

from lab.node import Node, request

PROJECT = "scale"
THRESHOLD_MIB = 900  # of 1536 for all containers
SERVER = """
import os, pathlib, signal, socket, sys, time
signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(0))
wanted, path = pathlib.Path("/shared", os.uname()[1]), f"/shared/{os.uname()[1]}.sock"
wanted.unlink(missing_ok=True)
pathlib.Path(path).unlink(missing_ok=True)
time.sleep(1)
server, held = socket.socket(socket.AF_UNIX), []
server.bind(path)
server.listen()
server.settimeout(0.02)
while True:
    if wanted.exists() and len(held) * 5 < int(wanted.read_text() or 0):
        held.append(b"x" * (5 << 20))
    try:
        with server.accept()[0] as client:
            client.send(b"ok")
    except OSError:
        pass
"""
"""Answers on a socket a second after its start, and grows to the MiB in the file of its name."""


@pytest.fixture
def shared(tmp_path: Path) -> Path:
    (directory := tmp_path / "s").mkdir()
    return directory


def server(engine: Any, shared: Path, **extra: Any) -> dict[str, Any]:
    return service(engine, program=SERVER, volumes=[f"{shared}:/shared"], **extra)


def grow(node: Node, shared: Path, name: str, mib: int) -> None:
    def usage() -> int:
        return (node.pod(name) or {}).get("stats", {}).get("memory", {}).get("rssBytes", 0)

    node.until(f"{name} is measured", usage)
    (shared / node.pod(name)["runtimeId"][:12]).write_text(str(mib))
    node.until(f"{name} uses {mib} MiB", lambda: usage() >= mib << 20)


def scale(node: Node, project: Any, shared: Path, names: list[str]) -> None:
    def running() -> list[str]:
        pods = node.subscriber.newest("observation")["pods"]
        return sorted(pod["name"] for pod in pods if pod["name"] != "db")

    project("up", "--detach", "--no-recreate", "--scale", f"web={len(names)}")
    node.until(f"{names} are observed", lambda: running() == names)
    node.until("they answer", lambda: len(list_answering(shared)) == len(names) + 1)


def list_answering(shared: Path) -> list[Path]:
    answering = []
    for path in shared.glob("*.sock"):
        with socket.socket(socket.AF_UNIX) as client, suppress(OSError):
            client.settimeout(2)
            client.connect(str(path))
            answering += [path] * (client.recv(2) == b"ok")
    return answering


@pytest.mark.parametrize("is_held", [False, True])
def test_scaling_during_a_leak_keeps_the_history_and_the_hold(
    docker_engine: Any, tmp_path: Path, shared: Path, is_held: bool
) -> None:
    """`db` grows last, so it would be the cause if a new name had cost `web` its history."""
    services = {name: server(docker_engine, shared) for name in ("db", "web")}
    workloads = {f"{PROJECT}/{name}": {"restore": "manual"} for name in services}
    settings = act_mode_settings(docker_engine, THRESHOLD_MIB, workloads=workloads)
    node = Node(directory=tmp_path, settings=settings)
    three = ["web-1", "web-2", "web-3"]

    def verdicts() -> dict[str, str]:
        ranking = node.subscriber.newest("decision")["ranking"]
        return {row["pod"]["name"]: row["verdict"] for row in ranking}

    with (
        compose_project(docker_engine, PROJECT, tmp_path, services) as project,
        node.run_single_process(),
    ):
        scale(node, project, shared, ["web"])
        node.wait_for_observations(10)
        if is_held:
            node.call("hold", "1h", f"{PROJECT}/web", "--include-hard")
        grow(node, shared, "web", 300)
        scale(node, project, shared, three)
        grow(node, shared, "web-1", 560)
        if is_held:
            grow(node, shared, "db", 100)
            held = dict.fromkeys(three, "Held") | {"db": "Candidate"}
            node.until("every replica is held", lambda: verdicts() == held)
            node.call("hold", "2h", "web", "--include-hard")
        scale(node, project, shared, ["web"])
        if is_held:
            node.until("it is held", lambda: verdicts() == {"web": "Held", "db": "Candidate"})
            node.wait_for_observations(12)
            assert node.subscriber.events("EvictionRequested") == []
            node.call("hold", "--end", "web")
        else:
            (shared / node.pod("db")["runtimeId"][:12]).write_text("100")
        node.until("a workload is evicted", lambda: node.subscriber.events("Evicted"))
        node.wait_for_observations(3)
        assert [item["subject"] for item in node.subscriber.events("Evicted")] == [f"{PROJECT}/web"]
        assert project("ps", "--format={{.Service}}").split() == ["db"]


def test_eviction_follows_a_container_that_is_renamed_while_it_waits(
    docker_engine: Any, tmp_path: Path, shared: Path
) -> None:
    services = {
        "db": server(docker_engine, shared),
        "web": server(docker_engine, shared, labels={"evictd.responders": "acme.io/drain"}),
    }
    node = Node(directory=tmp_path, settings=act_mode_settings(docker_engine, THRESHOLD_MIB))
    with (
        compose_project(docker_engine, PROJECT, tmp_path, services) as project,
        node.run_single_process(),
    ):
        scale(node, project, shared, ["web"])
        node.publish(*request(node.pod("web")))
        node.until("the responder is active", lambda: node.subscriber.events("ResponderActive"))
        topic = node.subscriber.all("evictions/")[-1].topic
        scale(node, project, shared, ["web-1", "web-2"])
        node.wait_for_observations(3)
        assert node.subscriber.events("Evicted") == []
        uid = node.subscriber.newest("evictions/")["metadata"]["uid"]
        report = {"evictionUid": uid, "completionTime": datetime.now(UTC).isoformat()}
        node.send(f"{topic}/responders/acme.io/drain", report, retain=True)
        node.until("it is evicted", lambda: node.subscriber.events("Evicted"))
        node.until("only the other runs", lambda: len(list_answering(shared)) == 2)
        assert node.pod("web-2")


@contextmanager
def probing(shared: Path) -> Iterator[list[int]]:
    """Count the replicas that answer, 20 times a second."""
    counts: list[int] = []
    done = threading.Event()

    def probe() -> None:
        while not done.wait(0.05):
            counts.append(len(list_answering(shared)))

    (thread := threading.Thread(target=probe)).start()
    try:
        yield counts
    finally:
        done.set()
        thread.join()


def test_client_always_finds_a_replica_while_all_three_are_restarted(
    docker_engine: Any, tmp_path: Path, shared: Path
) -> None:
    extra = {"labels": {"evictd.restart-above": "100Mi"}, "restart": "unless-stopped"}
    services = {"web": server(docker_engine, shared, **extra)}
    node = Node(directory=tmp_path, settings=act_mode_settings(docker_engine, 100))
    names = ["web-1", "web-2", "web-3"]
    with (
        compose_project(docker_engine, PROJECT, tmp_path, services) as project,
        node.run_single_process(),
    ):
        project("up", "--detach", "--scale", "web=3")
        node.until("all answer", lambda: len(list_answering(shared)) == 3)
        with probing(shared) as counts:
            for path in list_answering(shared):
                path.with_suffix("").write_text("120")
            node.until(
                "all are restarted", lambda: len(node.subscriber.events("Evicted")) == 3, 120
            )
            node.until("all answer again", lambda: len(list_answering(shared)) == 3)
        evicted = sorted(item["subject"] for item in node.subscriber.events("Evicted"))
        assert evicted == [f"{PROJECT}/{name}" for name in names]
        assert min(counts) == 2
