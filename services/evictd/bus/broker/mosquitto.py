"""Configure, start and supervise Mosquitto as a child process.

The broker is restarted if it exits. It stops with evictd even after SIGKILL, because the kernel
sends it SIGTERM when its parent dies.
"""

import asyncio
import errno
import os
import re
import shutil
import signal
import socket
from asyncio.subprocess import DEVNULL, PIPE, STDOUT, Process
from collections import deque
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from pwd import struct_passwd
from threading import Event
from typing import Self

import structlog

from evictd.bus.address import Address
from evictd.bus.broker import apparmor
from evictd.bus.broker.account import find_account
from evictd.bus.broker.acl import TopicResponder
from evictd.bus.broker.bridge import BridgeSettings
from evictd.bus.broker.directory import BrokerDirectory, NoStorageError
from evictd.core.backoff import BackOff
from evictd.core.errors import EvictdError, HostError, InputError, PeerError
from evictd.core.network.hosts import LOOPBACK
from evictd.system.concurrency import cancel_and_wait, in_thread
from evictd.system.procfs import parse_process_stat

EXIT_POLL_SECONDS = 0.02

DISK_RETRY_SECONDS = 5.0
START_SECONDS = 10.0
STOP_SECONDS = 5.0
"""Time Mosquitto gets to save its database between SIGTERM and SIGKILL."""
START_ERRORS = (EvictdError, OSError, RuntimeError)
"""Errors that starting the broker can raise on a host that is out of disk space, PIDs or
threads.
"""
LONG_LINE_PLACEHOLDER = b"(line too long to display)"
LINES_MAX = 20
"""Number of Mosquitto log lines quoted in the error when it fails to start."""
DATABASE_ERROR = re.compile(r"Couldn't open database|Unable to restore persistent", re.IGNORECASE)
"""What Mosquitto logs before it exits because it cannot load its persistence file."""
PORT_ERROR = os.strerror(errno.EADDRINUSE)
SBIN_DIRECTORIES = ("/usr/sbin", "/usr/local/sbin", "/sbin")
"""Directories where packages install Mosquitto, but which may not be on a user's PATH."""
MISSING_PROGRAM = (
    "cannot start a broker: {program} is not installed. Install the package {package} "
    "(for example `apt install {package}`), or run `docker compose up`, which includes a "
    "broker"
)

log = structlog.get_logger(__name__)


def find_free_port(preferred: int | None) -> int:
    """Return the preferred port if it is free, or else one chosen by the kernel."""
    port = _try_bind(preferred or 0) or _try_bind(0)
    if port is None:
        raise HostError("no port is free on the loopback interface")
    return port


