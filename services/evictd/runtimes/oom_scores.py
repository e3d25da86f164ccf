"""Raise the `oom_score_adj` of a workload or host process, and put it back.

A raised score makes the kernel's OOM killer choose the cause of memory pressure before any other
process. `excluded` has the name patterns of processes that are left alone.

Each raise uses a score that no other process has. That score later identifies every process that
has inherited it, even one whose parent is gone. All functions block.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from evictd.core.workloads.host_processes import explain_exemption, is_host_process, matches_name
from evictd.core.workloads.kinds import BUILD_RUNTIME
from evictd.core.workloads.pods import pod_reference
from evictd.runtimes.build_steps import list_members, parse_runtime_id, visit_members
from evictd.runtimes.process_runtime import open_target
from evictd.runtimes.processes import (
    CONTAINER_ID,
    PROCESS_ERRORS,
    ProcessHandle,
    list_processes,
    open_process,
)
from evictd_schemas import Pod, PodReference

RAISED_SCORES = tuple(score for score in range(989, 950, -1) if score % 5)
"""High enough to outweigh any difference in size, and unlike the scores that others choose."""
RESTORE_PASSES = 3
"""A process can fork, and so pass its score on, while the scores are being restored."""


class RaisedScore(Struct, frozen=True, kw_only=True, rename="camel"):
    """The `score` given to those of a target's processes that had the `original` one."""

    target: PodReference
    score: int
    original: int


def plan_scores(
    proc: Path, pod: Pod, excluded: Sequence[str], known: Collection[RaisedScore]
) -> list[RaisedScore]:
    """Choose a score for each original score among the pod's processes that has none yet."""
    target = pod_reference(pod)
    originals: set[int] = set()
    _visit_members(proc, pod, excluded, lambda process: originals.add(process.read_score()))
    originals -= {item.original for item in known if item.target == target}
    originals = {score for score in originals if score < min(RAISED_SCORES)}
    if not originals:
        return []
    taken = {item.score for item in known}
    _visit_all(proc, lambda process: taken.add(process.read_score()))
    free = (score for score in RAISED_SCORES if score not in taken)
    return [
        RaisedScore(target=target, score=score, original=original)
        for original, score in zip(sorted(originals, reverse=True), free, strict=False)
    ]


def raise_scores(
    proc: Path, pod: Pod, excluded: Sequence[str], planned: Collection[RaisedScore]
) -> int:
    """Apply the planned scores and return how many processes changed. Raises `PermissionError`."""
    scores = {item.original: item.score for item in planned if item.target.uid == pod.uid}
    changes = _ScoreChanges(scores)
    _visit_members(proc, pod, excluded, changes.apply)
    return changes.finish()


def restore_scores(proc: Path, raised: Collection[RaisedScore]) -> int:
    """Undo raises and return how many processes changed. Raises `PermissionError`."""
    changes = _ScoreChanges({item.score: item.original for item in raised})
    for _ in range(RESTORE_PASSES):
        before = changes.count
        _visit_all(proc, changes.apply)
        if changes.count == before:
            break
    return changes.finish()


class _ScoreChanges:
    """Replaces scores as `replacements` says. One failed write does not prevent the others."""

    def __init__(self, replacements: dict[int, int]) -> None:
        self._replacements = replacements
        self._error: OSError | None = None
        self.count = 0

    def apply(self, process: ProcessHandle) -> None:
        if (score := self._replacements.get(process.read_score())) is None:
            return
        try:
            process.write_score(score)
            self.count += 1
        except FileNotFoundError, ProcessLookupError:
            return
        except OSError as error:
            # An exiting process has no memory map, and the kernel then gives its files to root.
            if process.read_status().get("VmSize") is not None:
                self._error = error

    def finish(self) -> int:
        if self._error is not None:
            raise PermissionError(self._error.errno, self._error.strerror)
        return self.count


def _visit_all(proc: Path, visit: Callable[[ProcessHandle], object]) -> None:
    for pid in list_processes(proc):
        with suppress(*PROCESS_ERRORS), open_process(proc, pid) as process:
            visit(process)


def _visit_members(
    proc: Path, pod: Pod, excluded: Sequence[str], visit: Callable[[ProcessHandle], object]
) -> None:
    """Visit each of the pod's processes that is not exempt."""
    if is_host_process(pod):
        target = pod_reference(pod)
        with suppress(*PROCESS_ERRORS), open_target(proc, target, excluded) as (process, current):
            if not current.protected:
                visit(process)
        return

    if pod.runtime == BUILD_RUNTIME:
        # Only `excluded` exempts a build's process. The usual exemptions would misfire, because a
        # step can inherit the engine's negative score, or run a program with an exempt name.
        def visit_if_allowed(process: ProcessHandle) -> None:
            if not matches_name(process.identify("")[1], excluded):
                visit(process)

        members = list_members(proc, pod.uid, parse_runtime_id(pod.runtime_id))
        visit_members(proc, members, visit_if_allowed)
        return

    def visit_if_member(process: ProcessHandle) -> None:
        is_member = any(is_cgroup_of(pod, path) for path in set(process.read_cgroups()))
        if is_member and explain_exemption(process.describe(""), excluded) is None:
            visit(process)

    _visit_all(proc, visit_if_member)


def is_cgroup_of(pod: Pod, path: str) -> bool:
    """Match a cgroup with a container ID, a cgroup path or the name of a systemd unit.

    Asking the runtime for the cgroup could take too long on a host that is out of memory.
    """
    if CONTAINER_ID.fullmatch(pod.runtime_id):
        return pod.runtime_id in path
    if pod.runtime == "cgroup":
        return f"{path}/".startswith(f"/{pod.runtime_id.strip('/')}/")
    return pod.runtime_id in _system_units(path)


def _system_units(path: str) -> Iterator[str]:
    """Yield the units along a cgroup path, up to the first that manages its own subtree."""
    for part in filter(None, path.split("/")):
        yield part
        if part.endswith((".service", ".scope")):
            return
