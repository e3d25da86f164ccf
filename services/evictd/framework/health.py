"""Report a process's health through liveness files, systemd and its worker status message.

`evictd health` reads the liveness files, so health checks need no network port.

A worker is alive unless it is stuck on a batch of inputs. It is unready while it cannot do its job,
as without a broker, and unhealthy if a fault must fail the health check although it responds. The
files `WORKER.alive`, `WORKER.unready` and `WORKER.unhealthy` show these states. A hold is an
operator's pause on evictions.
"""

import asyncio
import fcntl
import os
import socket
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import Any, BinaryIO, Protocol, runtime_checkable

from evictd.bus.mqtt import MqttLink
from evictd.bus.presence import WorkloadReports
from evictd.core.errors import HostError
from evictd.framework.inbox import Inbox
from evictd.framework.journal.sqlite import SqliteJournal
from evictd.framework.reload_requests import Reloader, describe_file_error
from evictd.system import storage
from evictd.system.clock import Clock
from evictd.system.concurrency import in_thread, seconds_until_tick
from evictd_schemas import OperatorCommand
from evictd_schemas.outages import Outage, StaleProxy
from evictd_schemas.topics import Role
from evictd_schemas.values.worker_status import FaultCode
from evictd_schemas.worker_status import UnreadyRestart, WorkerFault

HEARTBEAT_SECONDS = 1.0
HEARTBEATS_PER_WRITE = 10
"""Liveness files expire after 30 s, and writing them is the expensive part of a heartbeat."""
STUCK_SECONDS = 30.0
"""A worker that spends longer than this on one batch of inputs is considered stuck."""
LAG_WINDOW_HEARTBEATS = 30
"""The reported event loop lag is the maximum over this many heartbeats."""
WRITE_FAILURE = "cannot write liveness files"

FLUSH_SECONDS = 10.0
JOURNAL_LAG_WARNING_SECONDS = 1.0
"""Journal writes that are pending for longer than this are reported in the worker status."""
WORKER_PROBLEMS_MAX = 5
"""The status message lists at most this many problems per worker."""


def report_nothing() -> str:
    """The readiness check of a process that runs nothing besides its workers."""
    return ""


class Liveness:
    """Measures event loop lag and updates a liveness file for each responsive worker.

    No files are written if `directory` is None. A full disk or a lack of threads is not fatal,
    since that may be the very pressure that evictd has to relieve.
    """

    def __init__(
        self, directory: Path | None, inboxes: Mapping[str, Inbox[Any]], clock: Clock
    ) -> None:
        self._directory = directory
        self._inboxes = inboxes
        self._clock = clock
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="alive")
        self._lags = [0.0] * LAG_WINDOW_HEARTBEATS
        self._beats = 0
        self._locks: dict[str, BinaryIO] = {}
        self._written_unready: Mapping[str, str] = {}
        self.find_unready: Callable[[], Mapping[str, str]] = dict
        """Returns why each worker that is not ready cannot do its job."""
        self._written_unhealthy = ""
        self.explain_unhealthy: Callable[[], str] = report_nothing
        self.problem = ""
        """The last write error, or empty. The text stays the same while the failure persists."""

    @property
    def loop_lag_seconds(self) -> float:
        """The maximum event loop lag over the recent heartbeats."""
        return max(self._lags)

    def alive(self) -> list[str]:
        """Return the names of the workers that are not stuck on a batch of inputs."""
        now_seconds = self._clock.now().boot_seconds
        return [
            name
            for name, inbox in self._inboxes.items()
            if inbox.busy_since is None or now_seconds - inbox.busy_since < STUCK_SECONDS
        ]

    async def beat(self) -> list[str]:
        """Sleep for a heartbeat, update the lag and liveness files, and return live workers."""
        loop = asyncio.get_running_loop()
        delay_seconds = seconds_until_tick(HEARTBEAT_SECONDS)
        due_seconds = loop.time() + delay_seconds
        await asyncio.sleep(delay_seconds)
        self._lags = [*self._lags[1:], max(0.0, loop.time() - due_seconds)]
        alive, unready = self.alive(), self.find_unready()
        has_changed = unready.keys() != self._written_unready.keys()
        has_changed |= (unhealthy := self.explain_unhealthy()) != self._written_unhealthy
        is_due = self.problem or has_changed or self._beats % HEARTBEATS_PER_WRITE == 0
        self._beats += 1
        if self._directory is not None and is_due:
            self._written_unready, self._written_unhealthy = unready, unhealthy
            self.problem = await self._write_in_thread(self._directory, alive)
        return alive

    async def _write_in_thread(self, directory: Path, alive: list[str]) -> str:
        loop = asyncio.get_running_loop()
        try:
            return await loop.run_in_executor(self._thread, self._write, directory, alive)
        except RuntimeError as error:  # No thread is available; the next heartbeat retries.
            return f"{WRITE_FAILURE}: {error}"

    def close(self) -> None:
        """Delete the liveness files, so that a clean shutdown does not look like a hang."""
        if self._directory is not None:
            for name in self._inboxes:
                for kind in ("alive", "fresh", "lock", "unready", "unhealthy"):
                    with suppress(OSError):  # A leftover file just becomes stale.
                        (self._directory / f"{name}.{kind}").unlink(missing_ok=True)
        for lock in tuple(self._locks.values()):
            lock.close()
        self._thread.shutdown(wait=False)

    def _write(self, directory: Path, alive: list[str]) -> str:
        """Replace the liveness files atomically. Return an error message, or "" on success."""
        seconds = self._clock.now().boot_seconds
        try:
            # A user's runtime directory can be removed at logout.
            directory.mkdir(mode=0o711, parents=True, exist_ok=True)
            for name in alive:
                temporary = directory / f"{name}.fresh"
                for kind, reason in (
                    ("unready", self._written_unready.get(name)),
                    ("unhealthy", self._written_unhealthy),
                ):
                    if reason:
                        temporary.write_text(reason, "utf-8", "replace")
                        temporary.replace(directory / f"{name}.{kind}")
                    else:
                        (directory / f"{name}.{kind}").unlink(missing_ok=True)
                if not self._is_lock_in_place(directory, name):
                    self._renew_lock(directory, name)
                temporary.write_text(f"{seconds:.3f}\n")
                temporary.replace(directory / f"{name}.alive")
        except OSError as error:
            return f"{WRITE_FAILURE}: {error.strerror}"
        return ""

    def _is_lock_in_place(self, directory: Path, name: str) -> bool:
        with suppress(KeyError, OSError, ValueError):  # not locked yet, removed, or closed
            held = os.fstat(self._locks[name].fileno())
            return os.path.samestat(held, (directory / f"{name}.lock").stat())
        return False

    def _renew_lock(self, directory: Path, name: str) -> None:
        """Put a locked file in place. The kernel unlocks it as soon as this process is killed."""
        temporary = directory / f"{name}.fresh"
        with ExitStack() as cleanup:
            lock = cleanup.enter_context(temporary.open("wb"))
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except OSError:
                return  # Without locks, only the heartbeat's age shows that the process is gone.
            temporary.replace(directory / f"{name}.lock")
            cleanup.pop_all()
        if name in self._locks:
            self._locks[name].close()
        self._locks[name] = lock


