"""Say which workloads `evictProcesses` covers, and treat one of their processes as a target.

See docs/guides/ending-one-process.md. The collector finds the process, the evictor requests its
eviction and checks the result, and the responder signals it like a host process.

A *pool* is a server's set of worker processes. A *candidate* is a workload that may be evicted.
"""

from enum import StrEnum

from evictd.core.compiled_config import Rules
from evictd.core.protocol.annotations import read_annotations
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.signals.quantities import format_rounded
from evictd.core.workload_rules.classification import classify, is_excluded
from evictd.core.workload_rules.roles import is_postgresql
from evictd.core.workloads.host_processes import is_host_process, name_process
from evictd.core.workloads.identity import list_exact_names
from evictd.core.workloads.kinds import is_build
from evictd.core.workloads.pods import (
    KUBERNETES_RUNTIME,
    has_built_in_protection,
    is_active,
    is_critical,
)
from evictd_schemas import Eviction, Observation, Pod, topics
from evictd_schemas.processes import WorkloadProcess
from evictd_schemas.values.observation import ProcessRole, RestorePolicy

WORKLOAD_PROCESS_RUNTIME = "workload-process"
"""The `Pod.runtime` of a process inside a workload."""
RUNTIME_TIMEOUTS_SECONDS = {"systemd": 90, KUBERNETES_RUNTIME: 30}
"""Stop timeouts that a runtime gives every workload, and that therefore say nothing about one."""
PREFIX_BYTES_MAX = topics.SEGMENT_BYTES_MAX - 40
"""Leaves room for the program and the PID in a target's name."""
EXIT_SECONDS = 5.0
"""How long a process may take to exit after its last signal."""
POOL_SIZE_ASSUMED = 4
"""Replaces a former pool size of zero or unknown, so that a few new processes are not a surge."""
POSTGRESQL_PROGRAMS = ("postgres", "postmaster")
REDIS_PREFIXES = ("redis-", "valkey-", "keydb-")
"""After the loss of a save child, these servers refuse all writes."""
WRAPPED_SUFFIX = "-wrapped"
PROCESS_NAME_LENGTH_MAX = 15


class Scope(StrEnum):
    """Which processes of a workload may be ended."""

    NONE = "None"
    QUERIES = "Queries"
    """`candidates: auto` has recognized PostgreSQL: only the connections of its clients."""
    SERVERS = "Servers"
    """The top-level setting applies: workers that serve a listening socket, and their helpers."""
    WORKERS = "Workers"
    """The workload's own setting applies: any workers, and their helpers."""


def unwrap_program(name: str) -> str:
    """Return the program behind a Nix wrapper, such as `postgres` for `.postgres-wrapped`.

    The kernel cuts a process's name off, and with it some or all of that suffix. A program that is
    wrapped again gets a second dot and suffix, or an underscore.
    """
    if not name.startswith("."):
        return name
    program, suffix, _ = name.lstrip(".").partition(WRAPPED_SUFFIX)
    if suffix:
        return program or name
    if len(name) != PROCESS_NAME_LENGTH_MAX:
        return name
    head, dash, tail = program.rpartition("-")
    return (head if dash and WRAPPED_SUFFIX.startswith(dash + tail) else program) or name


def find_scope(rules: Rules, pod: Pod) -> Scope:
    """Apply the node's and the workload's `evictProcesses`."""
    is_enabled = rules.evict_processes if pod.evict_processes is None else pod.evict_processes
    if not is_enabled or not rules.profile.attributes_growth or pod.runtime == KUBERNETES_RUNTIME:
        return Scope.NONE
    if is_critical(pod) or has_built_in_protection(pod) or is_build(pod):
        return Scope.NONE
    if pod.evict_processes:
        return Scope.WORKERS

    classification = classify(rules, pod)
    if classification.is_automatic and classification.is_protected:
        has_queries = is_postgresql(pod) and not is_excluded(rules, pod)
        return Scope.QUERIES if has_queries else Scope.NONE

    is_candidate = classification.is_candidate or classification.is_automatic
    timeout = pod.termination_grace_period_seconds or 0
    is_runtime_default = timeout == RUNTIME_TIMEOUTS_SECONDS.get(pod.runtime)
    is_slow = timeout > rules.profile.hard_grace_seconds and not is_runtime_default
    # A long stop timeout, a group or a responder shows that the workload must stop as a whole.
    needs_own_stop = is_slow or pod.group or pod.eviction_responders
    return Scope.SERVERS if is_candidate and not needs_own_stop else Scope.NONE


