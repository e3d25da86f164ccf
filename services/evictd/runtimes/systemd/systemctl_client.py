"""Query, stop and start systemd units by running `systemctl`.

All unit stops go through `Manager`, so protected units are refused in one place. `systemctl` runs
non-interactively, without a shell, with a fixed locale and time zone, and with limits on duration
and output size.
"""

import os
import signal
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from functools import partial
from pathlib import Path
from subprocess import DEVNULL, PIPE

import anyio
from anyio.abc import ByteReceiveStream, Process
from msgspec import Struct

from evictd.core.effects import StartOutcome, StartResult, StopOutcome, StopResult
from evictd.core.errors import EvictdError, HostError, PeerError
from evictd.runtimes.cgroup.owners import is_systemd_booted
from evictd.runtimes.interface import KILL_SECONDS, StopOperation
from evictd.runtimes.systemd import protected_units, units
from evictd.runtimes.systemd.units import (
    UNITS_MAX,
    Show,
    StopSet,
    StopSets,
    Unit,
    resolve_stop_sets,
)
from evictd.system.concurrency import RunBlocking, in_thread
from evictd.system.scheduling import SharedRead, Throttle

SYSTEMCTL_TIMEOUT_SECONDS = 5.0
"""Timeout for calls that do not wait for a job. systemd normally responds in milliseconds."""
SHOW_MANY_SECONDS = 60.0
"""Timeout for showing a pattern or several units, which are fetched one at a time."""
OUTPUT_BYTES_MAX = 4 << 20
"""Output limit per `systemctl` call. Each unit takes about 2 KiB."""
STDERR_CHARACTERS_MAX = 300
"""Length limit for `systemctl` errors, enough for the unit name and the cause after it."""
JOURNAL_OPTIONS = ("--quiet", "--boot", "--lines=10", "--output=cat", "--output-fields=MESSAGE_ID")

INHERITED_VARIABLES = (
    "PATH",
    "XDG_RUNTIME_DIR",
    "DBUS_SESSION_BUS_ADDRESS",
    "DBUS_SYSTEM_BUS_ADDRESS",
)
FIXED_VARIABLES = {
    "LC_ALL": "C",
    "TZ": "UTC",
    "SYSTEMD_COLORS": "0",
    "SYSTEMD_PAGER": "",
    # In a separate mount namespace, systemctl may assume that it is in a chroot and report success
    # without doing anything.
    "SYSTEMD_IGNORE_CHROOT": "1",
}

STOP_BEGIN_SECONDS = 5.0
"""Time to wait for a stop job to begin before sending SIGKILL, since systemd may restart a unit
that is merely killed. Launching `systemctl` can take this long under memory pressure.
"""
STOP_POLL_SECONDS = 0.05
"""Interval between checks of whether the stop job has begun."""
KILL_AGAIN_SECONDS = 1.0
"""Interval between SIGKILLs. Repeated because `ExecStopPost=` commands start after the first."""
STOP_TIMEOUT_SECONDS_MAX = 3_600.0
"""Stop timeout used for units with `TimeoutStopSec=infinity`."""

CONCURRENT_CALLS = 2
"""Short `systemctl` calls per urgency. Each takes a process and a thread out of `TasksMax`."""
BLOCKING_STOPS_MAX = 4
"""Stops that each keep a `systemctl` process waiting. Further ones share one poll."""
SHARED_POLL_SECONDS = 0.25

START_SECONDS = 30.0
"""Time to wait for a unit to start. A slower start continues in the background."""

type StopCheck = Callable[[StopSet], Awaitable[StopOutcome | None]]
"""A final check just before a unit is stopped. Returning an outcome cancels the stop."""


class SystemctlResult(Struct, frozen=True, kw_only=True):
    """The exit code and output of a `systemctl` call.

    `complaint` is stderr joined into one line.
    """

    code: int
    output: str = ""
    complaint: str = ""


