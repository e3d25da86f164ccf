"""Decide whether a service can be expected to survive the loss of one of its processes.

Not being the main process is not enough: a server under a shell or supervisord would stay dead in
a running container. Only a pool's manager is likely to replace a child, and the evictor checks it.

A worker is such a child, a helper is a descendant of a worker, and a backend is a PostgreSQL
process that serves one client. The workload's `Scope` limits what may be ended: `QUERIES` only
backends, `SERVERS` also the workers of a network server, and `WORKERS` also those that run tasks.
"""

from itertools import pairwise, takewhile

from msgspec import Struct

from evictd.core.workload_rules.processes import POSTGRESQL_PROGRAMS, REDIS_PREFIXES, Scope
from evictd.core.workload_rules.programs import SHELLS
from evictd.workers.collector.workload_processes.growth import Member, Scan
from evictd.workers.collector.workload_processes.postgresql import is_client_backend
from evictd.workers.collector.workload_processes.procfs import ProcessFiles
from evictd_schemas.values.observation import ProcessRole

SUPERVISORS = ("supervisord", "honcho")
"""Their children can look like workers: honcho forks itself, and supervisord can share a socket."""


class Position(Struct, frozen=True):
    """A replaceable process's role, and the worker that it is or belongs to."""

    role: ProcessRole
    worker: Member


def find_position(files: ProcessFiles, scan: Scan, member: Member, scope: Scope) -> Position | None:
    """Return a process's position in its service, or None if it must not be ended.

    Raises one of `PROCESS_ERRORS`.
    """
    lineage = [member, *scan.list_ancestors(member)]
    executables = {item.pid: files.read_executable(item.pid) for item in lineage}

    # Of a database's processes, only a PostgreSQL backend that serves a client may be ended.
    if any(name.startswith(REDIS_PREFIXES) for name in executables.values()):
        return None
    if any(name in POSTGRESQL_PROGRAMS for name in executables.values()):
        is_child = member.is_fork and executables.get(member.parent_pid) in POSTGRESQL_PROGRAMS
        is_backend = is_child and is_client_backend(files.read_title(member.pid))
        return Position(ProcessRole.BACKEND, member) if is_backend else None
    if scope is Scope.QUERIES:
        return None

    # Any other worker runs the same program as its parent, which is not a shell.
    service = takewhile(lambda item: item.name not in SUPERVISORS, lineage)
    copies = [
        child
        for child, parent in pairwise(service)
        if executables[child.pid] == executables[parent.pid]
        and executables[child.pid] not in SHELLS
    ]
    if scope is Scope.SERVERS and any(_is_task_worker(files, scan, child) for child in copies):
        return None

    # Everything below the outermost worker is its helper, even if that runs the same program.
    workers = (child for child in reversed(copies) if _is_worker(files, scan, child, scope))
    if (worker := next(workers, None)) is None:
        return None
    return Position(ProcessRole.WORKER if worker is member else ProcessRole.HELPER, worker)


def _is_task_worker(files: ProcessFiles, scan: Scan, child: Member) -> bool:
    """Return whether a child takes tasks from an ancestor, which would lose or await them.

    Under Python's start method `forkserver`, the tasks come from the grandparent.
    """
    ancestors = (item.pid for item in scan.list_ancestors(child))
    # A fork has its parent's listening sockets even if it does not serve them, such as a metrics
    # port. Sockets normally close on exec, so any other child has one only if it is meant to serve.
    return files.reads_pipe_from(child.pid, ancestors) and (
        child.is_fork or not files.list_listeners(child.pid)
    )


def _is_worker(files: ProcessFiles, scan: Scan, child: Member, scope: Scope) -> bool:
    """Tell a worker from a program that a launcher in the same language has started, as npm does.

    A socket that only the parent has proves nothing, since a supervisor has one for its commands.
    """
    if scope is Scope.WORKERS and (
        child.is_fork or _is_task_worker(files, scan, child) or files.is_cluster_worker(child.pid)
    ):
        return True
    listeners = files.list_listeners(child.pid)
    return bool(listeners and (child.is_fork or listeners & files.list_listeners(child.parent_pid)))
