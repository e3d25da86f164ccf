"""Agree with the controller on the point of no return, before the first signal of a requested stop.

The responder's copy of an Eviction can be old: it may come from the journal, or the controller may
be down while a request is withdrawn. So the responder reports its point of no return first, and
waits until the Eviction shows it. The controller applies messages in order, which means that a
withdrawal either prevents the stop or comes too late.

After the point of no return, a withdrawal no longer cancels the eviction. A stop is tentative while
it waits for that agreement.
"""

from evictd.core import structs
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd.rules.eviction_requests.progress_report_merging import with_responder_status
from evictd.rules.eviction_requests.responders import (
    is_active_responder_committed,
    is_chain_committed,
    responder_status,
)
from evictd.workers.responder.policy import pod_eviction
from evictd.workers.responder.policy.state import Phase, StopState
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, Intent


def needs_agreement(state: StopState) -> bool:
    """Return whether a withdrawal could still cancel the stop, unknown to the responder.

    The evictor's requests never wait. Neither does a stop that has sent a signal, or an Eviction
    that is past its point of no return. A custom responder's point of no return counts only until
    an attempt to stop the workload is refused.
    """
    if state.eviction is None or state.signalled:
        return False

    status = state.eviction.status
    is_for_evictor = any(
        item.name in PRESSURE_REQUESTERS and item.intent == Intent.EVICTION
        for item in status.requesters
    )
    is_committed = is_active_responder_committed(status) or (
        is_chain_committed(status) and not state.attempts
    )
    return bool(status.requesters) and not (is_for_evictor or is_committed)


def awaits_controller(state: StopState) -> bool:
    """Return whether the stop waits for the controller to record its point of no return."""
    if state.is_kubernetes_pod:
        return pod_eviction.awaits_controller(state)
    return state.phase is Phase.STOPPING and state.is_tentative


def without_agreement(state: StopState) -> StopState:
    """Forget the point of no return after a refused stop, as the controller is about to."""
    eviction = state.eviction
    entries = () if eviction is None else eviction.status.responders
    entry = responder_status(entries, DEFAULT_RESPONDER)
    if eviction is None or entry is None:
        return state

    entry = structs.replace(entry, point_of_no_return=False)
    return structs.replace(state, eviction=with_responder_status(eviction, entry))