class Systemctl:
    """Runs `systemctl` against the system manager, or the user's manager if `of_user` is set."""

    def __init__(self, program: str = "systemctl", *, of_user: bool = False) -> None:
        self._program = program
        self._of_user = of_user
        self._throttle = Throttle(CONCURRENT_CALLS)

    async def run(
        self, verb: str, *arguments: str, seconds: float | None = SYSTEMCTL_TIMEOUT_SECONDS
    ) -> SystemctlResult:
        """Run a `systemctl` subcommand, killing the process on cancellation or after `seconds`.

        Killing it does not cancel a job that systemd has queued. Raises `HostError` if the program
        cannot be run, and `PeerError` on a timeout or excessive output.
        """
        scope = ("--user",) if self._of_user else ()
        command = (self._program, *scope, "--no-pager", "--no-ask-password", verb, *arguments)
        return await self._run(f"systemctl {verb}", command, seconds)

    async def read_journal(self, name: str, message_ids: Sequence[str]) -> list[str]:
        """Return the IDs of a unit's latest journal entries of the given kinds, oldest first.

        The result is empty if the journal cannot be read. Raises like `run`.
        """
        command = (
            str(Path(self._program).with_name("journalctl")),
            *JOURNAL_OPTIONS,
            f"--user-unit={name}" if self._of_user else f"--unit={name}",
            *(f"MESSAGE_ID={message_id}" for message_id in message_ids),
        )
        return (await self._run("journalctl", command, SYSTEMCTL_TIMEOUT_SECONDS)).output.split()

    async def _run(
        self, title: str, command: tuple[str, ...], seconds: float | None
    ) -> SystemctlResult:
        async with nullcontext() if seconds is None else self._throttle.slot():
            process = await _spawn(command)
            try:
                with anyio.fail_after(seconds):
                    return await _collect_result(process)
            except TimeoutError as error:
                raise PeerError(f"{title}: no response within {seconds:g} s") from error
            finally:
                with anyio.CancelScope(shield=True):
                    await _kill_and_close(process)


def build_environment(parent: Mapping[str, str]) -> dict[str, str]:
    """Return the environment for `systemctl`, inheriting only `PATH` and the D-Bus location."""
    return {name: parent[name] for name in INHERITED_VARIABLES if name in parent} | FIXED_VARIABLES


async def _spawn(command: tuple[str, ...]) -> Process:
    try:
        return await anyio.open_process(
            command,
            stdin=DEVNULL,
            stdout=PIPE,
            stderr=PIPE,
            env=build_environment(os.environ),
            start_new_session=True,
        )
    except OSError as error:
        raise HostError(f"{command[0]}: cannot be run: {error.strerror}") from error
    except (ValueError, RuntimeError) as error:  # invalid argument, or no thread available
        raise HostError(f"{command[0]}: cannot be run: {error}") from error


async def _collect_result(process: Process) -> SystemctlResult:
    """Wait for the process, draining both pipes so that it never blocks on output."""
    texts = {"output": b"", "complaint": b""}

    async def read(name: str, stream: ByteReceiveStream | None) -> None:
        assert stream is not None  # noqa: S101 - it was opened with a pipe
        async for chunk in stream:
            texts[name] += chunk
            if len(texts[name]) > OUTPUT_BYTES_MAX:
                tasks.cancel_scope.cancel()

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(read, "output", process.stdout)
        tasks.start_soon(read, "complaint", process.stderr)
        code = await process.wait()
    if tasks.cancel_scope.cancelled_caught:
        raise PeerError(f"systemctl output exceeds {OUTPUT_BYTES_MAX} bytes")
    return SystemctlResult(
        code=code,
        output=texts["output"].decode(errors="replace"),
        complaint=_summarize_stderr(texts["complaint"].decode(errors="replace")),
    )


def _summarize_stderr(text: str) -> str:
    lines = (line.strip() for line in text.splitlines())
    return "; ".join(line for line in lines if line)[:STDERR_CHARACTERS_MAX]


async def _kill_and_close(process: Process) -> None:
    if process.returncode is None:
        with suppress(ProcessLookupError):  # the process has just exited
            os.killpg(process.pid, signal.SIGKILL)
    await process.aclose()