def _try_bind(port: int) -> int | None:
    """Bind and release a loopback port (0 for any). Return its number, or None on failure."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return None
        return int(probe.getsockname()[1])


def read_start_time(pid: int) -> int | None:
    """Return a process's start time in clock ticks since boot, or None if it has exited.

    Raises `HostError` if its `stat` file is malformed.
    """
    path = Path(f"/proc/{pid}/stat")
    try:
        text = path.read_text(encoding="utf-8", errors="replace")
    except OSError:
        return None
    process = parse_process_stat(text, path)
    return None if process.state in "ZX" else process.start_ticks


def terminate_process(pid: int, started: int, seconds: float) -> None:
    """Send SIGTERM, then SIGKILL after `seconds`. Blocking.

    Does nothing unless the process's start time equals `started`, which guards against PID reuse.
    """
    pause = Event()
    for number, timeout in ((signal.SIGTERM, seconds), (signal.SIGKILL, seconds)):
        if read_start_time(pid) != started:
            return
        try:
            os.kill(pid, number)
        except ProcessLookupError:
            return
        for _ in range(int(timeout / EXIT_POLL_SECONDS)):
            if read_start_time(pid) != started:
                return
            pause.wait(EXIT_POLL_SECONDS)


class OwnedBroker:
    """An async context manager that runs Mosquitto, by default on the loopback interface.

    If `port` is None, the previous port is reused if it is free, and any free port otherwise.
    `responders` lists the responders whose workload topics the ACL must allow.
    """

    def __init__(
        self,
        state_directory: Path,
        port: int | None = None,
        responders: Sequence[TopicResponder] = (),
        bridge: BridgeSettings | None = None,
        *,
        interface: str = LOOPBACK,
    ) -> None:
        self._directory = BrokerDirectory(state_directory, interface)
        self._requested_port = port
        self._responders = tuple(responders)
        self._bridge = bridge
        self._lock = ExitStack()
        self._logins: dict[str, str] = {}
        self._programs = ("", "")
        """The paths of `mosquitto` and `setpriv`, once `_prepare` has found them."""
        self._is_on_disk = True
        """Whether the broker's files are in the state directory."""
        self._process: Process | None = None
        self._supervisor: asyncio.Task[None] | None = None
        self._reader: asyncio.Task[None] | None = None
        self._lines: deque[str] = deque(maxlen=LINES_MAX)
        self.port = 0
        self.restarts = 0
        """Number of times the broker exited and was restarted."""

    @property
    def url(self) -> str:
        """The broker URL without credentials."""
        return f"mqtt://127.0.0.1:{self.port}"

    @property
    def pid(self) -> int:
        """The broker's PID, or 0 if it has not been started."""
        return 0 if self._process is None else self._process.pid

    def address(self, user: str) -> Address:
        """Return the broker's address with a built-in login such as `operator`."""
        return Address(host="127.0.0.1", port=self.port, username=user, password=self._logins[user])

    async def __aenter__(self) -> Self:
        """Start the broker, and restart it whenever it exits.

        Raises `PeerError` if Mosquitto is missing or fails to start, and `HostError` if the state
        directory is unusable or locked by another evictd. If the disk is the cause of a failed
        start, it is retried instead, because the workers can protect the node without a broker.
        """
        try:
            await in_thread(self._prepare)
            try:
                await self._start_on_free_port()
            except (NoStorageError, PeerError) as error:
                if self._is_on_disk:
                    raise
                log.error("failed to start the broker; retrying", reason=str(error))  # noqa: TRY400 - retried
        except BaseException:
            await self._shut_down()
            raise
        self._supervisor = asyncio.create_task(self._keep_alive())
        return self

    async def __aexit__(self, *_: object) -> None:
        await cancel_and_wait(self._supervisor)
        await self._shut_down()

    def _prepare(self) -> None:
        self._programs = (
            _find_program("mosquitto", "mosquitto"),
            _find_program("setpriv", "util-linux"),
        )
        self._lock.enter_context(self._directory.lock())
        self._directory.quarantine_damaged_files()
        record = self._directory.record()
        if record.get("pid"):  # The previous evictd process may have left a broker running.
            terminate_process(record["pid"], record.get("started", 0), STOP_SECONDS)
        self.port = self._requested_port or find_free_port(record.get("port"))
        self._logins = self._directory.create_logins(with_workload=bool(self._responders))

    def _configure(self) -> tuple[tuple[str, ...], Path]:
        """Write the configuration. Return the command that starts Mosquitto, and its directory."""
        program, setpriv = self._programs
        account = find_account(Path(program))
        self._is_on_disk = False
        file = self._directory.write(
            self.port, self._logins, self._responders, self._bridge, account
        )
        self._is_on_disk = file == self._directory.configuration
        self._directory.preserve_database()
        options = ("--pdeathsig=TERM", *_setpriv_user_options(account))
        return (setpriv, *options, program, "-c", file.name), file.parent

    async def _start_on_free_port(self) -> None:
        """Start Mosquitto. If a port that evictd chose has been taken since, choose another."""
        try:
            await self._start()
        except PeerError as error:
            if self._requested_port or PORT_ERROR not in str(error):
                raise
            self.port = find_free_port(None)
            await self._start()

    async def _start(self) -> None:
        """Start Mosquitto. If it rejects its database, discard that and try once more."""
        try:
            await self._spawn()
        except PeerError as error:
            reason = str(error)
            if DATABASE_ERROR.search(reason):
                await in_thread(lambda: self._directory.discard_database(reason))
                await self._spawn()
            elif remedy := await in_thread(lambda: apparmor.find_remedy(self._directory.path)):
                raise PeerError(
                    f"{reason}\nAppArmor confines Mosquitto. To allow its files, run:\n  {remedy}"
                ) from error
            else:
                raise
        await in_thread(self._directory.release_database)

    async def _spawn(self) -> None:
        """Start Mosquitto and wait until it accepts connections.

        Must run on the event loop's thread: the parent-death signal fires when the spawning thread
        exits.
        """
        command, directory = await in_thread(self._configure)
        self._lines.clear()
        is_port_taken = _try_bind(self.port) is None
        self._process = await asyncio.create_subprocess_exec(
            *command,
            cwd=directory,
            stdin=DEVNULL,
            stdout=PIPE,
            stderr=STDOUT,
            start_new_session=True,
        )
        self._reader = asyncio.create_task(self._forward_output(self._process))
        if is_port_taken:
            # Connecting would reach the other listener, so let Mosquitto fail with its own error.
            with suppress(TimeoutError):
                await asyncio.wait_for(self._process.wait(), START_SECONDS)
        await self._await_listening(self._process)
        await in_thread(self._save_record)
        log.info("broker started", broker=self.url, pid=self.pid)

    def _save_record(self) -> None:
        """Record the broker for commands, and for cleanup at the next start."""
        self._directory.save_logins(self._logins)  # The first attempt may have found no room.
        started = read_start_time(self.pid) or 0
        self._directory.keep_record(port=self.port, pid=self.pid, started=started)

    async def _await_listening(self, process: Process) -> None:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + START_SECONDS
        while process.returncode is None and loop.time() < deadline:
            with suppress(OSError):
                _, writer = await asyncio.open_connection("127.0.0.1", self.port)
                writer.close()
                await writer.wait_closed()
                await asyncio.sleep(0.05)  # Mosquitto exits if another process owns the port.
                if process.returncode is None:
                    return
            await asyncio.sleep(0.02)
        if self._reader is not None:
            await asyncio.wait([self._reader], timeout=1)
        reason = "; ".join(self._lines) or f"exit code {process.returncode}"
        raise PeerError(f"the broker did not start on port {self.port}: {reason}")

    async def _forward_output(self, process: Process) -> None:
        assert process.stdout is not None  # noqa: S101 - started with stdout=PIPE
        while line := await _read_line(process.stdout):
            text = line.decode(errors="replace").rstrip()
            self._lines.append(text)
            log.warning("broker output", text=text)

    async def _keep_alive(self) -> None:
        back_off = BackOff()
        loop = asyncio.get_running_loop()
        while True:
            started = loop.time()
            if self._process is not None:
                code = await self._wait_for_exit(self._process)
                self.restarts += 1
                log.error("broker exited unexpectedly; restarting it", code=code, broker=self.url)
            await asyncio.sleep(back_off.pause_seconds(loop.time() - started))
            try:
                await self._start()
            except START_ERRORS as error:
                log.error("failed to restart the broker", reason=str(error))  # noqa: TRY400 - retried

    async def _wait_for_exit(self, process: Process) -> int:
        """Return the exit code. Meanwhile, move each database that is saved in memory to disk."""
        while not self._is_on_disk and process.returncode is None:
            with suppress(TimeoutError):
                await asyncio.wait_for(process.wait(), DISK_RETRY_SECONDS)
            with suppress(*START_ERRORS):
                await in_thread(self._directory.store_database)
        return await process.wait()

    async def _shut_down(self) -> None:
        if self._process is not None and self._process.returncode is None:
            self._process.terminate()
            try:
                await asyncio.wait_for(self._process.wait(), STOP_SECONDS)
            except TimeoutError:
                self._process.kill()
                await self._process.wait()
        if self._reader is not None:
            await asyncio.wait([self._reader])
        self._process = None
        if not self._is_on_disk:
            with suppress(*START_ERRORS):
                await in_thread(self._directory.store_database)
        self._lock.close()


