"""Tell PostgreSQL's processes apart. They all run one program, and differ only in their titles."""

import re
from collections.abc import Mapping
from contextlib import suppress

from evictd.core.workload_rules.processes import POSTGRESQL_PROGRAMS
from evictd.runtimes.processes import PROCESS_ERRORS
from evictd.workers.collector.workload_processes.growth import Scan
from evictd.workers.collector.workload_processes.procfs import ProcessFiles

CLIENT_ADDRESS = re.compile(r" (\[local\]|\S+\(\d+\))( |\0|$)")
"""Follows the user and the database in the title of a process with a connection."""
PARALLEL_WORKER = re.compile(r": parallel worker for PID (\d+)[ \0]*$")
"""Names the backend that leads the query, by its PID inside the container."""


def is_client_backend(title: str) -> bool:
    return CLIENT_ADDRESS.search(title) is not None and not re.search("wal ?sender", title)


def credit_leaders(files: ProcessFiles, scan: Scan, growth: Mapping[int, int]) -> dict[int, int]:
    """Return the growth by PID, with that of each parallel worker moved to its query's leader.

    A leader ends its workers when it exits, so their memory is freed with its own.
    """
    servers = [item for item in scan.members.values() if item.name in POSTGRESQL_PROGRAMS]
    pids = {(item.parent_pid, item.namespace_pid): item.pid for item in servers}
    credited = dict(growth)
    for member in (item for item in servers if growth[item.pid]):
        with suppress(*PROCESS_ERRORS):
            match = PARALLEL_WORKER.search(files.read_title(member.pid))
            if match and (leader := pids.get((member.parent_pid, int(match[1])))):
                credited[member.pid] -= growth[member.pid]
                credited[leader] += growth[member.pid]
    return credited
