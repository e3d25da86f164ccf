"""Implement `Runtime` for the builds of BuildKit and Podman: `build/buildkit`, `build/podman`.

A build is listed as one workload, made of its running *steps*, such as `RUN` instructions, each of
which has its own cgroup. An *instance* is one run of a build, identified by its UID. `build_steps`
recognizes the steps.
"""

import signal
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import anyio

from evictd.core.effects import StopOutcome, StopResult
from evictd.core.errors import HostError
from evictd.core.workloads.kinds import BUILD_NAMESPACE, BUILD_RUNTIME, apply_kind
from evictd.runtimes.build_steps import (
    Step,
    find_steps,
    format_runtime_id,
    list_members,
    parse_runtime_id,
    visit_members,
)
from evictd.runtimes.cgroup import mounts
from evictd.runtimes.interface import KILL_SECONDS, Listing, Workload, WorkloadPaths, instance_uid
from evictd.runtimes.process_runtime import POLL_SECONDS, SIGNAL_REMEDY, StopOnlyRuntime
from evictd.runtimes.processes import OWN_PROC
from evictd.runtimes.settings import SettingsFor, apply_settings, find_settings, no_settings
from evictd.system.concurrency import RunBlocking, in_thread
from evictd_schemas import Pod, PodReference
from evictd_schemas.values.observation import Kind

SUFFIX_LENGTH = 8


class BuildRuntime(StopOnlyRuntime):
    """Lists builds from the cgroups below `cgroup_root`, and stops them through `proc`.

    If `scope` is set, only the builds inside that cgroup are listed.
    """

    name = BUILD_RUNTIME

    def __init__(
        self,
        cgroup_root: Path,
        *,
        scope: str | None = None,
        settings_for: SettingsFor = no_settings,
        proc: Path = OWN_PROC,
        run_blocking: RunBlocking = in_thread,
    ) -> None:
        self._cgroup_root = cgroup_root
        self._hierarchies = mounts.Hierarchies()
        self._scope = scope or ""
        self._settings_for = settings_for
        self._proc = proc
        self._run_blocking = run_blocking
        self._listed: dict[str, frozenset[str]] = {}
        """The names of each instance's steps in this runtime's latest listing, by UID."""
        self._observed: dict[str, frozenset[str]] = {}
        """Likewise from the latest observation, for a responder that cannot list builds itself."""

    async def list(self) -> Listing:
        """List the builds that have a running step."""
        return Listing(workloads=await self._run_blocking(self._list_workloads))

    def _list_workloads(self) -> tuple[Workload, ...]:
        if self._hierarchies.memory is None or self._hierarchies.pids is None:
            self._hierarchies = mounts.locate(self._cgroup_root)
        if not (hierarchies := self._hierarchies).roots:
            return ()
        workloads: dict[str, Workload] = {}
        for steps in _group_by_build(hierarchies.roots[0], self._scope):
            name = steps[0].builder
            if name in workloads:  # as for the rootless builds of two users
                name += f"-{instance_uid(*steps[0].build)[:SUFFIX_LENGTH]}"
            parts = tuple(_locate_step(hierarchies, step) for step in steps)
            pod = self._describe(name, self._choose_uid(steps), steps)
            workloads[name] = Workload(pod=pod, paths=WorkloadPaths(parts=parts))
        self._listed = _index_steps(workload.pod for workload in workloads.values())
        return tuple(workload for _, workload in sorted(workloads.items()))

    def _choose_uid(self, steps: Sequence[Step]) -> str:
        """Return the UID of the listed instance that still runs one of the steps, or a new one."""
        names = {step.name for step in steps}
        return next((uid for uid, listed in self._listed.items() if listed & names), steps[0].uid)

    def receive_observed(self, pods: Sequence[Pod]) -> None:
        self._observed = _index_steps(pod for pod in pods if pod.runtime == BUILD_RUNTIME)

    def _describe(self, name: str, uid: str, steps: Collection[Step]) -> Pod:
        builder = next(iter(steps)).builder
        pod = Pod(
            namespace=BUILD_NAMESPACE,
            name=name,
            uid=uid,
            runtime=BUILD_RUNTIME,
            runtime_id=format_runtime_id(steps),
            termination_grace_period_seconds=0,
            aliases=() if name == builder else (f"{BUILD_NAMESPACE}/{builder}",),
        )
        settings = find_settings(self._settings_for, pod)
        return apply_kind(apply_settings(pod, settings), Kind.BUILD)

    async def find(self, pod: PodReference) -> Pod | None:
        """Return the build if any step from its latest listing is still running."""
        members = await self._list_members(pod)
        return self._describe(pod.name, pod.uid, members.values()) if members else None

    async def _list_members(self, pod: PodReference) -> dict[int, Step]:
        if pod.namespace != BUILD_NAMESPACE:
            return {}
        listed = {*self._listed.get(pod.uid, ()), *self._observed.get(pod.uid, ())}
        try:
            return await self._run_blocking(partial(list_members, self._proc, pod.uid, listed))
        except OSError as error:
            raise HostError(f"cannot list the processes: {error}") from error

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        """Kill the build's steps, which fails it.

        There is no grace period, as when a build is cancelled: a step that handles SIGTERM could
        exit with 0, and its incomplete layer would be cached.
        """
        del grace_seconds
        try:
            return await self._stop(pod)
        except PermissionError as error:
            why = f"cannot signal the build: {error.strerror}; {SIGNAL_REMEDY}"
            return StopOutcome(result=StopResult.REFUSED, why=why)
        except HostError as error:
            return StopOutcome(result=StopResult.FAILED, why=str(error))

    async def _stop(self, pod: PodReference) -> StopOutcome:
        if not (members := await self._list_members(pod)):
            return StopOutcome(result=StopResult.NOT_FOUND)
        if self._describe(pod.name, pod.uid, members.values()).protected:
            return StopOutcome(result=StopResult.REFUSED, why="the build is protected")
        deadline_seconds = anyio.current_time() + KILL_SECONDS
        while anyio.current_time() < deadline_seconds:
            if not await self._run_blocking(partial(_kill, self._proc, members)):
                return StopOutcome(
                    result=StopResult.GONE, why="its running steps were killed", killed=True
                )
            await anyio.sleep(POLL_SECONDS)
        why = f"still running {KILL_SECONDS:g} s after SIGKILL"
        return StopOutcome(result=StopResult.FAILED, why=why)


