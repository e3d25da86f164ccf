"""A responder that runs a command, reporting its output as progress and its exit as completion.

The operator configures the command; it never comes from an MQTT message. Text supplied by a
requester reaches it only through environment variables.

Background processes that remain after a normal exit keep running. So does the command itself if
evictd is killed with SIGKILL, and the next process then starts a second copy.

`Work` is the responder library's handle on one Eviction, through which progress is reported.
"""

import os
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from pathlib import Path
from subprocess import DEVNULL, PIPE, STDOUT
from weakref import WeakSet

import anyio
from anyio.abc import ByteReceiveStream, Process

from evictd.core.errors import HostError
from evictd.core.protocol.constants import MESSAGE_LENGTH_MAX
from evictd.responder.api import TIMEOUT_SECONDS, Work
from evictd.runtimes.processes import list_processes
from evictd.system.concurrency import in_thread
from evictd.system.kernel_values import read_kernel_integer
from evictd_schemas import PodReference, ResponderStatus

PROC = Path("/proc")
GRACE_SECONDS = 5.0
"""Time between SIGTERM and SIGKILL when the command's process group is terminated."""
OUTPUT_DRAIN_SECONDS = 1.0
"""How long to read output after the command exits; a background child may keep the pipe open."""
LINE_BYTES_MAX = MESSAGE_LENGTH_MAX
"""Output lines are truncated to the maximum size of a report message."""
CONCURRENT_COMMANDS_MAX = 4
"""Limit on concurrent commands per process, because the host may already be low on memory."""
PRIVATE_PREFIXES = ("EVICTD_", "NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC")
"""Variables that commands do not inherit: evictd's link to systemd and all of its settings, because
many sections can contain a password, a token or a secret URL.
"""


@dataclass(frozen=True, kw_only=True)
class Container:
    """The engine's ID and name for the target container."""

    id: str
    name: str


NO_CONTAINER = Container(id="", name="")


class Output:
    """Reports a command's output as progress, keeping only the last line.

    Reports once per chunk, not per line, so that a verbose command cannot overload the worker.
    """

    def __init__(self, work: Work) -> None:
        self._work = work
        self._complete_line = ""
        self._partial_line = b""

    @property
    def last_line(self) -> str:
        """The last line that is not blank, terminated or not; empty if there is none."""
        return _decode_line(self._partial_line) or self._complete_line

    def write(self, chunk: bytes) -> None:
        """Consume a chunk of command output, and report its last complete line as progress."""
        lines, _, rest = (self._partial_line + chunk).rpartition(b"\n")
        self._partial_line = rest[:LINE_BYTES_MAX]
        if line := _decode_line(lines.rstrip().rpartition(b"\n")[2]):
            self._complete_line = line
            self._work.progress(line)


class CommandSlots:
    """Limits the number of concurrent commands, with a first-in, first-out queue."""

    def __init__(self, limit: int = CONCURRENT_COMMANDS_MAX) -> None:
        self._limit = limit
        self._queue: list[object] = []
        self._released = anyio.Event()

    @asynccontextmanager
    async def acquire(self, work: Work) -> AsyncIterator[None]:
        """Wait until another command may run, and hold that slot until the `with` block exits.

        While waiting, report the queue position as the eviction's progress.
        """
        ticket = object()
        self._queue.append(ticket)
        try:
            while (position := self._queue.index(ticket) + 1 - self._limit) > 0:
                work.progress(
                    f"waiting for a command slot: queue position {position}, {self._limit} running"
                )
                await self._released.wait()
            yield
        finally:
            self._queue.remove(ticket)
            self._released.set()
            self._released = anyio.Event()


