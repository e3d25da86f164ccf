"""A new container exhausts the host while the engine's list of containers is on its way."""

import socket
import socketserver
import threading
from contextlib import contextmanager, nullcontext, suppress

import pytest
from tests.lab.projects import act_mode_settings, wait_for_allocation

from lab.node import Node

pytestmark = pytest.mark.timeout(400, func_only=True)

HEADROOM_MIB = 100
"""The cause has used this up before the listing arrives."""
LATE_SECONDS = 3.0
HOLD = "import sys, time; held = b'x' * (int(sys.argv[1]) << 20); time.sleep(300)"


class DelayingProxy(socketserver.ThreadingUnixStreamServer):
    """Forwards everything at once, except the answer to a listing, which is then outdated."""

    daemon_threads = True

    def __init__(self, path, engine):
        super().__init__(str(path), None)
        self.engine = engine
        self.delay_seconds = 0.0
        self.is_holding = threading.Event()
        self.is_closed = threading.Event()

    def finish_request(self, client, _address):
        is_listing = threading.Event()

        def forward_replies():
            with suppress(OSError):
                while data := upstream.recv(1 << 16):
                    if is_listing.is_set():
                        is_listing.clear()
                        self.is_holding.set()
                        self.is_closed.wait(self.delay_seconds)
                    client.sendall(data)

        with socket.socket(socket.AF_UNIX) as upstream, suppress(OSError):
            upstream.connect(str(self.engine))
            threading.Thread(target=forward_replies, daemon=True).start()
            while data := client.recv(1 << 16):
                if b"/containers/json" in data and b"limit=" not in data:
                    is_listing.set()
                upstream.sendall(data)
            upstream.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def proxy(docker_engine, tmp_path_factory):
    with DelayingProxy(tmp_path_factory.mktemp("late") / "socket", docker_engine.socket) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.is_closed.set()
        server.shutdown()
    docker_engine.docker("rm", "--force", *docker_engine.docker("ps", "--all", "--quiet").split())


def create(engine, name, mib, *labels):
    options = (
        f"--name={name}",
        "--network=none",
        *(f"--label={item}" for item in labels),
    )
    engine.docker("create", *options, engine.image, "python3", "-c", HOLD, str(mib))


def measure_available_mib(engine, directory):
    directory.mkdir()
    node = Node(directory=directory, settings=act_mode_settings(engine, 1))
    with node.run_single_process():
        node.until("the bystander is observed", lambda: node.pod("bystander"))
        return int(node.available()) >> 20


@contextmanager
def start_a_job_every_second(engine):
    is_over = threading.Event()

    def run():
        for _ in range(200):
            engine.docker("run", "--detach", "--network=none", engine.image, "sleep", "2")
            if is_over.wait(0.7):
                return

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


@pytest.mark.parametrize("has_jobs", [False, True], ids=["quiet", "short jobs"])
def test_cause_is_stopped_and_no_bystander(docker_engine, proxy, tmp_path, has_jobs):
    create(docker_engine, "bystander", 200, "evictd.priority=normal")
    create(docker_engine, "trigger", 1)
    create(
        docker_engine, "cause", HEADROOM_MIB + 40, "evictd.priority=normal", "evictd.restore=manual"
    )
    docker_engine.docker("start", "bystander")
    wait_for_allocation(docker_engine, "bystander", 200)
    threshold_mib = measure_available_mib(docker_engine, tmp_path / "probe") - HEADROOM_MIB
    settings = act_mode_settings(docker_engine, threshold_mib)
    settings["sources"]["runtimes"]["docker"]["socket"] = proxy.server_address
    node = Node(directory=tmp_path, settings=settings)
    with node.run_single_process():
        node.until("the bystander is observed", lambda: node.pod("bystander"))
        node.wait_for_observations()
        proxy.delay_seconds = LATE_SECONDS
        with start_a_job_every_second(docker_engine) if has_jobs else nullcontext():
            proxy.is_holding.clear()
            docker_engine.docker("start", "trigger")
            assert proxy.is_holding.wait(60)
            docker_engine.docker("start", "cause")
            node.until("a workload is evicted", lambda: node.subscriber.events("Evicted"))
            node.wait_for_observations()
        assert node.subscriber.events("NothingLeftToEvict") == []
        requested = node.subscriber.events("EvictionRequested")
        assert [event["subject"].partition("/")[2] for event in requested] == ["cause"]
