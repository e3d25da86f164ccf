"""A user who runs `./up` and other commands in a fresh clone."""

import json
import os
import pwd
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lab.worker_processes import TIMEOUT_SECONDS, until

ROOT = Path(__file__).parents[2]
INSTALL_SECONDS = 360.0
SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PIP_NEEDS = ("PIP_", "SSL_CERT_", "REQUESTS_CA_", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY")
"""Prefixes of the environment variables that pip needs to reach its index."""


class CloneUser:
    """A user with a fresh clone, an empty home directory and only the system PATH."""

    def __init__(self, account: str, directory: Path) -> None:
        self.account = pwd.getpwnam(account)
        self.directory = directory
        self.checkout = directory / "evictd"
        self.starts = 0
        subprocess.run(
            ["git", "-c", "safe.directory=*", "clone", "-q", "--no-hardlinks", ROOT, self.checkout],
            check=True,
            timeout=TIMEOUT_SECONDS,
        )
        owner = f"{self.account.pw_uid}:{self.account.pw_gid}"
        subprocess.run(["chown", "-R", owner, directory], check=True, timeout=TIMEOUT_SECONDS)
        passed = {n: v for n, v in os.environ.items() if n.upper().startswith(PIP_NEEDS)}
        self.environment = {**passed, "PATH": SYSTEM_PATH, "HOME": str(directory)}
        self.state = directory / ".local" / "state" / "evictd"
        if account == "root":  # root's defaults are system-wide directories
            self.state = directory / "state"
            self.environment["EVICTD_STATEFOLDER"] = str(self.state)
            self.environment["RUNTIME_DIRECTORY"] = str(directory / "run")

    def check_output(self, command: str, seconds: float = TIMEOUT_SECONDS) -> str:
        """Run a shell command, assert that it succeeds, and return its output."""
        result = self.run(command, seconds)
        assert result.returncode == 0, f"{command}\n{result.stdout}"
        return result.stdout

    def run(self, command: str, seconds: float) -> subprocess.CompletedProcess[str]:
        """Run a shell command with stderr merged into stdout."""
        return subprocess.run(
            ["sh", "-c", command],
            **self._subprocess_options(),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=seconds,
            check=False,
        )

    @contextmanager
    def up(self) -> Iterator[subprocess.Popen[bytes]]:
        """Start `./up` and wait until it connects.

        On exit, expect a clean shutdown unless killed.
        """
        self.starts += 1
        log_path = self.directory / f"up-{self.starts}.log"
        with log_path.open("wb") as log:
            process = subprocess.Popen(
                ["./up"],
                **self._subprocess_options(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

        def connected() -> bool:
            assert process.poll() is None, log_path.read_text()
            return '"connected"' in log_path.read_text()

        try:
            until("evictd is connected", connected, INSTALL_SECONDS)
            yield process
        finally:
            process.send_signal(signal.SIGTERM)
            code = process.wait(TIMEOUT_SECONDS)
        assert code in (0, -signal.SIGKILL), log_path.read_text()

    def assert_healthy(self) -> None:
        """Assert that the workers are healthy and `./sub` connects without options."""
        self.check_output(".venv/bin/evictd client-config")
        status = json.loads(self.check_output("./sub -C 1 -W 10 -t evictd/v1/+/workers/all"))
        assert status["status"] == "ready"
        health = ".venv/bin/evictd health"
        until("evictd is healthy", lambda: not self.run(health, TIMEOUT_SECONDS).returncode)
        assert "responder: alive" in self.check_output(health)

    def broker(self) -> tuple[int, int]:
        """Return the PID and port of the managed broker."""
        record = json.loads((self.state / "broker-record.json").read_text())
        return int(record["pid"]), int(record["port"])

    def _subprocess_options(self) -> dict[str, object]:
        return {
            "user": self.account.pw_uid,
            "group": self.account.pw_gid,
            "extra_groups": [],
            "cwd": self.checkout,
            "env": self.environment,
        }
