"""Follow each eviction of a single process until its outcome is known.

Such an eviction is an *attempt* to free memory without stopping the whole workload. It succeeds if
the process exits, the workload survives, and a pool worker gets a successor. `process_fallback`
acts on a failure.
"""

from math import ceil

from evictd.core import structs
from evictd.core.signals.thresholds import CUTOFF_THRESHOLD_FRACTION
from evictd.core.time import elapsed_seconds, has_rebooted
from evictd.core.workload_rules.processes import EXIT_SECONDS, may_kill
from evictd.core.workloads.identity import service_key
from evictd.core.workloads.pods import pod_reference
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.eviction_manager.selection import VictimChoice
from evictd.rules.host.attribution.samples import UsageSample, gauge_of
from evictd.rules.host.selection.cause.processes import RELIEF_SECONDS
from evictd.rules.host.state import EvictorState
from evictd.rules.host.state.records import EXPIRY_SECONDS
from evictd_schemas import ThresholdStatus
from evictd_schemas.relief import ProcessEviction
from evictd_schemas.values.decision import Mode, ProcessOutcome

REPLACEMENT_SECONDS = 7.0
"""gunicorn, php-fpm, nginx and Celery replace a worker within about three seconds.

uvicorn first waits five seconds if the worker exits during its health check. The successor then
has to start, and the scan that a sample reports can be a second old.
"""
UNVERIFIED_SECONDS = 30.0
"""A replacement that the collector cannot confirm for this long counts as missing."""
RETRY_SECONDS = 60.0
"""How long any failure but the `LASTING_OUTCOMES` bars further attempts on the service."""
ATTEMPTS_MAX = 50
FLOOR_WITH_KILL = 1 / 4
FLOOR_WITHOUT_KILL = 2 / 3
"""The fraction of the free memory at which the evictor stops waiting for a process's exit.

An evicted workload would get SIGKILL at one half. If the process may not be killed, the evictor
must give up earlier, so that the workload can still be stopped in time. If it may be killed,
stopping its container would be no faster, so the evictor waits longer.
"""
LASTING_OUTCOMES = (ProcessOutcome.NOT_REPLACED, ProcessOutcome.WORKLOAD_EXITED)
"""These follow from how the service is built, so the next attempt would fail as well."""


def record_attempt(
    context: PassContext, state: EvictorState, choice: VictimChoice, threshold: ThresholdStatus
) -> EvictorState:
    """Start to follow the selected process, if the selection is one."""
    process = choice.process
    cause = choice.shortfall and choice.shortfall.cause
    sample = state.usage.samples.get(gauge_of(threshold.signal))
    if not (process and cause and sample) or context.rules.mode is not Mode.ACT:
        return state

    workload = next(pod for pod in context.active_pods if pod.uid == process.workload_uid)
    floor = FLOOR_WITHOUT_KILL
    grace_seconds = 0
    if may_kill(workload, process):
        floor = FLOOR_WITH_KILL
        grace_seconds = choice.unit[0].termination_grace_period_seconds or 0

    cutoff_seconds = sample.free * CUTOFF_THRESHOLD_FRACTION / max(1, process.workload_per_second)
    attempt = ProcessEviction(
        pod=pod_reference(workload),
        service=service_key(workload),
        process=process,
        cause=cause,
        threshold=threshold,
        requested=sample.moment,
        timeout_seconds=grace_seconds + EXIT_SECONDS,
        fallback_grace_seconds=max(0, ceil(cutoff_seconds)),
        free_floor=int(sample.free * floor),
    )
    return store_attempt(state, process.uid, attempt)


def store_attempt(state: EvictorState, uid: str, attempt: ProcessEviction | None) -> EvictorState:
    """Replace the attempt for the process with this UID; None removes it."""
    others = (item for item in state.victims.processes if item.process.uid != uid)
    attempts = (*others, *filter(None, [attempt]))
    return state.with_victims(processes=attempts[-ATTEMPTS_MAX:])


def advance_attempt(
    context: PassContext, state: EvictorState, attempt: ProcessEviction
) -> ProcessEviction | None:
    """Apply the pass's sample. Return None once the attempt has succeeded or expired."""
    if (sample := state.usage.samples.get(gauge_of(attempt.threshold.signal))) is None:
        return attempt if context.rules.profile.attributes_growth else None

    seconds = elapsed_seconds(attempt.requested, sample.moment)
    if attempt.outcome != ProcessOutcome.PENDING:
        lifetime = EXPIRY_SECONDS if attempt.outcome in LASTING_OUTCOMES else RETRY_SECONDS
        return attempt if seconds < lifetime else None

    if has_rebooted(attempt.requested, sample.moment) or _is_being_stopped(state, attempt.pod.uid):
        return None

    # 1. Wait for the process to exit.
    if attempt.ended is None and sample.has(attempt.process.uid):
        if seconds > attempt.timeout_seconds or sample.free < attempt.free_floor:
            return structs.replace(attempt, outcome=ProcessOutcome.STILL_RUNNING)
        return attempt
    if attempt.ended is None:  # This sample may have read the workload before the process's exit.
        return structs.replace(attempt, ended=sample.moment)

    # 2. Check that the workload has survived it.
    return _check_workload(context, attempt, sample, elapsed_seconds(attempt.ended, sample.moment))


def _is_being_stopped(state: EvictorState, uid: str) -> bool:
    """Return whether any requester's eviction of the whole workload has taken over."""
    evictions = state.evictions
    return (
        uid in (*evictions.target_uids.values(), *evictions.evicted_uids)
        or any(item.pod.uid == uid and not item.withdrawn for item in evictions.requests)
        or any(item.stopped.uid == uid for item in state.restores.stopped.values())
    )


def _check_workload(
    context: PassContext, attempt: ProcessEviction, sample: UsageSample, seconds: float
) -> ProcessEviction | None:
    """Assess a workload `seconds` after its process has exited.

    Returns the attempt while it is pending or has failed, and None once it needs no more tracking.
    """
    observation = context.update.observation
    if not sample.has(attempt.pod.uid):
        if observation.pods_complete or seconds >= UNVERIFIED_SECONDS:
            return structs.replace(attempt, outcome=ProcessOutcome.WORKLOAD_EXITED)
        return attempt

    has_regained = (sample.usage[attempt.pod.uid] or 0) >= attempt.cause.usage
    is_met = any(item.signal == attempt.threshold.signal for item in context.fresh)
    if has_regained and is_met and seconds < RELIEF_SECONDS:
        return structs.replace(attempt, outcome=ProcessOutcome.STILL_GROWING)

    # Only a process with a slot in a pool needs a successor. The collector may not know of one yet.
    # `is_filled` is None in that case.
    is_filled = attempt.process.slot is None or observation.replacements.get(attempt.process.uid)
    if seconds < (UNVERIFIED_SECONDS if is_filled is None else REPLACEMENT_SECONDS):
        return attempt
    return None if is_filled else structs.replace(attempt, outcome=ProcessOutcome.NOT_REPLACED)
