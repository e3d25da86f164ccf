"""Set `oom_score_adj` for the containers of this Compose project, if the engine permits it.

Usage: oom_guard.py SCORE [--own-container]

An engine without CAP_SYS_RESOURCE, as in many nested setups, refuses to start a container that
declares a negative score or that capability, and Compose has no conditional settings. The services
therefore start with 0. Whenever one starts, this program writes its score through a privileged
exec, whose failure is harmless. The exec runs in this program's own container, which shares the
host's PID namespace, so no other container gains privileges. It also lifts RLIMIT_MEMLOCK, which
needs the same capability, so that unprivileged workers can lock their memory.

With `--own-container`, it protects only the container in which it runs, and exits.

An engine with live-restore replaces its socket under running containers, and Docker 20.10 may never
restart a container that exits at that moment. This program therefore exits only once the engine
answers again. Its next run has the new socket, and restarts the services named in SOCKET_PROXIES
that still have the old one.

Only the standard library is imported while the engine runs, to keep the process small.
"""

import http.client
import json
import logging
import os
import re
import signal
import site
import socket
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

PROJECT_LABEL = "com.docker.compose.project"
SERVICE_LABEL = "com.docker.compose.service"
REQUEST_TIMEOUT_SECONDS = 30.0
ENGINE_SOCKET = Path("/var/run/docker.sock")
ENGINE_RESTART_SECONDS = 300.0
"""The longest wait for a new socket, which may be at a path that this container cannot see."""
ENGINE_POLL_SECONDS = 0.5
MOUNT_TABLE = Path("/proc/self/mountinfo")
REMOVED_SOCKET_MOUNT = re.compile(r"//deleted (/var)?/run/docker\.sock ")
OWN_MOUNT = re.compile(r"\b([0-9a-f]{64})\S*/(?:hostname|hosts) /etc/host")
"""Matches a file that the engine mounts from a directory named after the container's ID."""
SCRIPT = 'prlimit --memlock=unlimited --pid "$3"; echo "$1" > "$2"'

log = logging.getLogger("oom-guard")


class EngineError(Exception):
    """The engine rejected a request."""


