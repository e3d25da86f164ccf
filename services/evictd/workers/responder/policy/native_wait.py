"""Let a Kubernetes pod's native responders run before the built-in responder evicts it.

A native responder is one that the pod declares in `spec.evictionResponders`, and that is not in
evictd's own chain. It sees only Kubernetes' own Evictions. Those end with the cluster's default
responder, which ignores holds and protection. A native request is therefore the last step: it is
made after all checks have passed, and is withdrawn as soon as one of them fails.

`native_requester` makes and withdraws the requests, and supplies `NativeProgress`.
"""

from evictd.core import structs
from evictd.core.time import Now
from evictd.workers.responder.policy import progress_reports
from evictd.workers.responder.policy.eviction_actions import is_hard
from evictd.workers.responder.policy.state import NativeProgress, Phase, StopState
from evictd_schemas import Pod

RECHECK_SECONDS = 5.0
"""The interval at which the checks are repeated, and a heartbeat is sent, during the wait."""
REQUESTING = NativeProgress(message="requesting a native Eviction")


def list_native_responders(state: StopState) -> frozenset[str]:
    """Return the responders of the Eviction's pod that only a native request can reach."""
    if state.eviction is None or state.pod is None:
        return frozenset()
    in_chain = (item.name for item in state.eviction.status.target_responders)
    return frozenset(state.pod.native_responders).difference(in_chain)


def must_wait(state: StopState, pod: Pod) -> bool:
    """Return whether the call to `pods/eviction` has to wait for native responders."""
    if pod.deletion_time is not None or is_hard(state.eviction):
        return False
    return bool(list_native_responders(state)) and not (state.native or REQUESTING).is_over


def wait(state: StopState, now: Now) -> StopState:
    """Ask for a native request, or go on waiting for it, and report its progress."""
    progress = state.native or REQUESTING
    waiting = structs.replace(state, native=progress)
    return progress_reports.report_waiting(
        waiting, progress.message, now, pause_seconds=RECHECK_SECONDS
    )


def record_progress(state: StopState, progress: NativeProgress) -> StopState:
    """Store the native Eviction's progress, and end a pause in order to act on it."""
    if not state.wants_native_request:
        return state
    phase = Phase.LOOKING if state.phase is Phase.PAUSING else state.phase
    return structs.replace(state, native=progress, phase=phase)
