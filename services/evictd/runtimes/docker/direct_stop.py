"""Signal a container without its engine, when the engine would hold up a hard eviction.

A *hard* eviction is one that cannot wait, and under memory pressure the engine is often slow. The
stop is still requested from the engine, which first *verifies* that the container is the intended
instance. If the engine is late, evictd sends the signals itself through a pidfd, and `LateStops`
informs the engine afterwards.

This needs the engine's PID namespace and permission to signal the container's main process.
"""

import os
import select
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import ExitStack, asynccontextmanager, suppress
from functools import partial
from pathlib import Path

import anyio

from evictd.core import structs
from evictd.core.effects import StopOutcome, StopResult
from evictd.core.errors import HostError
from evictd.core.workloads.pods import UNKNOWN_GRACE_SECONDS_MAX
from evictd.runtimes.cgroup.mounts import try_read_text
from evictd.runtimes.cgroup.processes import Cgroup, kill_cgroup
from evictd.runtimes.docker.container_to_pod import ENGINE_GRACE_SECONDS
from evictd.runtimes.docker.late_stops import LateStops
from evictd.runtimes.docker.listing import ListedContainer
from evictd.runtimes.docker.models.containers import ContainerDetails
from evictd.runtimes.interface import KILL_SECONDS
from evictd.runtimes.pidfds import open_pidfd, signal_pidfd
from evictd.system.concurrency import RunBlocking
from evictd.system.scheduling import URGENCY, Urgency

ENGINE_RESPONSE_SECONDS = 0.25
"""How long the engine may take to verify the container. It normally needs milliseconds."""
ENGINE_STOP_SECONDS = 2.0
"""How long after the grace period an engine that did respond may take to finish the stop."""

STOPPED_DIRECTLY = StopOutcome(
    result=StopResult.GONE, why="signalled directly because the engine did not respond"
)
EXITED_UNCONFIRMED = StopOutcome(result=StopResult.GONE, why="exited before the engine responded")


@asynccontextmanager
async def open_main_process(
    listed: ListedContainer, run_blocking: RunBlocking
) -> AsyncIterator[int | None]:
    """Yield a pidfd if the instance still runs and this eviction may signal it, else None."""
    pod = listed.workload.pod
    with ExitStack() as cleanup:
        verified = None
        if URGENCY.get() >= Urgency.HARD and not (pod.protected or pod.managed_by):
            with suppress(OSError, HostError, OverflowError):
                pid = listed.container.state.pid
                pidfd = open_pidfd(pid)
                cleanup.callback(os.close, pidfd)
                # Read `/proc`, not the configured procfs, which may be of another PID namespace.
                cgroups = (
                    await run_blocking(partial(try_read_text, Path(f"/proc/{pid}/cgroup"))) or ""
                )
                signal_pidfd(pidfd, 0)
                if listed.container.id in cgroups and not _has_exited(pidfd):
                    verified = pidfd
        yield verified


