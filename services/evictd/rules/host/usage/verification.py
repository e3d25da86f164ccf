"""Verify after a memory or PID eviction that the victim's usage was released.

Usage that a stopped workload has not released belongs to no workload. The amount freed (the
"relief") is therefore the victim's usage minus the rise in usage outside all workloads, which makes
it independent of what the other workloads do in the meantime.

A relief's *baseline* is the usage just before the victim's exit. A *gauge* is the memory or PID
signal that rises by a workload's usage when the workload stops.
"""

from evictd.core import structs
from evictd.core.signals.names import STALL_SIGNALS
from evictd.core.text.causes import format_amount
from evictd.core.time import elapsed_seconds, has_rebooted
from evictd.core.usage.history import OUTSIDE
from evictd.core.workloads.names import qualified_name
from evictd.rules.host.attribution.growth import Measurement
from evictd.rules.host.attribution.samples import UsageSample, gauge_of
from evictd.rules.host.state import EvictorState
from evictd_schemas import Eviction, Moment, PodReference, Relief, ThresholdStatus
from evictd_schemas.values.decision import ReliefState

RELEASE_SECONDS = 10.0
"""How long a stopped workload may take to release its usage, unless the release is progressing."""
RELEASE_SECONDS_MAX = 60.0
RELEASED_FRACTION = 0.9
"""A victim's memory or PIDs count as released at this fraction of its estimated usage."""
EFFECTIVE_FRACTION = 0.25
"""An eviction that frees no more than this fraction of its victim's usage had no effect."""
STALL_RECOVERY_SECONDS = 10.0
"""Stalls outlast their cause while the remaining workloads read their pages back in."""
RETENTION_SECONDS = 3_600.0
RELIEFS_MAX = 10


def update_reliefs(before: EvictorState, state: EvictorState) -> EvictorState:
    """Update the relief of recent evictions from the sample that was taken since `before`."""
    moment = state.last_pass.observed
    previous = before.usage.samples
    usage = state.usage.samples
    if moment is None or not state.victims.reliefs:
        return state

    requested = {request.pod.uid for request in state.evictions.requests}
    reliefs = []
    for relief in state.victims.reliefs:
        if _has_expired(state, relief, moment):
            continue

        gauge = gauge_of(relief.signal)
        sample = usage.get(gauge)
        if sample is None or relief.state not in (ReliefState.STOPPING, ReliefState.RELEASING):
            reliefs.append(relief)
        elif not sample.has(relief.pod.uid):
            last = previous.get(gauge, sample)
            growth = None if relief.pod.uid in last.processes else before.usage.growth.get(gauge)
            reliefs.append(_measure(_note_outside_growth(relief, growth), last, sample))
        elif relief.pod.uid in requested:
            reliefs.append(_refresh_baseline(state, relief))
    return state.with_victims(reliefs=tuple(reliefs))


def _has_expired(state: EvictorState, relief: Relief, moment: Moment) -> bool:
    """Keep a relief for an hour, and for as long as its victim waits to be restored."""
    is_old = elapsed_seconds(relief.observed, moment) > RETENTION_SECONDS
    stopped = state.restores.stopped.get(qualified_name(relief.pod))
    is_waiting = stopped is not None and stopped.stopped.uid == relief.pod.uid
    return has_rebooted(relief.observed, moment) or (is_old and not is_waiting)


def track_requests(state: EvictorState, rule: str = "") -> EvictorState:
    """Record each new victim's memory or PID usage, to verify later that its eviction freed it.

    `rule` is the one that selected it. Dry runs are ignored.
    """
    known = {relief.pod.uid for relief in state.victims.reliefs}
    new = {
        request.pod.uid: _take_baseline(state, request.pod, request.signal, rule)
        for request in state.evictions.requests
        if request.pod.uid not in known and not request.dry_run
        if (sample := state.usage.samples.get(gauge_of(request.signal)))
        and sample.has(request.pod.uid)
    }
    return state.with_victims(reliefs=(*state.victims.reliefs, *new.values())[-RELIEFS_MAX:])


def record_oom_kill(state: EvictorState, eviction: Eviction | None) -> EvictorState:
    """Note if the kernel, and not the stop, has ended an Eviction's target."""
    if eviction is None or (pod := eviction.spec.target.pod) is None:
        return state
    if not any(entry.oom_killed for entry in eviction.status.responders):
        return state
    reliefs = (
        structs.replace(item, oom_killed=True) if item.pod.uid == pod.uid else item
        for item in state.victims.reliefs
    )
    return state.with_victims(reliefs=tuple(reliefs))


