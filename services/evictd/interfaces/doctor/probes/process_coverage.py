"""Apply the collector's rules for `evictProcesses` to the processes that are running now.

With that setting, evictd ends one runaway *worker*, which is a child process that its server
replaces, instead of stopping the whole workload. The `Scope` says which workers qualify: `SERVERS`,
from the top-level setting, is narrower than `WORKERS`, from the workload's own. A `Gap` is the
reason why a workload's workers are not covered.
"""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from evictd.config.workload_entries import find_entry
from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.errors import HostError
from evictd.core.workload_rules.processes import POSTGRESQL_PROGRAMS, Scope, find_scope
from evictd.core.workloads.identity import name_entry
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.interfaces.doctor.checks.process_coverage import Coverage, Gap
from evictd.runtimes import WorkloadPaths
from evictd.runtimes.processes import PROCESS_ERRORS
from evictd.workers.collector.sources.workloads import list_pids
from evictd.workers.collector.workload_processes.growth import Member, Scan
from evictd.workers.collector.workload_processes.procfs import ProcessFiles
from evictd.workers.collector.workload_processes.roles import find_position
from evictd.workers.collector.workload_processes.tracker import MEMBERS_MAX
from evictd_schemas import Pod
from evictd_schemas.configuration import Configuration
from evictd_schemas.values.observation import ProcessRole

ON_DEMAND = (*POSTGRESQL_PROGRAMS, "php-fpm")
"""These servers can have no workers while they have no clients."""
WORKER_TITLES = {
    "Puma": re.compile(r"puma: cluster worker \d"),
    "Unicorn": re.compile(r"\S*unicorn(_rails)? worker\[\d"),
}
"""These workers have a control pipe, so only their titles tell them from a job queue's workers."""


def probe_coverage(
    configuration: Configuration,
    rules: Rules,
    pods: tuple[Pod, ...],
    paths: Mapping[str, WorkloadPaths],
) -> Iterator[Coverage]:
    """Examine each running workload that the setting applies to. `paths` is keyed by UID."""
    running = sorted(filter(is_active, pods), key=qualified_name)
    entries = {pod.uid: find_entry(configuration, pod) for pod in running}
    proc = Path(configuration.sources.proc_path)
    for pod in running:
        if (scope := find_scope(rules, pod)) is Scope.NONE:
            continue
        entry = entries[pod.uid]
        services = {name_entry(other) for other in running if entries[other.uid] == entry}
        coverage = Coverage(
            workload=qualified_name(pod),
            service=name_entry(pod),
            entry=entry,
            is_entry_shared=entry is not None and len(services) > 1,
        )
        try:
            yield _examine(coverage, proc, paths.get(pod.uid, WorkloadPaths()), scope)
        except HostError, PermissionError:
            yield structs.replace(coverage, gap=Gap.UNREADABLE)


def _examine(coverage: Coverage, proc: Path, paths: WorkloadPaths, scope: Scope) -> Coverage:
    """Add what the processes show. Raises `HostError` or `PermissionError`."""
    files, pids = ProcessFiles(proc), list_pids(paths, proc)
    if len(pids) > MEMBERS_MAX:
        return structs.replace(coverage, gap=Gap.TOO_MANY)
    scan = Scan(usage=0, members=files.read_members(pids))
    if not scan.members:
        return structs.replace(coverage, gap=Gap.UNREADABLE)
    covered = _find_roles(files, scan, scope)
    programs = {item.name for item, role in covered.items() if role is not ProcessRole.HELPER}
    programs |= {item.name for item in scan.members.values() if item.name.startswith(ON_DEMAND)}
    # What the workload's own setting would cover. The difference from `covered` is the gap.
    possible = covered if scope is not Scope.SERVERS else _find_roles(files, scan, Scope.WORKERS)
    forks = [item for item, role in possible.items() if item.is_fork or role is ProcessRole.WORKER]
    servers = {item: name for item in forks if (name := _name_server(files, item))}
    if left_out := [item for item in servers if item not in covered]:
        names = {item.name for item in servers}
        # A job worker inherits the socket too. Another server, such as nginx, is already covered.
        has_jobs = any(
            item not in servers and (item.name in names or item not in covered) for item in forks
        )
        gap = Gap.SERVER_WITH_JOBS if has_jobs else Gap.SERVER
        others = tuple(sorted(programs - names))
        return structs.replace(coverage, programs=others, gap=gap, server=servers[left_out[0]])
    if programs:
        return structs.replace(coverage, programs=tuple(sorted(programs)))
    return structs.replace(coverage, gap=Gap.OTHER_WORKERS if possible else Gap.NO_WORKER)


def _find_roles(files: ProcessFiles, scan: Scan, scope: Scope) -> dict[Member, ProcessRole]:
    """Return the processes that could be ended. Raises `PermissionError`."""
    roles = {}
    for member in scan.members.values():
        try:
            position = find_position(files, scan, member, scope)
        except PermissionError:
            raise
        except PROCESS_ERRORS:  # It has exited.
            continue
        if position is not None:
            roles[member] = position.role
    return roles


def _name_server(files: ProcessFiles, member: Member) -> str | None:
    """Return the key in `WORKER_TITLES` of a worker that serves a listening socket."""
    with suppress(*PROCESS_ERRORS):
        title = files.read_title(member.pid)
        for name, pattern in WORKER_TITLES.items():
            if pattern.match(title) and files.list_listeners(member.pid):
                return name
    return None
