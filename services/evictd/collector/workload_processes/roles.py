"""Decide whether a service can be expected to survive the loss of one of its processes.

Not being the main process is not enough: a server under a shell or supervisord would stay dead in
a running container. Only a pool's manager is likely to replace a child, and the evictor checks it.
"""

from itertools import pairwise

from msgspec import Struct

from evictd.collector.workload_processes.growth import Member, Scan
from evictd.collector.workload_processes.procfs import ProcessFiles
from evictd.core.workload_processes import (
    POSTGRESQL_PROGRAMS,
    REDIS_PREFIXES,
    SHELLS,
    ProcessRole,
    Scope,
)
from evictd.runtimes.processes import TICKS_PER_SECOND

STARTUP_SECONDS = 60
"""A worker that was forked this soon after its parent's start is taken to be long-lived."""
REQUEST_SECONDS_MAX = 600
"""So is any older process, such as a browser that a worker has started on demand and then kept."""


class Position(Struct, frozen=True):
    """A replaceable process's role, and the worker that it is or belongs to."""

    role: ProcessRole
    worker: Member


def find_position(files: ProcessFiles, scan: Scan, member: Member, scope: Scope) -> Position | None:
    """Return None if the process must not be ended. Raises one of `PROCESS_ERRORS`."""
    lineage = [member, *scan.list_ancestors(member)]
    executables = {item.pid: files.read_executable(item.pid) for item in lineage}
    if any(name.startswith(REDIS_PREFIXES) for name in executables.values()):
        return None
    if any(name in POSTGRESQL_PROGRAMS for name in executables.values()):
        is_child = member.is_fork and executables.get(member.parent_pid) in POSTGRESQL_PROGRAMS
        is_backend = is_child and files.is_client_backend(member.pid)
        return Position(ProcessRole.BACKEND, member) if is_backend else None
    copies = [
        child
        for child, parent in pairwise(lineage)
        if executables[child.pid] == executables[parent.pid] not in SHELLS
    ]
    if scope is Scope.SERVERS and any(_is_task_worker(files, child) for child in copies):
        return None
    # Everything below the outermost worker is its helper, even if that runs the same program.
    worker = next((child for child in reversed(copies) if _is_worker(files, child, scope)), None)
    if worker is None:
        return None
    return Position(ProcessRole.WORKER if worker is member else ProcessRole.HELPER, worker)


def _is_task_worker(files: ProcessFiles, child: Member) -> bool:
    """Return whether a child takes tasks from its parent, which would lose or await them.

    A fork has its parent's listening sockets even if it does not serve them, such as a metrics
    port. Sockets normally close on exec, so any other child has one only if it is meant to serve.
    """
    return files.reads_pipe_from_parent(child) and (
        child.is_fork or not files.list_listeners(child.pid)
    )


def _is_worker(files: ProcessFiles, child: Member, scope: Scope) -> bool:
    """Tell a worker from a program that a launcher in the same language has started, as npm does.

    The primary of a Node cluster holds the socket alone, so nothing shows that its children serve.
    """
    if child.is_fork:
        return scope is Scope.WORKERS or bool(files.list_listeners(child.pid))
    listeners = files.list_listeners(child.parent_pid)
    if scope is Scope.WORKERS:
        return bool(listeners)
    return bool(listeners and listeners & files.list_listeners(child.pid))


def find_long_lived(
    baseline: Scan, latest: Scan, member: Member, position: Position, seconds: float
) -> Member | None:
    """Return the process that must be running afterwards; None if it only served one client.

    `seconds` is the time since boot.
    """
    worker = position.worker
    if position.role is ProcessRole.BACKEND:
        return None
    if (
        baseline.find(member)
        or seconds - member.start_ticks / TICKS_PER_SECOND > REQUEST_SECONDS_MAX
    ):
        return member
    for item in (member, worker) if member.is_fork else (worker,):
        parent = latest.members.get(item.parent_pid, item)
        is_early = item.start_ticks - parent.start_ticks < STARTUP_SECONDS * TICKS_PER_SECOND
        if is_early or any(old.parent_pid == item.parent_pid for old in baseline.members.values()):
            return item
    return None
