"""Runs Podman's socket-activated API service in the guest."""

import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.guest import bare_image
from tests.guest.units import CALL_SECONDS, systemctl

SOCKET = Path("/run/podman/podman.sock")
ADDRESS = f"unix://{SOCKET}"
IMAGE = "localhost/machine"
EXITS_ON_SIGTERM = "trap 'exit 3' TERM; while :; do sleep 0.1; done"
IGNORES_SIGTERM = "trap '' TERM; while :; do sleep 0.1; done"
SETTINGS = Path("/etc/containers/containers.conf.d/guest.conf")
# By default the service exits after five idle seconds, and it is slow to start under emulation.
CONTENT = "[engine]\nservice_timeout = 0\n"


@contextmanager
def podman_service() -> Iterator[None]:
    """Start `podman.socket` and import the test image."""
    SETTINGS.parent.mkdir(parents=True, exist_ok=True)
    SETTINGS.write_text(CONTENT)
    systemctl("start", "podman.socket")
    try:
        _activate_service()
        podman("import", "-", IMAGE, stdin=bare_image.archive())
        yield
    finally:
        systemctl("stop", "podman.socket", "podman.service")
        SETTINGS.unlink()


def _activate_service() -> None:
    """Send a first request, which triggers socket activation."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(CALL_SECONDS)
        connection.connect(str(SOCKET))
        connection.sendall(b"GET /info HTTP/1.0\r\n\r\n")
        assert connection.recv(1024).startswith(b"HTTP/1.0 200"), "the Podman API request failed"


def podman(*arguments: str, stdin: bytes | None = None) -> str:
    """Run `podman`, assert that it succeeds, and return its stdout."""
    finished = subprocess.run(
        ["podman", *arguments], input=stdin, capture_output=True, timeout=CALL_SECONDS, check=False
    )
    assert finished.returncode == 0, (arguments, finished.stderr.decode())
    return finished.stdout.decode().strip()
