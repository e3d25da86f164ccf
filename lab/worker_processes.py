"""Start, kill and observe real evictd processes for end-to-end tests and benchmarks.

Processes are only signalled by PID. Expectations about evictions belong in the tests.
"""

import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from lab.paths import ROOT
from lab.timeouts import TIMEOUT_FACTOR

ROLES = ("collector", "evaluator", "evictor", "controller", "responder")
TIMEOUT_SECONDS = 40.0 * TIMEOUT_FACTOR
"""Default timeout for waits and subprocesses."""
POLL_SECONDS = 0.02
LOG_LINES = 25
"""Number of trailing log lines per process attached to a test failure."""


def until(
    description: str,
    condition: Callable[[], object],
    seconds: float = TIMEOUT_SECONDS,
    poll_seconds: float = POLL_SECONDS,
) -> None:
    """Poll until `condition` is true, or fail with `description` after `seconds`."""
    deadline = time.monotonic() + seconds
    pause = threading.Event()
    while not condition():
        assert time.monotonic() < deadline, (
            f"timed out after {seconds:g} s waiting for: {description}"
        )
        pause.wait(poll_seconds)


@dataclass(frozen=True, kw_only=True)
class ReceivedMessage:
    """An MQTT message and its arrival time. An empty payload means that the topic was cleared."""

    topic: str
    payload: bytes
    is_retained: bool
    boot_seconds: float

    @property
    def content(self) -> Any:
        """The decoded JSON payload, or None if it is empty."""
        return json.loads(self.payload) if self.payload else None


