"""Warn of a workload that its own memory or PID limit disables without killing it.

The host is not short of anything, so no threshold is met. A warning never stops anything.
"""

from collections.abc import Iterable, Iterator

from msgspec import Struct

from evictd.core import structs
from evictd.core.effects import Emit
from evictd.core.signals.names import MEMORY_AVAILABLE, PID_AVAILABLE
from evictd.core.text.advice import suggest_setting
from evictd.core.text.causes import format_amount
from evictd.core.time import Now
from evictd.core.usage.starvation import is_at_own_limit
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import MEMORY, pod_reference
from evictd.rules.eviction_manager.events import build_workload_event
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.state import EvictorState, Step
from evictd.rules.host.state.usage import LimitRecord
from evictd.rules.host.usage.offenders import measure_offender
from evictd_schemas import Pod
from evictd_schemas.events.warnings import StuckAtLimit
from evictd_schemas.relief import StuckWorkload

STUCK_SECONDS = 60.0
"""A warning begins after this long at the limit, and ends after as long away from it."""
STALL_PERCENT_MIN = 50.0
"""At its memory limit, a workload is stuck if it waits for its pages this share of the time."""


class _Reached(Struct, frozen=True):
    """A limit that a workload has reached, with a clause about the effect."""

    pod: Pod
    signal: str
    limit: int
    effect: str


def check_own_limits(context: PassContext, state: EvictorState) -> Step:
    """Emit `StuckAtLimit` once for each period in which an instance is stuck."""
    pods = context.active_pods if context.rules.profile.attributes_growth else ()
    found = {(pod.uid, item.signal): item for pod in pods for item in _list_reached(pod)}
    if not found and not state.own_limits:
        return state, ()

    running = {pod.uid for pod in pods}
    now = context.now.boot_seconds
    records = {}
    effects = []
    for key in sorted(found.keys() | state.own_limits):
        uid, _ = key
        known = state.own_limits.get(key) or LimitRecord(seconds=0, boot_seconds=now)

        # The count rises while the instance is at its limit, and drops while it is not.
        elapsed = max(0, now - known.boot_seconds)
        seconds = min(STUCK_SECONDS, known.seconds + (elapsed if key in found else -elapsed))
        has_exited = uid not in running and context.update.observation.pods_complete
        if key not in found and (seconds <= 0 or has_exited):
            continue

        reported = known.reported
        if key in found and reported is None and seconds >= STUCK_SECONDS:
            reported, event = _report(context, state, found[key])
            effects.append(event)
        records[key] = LimitRecord(seconds=seconds, boot_seconds=now, reported=reported)
    return structs.replace(state, own_limits=records), tuple(effects)


def recover_own_limits(
    state: EvictorState, stuck: Iterable[StuckWorkload], now: Now
) -> EvictorState:
    """Continue the warnings of an earlier evictor, so that they are not repeated."""
    record = LimitRecord(seconds=STUCK_SECONDS, boot_seconds=now.boot_seconds)
    records = {
        (item.pod.uid, item.signal): structs.replace(record, reported=item) for item in stuck
    }
    return structs.replace(state, own_limits=state.own_limits | records)


def _list_reached(pod: Pod) -> Iterator[_Reached]:
    if pod.stats is None:
        return

    memory = pod.stats.memory
    processes = pod.stats.process_stats
    percent = max(memory.starved_percent or 0, memory.stall_percent or 0) if memory else 0
    if percent >= STALL_PERCENT_MIN and is_at_own_limit(pod):
        effect = f"waits {percent:.0f}% of the time for pages that do not fit"
        yield _Reached(pod, MEMORY_AVAILABLE, int(pod.limits[MEMORY]), effect)

    if processes and processes.reached_limit:
        effect = "cannot start processes or threads; look for zombie processes in it"
        yield _Reached(pod, PID_AVAILABLE, processes.reached_limit, effect)


def _report(
    context: PassContext, state: EvictorState, reached: _Reached
) -> tuple[StuckWorkload, Emit]:
    pod = reached.pod
    signal = reached.signal
    limit = reached.limit
    offender = measure_offender(context, state, pod, signal, limit, at_limit=True)
    message = (
        f"{qualified_name(pod)} is stuck at its own limit of {format_amount(signal, limit)}, and "
        f"{reached.effect}. If it needs more, {suggest_setting(offender)}"
    )

    stuck = StuckWorkload(pod=pod_reference(pod), signal=signal, limit=limit, message=message)
    data = StuckAtLimit(
        message=message, pod=stuck.pod, signal=signal, limit=limit, offender=offender
    )
    transition = f"{signal}|{context.now.utc.isoformat()}"
    event = build_workload_event(context.rules, context.now, data, stuck.pod, transition=transition)
    return stuck, event
