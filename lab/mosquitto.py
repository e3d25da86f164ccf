"""Run Mosquitto with a private port, configuration and data directory."""

import os
import signal
import socket
import subprocess
import threading
from pathlib import Path

from lab.ports import free_port

START_SECONDS = 20.0


class Mosquitto:
    """A broker that tests can kill, suspend and restart on the same port."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.port = free_port()
        self.url = f"mqtt://127.0.0.1:{self.port}"
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    def start(
        self,
        *,
        persistent: bool = False,
        acl: str | None = None,
        queued_max: int = 100_000,
        inflight_max: int = 100,
        host: str = "127.0.0.1",
    ) -> None:
        """Start the broker and wait until it accepts connections.

        `acl` is the content of the ACL file; None allows everything. `queued_max` and
        `inflight_max` limit the queued and the unacknowledged messages per client.
        """
        configuration = self._directory / "mosquitto.conf"
        configuration.write_text(
            f"listener {self.port} {host}\nallow_anonymous true\nset_tcp_nodelay true\n"
            f"max_queued_messages {queued_max}\nmax_inflight_messages {inflight_max}\n"
            "max_packet_size 4194304\n"
            f"persistence {'true' if persistent else 'false'}\n"
            f"persistence_location {self._directory}/\nlog_dest stdout\n"
            f"{'user root' if os.geteuid() == 0 else ''}\n"
            f"{self._write_acl(acl)}"
        )
        with (self._directory / "log").open("ab") as log:
            self._process = subprocess.Popen(
                ["mosquitto", "-c", configuration],
                stdout=log,
                stderr=log,
                env={**os.environ, "PATH": f"{os.environ['PATH']}:/usr/sbin"},
            )
        self._await_listening()

    def _write_acl(self, text: str | None) -> str:
        if text is None:
            return ""
        file = self._directory / "access"
        file.write_text(text)
        file.chmod(0o600)
        return f"acl_file {file}\n"

    def signal(self, number: signal.Signals) -> None:
        os.kill(self.pid, number)

    def kill(self) -> None:
        """Send SIGKILL, so that the broker saves nothing, and wait for it to exit."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def _await_listening(self) -> None:
        pause = threading.Event()
        assert self._process is not None
        for _ in range(int(START_SECONDS / 0.01)):
            if self._process.poll() is not None:
                break
            try:
                socket.create_connection(("127.0.0.1", self.port), timeout=1).close()
            except OSError:
                pause.wait(0.01)
            else:
                return
        raise AssertionError((self._directory / "log").read_text())