def _index_steps(builds: Iterable[Pod]) -> dict[str, frozenset[str]]:
    return {pod.uid: parse_runtime_id(pod.runtime_id) for pod in builds}


def _group_by_build(root: Path, scope: str) -> Iterable[Sequence[Step]]:
    """Return each build's steps, oldest first. The kernel numbers cgroups in ascending order."""
    numbers = {}
    for step in find_steps(root, scope):
        with suppress(OSError):
            numbers[step] = (root / step.path).stat().st_ino
    builds: dict[tuple[str, str], list[Step]] = {}
    for step in sorted(numbers, key=numbers.__getitem__):
        builds.setdefault(step.build, []).append(step)
    return (steps for _, steps in sorted(builds.items()))


def _locate_step(hierarchies: mounts.Hierarchies, step: Step) -> WorkloadPaths:
    def find(root: Path | None) -> str | None:
        return str(root / step.path) if root and mounts.is_directory(root / step.path) else None

    return WorkloadPaths(
        memory_cgroup=find(hierarchies.memory),
        pids_cgroup=find(hierarchies.pids),
        unified_cgroup=find(hierarchies.unified),
    )


def _kill(proc: Path, members: dict[int, Step]) -> bool:
    """Send SIGKILL to the processes, and return whether any was still running.

    The oldest processes are killed first. A step's first process then cannot see its children die
    and exit with 0. It is also the init process of the step's PID namespace, so the kernel kills
    any children that were missed.
    """
    started: dict[int, int] = {}
    visit_members(proc, members, lambda item: started.update({item.pid: item.read_start_ticks()}))
    ordered = {pid: members[pid] for pid in sorted(started, key=lambda pid: (started[pid], pid))}
    visit_members(proc, ordered, lambda process: process.send_signal(signal.SIGKILL))
    return bool(ordered)