class OomGuard:
    """Keeps the protected services of the project that `own_container` belongs to at `score`."""

    def __init__(self, engine_socket: Path, proc: Path, own_container: str, score: int) -> None:
        self._engine_socket = engine_socket
        self._proc = proc
        self._own_container = own_container
        self._score = score
        self._outcome = ""

    def run(self, proxies: Sequence[str] = ()) -> None:
        """Protect the running services, then each one that starts, until the engine stops."""
        own = self._call(f"/containers/{self._own_container}/json")
        labels = [
            f"{PROJECT_LABEL}={own['Config']['Labels'][PROJECT_LABEL]}",
            "com.docker.compose.oneoff=False",
            "evictd.protect=true",
        ]
        starts = _encode_filters(type=["container"], event=["start"], label=labels)
        # Subscribe before listing, so that no start is missed.
        with self._request(f"/events?{starts}", timeout=None) as events:
            for service in proxies:
                for container_id in self._list_containers([*labels, f"{SERVICE_LABEL}={service}"]):
                    self._reconnect_proxy(service, container_id)
            for container_id in self._list_containers(labels):
                self._protect(container_id)
            for line in events:
                self._protect(json.loads(line)["Actor"]["ID"])

    def protect_own_container(self) -> None:
        """Protect `own_container`, however long the engine takes to answer for the first time."""
        with self._request("/_ping", timeout=None) as response:
            response.read()
        self._protect(self._own_container)

    def _list_containers(self, labels: list[str]) -> list[str]:
        containers = self._call(f"/containers/json?{_encode_filters(label=labels)}")
        return [container["Id"] for container in containers]

    def _fetch_pid(self, container_id: str) -> str:
        return str(self._call(f"/containers/{container_id}/json")["State"]["Pid"])

    def _reconnect_proxy(self, service: str, container_id: str) -> None:
        """Restart a proxy if its socket was removed, so that the engine mounts the new one."""
        try:
            mounts = self._proc / self._fetch_pid(container_id) / "mountinfo"
            if REMOVED_SOCKET_MOUNT.search(mounts.read_text(errors="replace")):
                with self._request(f"/containers/{container_id}/restart?t=1", {}):
                    log.info("restarted %s, because the engine has replaced its socket", service)
        except FileNotFoundError, ProcessLookupError:
            log.debug("%s has already exited", container_id)
        except EngineError as error:
            log.warning("cannot reconnect %s to the engine: %s; recreate it", service, error)

    def _protect(self, container_id: str) -> None:
        try:
            self._protect_process(self._fetch_pid(container_id))
        except FileNotFoundError, ProcessLookupError:
            log.debug("%s has already exited", container_id)
        except EngineError as error:
            outcome = f"evictd runs without OOM protection; the engine refused: {error}"
            self._report(logging.WARNING, outcome)
        else:
            self._report(logging.INFO, f"evictd has oom_score_adj {self._score}")

    def _report(self, level: int, outcome: str) -> None:
        """Log an outcome once, since it is normally the same for every service."""
        if outcome != self._outcome:
            log.log(level, "%s", outcome)
        self._outcome = outcome

    def _protect_process(self, pid: str) -> None:
        """Include descendants, since a worker may run under an init. Later ones inherit it."""
        self._apply_protection(pid)
        for children in (self._proc / pid).glob("task/*/children"):
            for child in children.read_text().split():
                with suppress(FileNotFoundError, ProcessLookupError):
                    self._protect_process(child)

    def _apply_protection(self, pid: str) -> None:
        file = self._proc / pid / "oom_score_adj"
        if read_score(file) == self._score:
            return
        created = self._call(
            f"/containers/{self._own_container}/exec",
            {
                "Cmd": ["/bin/sh", "-c", SCRIPT, "sh", str(self._score), str(file), pid],
                "User": "0",
                "Privileged": True,
                "AttachStdout": True,
                "AttachStderr": True,
                "Tty": True,  # plain text instead of a multiplexed stream
            },
        )
        with self._request(f"/exec/{created['Id']}/start", {"Tty": True}) as response:
            output = response.read()
        if read_score(file) != self._score:
            raise EngineError(output.decode(errors="replace").strip())

    def _call(self, path: str, body: object = None) -> Any:
        with self._request(path, body) as response:
            return json.load(response)

    @contextmanager
    def _request(
        self, path: str, body: object = None, timeout: float | None = REQUEST_TIMEOUT_SECONDS
    ) -> Iterator[http.client.HTTPResponse]:
        with closing(http.client.HTTPConnection("engine")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(timeout)
            connection.sock.connect(str(self._engine_socket))
            if body is None:
                connection.request("GET", path)
            else:
                headers = {"Content-Type": "application/json"}
                connection.request("POST", path, json.dumps(body), headers)
            with connection.getresponse() as response:
                if response.status >= http.HTTPStatus.BAD_REQUEST:
                    raise EngineError(response.read().decode(errors="replace").strip())
                yield response


def _encode_filters(**filters: list[str]) -> str:
    return urlencode({"filters": json.dumps(filters)})


def read_score(file: Path) -> int:
    """Read `oom_score_adj` in one call; a second call would return the end of a newer value."""
    with file.open("rb", buffering=0) as stream:
        return int(stream.read(64))


def find_own_container(mountinfo: str) -> str:
    """Return this container's ID. Its host name is the ID only by default."""
    match = OWN_MOUNT.search(mountinfo)
    return match[1] if match else socket.gethostname()


def outlast_engine_restart() -> bool:
    """If the engine has removed its socket, wait for a new one. Return whether that one answers."""
    if not REMOVED_SOCKET_MOUNT.search(MOUNT_TABLE.read_text(errors="replace")):
        return False
    log.info("the engine has removed its socket; waiting for it to restart")
    site.main()  # `python3 -S` leaves installed packages off the search path.
    from evictd.runtimes.engine_socket import SocketLostError, find_successor  # noqa: PLC0415

    deadline = time.monotonic() + ENGINE_RESTART_SECONDS
    while time.monotonic() < deadline:
        with suppress(SocketLostError):
            find_successor(str(ENGINE_SOCKET))
            return True
        time.sleep(ENGINE_POLL_SECONDS)
    return False


def main() -> None:
    """Run until the engine connection is lost; the restart policy then reconnects."""
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    own_container = find_own_container(MOUNT_TABLE.read_text(errors="replace"))
    guard = OomGuard(ENGINE_SOCKET, Path("/proc"), own_container, int(sys.argv[1]))
    try:
        if sys.argv[2:] == ["--own-container"]:
            guard.protect_own_container()
        else:
            guard.run(os.environ.get("SOCKET_PROXIES", "").split())
            outlast_engine_restart()
    except (OSError, http.client.HTTPException, EngineError) as error:
        if outlast_engine_restart():
            sys.exit("the connection was lost because the engine restarted")
        sys.exit(f"cannot use the container engine: {error}; check DOCKER_SOCKET")


if __name__ == "__main__":
    main()
