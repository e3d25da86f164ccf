"""Write a workload's restore plan into its request, for the responder and the controller.

The *plan* says how long the workload waits before it starts again. A *cause* is evicted for its own
growth, and a *writer* for filling a disk. A *hold* is an operator's command that pauses a
workload's eviction and restore.
"""

from evictd.core.compiled_config import Rules
from evictd.core.protocol.annotations import RequestAnnotations
from evictd.core.protocol.holds import format_hold_expiry
from evictd.core.signals.names import RESTART_SIGNAL, resource_of
from evictd.core.signals.quantities import format_rounded
from evictd.core.text.restore_outlook import NOTABLE_WAIT_SECONDS, annotate_disk_plan, annotate_plan
from evictd.core.time import Now
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.policy import is_freed_by_stop, is_restarted
from evictd.rules.host.attribution.disk.locations import measure_locations
from evictd.rules.host.requests.loops import LOOP_EVICTIONS
from evictd.rules.host.state import EvictorState
from evictd_schemas import Layout, Pod, Reason
from evictd_schemas.decision import RestorePlan
from evictd_schemas.values.observation import EvictionAction, RestorePolicy
from evictd_schemas.values.pressure import Resource


def restore_annotations(
    rules: Rules, state: EvictorState, pod: Pod, signal: str, now: Now
) -> RequestAnnotations:
    """Say when the workload starts again, and turn its restart into a stop if it has to wait.

    A workload that is not the cause is restarted once, and stopped if it is evicted again. If
    restores wait for the transition period, a stop lasts long, so only the third eviction within an
    hour becomes a stop.
    """
    record = state.restores.record_of(qualified_name(pod))
    plan = record.plan if record.plan and record.plan.pod.uid == pod.uid else None
    annotations = RequestAnnotations()
    must_wait = len(record.list_evictions(now)) >= LOOP_EVICTIONS - 1

    if not is_freed_by_stop(signal):
        if plan is None or pod.restore != RestorePolicy.AUTO:
            return annotations
        annotations = _annotate_writer(state, plan, pod, signal)
    elif plan is not None and rules.restores_early(signal):
        is_repeat = plan.previous_wait_seconds is not None
        if pod.restore == RestorePolicy.AUTO:
            annotations = annotate_plan(plan) | RequestAnnotations(returns_soon=_is_prompt(plan))
            must_wait = bool(plan.wait_seconds or plan.starved) if plan.is_cause else is_repeat
        elif signal == RESTART_SIGNAL:
            must_wait = must_wait and is_repeat

    if (hold := state.hold(pod, hard=False, now=now)) is not None:
        annotations = RequestAnnotations(
            restore=f"after its hold, which lasts {format_hold_expiry(hold)}"
        )

    if must_wait and is_restarted(pod, Reason(signal=signal)):
        annotations |= RequestAnnotations(action=EvictionAction.STOP)
    return annotations


def _is_prompt(plan: RestorePlan) -> bool:
    """Return whether the workload starts again so soon that its stop amounts to a restart."""
    is_delayed = plan.wait_seconds >= NOTABLE_WAIT_SECONDS or plan.starved is not None
    return plan.is_cause and not is_delayed


def _annotate_writer(
    state: EvictorState, plan: RestorePlan, pod: Pod, signal: str
) -> RequestAnnotations:
    held = measure_locations(pod, state.last_pass.layout or Layout(), signal)
    usage = sum(held.values())
    files = "its files"
    if usage and resource_of(signal) is not Resource.INODES:
        files += f" (about {format_rounded(signal, usage)})"
    has_deleted = any(used and location.deleted for location, used in held.items())
    return annotate_disk_plan(plan, files, frees_space=has_deleted)