async def wait_until_stopping(show: Show, names: Sequence[str]) -> None:
    """Wait up to `STOP_BEGIN_SECONDS` for systemd to begin stopping any of the units.

    Any unit suffices: dependents may stop first, and a slice stays active until it is empty.
    """
    with anyio.move_on_after(STOP_BEGIN_SECONDS):
        while True:
            if await _is_any_stopping(show, names):
                return
            await anyio.sleep(STOP_POLL_SECONDS)


async def _is_any_stopping(show: Show, names: Sequence[str]) -> bool:
    try:
        units = await show(names)
    except EvictdError:
        return False
    return any(not unit.runs or unit.active_state == "deactivating" for unit in units)


class UnitStop(StopOperation):
    """An in-progress stop of a unit together with its dependents and slice members.

    `poll` returns the units being stopped, by name. If it is None, `systemctl` waits for the job.
    """

    def __init__(
        self,
        stop_set: StopSet,
        systemctl: Systemctl,
        show: Show,
        poll: SharedRead[Mapping[str, Unit]] | None = None,
    ) -> None:
        super().__init__()
        self._poll = poll
        self._unit = stop_set.unit
        running_dependents = (unit for unit in stop_set.dependants if unit.runs)
        self._dependents = tuple(unit.id for unit in running_dependents)
        self._stopping_units = tuple(
            unit.id for unit in (stop_set.unit, *stop_set.along) if unit.runs
        )
        times = [unit.stop_seconds for unit in (stop_set.unit, *stop_set.along) if unit.runs]
        timeouts = (STOP_TIMEOUT_SECONDS_MAX if time is None else time for time in times)
        self._unit_timeout_seconds = max(timeouts, default=0.0)
        self._systemctl = systemctl
        self._show = show
        self._start_seconds = anyio.current_time()
        self._result: SystemctlResult | None = None

    def _wait_seconds(self, grace_seconds: int | None) -> float:
        # systemd enforces TimeoutStopSec itself, so without a grace period this is a fallback.
        return self._unit_timeout_seconds + KILL_SECONDS if grace_seconds is None else grace_seconds

    async def _stop(self) -> StopOutcome:
        killed_after_seconds: float | None = None
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._request_stop)
            await self._wait_for_job()
            if self._result is None:
                await wait_until_stopping(self._show, self._stopping_units)
            if self._result is None:
                killed_after_seconds = anyio.current_time() - self._start_seconds
                await self._kill_until_stopped()
            tasks.cancel_scope.cancel()
        try:
            return await self._confirm_exit(killed_after_seconds)
        except EvictdError as error:
            return StopOutcome(result=StopResult.FAILED, why=str(error))

    async def _request_stop(self) -> None:
        """Run `systemctl stop` and wait until the stop job finishes."""
        if self._poll is None:
            result = await self._try_run(("stop", "--", self._unit.id), seconds=None)
        else:
            result = await self._try_run(("stop", "--no-block", "--", self._unit.id))
            current = self._unit
            while result.code == 0 and not self._has_ended(current):
                current = (await self._poll()).get(self._unit.id, current)
        self._result = result
        self._notify()

    async def _kill_until_stopped(self) -> None:
        give_up_seconds = anyio.current_time() + KILL_SECONDS
        while self._result is None and anyio.current_time() < give_up_seconds:
            # Errors are ignored: if no process is left, the stop job is about to finish.
            await self._try_run(
                ("kill", "--signal=SIGKILL", "--", self._unit.id, *self._dependents)
            )
            await self._wait_for_job(
                min(anyio.current_time() + KILL_AGAIN_SECONDS, give_up_seconds)
            )

    async def _try_run(
        self, arguments: tuple[str, ...], seconds: float | None = SYSTEMCTL_TIMEOUT_SECONDS
    ) -> SystemctlResult:
        """Run `systemctl`, converting an exception into a failed result."""
        try:
            return await self._systemctl.run(*arguments, seconds=seconds)
        except EvictdError as error:
            return SystemctlResult(code=1, complaint=str(error))

    async def _wait_for_job(self, until_seconds: float | None = None) -> None:
        """Wait for the stop job until the given time, by default the end of the grace period."""
        while self._result is None:
            end_seconds = self._deadline_seconds if until_seconds is None else until_seconds
            if anyio.current_time() >= end_seconds:
                return
            await self._pause(end_seconds - anyio.current_time())

    async def _confirm_exit(self, killed_after_seconds: float | None) -> StopOutcome:
        """Ask systemd whether the unit has stopped, instead of trusting an exit code."""
        shown = await self._show((self._unit.id,))
        current = next((unit for unit in shown if self._unit.id in unit.names), None)
        if current is None or self._has_ended(current):
            has_timed_out = current is not None and current.result == "timeout"
            return StopOutcome(
                result=StopResult.GONE,
                why=self._describe_stop(killed_after_seconds),
                killed=has_timed_out or killed_after_seconds is not None,
            )
        complaint = "" if self._result is None else self._result.complaint
        why = (
            complaint
            or f"the unit is {current.active_state} ({current.sub_state}) after systemctl stop"
        )
        return StopOutcome(result=StopResult.FAILED, why=why)

    def _describe_stop(self, killed_after_seconds: float | None) -> str:
        description = "stopped by systemd"
        if killed_after_seconds is not None:
            description += f", SIGKILL after {killed_after_seconds:.0f} s"
        if self._dependents:
            description += f"; also stopped {', '.join(self._dependents)}"
        if self._unit.triggered_by:
            description += f"; {', '.join(self._unit.triggered_by)} may start it again"
        return description

    def _has_ended(self, current: Unit) -> bool:
        return current.is_stopped or current.invocation_id != self._unit.invocation_id


