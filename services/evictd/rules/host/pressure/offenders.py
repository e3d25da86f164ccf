"""Describe the cause of pressure, so that reports and notifications can advise on it.

An *offender* is the workload or host process whose growth causes the pressure, with the amounts
that the advice needs. A *pool* is a server's set of worker processes.
"""

from evictd.core import structs
from evictd.core.signals.names import PID_AVAILABLE, resource_of
from evictd.core.text.advice import build_disk_offender
from evictd.core.workload_rules.processes import is_growing_in_number, pair_with_workloads
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.eviction_manager.selection import VictimChoice
from evictd.rules.host.disk.selection import victim_growth
from evictd.rules.host.state import EvictorState
from evictd.rules.host.usage.offenders import measure_offender
from evictd_schemas import Cause, DiskGrowth, Pod
from evictd_schemas.events.offender import Offender
from evictd_schemas.processes import WorkloadProcess
from evictd_schemas.values.pressure import Resource


def find_offender(
    context: PassContext, state: EvictorState, signal: str, choice: VictimChoice, writer: str = ""
) -> Offender | None:
    """Return the running cause of the pressure, or None if there is none.

    `writer` is the name of a workload that fills the disk, but could not be selected.
    """
    if choice.shortfall and (cause := choice.shortfall.cause) and cause.pod:
        running = (*context.active_pods, *context.host_processes)
        if (pod := next((pod for pod in running if pod.uid == cause.pod.uid), None)) is None:
            return None
        offender = measure_offender(context, state, pod, signal, cause.usage, at_limit=False)

        process = choice.process
        if process is None and signal != PID_AVAILABLE:
            process = _find_pool(context, pod, cause)
        if process is None:
            return offender
        is_pool = is_growing_in_number(process)
        return structs.replace(offender, program=process.name, is_pool=is_pool)

    # Disk pressure has no `Cause`. Its offender is the workload that has written most.
    named = (pod for pod in context.active_pods if writer and qualified_name(pod) == writer)
    writes = [
        (growth, pod)
        for pod in (choice.unit if choice.is_writer else named)
        if (growth := victim_growth(context.rules, context.layout, state, signal, pod))
    ]
    if not writes:
        return None
    growth, pod = max(writes, key=lambda pair: pair[0].grown)
    return describe_writer(signal, pod, growth)


def describe_writer(signal: str, pod: Pod, growth: DiskGrowth) -> Offender:
    """Describe a workload that fills a disk with its log or with other files."""
    is_log = resource_of(signal) is not Resource.INODES and growth.logs > growth.grown / 2
    return build_disk_offender(signal, pod, is_log=is_log)


def _find_pool(context: PassContext, pod: Pod, cause: Cause) -> WorkloadProcess | None:
    """Return a member of the pool whose added processes hold most of the workload's growth."""
    for workload, process in pair_with_workloads(context.update.observation):
        holds_growth = process.pool_growth_bytes >= (cause.usage - cause.before) / 2
        if workload.uid == pod.uid and holds_growth and is_growing_in_number(process):
            return process
    return None