class MosquittoSubscriber:
    """Records messages through a `mosquitto_sub` process, which reconnects automatically."""

    def __init__(self, command: Sequence[str], environment: dict[str, str]) -> None:
        self.messages: list[ReceivedMessage] = []
        self._process = subprocess.Popen(
            [*command, "-q", "1", "-F", "%r %t %x"],
            stdout=subprocess.PIPE,
            text=True,
            env=environment,
        )
        self._thread = threading.Thread(target=self._listen)
        self._thread.start()

    def record(self, message: ReceivedMessage) -> None:
        """Record a message. Called from the reader thread."""
        self.messages.append(message)

    def close(self) -> None:
        """Stop `mosquitto_sub` with SIGKILL, because its SIGTERM handler occasionally deadlocks."""
        self._process.kill()
        self._thread.join(TIMEOUT_SECONDS)
        assert self._process.stdout is not None
        self._process.stdout.close()
        self._process.wait(TIMEOUT_SECONDS)

    def _listen(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            if not line.endswith("\n"):  # the subscriber was stopped while it was printing
                return
            retained, topic, payload = line.rstrip("\n").split(" ", 2)
            self.record(
                ReceivedMessage(
                    topic=topic,
                    payload=bytes.fromhex(payload),
                    is_retained=retained == "1",
                    boot_seconds=time.clock_gettime(time.CLOCK_BOOTTIME),
                )
            )


@dataclass(kw_only=True)
class WorkerProcesses:
    """A set of evictd processes with a private configuration and state directory.

    `broker` is the URL of an external broker; None uses the one that `evictd up` manages. `beside`
    is a command prefix for the workers, for example to enter a namespace.
    """

    directory: Path
    settings: dict[str, Any]
    broker: str | None = None
    node: str
    beside: tuple[str, ...] = ()
    without: tuple[str, ...] = ()
    """The workers that `up` leaves out."""
    processes: dict[str, subprocess.Popen[bytes]] = field(default_factory=dict)

    @property
    def environment(self) -> dict[str, str]:
        """The complete environment passed to each subprocess."""
        variables = {
            "PATH": f"{os.environ['PATH']}:/usr/sbin",
            "HOME": str(self.directory),
            "XDG_CONFIG_HOME": str(self.directory / "config"),
            "RUNTIME_DIRECTORY": str(self.directory / "run"),
            "EVICTD_STATEFOLDER": str(self.directory / "state"),
            "EVICTD_CONFIG": str(self.directory / "evictd.yaml"),
            "EVICTD_NODE": self.node,
        }
        if "gateway" not in self.settings:
            variables["EVICTD_GATEWAY"] = "{enabled: false}"
        if "lastResort" not in self.settings:  # it must not reach the test host's own processes
            variables["EVICTD_LASTRESORT"] = "none"
        return variables if self.broker is None else {**variables, "EVICTD_BROKER": self.broker}

    @property
    def root(self) -> str:
        """The topic prefix of this node."""
        return f"evictd/v1/{self.node}"

    @property
    def subscribe_command(self) -> list[str]:
        """The `mosquitto_sub` command line, without topic filters."""
        return self.build_client_command("sub")

    @contextmanager
    def started(self, *workers: str) -> Iterator[None]:
        """Start the workers (or `up`), wait for the broker, and shut down cleanly on exit."""
        self.directory.chmod(0o711)  # the managed broker runs as another user
        (self.directory / "evictd.yaml").write_text(json.dumps(self.settings))
        with self._attach_logs_on_failure():
            try:
                for worker in workers:
                    self.start(worker)
                if self.broker is None:
                    until("the managed broker accepts connections", self._is_broker_ready)
                    self.call("client-config")
                yield
            finally:
                self.end()

    def start(self, worker: str, **variables: str) -> subprocess.Popen[bytes]:
        """Start one worker (or `up`), appending its output to a separate log file."""
        left_out = [f"--without={name}" for name in self.without]
        arguments = ("up", *left_out) if worker == "up" else ("run", worker)
        with self._log(worker).open("ab") as log:
            self.processes[worker] = subprocess.Popen(
                [*self.beside, sys.executable, "-m", "evictd", *arguments],
                env={**self.environment, **variables},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        return self.processes[worker]

    def call(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run an evictd subcommand and assert that it succeeds."""
        result = self.ends(*arguments)
        assert result.returncode == 0, f"{arguments}: {result.returncode}\n{result.stderr}"
        return result

    def ends(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run an evictd subcommand without checking its exit code."""
        return subprocess.run(
            [sys.executable, "-m", "evictd", *arguments],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            check=False,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )

    def kill(self, worker: str) -> None:
        """Send SIGKILL to a worker and wait for it to exit."""
        process = self.processes.pop(worker)
        process.kill()
        process.wait(TIMEOUT_SECONDS)

    def end(self) -> None:
        """Send SIGTERM to all workers and assert that each exits with 0 before the timeout."""
        for process in self.processes.values():
            process.send_signal(signal.SIGTERM)
        codes = {name: process.wait(TIMEOUT_SECONDS) for name, process in self.processes.items()}
        self.processes.clear()
        assert set(codes.values()) <= {0}, codes

    def assert_running(self) -> None:
        """Assert that no worker has exited, so that a wait for readiness fails early."""
        codes = {name: process.poll() for name, process in self.processes.items()}
        assert set(codes.values()) <= {None}, f"a worker exited early: {codes}"

    def send(self, topic: str, content: dict[str, Any] | bytes, *, retain: bool) -> None:
        """Publish a message with `mosquitto_pub`."""
        payload = content if isinstance(content, bytes) else json.dumps(content).encode()
        subprocess.run(
            [
                *(*self.build_client_command("pub"), "-q", "1", "-t", topic),
                *(("-s",) if payload else ("-n",)),
                *(("-r",) if retain else ()),
            ],
            input=payload,
            env=self.environment,
            check=True,
            timeout=TIMEOUT_SECONDS,
        )

    def log(self, worker: str) -> str:
        """Return a worker's log output so far."""
        return self._log(worker).read_text()

    def _log(self, worker: str) -> Path:
        return self.directory / f"{worker}.log"

    def _is_broker_ready(self) -> bool:
        self.assert_running()
        return '"connected"' in self.log("up")

    def build_client_command(self, name: str) -> list[str]:
        """Return the command of the Mosquitto client `pub` or `sub`, with this broker's options."""
        if self.broker is None:
            return [str(ROOT / name)]
        port = self.broker.rpartition(":")[2]
        return [f"mosquitto_{name}", "-V", "5", "-h", "127.0.0.1", "-p", port]

    @contextmanager
    def _attach_logs_on_failure(self) -> Iterator[None]:
        """Attach the tail of each log to a failed assertion, since the files are temporary."""
        try:
            yield
        except AssertionError as failure:
            for log in sorted(self.directory.glob("*.log")):
                tail = "\n".join(log.read_text().splitlines()[-LOG_LINES:])
                failure.add_note(f"--- {log.stem}\n{tail}")
            raise