def _take_baseline(state: EvictorState, pod: PodReference, signal: str, rule: str) -> Relief:
    sample = state.usage.samples[gauge_of(signal)]
    return Relief(
        pod=pod,
        signal=signal,
        state=ReliefState.STOPPING,
        observed=sample.moment,
        expected=sample.usage_by(pod.uid),
        free_before=sample.free,
        outside_before=sample.outside - sample.processes.get(pod.uid, 0),
        rule=rule,
    )


def _refresh_baseline(state: EvictorState, relief: Relief) -> Relief:
    """Update a victim's recorded pre-eviction usage until it starts to release resources.

    A graceful drain can take minutes, so the usage at the time of the request may be outdated.
    """
    latest = _take_baseline(state, relief.pod, relief.signal, relief.rule)
    has_shrunk = (latest.expected or 0) < (relief.expected or 0) * RELEASED_FRACTION
    if relief.oom_killed or has_shrunk or latest.free_before > relief.free_before:
        return relief
    return latest


def _note_outside_growth(relief: Relief, measurement: Measurement | None) -> Relief:
    """Complete the baseline of a victim that has just exited, from the history before its exit.

    A host process gets no `measurement`, because the growth outside all workloads was its own.
    Growth that is mostly settled, or a single step, is not expected to continue.
    """
    if relief.state != ReliefState.STOPPING or measurement is None:
        return relief
    if (growth := measurement.growth_of(OUTSIDE)) is None:
        return relief

    ongoing = min(growth.unsettled, growth.amount - growth.largest_step)
    if ongoing < growth.amount / 2:
        return relief
    return structs.replace(relief, outside_growth_per_second=growth.per_second)


def _measure(relief: Relief, previous: UsageSample, sample: UsageSample) -> Relief:
    """Measure the memory or PIDs freed by an evicted workload, and whether the eviction worked.

    The timeout for releasing them runs from the last sample that listed the workload.
    """
    if relief.state == ReliefState.STOPPING:
        baseline = _project_baseline(relief, previous)
        relief = structs.replace(relief, observed=previous.moment, outside_before=baseline)

    expected = relief.expected or 0
    seconds = elapsed_seconds(relief.observed, sample.moment)
    actual = max(0, expected - (sample.outside - _project_baseline(relief, sample)))

    is_progressing = relief.actual is not None and actual > relief.actual
    limit_seconds = RELEASE_SECONDS_MAX if is_progressing else RELEASE_SECONDS
    if actual < expected * RELEASED_FRACTION and seconds < limit_seconds:
        outcome = ReliefState.RELEASING
    elif actual > expected * EFFECTIVE_FRACTION:
        outcome = ReliefState.EFFECTIVE
    else:
        outcome = ReliefState.INEFFECTIVE
    return structs.replace(relief, state=outcome, actual=actual)


def _project_baseline(relief: Relief, sample: UsageSample) -> int:
    """Extrapolate memory or PID usage outside all workloads as if there had been no eviction."""
    rate = 0 if relief.expected is None else relief.outside_growth_per_second
    return relief.outside_before + int(rate * elapsed_seconds(relief.observed, sample.moment))


def completed_stops(state: EvictorState, signal: str) -> list[Relief]:
    """Return the recent evictions for this signal's resource whose victim has already exited."""
    return [
        relief
        for relief in state.victims.reliefs
        if gauge_of(relief.signal) == gauge_of(signal) and relief.state != ReliefState.STOPPING
    ]


def release_wait_reason(state: EvictorState, threshold: ThresholdStatus) -> str | None:
    """Explain why the next eviction should wait for the last to take effect; None if it need not.

    The wait ends once half of what was free before the stop is gone, so it cannot exhaust the host.
    """
    sample = state.usage.samples.get(gauge_of(threshold.signal))
    if sample is None:
        return None

    for relief in completed_stops(state, threshold.signal):
        if sample.free < relief.free_before / 2:
            continue
        if relief.state == ReliefState.RELEASING:
            return f"waiting for the last eviction to take effect: {describe_relief(relief)}"
        seconds = elapsed_seconds(relief.observed, sample.moment)
        if threshold.signal in STALL_SIGNALS and seconds < STALL_RECOVERY_SECONDS:
            return f"waiting for stalls to subside: {describe_relief(relief)}"
    return None


def describe_relief(relief: Relief) -> str:
    """Describe how much memory or how many PIDs an eviction freed, and how much was expected."""
    action = "the kernel's kill of" if relief.oom_killed else "stopping"
    subject = f"{action} {qualified_name(relief.pod)}"
    expected = format_amount(relief.signal, relief.expected)
    if relief.actual is None:
        return f"{subject} is expected to free {expected}"
    progress = " so far" if relief.state == ReliefState.RELEASING else ""
    actual = format_amount(relief.signal, relief.actual)
    return f"{subject} freed {actual}{progress} (expected {expected})"
