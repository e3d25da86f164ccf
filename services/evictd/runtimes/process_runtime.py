"""Stop a single process instead of a workload.

`SingleProcessRuntime` has the shared logic. `ProcessRuntime` applies it to a host process that
exhausts memory, for `lastResort: evict`. `workload_process_runtime` applies it to one process
inside a workload, for `evictProcesses`. A process is described as a `Pod`, like any other target.
"""

import signal
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from pathlib import Path

import anyio

from evictd.core import structs
from evictd.core.effects import StartOutcome, StartResult, StopOutcome, StopResult
from evictd.core.errors import HostError
from evictd.core.workload_rules.processes import EXIT_SECONDS
from evictd.core.workloads.host_processes import PROCESS_NAMESPACE, PROCESS_RUNTIME, process_pod
from evictd.runtimes.interface import KILL_SECONDS, Change, Listing, StopOperation
from evictd.runtimes.processes import (
    OWN_PROC,
    PROCESS_ERRORS,
    ProcessHandle,
    is_in_container,
    open_process,
)
from evictd.system.concurrency import RunBlocking, in_thread
from evictd.system.kernel_values import read_boot_id
from evictd_schemas import Pod, PodReference

POLL_SECONDS = 0.02
DEFAULT_GRACE_SECONDS = 10
SIGNAL_REMEDY = "the responder needs CAP_KILL and no AppArmor profile; run `evictd doctor`"


@contextmanager
def open_target(
    proc: Path, target: PodReference, excluded: Sequence[str]
) -> Iterator[tuple[ProcessHandle, Pod]]:
    """Open the host process that `target` names, and describe it as it is now.

    Raises one of `PROCESS_ERRORS` if that process has ended, even if another has its PID.
    """
    if target.namespace != PROCESS_NAMESPACE:
        raise ProcessLookupError(f"{target.namespace} is not the namespace of host processes")
    with open_process(proc, int(target.name.rpartition("-")[2])) as handle:
        process = handle.describe(read_boot_id(proc))
        if process.uid != target.uid:
            raise ProcessLookupError(f"another process has PID {handle.pid}")
        pod = structs.replace(process_pod(process, excluded), name=target.name, stats=None)
        if is_in_container(proc, handle):
            reason = "it is in a container or a virtual machine"
            pod = structs.replace(pod, protected=True, protected_reason=reason)
        yield handle, pod


class StopOnlyRuntime:
    """The base of runtimes that can neither watch their workloads nor start them again."""

    async def watch(self) -> AsyncIterator[Change]:
        """Yield nothing. The collector lists again if no known workload explains a shortage."""
        changes: tuple[Change, ...] = ()
        for change in changes:
            yield change

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        del namespace, name, runtime_id
        return StartOutcome(result=StartResult.NOT_FOUND, why="workload not found in any runtime")

    async def close(self) -> None:
        """Do nothing, because no file or process stays open between calls."""


