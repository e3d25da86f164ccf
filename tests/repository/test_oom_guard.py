"""The Compose OOM guard, against a mock engine and a directory that stands in for /proc."""

import json
import runpy
import socketserver
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest

SCRIPT = Path(__file__).parents[2] / "deploy/container/oom_guard.py"
OomGuard = runpy.run_path(str(SCRIPT))["OomGuard"]
PIDS = {"guard": 10, "running": 20, "restarted": 30, "exited": 0}
CHILD_PID = 21


class MockEngine(socketserver.UnixStreamServer):
    def __init__(self, directory: Path) -> None:
        super().__init__(str(directory / "sock"), Handler)
        self.directory = directory
        self.permits_privileges = True
        self.commands: list[list[str]] = []
        self.restart_status = 204
        self.restarts: list[str] = []

    def mount_socket(self, root: str, point: str = "/var/run/docker.sock") -> None:
        mounts = self.directory / f"{PIDS['running']}/mountinfo"
        mounts.write_text(f"8 6 0:25 {root} {point} rw - tmpfs tmpfs rw\n")

    def run_guard(self, score: int, *proxies: str) -> list[int]:
        """Return the resulting scores of the two services and the child process."""
        OomGuard(self.directory / "sock", self.directory, "guard", score).run(proxies)
        return [int(file.read_text()) for file in self.directory.glob("*/oom_score_adj")]


class Handler(BaseHTTPRequestHandler):
    server: MockEngine

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        if url.query:
            filters = json.loads(parse_qs(url.query)["filters"][0])
            assert "com.docker.compose.project=stack" in filters["label"]
        if url.path == "/_ping":
            self.reply("OK")
        elif url.path == "/events":
            self.reply({"Actor": {"ID": "exited"}}, {"Actor": {"ID": "restarted"}})
        elif url.path == "/containers/json":
            services = {label.partition(".service=")[2] for label in filters["label"]}
            self.reply([{"Id": "running"}] if services <= {"", "proxy"} else [])
        else:
            name = url.path.split("/")[2]
            config = {"Labels": {"com.docker.compose.project": "stack"}}
            self.reply({"Name": f"/{name}", "State": {"Pid": PIDS[name]}, "Config": config})

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if urlsplit(self.path).path.endswith("/restart"):
            self.server.restarts.append(self.path.split("/")[2])
            self.reply(status=self.server.restart_status)
        elif self.path != "/exec/1/start":
            assert (self.path, body["Privileged"]) == ("/containers/guard/exec", True)
            self.server.commands.append(body["Cmd"])
            self.reply({"Id": "1"})
        elif self.server.permits_privileges:
            directory = self.server.directory  # contains the mock prlimit
            subprocess.run(self.server.commands[-1], env={"PATH": directory}, check=True)
            self.reply()
        else:
            self.reply("unable to apply caps")

    def reply(self, *documents: object, status: int = 200) -> None:
        body = "".join(f"{json.dumps(document)}\n" for document in documents)
        self.wfile.write(f"HTTP/1.0 {status}\r\n\r\n{body}".encode())


@pytest.fixture
def engine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[MockEngine]:
    directory = tmp_path_factory.mktemp("oom")
    (directory / "prlimit").write_text('#!/bin/sh\necho "$@" >>"$0.log"\n')
    (directory / "prlimit").chmod(0o755)
    for pid, children in ((PIDS["running"], CHILD_PID), (CHILD_PID, ""), (PIDS["restarted"], "")):
        (directory / f"{pid}/task/{pid}").mkdir(parents=True)
        (directory / f"{pid}/task/{pid}/children").write_text(f"{children} ")
        (directory / f"{pid}/oom_score_adj").write_text("0\n")
    with MockEngine(directory) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


def test_protects_running_and_restarted_services_with_their_children(engine: MockEngine) -> None:
    assert engine.run_guard(-900) == [-900] * 3
    calls = (engine.directory / "prlimit.log").read_text().splitlines()
    assert calls == [f"--memlock=unlimited --pid {pid}" for pid in (20, 21, 30)]


def test_reports_a_refusal_once(engine: MockEngine, caplog: pytest.LogCaptureFixture) -> None:
    engine.permits_privileges = False
    assert engine.run_guard(-900) == [0] * 3
    assert len([message for message in caplog.messages if "unable to apply caps" in message]) == 1


def test_uses_no_privileges_if_the_engine_already_set_the_score(engine: MockEngine) -> None:
    engine.run_guard(0)
    assert engine.commands == []


@pytest.mark.parametrize(
    ("service", "root", "point", "restarts"),
    [
        ("proxy", "/docker.sock//deleted", "/var/run/docker.sock", ["running"]),
        ("proxy", "/podman.sock//deleted", "/run/docker.sock", ["running"]),
        ("proxy", "/docker.sock", "/var/run/docker.sock", []),
        ("proxy", "/resolv.conf//deleted", "/etc/resolv.conf", []),
        ("another", "/docker.sock//deleted", "/var/run/docker.sock", []),
    ],
)
def test_restarts_only_a_named_proxy_whose_socket_was_removed(
    engine: MockEngine, service: str, root: str, point: str, restarts: list[str]
) -> None:
    engine.mount_socket(root, point)
    engine.run_guard(0, service)
    assert engine.restarts == restarts


def test_reports_a_failed_restart_and_still_protects_the_services(
    engine: MockEngine, caplog: pytest.LogCaptureFixture
) -> None:
    engine.mount_socket("/docker.sock//deleted")
    engine.restart_status = 500
    assert engine.run_guard(-900, "proxy") == [-900] * 3
    assert "cannot reconnect proxy to the engine" in caplog.text


def test_protects_only_its_own_container_on_request(engine: MockEngine) -> None:
    own = engine.directory / str(PIDS["guard"])
    own.mkdir()
    (own / "oom_score_adj").write_text("0\n")
    OomGuard(engine.directory / "sock", engine.directory, "guard", -900).protect_own_container()
    lowered = [file for file in engine.directory.glob("*/oom_score_adj") if int(file.read_text())]
    assert lowered == [own / "oom_score_adj"]


@pytest.mark.parametrize("root", ["/var/lib/docker/containers/{}", "/containers/{}/userdata"])
def test_finds_its_container_among_the_mounts_of_the_host(root: str) -> None:
    own, other = "a" * 64, "b" * 64
    mountinfo = (
        f"7 6 8:1 {root.format(other)}/hostname /host/etc/hostname ro - ext4 /dev/sda1 rw\n"
        f"8 6 8:1 {root.format(own)}/hostname /etc/hostname ro - ext4 /dev/sda1 rw\n"
    )
    assert runpy.run_path(str(SCRIPT))["find_own_container"](mountinfo) == own
