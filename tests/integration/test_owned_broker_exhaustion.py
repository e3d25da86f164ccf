"""The managed broker when disk space, PIDs or threads are exhausted."""

import asyncio
import errno
import os
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from aiomqtt import Client, ProtocolVersion
from tests.waiting import until

from evictd.core.errors import HostError
from evictd.infra import files
from evictd.infra.broker import OwnedBroker


@pytest.fixture
def directory() -> Iterator[Path]:
    """A state directory whose parent every user can traverse, like `/var/lib`."""
    with tempfile.TemporaryDirectory() as name:
        path = Path(name)
        path.chmod(0o755)
        yield path / "evictd"


async def accepts_connections(broker: OwnedBroker) -> bool:
    """Connect as the collector and return True, or raise if the connection fails."""
    address = broker.address("collector")
    login = {"username": address.username, "password": address.password}
    async with Client(address.host, address.port, protocol=ProtocolVersion.V5, **login):
        return True


async def test_broker_restarts_on_full_disk(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """evictd must start under disk pressure, so the broker reuses its existing files."""

    def raise_enospc(*_: object, **_options: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    async with OwnedBroker(directory) as first:
        port = first.port
    monkeypatch.setattr(files, "write_atomically", raise_enospc)
    async with OwnedBroker(directory) as second:
        assert second.port == port
        assert await accepts_connections(second)
    await asyncio.to_thread((directory / "broker" / "passwd").chmod, 0o644)
    with pytest.raises(HostError, match="cannot write the broker directory"):
        async with OwnedBroker(directory):
            pass


@pytest.mark.parametrize(
    ("target", "error"),
    [
        ("files.write_atomically", OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))),
        ("asyncio.create_subprocess_exec", BlockingIOError(errno.EAGAIN, "out of PIDs")),
        ("asyncio.create_subprocess_exec", RuntimeError("can't start new thread")),
    ],
    ids=["disk", "pid", "thread"],
)
async def test_failed_restart_is_retried(
    directory: Path, monkeypatch: pytest.MonkeyPatch, target: str, error: Exception
) -> None:
    """The broker is needed most when resources are exhausted, so evictd keeps restarting it."""
    async with OwnedBroker(directory) as broker:
        port, pid = broker.port, broker.pid
        failed: list[Exception] = []

        def fail(*_: object, **__: object) -> None:
            failed.append(error)
            raise error

        with monkeypatch.context() as patch:
            patch.setattr(f"evictd.infra.broker.mosquitto.{target}", fail)
            os.kill(pid, signal.SIGKILL)
            await until(lambda: failed)
        if broker.pid != pid:
            os.kill(broker.pid, signal.SIGKILL)
        await until(lambda: broker.restarts > 1 and broker.pid != pid)
        assert broker.port == port