class SingleProcessRuntime(StopOnlyRuntime, ABC):
    """Finds and stops processes by reference. It lists none, because they are not workloads."""

    def __init__(self, proc: Path, run_blocking: RunBlocking) -> None:
        self._proc = proc
        self._run_blocking = run_blocking
        self._stops: dict[str, StopOperation] = {}

    @abstractmethod
    def _is_own(self, target: PodReference) -> bool:
        """Return whether the reference can name one of this runtime's processes."""

    @abstractmethod
    def _open(self, target: PodReference) -> AbstractContextManager[tuple[ProcessHandle, Pod]]:
        """Open and describe the process. Raises one of `PROCESS_ERRORS` if it has ended."""

    def may_kill(self, target: PodReference) -> bool:
        """Return whether SIGKILL may follow SIGTERM."""
        del target
        return True

    async def list(self) -> Listing:
        return Listing()

    async def find(self, pod: PodReference) -> Pod | None:
        """Return the process if it is still running."""
        if not self._is_own(pod):
            return None
        return await self._run_blocking(partial(self._find, pod))

    async def is_running(self, pod: PodReference) -> bool:
        return await self._run_blocking(partial(self._find, pod)) is not None

    def _find(self, target: PodReference) -> Pod | None:
        with (
            suppress(*PROCESS_ERRORS),
            self._open(target) as (_, pod),
        ):
            return pod
        return None

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        """Send SIGTERM, then SIGKILL after the grace period. Children are not signalled."""
        if not self._is_own(pod):
            return StopOutcome(result=StopResult.NOT_FOUND)
        if (running := self._stops.get(pod.uid)) is not None:
            return await running.join(grace_seconds)
        self._stops[pod.uid] = operation = _ProcessStop(self, pod)
        try:
            return await operation.run(grace_seconds)
        except HostError as error:
            return StopOutcome(result=StopResult.FAILED, why=str(error))
        finally:
            del self._stops[pod.uid]

    async def send_signal(self, pod: PodReference, number: int) -> StopOutcome | None:
        """Verify the process and signal it. Return the reason if no signal was sent."""
        return await self._run_blocking(partial(self._send_signal, pod, number))

    def _send_signal(self, target: PodReference, number: int) -> StopOutcome | None:
        try:
            with self._open(target) as (handle, pod):
                if pod.protected:
                    return StopOutcome(result=StopResult.REFUSED, why=pod.protected_reason or "")
                handle.send_signal(number)
        except FileNotFoundError, ProcessLookupError, ValueError:
            return StopOutcome(result=StopResult.NOT_FOUND)
        except OSError as error:
            why = f"cannot signal the process: {error.strerror}; {SIGNAL_REMEDY}"
            return StopOutcome(result=StopResult.REFUSED, why=why)
        return None


class ProcessRuntime(SingleProcessRuntime):
    """Stops host processes, except those whose name patterns `get_excluded` returns."""

    name = PROCESS_RUNTIME

    def __init__(
        self,
        get_excluded: Callable[[], Sequence[str]],
        proc: Path = OWN_PROC,
        run_blocking: RunBlocking = in_thread,
    ) -> None:
        super().__init__(proc, run_blocking)
        self._get_excluded = get_excluded

    def _is_own(self, target: PodReference) -> bool:
        return target.namespace == PROCESS_NAMESPACE

    def _open(self, target: PodReference) -> AbstractContextManager[tuple[ProcessHandle, Pod]]:
        return open_target(self._proc, target, self._get_excluded())


class _ProcessStop(StopOperation):
    def __init__(self, runtime: SingleProcessRuntime, pod: PodReference) -> None:
        super().__init__()
        self._runtime = runtime
        self._pod = pod

    def _wait_seconds(self, grace_seconds: int | None) -> float:
        return DEFAULT_GRACE_SECONDS if grace_seconds is None else grace_seconds

    async def _stop(self) -> StopOutcome:
        if (unsent := await self._runtime.send_signal(self._pod, signal.SIGTERM)) is not None:
            return unsent
        if not self._runtime.may_kill(self._pod):
            return await self._confirm_exit("SIGTERM", EXIT_SECONDS)
        if await self._wait_for_exit(lambda: self._deadline_seconds):
            return StopOutcome(result=StopResult.GONE, why="SIGTERM")
        if (unsent := await self._runtime.send_signal(self._pod, signal.SIGKILL)) is not None:
            # On cgroup v1, an exiting process has already left its cgroup, and so is refused.
            if unsent.ended or (await self._confirm_exit("SIGTERM", EXIT_SECONDS)).ended:
                return StopOutcome(result=StopResult.GONE, why="SIGTERM")
            return StopOutcome(result=StopResult.FAILED, why=unsent.why)
        return await self._confirm_exit("SIGKILL", KILL_SECONDS)

    async def _confirm_exit(self, last_signal: str, seconds: float) -> StopOutcome:
        deadline_seconds = anyio.current_time() + seconds
        if await self._wait_for_exit(lambda: deadline_seconds):
            return StopOutcome(
                result=StopResult.GONE, why=last_signal, killed=last_signal == "SIGKILL"
            )
        why = f"still running {seconds:g} s after {last_signal}"
        return StopOutcome(result=StopResult.FAILED, why=why)

    async def _wait_for_exit(self, deadline_seconds: Callable[[], float]) -> bool:
        while anyio.current_time() < deadline_seconds():
            await self._pause(POLL_SECONDS)
            if not await self._runtime.is_running(self._pod):
                return True
        return False
