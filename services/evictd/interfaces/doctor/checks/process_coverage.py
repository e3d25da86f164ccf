"""Say in which workloads `evictProcesses` would find a process to end, and why not in others.

With that setting, evictd ends one runaway *worker*, which is a child process that its server
replaces, instead of stopping the whole workload. The top-level setting covers only workers that
serve a listening socket. A workload's own setting covers any workers, including those that run
jobs. A `Gap` is the reason why a workload's workers are not covered.
"""

from collections.abc import Iterator, Sequence
from enum import Enum, auto

from msgspec import Struct

from evictd.interfaces.doctor.checks.findings import Finding, note, ok

CHECK = "process coverage"
KEY = "`evictProcesses: true`"


class Gap(Enum):
    """Why the setting does not cover a workload that it applies to."""

    NO_WORKER = auto()
    OTHER_WORKERS = auto()
    """Only the workload's own setting would cover its workers, and they may run jobs."""
    SERVER = auto()
    """Only its own setting would cover its workers, which all serve requests."""
    SERVER_WITH_JOBS = auto()
    """Like `SERVER`, but it also has other forks."""
    TOO_MANY = auto()
    UNREADABLE = auto()


EXPECTED_GAPS = {
    Gap.NO_WORKER: "no replaceable worker is running there",
    Gap.OTHER_WORKERS: "the top-level setting leaves out job workers and Node.js clusters",
    Gap.TOO_MANY: "there are too many processes to follow",
}
"""These need no action, because evicting the whole workload is the right response."""


class Coverage(Struct, frozen=True, kw_only=True):
    """What `evictProcesses` can do in one running workload.

    `programs` are those whose workers it could end. `server` names the server that a `gap` is
    about. `entry` is the pattern under `workloads` that applies, which `is_entry_shared` if it also
    applies to another service. `service` is the name for a new entry.
    """

    workload: str
    service: str
    entry: str | None = None
    is_entry_shared: bool = False
    programs: tuple[str, ...] = ()
    gap: Gap | None = None
    server: str = ""


def check_coverage(workloads: Sequence[Coverage]) -> Iterator[Finding]:
    covered = [
        f"{item.workload} ({', '.join(item.programs)})" for item in workloads if item.programs
    ]
    if covered:
        yield ok(CHECK, f"evictProcesses can end one process of {', '.join(covered)}")
    for gap, reason in EXPECTED_GAPS.items():
        if names := _join_names(workloads, gap):
            yield ok(CHECK, f"evictProcesses does not cover {names}, because {reason}")
    servers: dict[tuple[str, Gap], list[Coverage]] = {}
    for item in workloads:
        if item.gap and item.server:
            servers.setdefault((item.service, item.gap), []).append(item)
    for (_, gap), replicas in servers.items():
        yield _describe_server(replicas[0], _join_names(replicas, gap))
    if names := _join_names(workloads, Gap.UNREADABLE):
        yield note(
            CHECK,
            f"this command cannot read the processes of {names}",
            means="it is unknown whether evictProcesses finds a worker to end there",
            remedy="run `evictd doctor` as root, on the host or in the collector's container; "
            "a container that keeps crashing must first stay running",
        )


def _join_names(workloads: Sequence[Coverage], gap: Gap) -> str:
    return ", ".join(item.workload for item in workloads if item.gap is gap)


def _describe_server(item: Coverage, names: str) -> Finding:
    text = f"the top-level evictProcesses does not cover the {item.server} workers of {names}"
    means = "if one worker runs away, the whole workload is evicted"
    if item.gap is Gap.SERVER_WITH_JOBS:
        text += ", which also has forks that may run jobs"
        remedy = (
            "run the jobs in a separate workload, since a job worker that is ended loses its job"
        )
    elif item.entry is None:
        remedy = f"add an entry `{item.service}` with {KEY} under `workloads`"
    elif item.is_entry_shared:
        remedy = (
            f"the entry `{item.entry}` also applies to other services, so put a copy of it "
            f"named `{item.service}` above it, and add {KEY} to the copy"
        )
    else:
        remedy = f"add {KEY} to the entry `{item.entry}` under `workloads`"
    return note(CHECK, text, means=means, remedy=remedy)
