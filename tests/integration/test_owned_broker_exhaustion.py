"""The managed broker when disk space, PIDs or threads are exhausted."""

import asyncio
import errno
import os
import shutil
import signal
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from aiomqtt import Client, ProtocolVersion
from tests.integration.owned_broker import (
    DECISION,
    OBSERVATION,
    client,
    find_broker_uid,
    read_uid,
    retained,
)
from tests.waiting import until

from evictd.bus.broker import OwnedBroker, mosquitto, owned_address
from evictd.system import files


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


@pytest.fixture
def full_disks(directory: Path, monkeypatch: pytest.MonkeyPatch) -> set[Path]:
    """The directories below which writes fail. The runtime directory is `run`, beside the state."""
    full: set[Path] = set()
    write = files.write_atomically

    def write_unless_full(path: Path, *arguments: Any, **options: Any) -> None:
        if full.intersection(path.parents):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        write(path, *arguments, **options)

    monkeypatch.setenv("RUNTIME_DIRECTORY", str(directory.with_name("run")))
    monkeypatch.setattr(files, "write_atomically", write_unless_full)
    return full


async def test_broker_restarts_without_writing(directory: Path, full_disks: set[Path]) -> None:
    async with OwnedBroker(directory) as first:
        port = first.port
    full_disks.add(directory.parent)
    async with OwnedBroker(directory) as second:
        assert second.port == port
        assert await accepts_connections(second)


async def test_first_start_on_a_full_disk_uses_the_runtime_directory(
    directory: Path, full_disks: set[Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mosquitto, "DISK_RETRY_SECONDS", 0.05)
    full_disks.add(directory)
    async with OwnedBroker(directory) as first:
        address = first.address("operator")
        assert await accepts_connections(first)
        assert await asyncio.to_thread(owned_address, directory, "operator") == address
    async with OwnedBroker(directory) as second:
        assert second.address("operator") == address
        full_disks.clear()
        await until(lambda: asyncio.to_thread((directory / "broker/mosquitto.db").exists))


@pytest.mark.parametrize("recovers_while_running", [True, False])
async def test_unprivileged_broker_keeps_its_messages_through_a_full_disk(
    directory: Path, full_disks: set[Path], *, recovers_while_running: bool
) -> None:
    """Both directories are private. A new port needs a new configuration, which finds no room."""
    for path in (directory, directory.with_name("run")):
        await asyncio.to_thread(path.mkdir, 0o700)
    async with OwnedBroker(directory) as first, client(first.address("operator")) as operator:
        await operator.publish(OBSERVATION, b"old", qos=1, retain=True)
        port = mosquitto.find_free_port(None)
    full_disks.add(directory)
    async with OwnedBroker(directory, port) as second, client(second.address("operator")) as other:
        assert await read_uid(second) == await asyncio.to_thread(find_broker_uid)
        await other.publish(DECISION, b"new", qos=1, retain=True)
        if recovers_while_running:
            full_disks.clear()
    if recovers_while_running:
        await asyncio.to_thread(shutil.rmtree, directory.with_name("run"))  # as at a reboot
    full_disks.clear()
    async with OwnedBroker(directory) as third:
        assert await retained(third) == {OBSERVATION: b"old", DECISION: b"new"}


async def test_broker_starts_once_any_disk_has_room(directory: Path, full_disks: set[Path]) -> None:
    """The workers must start meanwhile, since they can make that room."""
    full_disks.add(directory.parent)
    async with OwnedBroker(directory) as broker:
        assert broker.pid == 0
        full_disks.clear()
        await until(lambda: asyncio.to_thread((directory / "broker-record.json").exists))
        assert await accepts_connections(broker)
        saved = await asyncio.to_thread(owned_address, directory, "operator")
        assert saved == broker.address("operator")


@pytest.mark.parametrize(
    ("target", "error"),
    [
        ("evictd.system.files.write_atomically", OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))),
        ("asyncio.create_subprocess_exec", BlockingIOError(errno.EAGAIN, "out of PIDs")),
        ("asyncio.create_subprocess_exec", RuntimeError("can't start new thread")),
    ],
    ids=["disk", "pid", "thread"],
)
async def test_failed_restart_is_retried(
    directory: Path, monkeypatch: pytest.MonkeyPatch, target: str, error: Exception
) -> None:
    """The broker is needed most when resources are exhausted, so evictd keeps restarting it."""
    monkeypatch.setenv("RUNTIME_DIRECTORY", str(directory.with_name("run")))
    async with OwnedBroker(directory) as broker:
        port, pid = broker.port, broker.pid
        failed: list[Exception] = []

        def fail(*_: object, **__: object) -> None:
            failed.append(error)
            raise error

        with monkeypatch.context() as patch:
            patch.setattr(target, fail)
            os.kill(pid, signal.SIGKILL)
            await until(lambda: failed)
        if broker.pid != pid:
            os.kill(broker.pid, signal.SIGKILL)
        await until(lambda: broker.restarts > 1 and broker.pid != pid)
        assert broker.port == port