class UnsavedFiles:
    """Moves the files that the state directory's disk refused into place once it accepts them."""

    def __init__(self, state_directory: Path) -> None:
        self._state_directory = state_directory
        self.problem = ""
        """Names the files that are still waiting, and the reason; empty if there are none."""

    async def run(self) -> None:
        """Retry until cancelled."""
        while True:
            with suppress(HostError):  # No thread is available.
                self.problem = await in_thread(partial(storage.flush, self._state_directory))
            await asyncio.sleep(seconds_until_tick(FLUSH_SECONDS))


class SystemdNotifier:
    """Sends sd_notify(3) messages without blocking. Does nothing if `NOTIFY_SOCKET` is unset."""

    def __init__(self, environment: Mapping[str, str] = os.environ) -> None:
        self._address = environment.get("NOTIFY_SOCKET", "")

    def notify(self, **fields: str) -> None:
        """Send fields such as `READY="1"` or `WATCHDOG="1"` to systemd."""
        if not self._address:
            return
        address = self._address
        if address.startswith("@"):  # abstract socket
            address = "\0" + address[1:]
        text = "\n".join(f"{name}={value}" for name, value in fields.items())
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
            channel.setblocking(False)
            try:
                channel.sendto(text.encode(), address)
            except OSError:
                return  # systemd is busy or gone, so drop the notification.


@runtime_checkable
class StatisticsReporter(Protocol):
    """A worker that adds its own statistics to the worker status message."""

    def statistics(self) -> Mapping[str, float]:
        """Return the worker's statistics, keyed by human-readable name."""
        ...


@runtime_checkable
class ProblemReporter(Protocol):
    """A worker that reports slow or failing dependencies in the worker status message."""

    def problems(self) -> Sequence[str]:
        """Describe the current problems, using the same text for as long as each one lasts."""
        ...


@runtime_checkable
class ReadinessReporter(Protocol):
    """A worker that can be alive but unable to do its job, which a restart would not correct."""

    def explain_unready(self) -> str:
        """Say what the worker lacks; empty if it is ready."""
        ...


@runtime_checkable
class RestartReporter(Protocol):
    """A worker that restarts workloads, and lists those that need attention in its status."""

    def list_unready_restarts(self) -> tuple[UnreadyRestart, ...]: ...

    def list_outages(self) -> tuple[Outage, ...]: ...

    def list_stale_proxies(self) -> tuple[StaleProxy, ...]: ...


@runtime_checkable
class HoldFileReporter(Protocol):
    """A worker that obeys the hold file, and lists its holds in the worker status message."""

    def list_file_holds(self) -> tuple[OperatorCommand, ...] | None:
        """Return the unexpired holds, or None if the file has not been read."""
        ...