class Command:
    """Runs a host command for each Eviction. Pass `slots` to share a concurrency limit.

    Cancellation or a timeout terminates the whole process group. Background processes that remain
    after a normal exit are left running.
    """

    def __init__(
        self,
        command: Sequence[str],
        *,
        timeout_seconds: float = TIMEOUT_SECONDS,
        slots: CommandSlots | None = None,
        find_container: Callable[[PodReference], Awaitable[Container]] | None = None,
    ) -> None:
        self._command = tuple(command)
        self._timeout_seconds = timeout_seconds
        self._slots = slots or CommandSlots()
        self._find_container = find_container
        self.queued: WeakSet[Work] = WeakSet()
        """The work that is waiting for a slot, or was cancelled while it did."""

    async def respond(self, work: Work) -> str:
        """Run the command and return its last output line.

        Raises `HostError` if it cannot start or exits with a non-zero code, and `TimeoutError` if
        it exceeds the timeout. Time spent waiting for a slot does not count.
        """
        self.queued.add(work)
        async with self._slots.acquire(work):
            self.queued.discard(work)
            return await self._run(work)

    async def is_running(self, work: Work, status: ResponderStatus) -> bool:
        """Whether the command still runs although `respond` does not, as after a crash."""
        if not work.resumed or status.completion_time is not None:
            return False
        return await in_thread(partial(_has_session, work))

    async def _run(self, work: Work) -> str:
        output = Output(work)
        work.progress(
            f"running {self._command[0]}",
            expected_completion=timedelta(seconds=self._timeout_seconds),
        )
        try:
            code = await self._execute(work, output)
        except TimeoutError as error:
            detail = output.last_line or "no output"
            raise TimeoutError(f"timed out after {self._timeout_seconds:g} s: {detail}") from error
        if code != 0:
            detail = output.last_line or "no output"
            raise HostError(f"{self._command[0]} exited with {code}: {detail}")
        return output.last_line or "done"

    async def _execute(self, work: Work, output: Output) -> int:
        """Run the command and return its exit code, or raise `TimeoutError`."""
        process = await self._start(work)
        try:
            with anyio.fail_after(self._timeout_seconds):
                with suppress(OSError, HostError):  # the command may have exited already
                    await in_thread(partial(_drop_protection, process.pid))
                return await _wait_for_exit(process, output)
        finally:
            with anyio.CancelScope(shield=True):
                await _terminate(process)

    async def restore(self, work: Work) -> None:
        """Do nothing: the command already received SIGTERM when it was cancelled."""

    async def _start(self, work: Work) -> Process:
        container = await self._find_container(work.pod) if self._find_container else NO_CONTAINER
        try:
            return await anyio.open_process(
                self._command,
                stdin=DEVNULL,
                stdout=PIPE,
                stderr=STDOUT,
                env=build_environment(work, os.environ, container),
                start_new_session=True,
            )
        except OSError as error:
            raise HostError(f"cannot run {self._command[0]}: {error.strerror}") from error


def build_environment(
    work: Work, inherited: Mapping[str, str], container: Container = NO_CONTAINER
) -> dict[str, str]:
    """Return the inherited environment without private variables, plus the `EVICTION_*` variables.

    Variables that do not apply to this Eviction are set to the empty string.
    """
    status = work.eviction.status
    variables = {
        "NODE": work.node,
        "NAMESPACE": work.pod.namespace,
        "POD": work.pod.name,
        "UID": work.pod.uid,
        "CONTAINER_ID": container.id,
        "CONTAINER_NAME": container.name,
        "NAME": work.eviction.metadata.name,
        "TYPE": status.type,
        "SIGNAL": work.reason.signal or "",
        "REASON": work.reason.message,
        "REQUESTERS": " ".join(requester.name for requester in status.requesters),
        "DEADLINE": "" if work.deadline is None else work.deadline.isoformat(),
        "DRY_RUN": "true" if work.dry_run else "",
        "RESUMED": "true" if work.resumed else "",
    }
    public = {
        name: value for name, value in inherited.items() if not name.startswith(PRIVATE_PREFIXES)
    }
    return public | {
        f"EVICTION_{name}": value.replace("\0", "") for name, value in variables.items()
    }


def _has_session(work: Work) -> bool:
    """Whether a process leads a session and has this Eviction's variables, as a command does."""
    variables = (f"EVICTION_UID={work.pod.uid}", f"EVICTION_NAME={work.eviction.metadata.name}")
    expected = set(map(os.fsencode, variables))
    for pid in list_processes(PROC):
        with suppress(OSError):  # it has exited, or belongs to another user
            path = PROC / str(pid) / "environ"
            if os.getsid(pid) == pid and expected <= set(path.read_bytes().split(b"\0")):
                return True
    return False


async def _wait_for_exit(process: Process, output: Output) -> int:
    """Read output until the process exits, drain the pipe, and return the exit code."""
    assert process.stdout is not None  # noqa: S101 - it was opened with a pipe
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(_read, process.stdout, output)
        code = await process.wait()
        tasks.cancel_scope.deadline = anyio.current_time() + OUTPUT_DRAIN_SECONDS
    return code


async def _read(pipe: ByteReceiveStream, output: Output) -> None:
    async for chunk in pipe:
        output.write(chunk)


def _decode_line(line: bytes) -> str:
    return line[:LINE_BYTES_MAX].decode(errors="replace").strip()


def _drop_protection(process_id: int) -> None:
    """Reset the CPU priority and the OOM score that the command inherited from the worker."""
    adjustment = Path(f"/proc/{process_id}/oom_score_adj")
    if read_kernel_integer(adjustment) < 0:
        adjustment.write_text("0")
    if os.getpriority(os.PRIO_PGRP, process_id) < 0:
        os.setpriority(os.PRIO_PGRP, process_id, 0)


async def _terminate(process: Process) -> None:
    """Terminate the process group if the command is still running, then close its pipes."""
    if process.returncode is None:
        _signal_group(process, signal.SIGTERM)
        with anyio.move_on_after(GRACE_SECONDS):
            await process.wait()
        _signal_group(process, signal.SIGKILL)
    await process.aclose()


def _signal_group(process: Process, number: signal.Signals) -> None:
    try:
        os.killpg(process.pid, number)
    except ProcessLookupError:
        return  # the whole group has exited