class DirectStop:
    """Supervises the engine's stop of a container, and takes over if it hangs or fails."""

    def __init__(
        self, listed: ListedContainer, pidfd: int, late_stops: LateStops, run_blocking: RunBlocking
    ) -> None:
        self._listed = listed
        self._pidfd = pidfd
        self._late_stops = late_stops
        self._run_blocking = run_blocking
        self._has_signalled = False
        self._is_killed = False
        self._waiting = anyio.Lock()
        """Only one task may wait for a file descriptor."""
        self._verified = anyio.Event()
        self._finished = anyio.Event()
        self._engine_scope = anyio.CancelScope()
        self._outcome = StopOutcome(
            result=StopResult.FAILED, why=f"still running {KILL_SECONDS:g} s after SIGKILL"
        )

    async def run(
        self,
        engine_stop: Callable[[anyio.Event], Awaitable[StopOutcome]],
        grace_seconds: int | None,
    ) -> StopOutcome:
        """Stop the container. `engine_stop` sets its event once the engine has verified it.

        A `grace_seconds` of None leaves the grace period to the engine, as long as that responds.
        """

        async def ask_engine() -> None:
            with self._engine_scope:
                self._outcome = await engine_stop(self._verified)
                if self._outcome.result is not StopResult.FAILED:
                    tasks.cancel_scope.cancel()

        try:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(ask_engine)
                if await self._take_over_when_due(grace_seconds):
                    outcome = STOPPED_DIRECTLY if self._has_signalled else EXITED_UNCONFIRMED
                    self._outcome = structs.replace(outcome, killed=self._is_killed)
                tasks.cancel_scope.cancel()
        finally:
            self._finished.set()
        return self._outcome

    async def signal_ahead(self, container: ContainerDetails, grace_seconds: int | None) -> bool:
        """Send the stop signal to a verified container, and SIGKILL after the grace period.

        This is faster than the engine, which starts a process to send the same signal. Returns
        False, without a signal, if the engine must know of the stop first: to suspend a restart
        policy, to resume a paused container, or to apply its default grace period.
        """
        needs_engine = not container.host_config.lacks_restart_policy or container.state.paused
        if needs_engine or grace_seconds is None:
            return False
        try:
            signal_pidfd(self._pidfd, parse_stop_signal(container.config.stop_signal))
        except OSError:
            return False
        if not await self._wait_for_exit(grace_seconds):
            self._send(signal.SIGKILL)  # the engine would repeat the stop signal first
        return True

    async def _take_over_when_due(self, grace_seconds: int | None) -> bool:
        """Send the signals that the engine is late with. Return whether the container exited."""
        container = self._listed.container
        with anyio.move_on_after(ENGINE_RESPONSE_SECONDS):
            await self._verified.wait()
        if grace_seconds is None:
            is_responding = self._verified.is_set()
            grace_seconds = UNKNOWN_GRACE_SECONDS_MAX if is_responding else ENGINE_GRACE_SECONDS

        if self._verified.is_set():
            # The engine is working on the stop, so give it the grace period and a margin.
            due_seconds = anyio.current_time() + grace_seconds + ENGINE_STOP_SECONDS
            if not await self._wait_for_exit(grace_seconds):  # The engine now sends SIGKILL.
                self._is_killed = True
            await anyio.sleep_until(due_seconds)
            self._late_stops.begin(container.id, 0, self._finished)
        else:
            # The engine has not responded, so send the stop signal in its place.
            self._send(parse_stop_signal(container.config.stop_signal))
            self._engine_scope.cancel()
            self._late_stops.begin(container.id, grace_seconds, self._finished)
            if await self._wait_for_exit(grace_seconds):
                return True
        if not _has_exited(self._pidfd):  # otherwise the cgroup may hold the next instance
            paths = self._listed.workload.paths
            self._send(signal.SIGKILL)
            # In a shared PID namespace, the other processes outlive the main one.
            if directory := paths.memory_cgroup or paths.unified_cgroup:
                group = Cgroup(path=directory, memory=Path(directory))
                with suppress(HostError):
                    await self._run_blocking(partial(kill_cgroup, group))
        return await self._wait_for_exit(KILL_SECONDS)

    def _send(self, signum: int) -> None:
        self._has_signalled = True
        self._is_killed |= signum == signal.SIGKILL
        with suppress(OSError):  # the wait for the exit decides the outcome
            signal_pidfd(self._pidfd, signum)

    async def _wait_for_exit(self, seconds: float) -> bool:
        with anyio.move_on_after(seconds):
            async with self._waiting:
                await anyio.wait_readable(self._pidfd)
        return _has_exited(self._pidfd)


def parse_stop_signal(value: str | int | None) -> int:
    """Parse a stop signal such as `SIGQUIT`, `int`, `15` or `RTMIN+3`. The default is SIGTERM."""
    name = str(value or "").upper().removeprefix("SIG")
    base, _, offset = name.partition("+")
    try:
        return int(name) if name.isdecimal() else signal.Signals[f"SIG{base}"] + int(offset or 0)
    except KeyError, ValueError:
        return signal.SIGTERM


def _has_exited(pidfd: int) -> bool:
    poller = select.poll()
    poller.register(pidfd, select.POLLIN)
    return bool(poller.poll(0))