@dataclass(frozen=True, kw_only=True)
class Health:
    """Collects the problems and statistics of a process for its worker status message."""

    liveness: Liveness
    unsaved_files: UnsavedFiles
    journals: Mapping[Role, SqliteJournal[Any, Any]]
    inboxes: Mapping[str, Inbox[Any]]
    workers: Mapping[Role, object]
    link: MqttLink | None
    reloader: Reloader | None = None
    explain_unready: Callable[[], str] = report_nothing
    explain_degraded: Callable[[], str] = report_nothing
    find_fault: Callable[[], WorkerFault | None] | None = None

    # Each heartbeat asks all reporters, and checking for a protocol is slow.
    @cached_property
    def _problem_reporters(self) -> list[ProblemReporter]:
        return [item for item in self.workers.values() if isinstance(item, ProblemReporter)]

    @cached_property
    def _readiness_reporters(self) -> dict[str, ReadinessReporter]:
        workers = self.workers.items()
        return {role.value: item for role, item in workers if isinstance(item, ReadinessReporter)}

    @cached_property
    def _restart_reporter(self) -> RestartReporter | None:
        responder = self.workers.get(Role.RESPONDER)
        return responder if isinstance(responder, RestartReporter) else None

    @cached_property
    def _hold_file_reporter(self) -> HoldFileReporter | None:
        responder = self.workers.get(Role.RESPONDER)
        return responder if isinstance(responder, HoldFileReporter) else None

    def explain_unhealthy(self) -> str:
        """Say why health checks must fail although the workers respond; empty if they need not."""
        fault = self.find_fault() if self.find_fault else None
        return fault.message if fault else ""

    def list_faults(self) -> tuple[WorkerFault, ...]:
        """Return all current problems, of which a healthy process has none."""
        faults = [WorkerFault(message=text) for text in self._describe_storage_problems()]
        if self.reloader is not None and (error := describe_file_error(self.reloader.status)):
            faults.append(WorkerFault(code=FaultCode.CONFIGURATION, message=error))
        if self.find_fault and (fault := self.find_fault()):
            faults.append(fault)
        others = [self.liveness.problem, self._describe_broker_problem(), self.explain_degraded()]
        for worker in self._problem_reporters:
            others += worker.problems()[:WORKER_PROBLEMS_MAX]
        return (*faults, *(WorkerFault(message=text) for text in others if text))

    def _describe_storage_problems(self) -> list[str]:
        problems = [
            f"cannot store the {role}'s journal: {journal.problem}"
            if journal.problem
            else f"the {role}'s journal is behind: the disk is slow"
            for role, journal in self.journals.items()
            if journal.problem or journal.behind_seconds > JOURNAL_LAG_WARNING_SECONDS
        ]
        if self.unsaved_files.problem:
            problems.append(self.unsaved_files.problem)
        problems += [
            f"the {role}'s journal was damaged: {journal.damage}"
            for role, journal in self.journals.items()
            if journal.damage
        ]
        return problems

    def find_unready(self) -> dict[str, str]:
        """Return the reason for each worker that is not ready, by its name."""
        if process_problem := self._describe_broker_problem() or self.explain_unready():
            return {role.value: process_problem for role in self.workers}
        reasons = {name: item.explain_unready() for name, item in self._readiness_reporters.items()}
        return {name: reason for name, reason in reasons.items() if reason}

    def _describe_broker_problem(self) -> str:
        if self.link is None:
            return ""
        if not self.link.connected.is_set():
            return "no connection to the broker"
        return "the broker is not responding" if self.link.stalled else ""

    def list_file_holds(self) -> tuple[OperatorCommand, ...] | None:
        """Return the holds in the hold file, or None if no worker of this process has read it."""
        responder = self._hold_file_reporter
        return None if responder is None else responder.list_file_holds()

    def report_workloads(self) -> WorkloadReports:
        """Return the workloads that need attention, if this process runs the responder."""
        if (responder := self._restart_reporter) is None:
            return WorkloadReports()
        return WorkloadReports(
            unready_restarts=responder.list_unready_restarts(),
            outages=responder.list_outages(),
            stale_proxies=responder.list_stale_proxies(),
        )

    def statistics(self) -> dict[str, float]:
        """Return delays in seconds, queue lengths and counts of dropped messages."""
        statistics: dict[str, float] = {"loop": round(self.liveness.loop_lag_seconds, 3)}
        for role, journal in self.journals.items():
            statistics[f"{role} journal"] = round(journal.behind_seconds, 3)
        if self.link is not None:
            statistics["broker"] = round(self.link.answer_seconds, 3)
            statistics["waiting"] = len(self.link.outbox)
            statistics["events dropped"] = self.link.outbox.dropped
            statistics["oversized"] = self.link.outbox.oversized
        for name, inbox in self.inboxes.items():
            statistics[f"{name} overflowed"] = inbox.overflowed
        for role, worker in self.workers.items():
            if isinstance(worker, StatisticsReporter):
                statistics |= {
                    f"{role} {name}": value for name, value in worker.statistics().items()
                }
        return statistics