class Manager:
    """Client for the host's systemd, or for the user's with `Systemctl(of_user=True)`.

    `run_path` is the location of the host's `/run`.
    """

    def __init__(
        self,
        systemctl: Systemctl | None = None,
        run_path: Path = Path("/run"),
        run_blocking: RunBlocking = in_thread,
    ) -> None:
        self.systemctl = systemctl or Systemctl()
        self._run_path = run_path
        self._run_blocking = run_blocking
        self._stops: dict[str, UnitStop] = {}
        self._poll = SharedRead(self._show_stopping)

    async def available(self) -> bool:
        """Return whether systemd manages this host and responds to `systemctl`."""
        if not await self._run_blocking(partial(is_systemd_booted, self._run_path)):
            return False
        try:
            result = await self.systemctl.run("show", "--property=Version")
        except EvictdError:
            return False
        return result.code == 0 and result.output.startswith("Version=")

    async def show(self, names: Sequence[str]) -> tuple[Unit, ...]:
        """Return the state of the named units, and of loaded units matching a pattern, in one call.

        An unknown unit has the `load_state` `not-found`. Raises `PeerError` if systemd does not
        respond and `HostError` if `systemctl` is missing.
        """
        if not names:
            return ()
        properties = f"--property={','.join(units.PROPERTIES)}"
        is_single = len(names) == 1 and units.check_unit_name(names[0]) is None
        seconds = SYSTEMCTL_TIMEOUT_SECONDS if is_single else SHOW_MANY_SECONDS
        result = await self.systemctl.run("show", properties, "--", *names, seconds=seconds)
        if result.code != 0:
            raise PeerError(f"systemctl show: {result.complaint or f'exit code {result.code}'}")
        return units.parse_units(result.output)

    async def stop_sets(self, names: Sequence[str]) -> StopSets:
        """Return the named units, each with all units that would stop with it.

        Raises like `show`.
        """
        return await resolve_stop_sets(self.show, await self.show(names))

    async def stop(
        self, name: str, grace_seconds: int | None, check: StopCheck | None = None
    ) -> StopOutcome:
        """Stop a unit or a whole slice and confirm that it has stopped.

        Processes that outlast the grace period are killed; None uses the unit's `TimeoutStopSec`.
        `check` can veto the stop. Concurrent calls use the earliest deadline and return the same
        outcome. Errors are returned in the outcome, not raised.
        """
        try:
            stop_set, outcome = await self._check_stop_target(name, check)
        except EvictdError as error:
            return StopOutcome(result=StopResult.FAILED, why=str(error))
        if outcome is not None or stop_set is None:
            return outcome or StopOutcome(result=StopResult.NOT_FOUND)
        running = self._stops.get(stop_set.unit.id)
        if running is not None:
            return await running.join(grace_seconds)
        poll = self._poll if len(self._stops) >= BLOCKING_STOPS_MAX else None
        operation = UnitStop(stop_set, self.systemctl, self.show, poll)
        self._stops[stop_set.unit.id] = operation
        try:
            return await operation.run(grace_seconds)
        finally:
            del self._stops[stop_set.unit.id]

    def is_stopping(self, name: str) -> bool:
        """Whether a stop of this unit has passed its checks, and has not finished."""
        return name in self._stops

    async def start(self, name: str) -> StartOutcome:
        """Start a unit and confirm that it is running. Errors are returned in the outcome."""
        if units.check_unit_name(name, (*units.SUFFIXES, *units.TRIGGER_SUFFIXES)) is not None:
            return StartOutcome(
                result=StartResult.NOT_FOUND, why=f"{name} is not a valid unit name"
            )
        try:
            return await self._start_and_confirm(name)
        except EvictdError as error:
            return StartOutcome(result=StartResult.FAILED, why=str(error))

    async def _check_stop_target(
        self, name: str, check: StopCheck | None
    ) -> tuple[StopSet | None, StopOutcome | None]:
        """Check that a systemd unit is running and that stopping it would affect no protected unit.

        Returns the affected units, with None if the stop may proceed or else the result to report.
        """
        unit = None if units.check_unit_name(name) is not None else await self._show_one(name)
        if unit is None or not unit.runs:
            return None, StopOutcome(result=StopResult.NOT_FOUND)
        if (why := protected_units.check_unit(unit)) is not None:
            return None, _refuse(why)
        current = await resolve_stop_sets(self.show, (unit,))
        (stop_set,) = current.found
        why = (
            f"more than {UNITS_MAX} units would stop with it"
            if current.cut
            else protected_units.check_stop_set(stop_set)
        )
        veto = await check(stop_set) if check and why is None else None
        return (stop_set, veto) if why is None else (None, _refuse(why))

    async def _start_and_confirm(self, name: str) -> StartOutcome:
        unit = await self._show_one(name)
        if unit is None or unit.load_state == "not-found":
            why = f"the unit file of {name} no longer exists"
            return StartOutcome(result=StartResult.NOT_FOUND, why=why)
        if unit.runs and unit.active_state != "deactivating":
            return StartOutcome(result=StartResult.RUNNING)
        if unit.load_state != "loaded" or unit.refuses_start:
            why = (
                "the unit has RefuseManualStart=yes"
                if unit.refuses_start
                else f"the unit is {unit.load_state}"
            )
            return StartOutcome(result=StartResult.REFUSED, why=why)
        try:
            result = await self.systemctl.run("start", "--", name, seconds=START_SECONDS)
        except PeerError as error:  # the unit may be running despite the timeout
            result = SystemctlResult(code=1, complaint=str(error))
        current = await self._show_one(name)
        if current is not None and (current.runs or result.code == 0):
            return StartOutcome(result=StartResult.STARTED)
        state = "gone" if current is None else f"{current.active_state} ({current.sub_state})"
        why = result.complaint or f"the unit is {state} after systemctl start"
        return StartOutcome(result=StartResult.FAILED, why=why)

    async def _show_stopping(self) -> Mapping[str, Unit]:
        await anyio.sleep(SHARED_POLL_SECONDS)
        try:
            return {unit.id: unit for unit in await self.show(tuple(self._stops))}
        except EvictdError:
            return {}

    async def _show_one(self, name: str) -> Unit | None:
        return next((unit for unit in await self.show((name,)) if name in unit.names), None)


def _refuse(why: str) -> StopOutcome:
    return StopOutcome(result=StopResult.REFUSED, why=f"the unit is protected: {why}")