def may_kill(workload: Pod, process: WorkloadProcess) -> bool:
    """Whether SIGKILL may follow SIGTERM. For PostgreSQL, it would start a crash recovery."""
    return not workload.protected and process.role != ProcessRole.BACKEND


def is_growing_in_number(process: WorkloadProcess) -> bool:
    """Whether added processes hold most of the growth of the pool that this process leads.

    That is so if the former members would hold less than half, even if all had grown as much.
    """
    former = process.pool_size_before or POOL_SIZE_ASSUMED
    return process.pool_growth_bytes > 2 * former * process.growth_bytes


def is_workload_process(pod: Pod) -> bool:
    """Whether the pod stands for one process inside a workload."""
    return pod.runtime == WORKLOAD_PROCESS_RUNTIME


def is_process(pod: Pod) -> bool:
    """Whether the pod stands for a single process, inside or outside a workload."""
    return is_workload_process(pod) or is_host_process(pod)


def build_target(workload: Pod, process: WorkloadProcess) -> Pod:
    """Describe a process as the pod `WORKLOAD.PROGRAM-PID`, with the workload's names as aliases.

    An operator's hold on the workload therefore also pauses the eviction of the process.
    """
    return Pod(
        namespace=workload.namespace,
        name=_name_prefix(workload.name) + name_process(process.name, process.pid),
        uid=process.uid,
        runtime=WORKLOAD_PROCESS_RUNTIME,
        runtime_id=str(process.pid),
        restore=RestorePolicy.NEVER,
        aliases=list_exact_names(workload),
    )


def _name_prefix(workload_name: str) -> str:
    return f"{topics.truncate(workload_name, PREFIX_BYTES_MAX)}."


def pair_with_workloads(observation: Observation) -> list[tuple[Pod, WorkloadProcess]]:
    """Return each listed process of a running workload, preceded by that workload."""
    if not (processes := observation.workload_processes):
        return []
    pods = {pod.uid: pod for pod in observation.pods or () if is_active(pod)}
    return [
        (pods[item.workload_uid], item)
        for item in processes
        if item.workload_uid in pods and item.uid not in pods
    ]


def list_targets(observation: Observation) -> list[Pod]:
    """Return the listed processes of running workloads as pods."""
    return [build_target(*pair) for pair in pair_with_workloads(observation)]


def find_process_workload(eviction: Eviction) -> str | None:
    """Return the workload's `namespace/name` if an Eviction targets just one of its processes."""
    target = eviction.spec.target.pod
    workload = read_annotations(eviction.status.reason).process_workload
    # Any requester can write annotations, so the target's name has to agree.
    prefix = _name_prefix(workload.partition("/")[2])
    return workload if workload and target and target.name.startswith(prefix) else None


def describe_process(workload: str, process: WorkloadProcess) -> str:
    """Name a process: "gunicorn (PID 4121) in shop/web"."""
    return f"{process.name} (PID {process.pid}) in {workload}"


def describe_process_growth(workload: str, process: WorkloadProcess) -> str:
    before = format_rounded(MEMORY_AVAILABLE, process.before_bytes) if process.before_bytes else "0"
    usage = format_rounded(MEMORY_AVAILABLE, process.memory_bytes)
    return f"{describe_process(workload, process)} grew from {before} to {usage}"
