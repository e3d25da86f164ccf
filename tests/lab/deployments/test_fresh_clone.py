"""`./up` and `./test` in a fresh clone, as root and as an unprivileged user."""

import os
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.lab.clone_user import INSTALL_SECONDS, SYSTEM_PATH, CloneUser

from lab.worker_processes import TIMEOUT_SECONDS, until

TEST_TIMEOUT_SECONDS = 800
USUAL_PORT = 1883


@pytest.fixture(params=["root", "plain"])
def account(request: pytest.FixtureRequest) -> Iterator[str]:
    """Yield the name of root or of a temporary unprivileged account."""
    if request.param == "root":
        yield "root"
        return
    name = f"evictd-{os.getpid()}"
    command = ["useradd", "--no-create-home", "--shell", "/bin/sh", name]
    subprocess.run(command, check=True, timeout=TIMEOUT_SECONDS)
    yield name
    subprocess.run(["userdel", name], check=True, timeout=TIMEOUT_SECONDS)


@pytest.fixture
def user(account: str) -> Iterator[CloneUser]:
    """Clone the repository into a world-traversable home directory."""
    with tempfile.TemporaryDirectory(prefix="evictd-clone-") as name:
        directory = Path(name)
        directory.chmod(0o755)
        yield CloneUser(account, directory)


@pytest.fixture
def another_broker() -> Iterator[None]:
    """Ensure that the default MQTT port is occupied."""
    process = subprocess.Popen(
        ["mosquitto", "-p", str(USUAL_PORT)],
        env={**os.environ, "PATH": SYSTEM_PATH},
        stderr=subprocess.DEVNULL,
    )
    until("the usual port is taken", lambda: is_listening(USUAL_PORT))
    yield
    process.kill()
    process.wait()


def is_listening(port: int) -> bool:
    try:
        socket.create_connection(("127.0.0.1", port), timeout=1).close()
    except OSError:
        return False
    return True


def is_mosquitto(process: int) -> bool:
    """Check whether the PID belongs to a running Mosquitto."""
    try:
        return "mosquitto" in Path(f"/proc/{process}/cmdline").read_text()
    except OSError:
        return False


@pytest.mark.timeout(TEST_TIMEOUT_SECONDS)
def test_fresh_clone_starts_recovers_from_sigkill_and_runs_tests(
    user: CloneUser, another_broker: None
) -> None:
    with user.up() as first:
        user.assert_healthy()
        broker, port = user.broker()
        assert port != USUAL_PORT
        first.kill()
        first.wait()
    with user.up():
        user.assert_healthy()
        again, same_port = user.broker()
        assert not is_mosquitto(broker) or broker == again
        assert same_port == port
    until("the broker has exited", lambda: not is_mosquitto(again))
    output = user.check_output("./test tests/repository/test_conventions.py -q", INSTALL_SECONDS)
    assert " passed in " in output
