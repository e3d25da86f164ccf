"""Recognize build steps by the names that BuildKit and Buildah give their cgroups.

A *step* is a running instruction of an image build, such as `RUN`. Neither tool says which build a
step belongs to, so the steps that one builder runs under the same parent cgroup count as one build.

A build keeps its UID for as long as any step from its latest listing runs. `Pod.runtime_id` names
those steps, so that a worker that cannot list builds still recognizes it. All functions that read
files block.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from evictd.runtimes.cgroup import mounts
from evictd.runtimes.cgroup.owners import list_children
from evictd.runtimes.interface import instance_uid
from evictd.runtimes.processes import (
    CONTAINER_ID,
    GUEST_CGROUP,
    PROCESS_ERRORS,
    ProcessHandle,
    list_processes,
    open_process,
)

STEP_CGROUP = re.compile(
    r"""/(?:
        (?P<buildkit>
            (?<=/buildkit/)[0-9a-z]{25}  # the cgroupfs driver
            | [^/]+\.slice:docker:[0-9a-z]{25} | docker-[0-9a-z]{25}\.scope  # the systemd driver
        )
        | (?P<podman>(?:[a-z]+-)?buildah-buildah[0-9-]+(?:\.scope)?)  # as in crun-buildah-...
    )(?=/|$)""",
    re.VERBOSE,
)
CGROUPS_MAX = 10_000
"""The most cgroups that one search visits."""


class Step(Struct, frozen=True, kw_only=True):
    """A running build step, such as a `RUN` instruction, whose cgroup is `parent/name`."""

    builder: str
    parent: str
    name: str

    @property
    def uid(self) -> str:
        """The UID of a build instance that is first listed with this as its oldest step."""
        return instance_uid(self.builder, self.name)

    @property
    def build(self) -> tuple[str, str]:
        """What the steps of one build have in common."""
        return self.builder, self.parent

    @property
    def path(self) -> str:
        return f"{self.parent}/{self.name}".lstrip("/")


def format_runtime_id(steps: Iterable[Step]) -> str:
    return ",".join(sorted({step.name for step in steps}))


def parse_runtime_id(runtime_id: str) -> frozenset[str]:
    """Return the names of the steps that a build was listed with."""
    return frozenset(runtime_id.split(","))


def parse_step(cgroup: str) -> Step | None:
    """Return the step that a cgroup path belongs to, if any."""
    match = STEP_CGROUP.search(cgroup)
    if match is None or match.lastgroup is None:
        return None
    return Step(
        builder=match.lastgroup, parent=cgroup[: match.start()], name=match[match.lastgroup]
    )


def find_steps(root: Path, scope: str) -> Iterator[Step]:
    """Yield the steps that have processes below the cgroup `scope` of one hierarchy.

    A build inside a container or guest is part of that container, and is left out.
    """
    start = f"/{scope.strip('/')}".rstrip("/")
    pending = [start]
    for _ in range(CGROUPS_MAX):
        if not pending:
            return
        parent = pending.pop()
        for name in list_children(root / parent.lstrip("/")):
            if CONTAINER_ID.search(name):
                continue
            path = f"{parent}/{name}"
            if (step := parse_step(path)) is not None:
                if _has_processes(root / step.path):
                    yield step
            elif not GUEST_CGROUP.search(path, len(start)):
                pending.append(path)


def _has_processes(cgroup: Path) -> bool:
    """Return whether a cgroup has a process. A builder that crashes leaves empty cgroups behind."""
    return any(mounts.try_read_text(path / "cgroup.procs") for path in mounts.list_subtree(cgroup))


def read_step(process: ProcessHandle) -> Step | None:
    """Return the step that a process belongs to. Raises one of `PROCESS_ERRORS`."""
    return next(filter(None, map(parse_step, process.read_cgroups())), None)


def list_members(proc: Path, uid: str, listed: Collection[str]) -> dict[int, Step]:
    """Return the step of each of a build's processes by PID; empty if this instance has ended.

    `listed` names the steps of its latest listing. Without them, only the step that gave the
    instance its UID identifies it. This needs neither the cgroup file system nor the engine, which
    may be stalled.
    """
    steps = {}
    for pid in list_processes(proc):
        with suppress(*PROCESS_ERRORS), open_process(proc, pid) as process:
            if (step := read_step(process)) is not None:
                process.identify("")  # raises for a zombie
                steps[pid] = step
    known = (step for step in steps.values() if step.name in listed or step.uid == uid)
    build = next((step.build for step in known), None)
    return {pid: step for pid, step in steps.items() if step.build == build}


def visit_members(
    proc: Path, members: dict[int, Step], visit: Callable[[ProcessHandle], object]
) -> None:
    """Visit the processes that are still in their step. Raises only `PermissionError`."""
    for pid, step in members.items():
        try:
            with open_process(proc, pid) as process:
                if read_step(process) == step:
                    visit(process)
        except PermissionError:
            raise
        except PROCESS_ERRORS:
            continue
