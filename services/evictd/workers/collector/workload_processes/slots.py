"""Decide what must still run after a process has been ended, and check that it does.

A slot is the place of a long-lived process in its service. After evictd has ended the process, the
slot is filled if its parent has started a successor, or if its pool (the parent's children with the
same name) is still large enough. `baseline` is a scan of the processes from before the growth.
"""

from contextlib import suppress

from evictd.runtimes.processes import PROCESS_ERRORS, TICKS_PER_SECOND
from evictd.workers.collector.workload_processes.growth import Member, Scan
from evictd.workers.collector.workload_processes.procfs import ProcessFiles
from evictd.workers.collector.workload_processes.roles import Position
from evictd_schemas.processes import ProcessSlot
from evictd_schemas.relief import ProcessEviction
from evictd_schemas.values.observation import ProcessRole

STARTUP_SECONDS = 60
"""A worker that was forked this soon after its parent's start is taken to be long-lived."""
REQUEST_SECONDS_MAX = 600
"""So is any older process, such as a browser that a worker has started on demand and then kept."""
APACHE_PROGRAMS = ("apache2", "httpd", "httpd-prefork", "httpd-worker", "httpd-event")
"""Apache keeps a number of idle workers instead of replacing each, and may start with a surplus."""


def find_long_lived(
    baseline: Scan, latest: Scan, member: Member, position: Position, seconds: float
) -> Member | None:
    """Return the process that must be running afterwards; None if it only served one client.

    `seconds` is the time since boot.
    """
    worker = position.worker
    if position.role is ProcessRole.BACKEND:
        return None

    age_seconds = seconds - member.start_ticks / TICKS_PER_SECOND
    if baseline.find(member) or age_seconds > REQUEST_SECONDS_MAX:
        return member

    # A young process is long-lived if it started with its parent, or if that parent keeps a pool.
    for item in (member, worker) if member.is_fork else (worker,):
        parent = latest.members.get(item.parent_pid, item)
        is_early = item.start_ticks - parent.start_ticks < STARTUP_SECONDS * TICKS_PER_SECOND
        if is_early or any(old.parent_pid == item.parent_pid for old in baseline.members.values()):
            return item
    return None


def build_slot(files: ProcessFiles, baseline: Scan, latest: Scan, kept: Member) -> ProcessSlot:
    """Describe a long-lived process and its pool. Raises one of `PROCESS_ERRORS`."""
    executable = files.read_executable(kept.pid)
    pool = latest.list_children(kept.parent_pid, kept.name)
    size = min(len(pool), len(baseline.list_children(kept.parent_pid, kept.name) or pool))

    starts = [item.start_ticks for item in pool]
    has_forked_later = max(starts) - min(starts) > STARTUP_SECONDS * TICKS_PER_SECOND
    # A server that forks on demand has no use for the worker if it does not replace it.
    if executable in APACHE_PROGRAMS or (has_forked_later and _is_server(files, kept)):
        size = 1
    return ProcessSlot(
        pid=kept.pid,
        parent_pid=kept.parent_pid,
        executable=executable,
        name=kept.name,
        intact_pool_size=size,
    )


def _is_server(files: ProcessFiles, member: Member) -> bool:
    return bool(files.list_listeners(member.pid) & files.list_listeners(member.parent_pid))


def is_slot_filled(files: ProcessFiles, scan: Scan, eviction: ProcessEviction) -> bool:
    """Return whether the slot's process still runs, has a successor, or leaves an intact pool."""
    if (slot := eviction.process.slot) is None:
        return True
    if 0 < slot.intact_pool_size <= len(scan.list_children(slot.parent_pid, slot.name)):
        return True

    since_ticks = int((eviction.requested.uptime_seconds or 0) * TICKS_PER_SECOND)
    for member in scan.members.values():
        is_eligible = member.pid == slot.pid or member.start_ticks >= since_ticks
        if is_eligible and member.parent_pid == slot.parent_pid:
            with suppress(*PROCESS_ERRORS):
                if files.read_executable(member.pid) == slot.executable:
                    return True
    return False
