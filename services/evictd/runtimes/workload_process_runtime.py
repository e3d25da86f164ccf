"""Stop one process inside a workload, for `evictProcesses`.

With that setting, evictd ends a runaway child process instead of stopping its whole workload.

An observation only names the process, which is then *verified*: the workload's settings and
protection come from its own runtime, and the process's identity and cgroup from the kernel. A
forged message therefore cannot make evictd signal any other process.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from msgspec import Struct

from evictd.core import structs
from evictd.core.bounded import store_recent
from evictd.core.effects import StopOutcome, StopResult
from evictd.core.workload_rules.processes import (
    POSTGRESQL_PROGRAMS,
    REDIS_PREFIXES,
    WORKLOAD_PROCESS_RUNTIME,
    build_target,
    may_kill,
    pair_with_workloads,
    unwrap_program,
)
from evictd.core.workloads.pods import pod_reference
from evictd.runtimes.oom_scores import is_cgroup_of
from evictd.runtimes.process_runtime import SingleProcessRuntime
from evictd.runtimes.processes import OWN_PROC, PROCESS_ERRORS, ProcessHandle, open_process
from evictd.system.concurrency import RunBlocking, in_thread
from evictd.system.kernel_values import read_boot_id
from evictd_schemas import Observation, Pod, PodReference
from evictd_schemas.processes import WorkloadProcess

KNOWN_MAX = 100
NOT_COVERED = "evictProcesses does not cover it"
NOT_VISIBLE = "the responder cannot see the workload's processes; run `evictd doctor`"


class _Target(Struct, frozen=True):
    workload: Pod
    process: WorkloadProcess


class WorkloadProcessRuntime(SingleProcessRuntime):
    """Stops the processes that observations list.

    `find_workload` returns a running workload as its runtime lists it, if the setting covers it.
    """

    name = WORKLOAD_PROCESS_RUNTIME

    def __init__(
        self,
        find_workload: Callable[[PodReference], Awaitable[Pod | None]],
        proc: Path = OWN_PROC,
        run_blocking: RunBlocking = in_thread,
    ) -> None:
        super().__init__(proc, run_blocking)
        self._find_workload = find_workload
        self._observed: dict[str, _Target] = {}
        self._verified: dict[str, _Target] = {}

    def observe(self, observation: Observation) -> None:
        for workload, process in pair_with_workloads(observation):
            store_recent(self._observed, process.uid, _Target(workload, process), KNOWN_MAX)

    def get_workload(self, uid: str) -> Pod | None:
        """Return the workload of a process that has been verified."""
        return target.workload if (target := self._verified.get(uid)) else None

    async def find(self, pod: PodReference) -> Pod | None:
        """Verify the process's workload. A refusal is returned as protection, to be reported."""
        if (observed := self._observed.get(pod.uid)) is None:
            return None
        workload = await self._find_workload(pod_reference(observed.workload))
        target = structs.replace(
            build_target(workload or observed.workload, observed.process), name=pod.name
        )
        if workload is None:
            return _refuse(target, NOT_COVERED)
        is_parent_member = partial(self._is_member, observed.process.parent_pid, workload)
        if not await self._run_blocking(is_parent_member):
            return _refuse(target, NOT_VISIBLE)
        workload = structs.replace(workload, stats=observed.workload.stats)
        store_recent(self._verified, pod.uid, _Target(workload, observed.process), KNOWN_MAX)
        return target

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        # A stop that resumes from the journal has had no lookup in this process.
        found = None if self._is_own(pod) else await self.find(pod)
        if found is not None and found.protected:
            return StopOutcome(result=StopResult.REFUSED, why=found.protected_reason or "")
        return await super().stop(pod, grace_seconds)

    def may_kill(self, target: PodReference) -> bool:
        verified = self._verified.get(target.uid)
        return verified is not None and may_kill(verified.workload, verified.process)

    def _is_own(self, target: PodReference) -> bool:
        return target.uid in self._verified

    @contextmanager
    def _open(self, target: PodReference) -> Iterator[tuple[ProcessHandle, Pod]]:
        if (verified := self._verified.get(target.uid)) is None:
            raise ProcessLookupError("the process is no longer known")
        workload, process = verified.workload, verified.process
        with open_process(self._proc, process.pid) as handle:
            uid, name = handle.identify(read_boot_id(self._proc))
            if uid != target.uid:
                raise ProcessLookupError(f"another process has PID {handle.pid}")
            parent_pid, pod = handle.read_stat().parent_pid, build_target(workload, process)
            is_child = _is_in(handle, workload) and self._is_member(parent_pid, workload)
            program = unwrap_program(name)
            # Never signal a fork of Redis, and never send SIGKILL to a PostgreSQL process.
            is_unsafe = program.startswith(REDIS_PREFIXES) or (
                program in POSTGRESQL_PROGRAMS and self.may_kill(target)
            )
            yield handle, pod if is_child and not is_unsafe else _refuse(pod, NOT_COVERED)

    def _is_member(self, pid: int, workload: Pod) -> bool:
        with suppress(*PROCESS_ERRORS), open_process(self._proc, pid) as handle:
            return _is_in(handle, workload)
        return False


def _is_in(handle: ProcessHandle, workload: Pod) -> bool:
    return any(is_cgroup_of(workload, path) for path in handle.read_cgroups())


def _refuse(pod: Pod, reason: str) -> Pod:
    return structs.replace(pod, protected=True, protected_reason=reason)
