"""Describe the cause of pressure, so that reports and notifications can advise on it."""

from evictd.core import structs
from evictd.core.advice import Excess, Offender, build_offender
from evictd.core.formatting import qualified_name
from evictd.core.signals.names import PID_AVAILABLE, Resource, resource_of
from evictd.evictor.disk.selection import victim_growth
from evictd.evictor.inputs import PassContext
from evictd.evictor.selection.policies.common import Selection
from evictd.evictor.state import EvictorState


def find_offender(
    context: PassContext, state: EvictorState, signal: str, choice: Selection, writer: str = ""
) -> Offender | None:
    """Return the running cause of the pressure, or None if there is none.

    `writer` is the name of a workload that fills the disk, but could not be selected.
    """
    if choice.shortfall and (cause := choice.shortfall.cause) and cause.pod:
        running = (*context.active_pods, *context.host_processes)
        if (pod := next((pod for pod in running if pod.uid == cause.pod.uid), None)) is None:
            return None
        excess = Excess.PIDS if signal == PID_AVAILABLE else Excess.MEMORY
        offender = build_offender(pod, excess, normal=cause.before, peak=cause.usage)
        return structs.replace(offender, program=choice.process.name if choice.process else "")
    named = (pod for pod in context.active_pods if writer and qualified_name(pod) == writer)
    writes = [
        (growth, pod)
        for pod in (choice.unit if choice.is_writer else named)
        if (growth := victim_growth(context.rules, context.layout, state, signal, pod))
    ]
    if not writes:
        return None
    growth, pod = max(writes, key=lambda pair: pair[0].grown)
    is_log = resource_of(signal) is not Resource.INODES and growth.logs > growth.grown / 2
    return build_offender(pod, Excess.LOGS if is_log else Excess.FILES)