def owned_address(state_directory: Path, user: str) -> Address:
    """Return the address and credentials of the broker that another local evictd process runs.

    Blocking. Raises `InputError` if no broker has used this state directory or the login is
    unknown.
    """
    directory = BrokerDirectory(state_directory)
    port, password = directory.record().get("port"), directory.logins().get(user)
    if port is None or not directory.logins():
        raise InputError(
            f"evictd has not yet started a broker with the state directory {state_directory}"
        )
    if password is None:
        raise InputError(f"the broker with state directory {state_directory} has no login {user}")
    return Address(host="127.0.0.1", port=port, username=user, password=password)


async def _read_line(output: asyncio.StreamReader) -> bytes:
    """Read one log line, or b"" at EOF. A line over the buffer limit yields a placeholder.

    A long client ID can produce such a line.
    """
    try:
        return await output.readline()
    except ValueError:
        return LONG_LINE_PLACEHOLDER


def _setpriv_user_options(account: struct_passwd | None) -> tuple[str, ...]:
    if account is None:
        return ()
    return (f"--reuid={account.pw_uid}", f"--regid={account.pw_gid}", "--clear-groups")


def _find_program(name: str, package: str) -> str:
    path = os.pathsep.join((os.environ.get("PATH", os.defpath), *SBIN_DIRECTORIES))
    executable = shutil.which(name, path=path)
    if executable is None:
        raise PeerError(MISSING_PROGRAM.format(program=name, package=package))
    return str(Path(executable).absolute())
