"""The consumer of a real Redis yields to it. Only a backlog is notified as faster growth."""

import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.lab.conftest import until
from tests.lab.notification_receiver import RECEIVER
from tests.lab.projects import act_mode_settings, compose_project, service, wait_for_allocation

from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, run_builder
from lab.node import Node
from lab.ports import free_port

PROJECT, IMAGE = "backlog", "lab/queue"
REDIS = "redis-server --save '' --port 0 --unixsocket /queue/redis.sock --maxmemory 900mb"
PRELUDE = """
import signal, socket, sys, time
signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(0))
def connect():
    while (client := socket.socket(socket.AF_UNIX)).connect_ex("/queue/redis.sock"):
        time.sleep(0.1)
    return client.makefile("rwb")
redis = connect()
def call(*words):
    redis.write(b"*%d\\r\\n" % len(words))
    redis.writelines(b"$%d\\r\\n%b\\r\\n" % (len(word), word) for word in words)
    redis.flush()
    if (reply := redis.readline())[:1] == b"$" and int(reply[1:]) >= 0:
        redis.read(int(reply[1:]) + 2)
def repeat(per_second, *words):
    start = time.monotonic()
    for count in range(per_second * 150):
        call(*words)
        time.sleep(max(0, start + count / per_second - time.monotonic()))
"""
PRODUCER = PRELUDE + "repeat(int(sys.argv[1]), b'RPUSH', sys.argv[2].encode(), b'x' * 250_000)"
CONSUMER = PRELUDE + "held = b'x' * (500 << 20); repeat(60, b'LPOP', b'jobs')"
"""Takes 15 MB/s. The producer adds 22.5 MB/s to its list, or 7.5 MB/s to another."""


@pytest.fixture(scope="module")
def engine(docker_engine: Any) -> Any:
    context = str(Path(__file__).parents[1] / "redis_image")
    copy = f"docker save {IMAGE} | docker --host {shlex.quote(docker_engine.host)} load"
    with run_builder() as builder:
        builder.run(str(ENGINE_SCRIPT), "images", seconds=PREPARATION_SECONDS)
        builder.docker("build", "--network=host", "-t", IMAGE, context, seconds=PREPARATION_SECONDS)
        builder.run("sh", "-c", copy, seconds=PREPARATION_SECONDS)
    return docker_engine


@pytest.fixture
def inbox(tmp_path: Path) -> Iterator[tuple[str, Callable[[], str]]]:
    """Yield a notification URL on loopback, and a function that returns what was sent to it."""
    output = tmp_path / "notifications"
    with (
        output.open("wb") as file,
        subprocess.Popen([sys.executable, "-c", RECEIVER], stdout=file) as server,
    ):
        try:
            until(lambda: output.read_text().endswith("\n"))
            yield f"json://127.0.0.1:{output.read_text().strip()}", output.read_text
        finally:
            server.kill()


@pytest.mark.parametrize(("rate", "key"), [(90, "jobs"), (30, "leak")])
def test_only_a_backlog_is_notified(
    engine: Any, inbox: tuple[str, Callable[[], str]], tmp_path: Path, rate: int, key: str
) -> None:
    url, read_inbox = inbox
    shared = {"volumes": [f"{tmp_path}/queue:/queue"], "user": "root"}
    protected = shared | {"labels": {"evictd.protect": "true"}}
    services = {
        "queue": service(engine, image=IMAGE, command=shlex.split(REDIS), **protected),
        "producer": service(engine, rate, key, program=PRODUCER, **protected),
        "worker": service(engine, program=CONSUMER, labels={"evictd.priority": "low"}, **shared),
    }
    gateway = {"listen": f"127.0.0.1:{free_port()}"}
    settings = act_mode_settings(engine, 700, gateway=gateway, notifications={"urls": [url]})
    node = Node(directory=tmp_path, settings=settings)

    def measure_queue() -> int:
        return int((node.pod("queue") or {})["stats"]["memory"]["rssBytes"]) >> 20

    with compose_project(engine, PROJECT, tmp_path, services) as project:
        project("up", "--detach", "queue", "worker")
        wait_for_allocation(engine, f"{PROJECT}-worker-1", 500)
        with node.run_single_process():
            node.wait_for_observations(5)
            project("up", "--detach", "producer")
            node.until("worker yields", lambda: node.subscriber.events("Evicted"), 90)
            if key == "jobs":
                advice = f"evictd restore {PROJECT}/worker"
                node.until("the growth is notified", lambda: "faster" in read_inbox(), 60)
                assert f"consumes its backlog, run `{advice}`" in read_inbox()
            else:  # It takes twice as long as the first comparison of the rates.
                level = measure_queue() + 240
                node.until("the leak goes on", lambda: measure_queue() > level, 90)
                node.until("the stop is notified", lambda: "worker" in read_inbox())
            assert len(node.subscriber.events("GrowthAccelerated")) == (key == "jobs")
            assert [event["subject"] for event in node.subscriber.events("Evicted")] == [
                f"{PROJECT}/worker"
            ]
            assert not node.subscriber.events("Restored")
