"""Add each observation to the usage history, following workloads across their instances."""

from array import array
from collections.abc import Mapping

from msgspec import structs

from evictd.core.formatting import qualified_name
from evictd.core.host_processes import process_pods
from evictd.core.signals.names import MEMORY_AVAILABLE, PID_AVAILABLE
from evictd.core.time import elapsed_seconds
from evictd.evictor.relief.growth import Peaks, Shape
from evictd.evictor.relief.samples import UsageSample
from evictd.evictor.relief.usage_history import (
    HOST_PROCESSES,
    OUTSIDE,
    Series,
    UsageHistories,
    UsageHistory,
    append,
    drop_stopped,
    find_next_time,
)
from evictd_schemas import Observation, Pod

TRACKED_SIGNALS = (MEMORY_AVAILABLE, PID_AVAILABLE)
LISTING_DELAY_SECONDS = 60.0
"""How long after its start a workload may first be measured, and still count as new."""
FINAL_SECONDS = 3_600.0
"""A rise this shortly before an instance ended may have been what ended it."""
USAGE_MAX = float(2**63)


def record_samples(
    histories: UsageHistories, samples: Mapping[str, UsageSample], observation: Observation
) -> UsageHistories:
    """Add the samples taken from an observation. A signal that is missing keeps its history."""
    if observation.pods is None:
        return histories
    running = {qualified_name(pod): pod for pod in observation.pods}
    recorded = {
        signal: _record(histories.get(signal, UsageHistory()), samples[signal], running)
        for signal in TRACKED_SIGNALS
        if signal in samples
    }
    if observation.tracked_processes is not None and MEMORY_AVAILABLE in samples:
        history = histories.get(HOST_PROCESSES, UsageHistory())
        sample = samples[MEMORY_AVAILABLE]
        recorded[HOST_PROCESSES] = _record_processes(history, sample, observation)
    return {**histories, **recorded}


def _record_processes(
    history: UsageHistory, sample: UsageSample, observation: Observation
) -> UsageHistory:
    """Record the tracked host processes. Unlike a workload, one that has ended does not return."""
    running = {qualified_name(pod): pod for pod in process_pods(observation)}
    series = {
        name: item
        for name, item in history.series.items()
        if name in running and item.uid == running[name].uid
    }
    sample = structs.replace(sample, usage={**sample.processes})
    return _record(structs.replace(history, series=series), sample, running)


def _record(history: UsageHistory, sample: UsageSample, pods: Mapping[str, Pod]) -> UsageHistory:
    elapsed = 0.0 if history.moment is None else elapsed_seconds(history.moment, sample.moment)
    seconds = find_next_time(history, sample.moment)
    uids = {name: pod.uid for name, pod in pods.items() if pod.uid in sample.usage}
    series = {OUTSIDE: Series(uid=OUTSIDE, usage=array("f"), since_seconds=seconds)}
    series |= history.series
    ended = [name for name, item in series.items() if item.uid and item.uid != uids.get(name)]
    for name in ended:
        series[name] = _end_instance(history, name, seconds)
    usage = {OUTSIDE: _clamp(sample.outside - sample.unattributed_swap)}
    for name, uid in uids.items():
        known, amount = series.get(name), sample.usage[uid]
        if amount is None:
            usage[name] = known.usage[-1] if known is not None and known.uid == uid else 0
            continue
        usage[name] = _clamp(amount)
        if known is None:
            is_new = bool(history.times) and _has_just_started(pods[name], sample, elapsed)
            initial = 0.0 if is_new else None
            series[name] = Series(uid=uid, usage=array("f"), since_seconds=seconds, initial=initial)
        elif known.uid != uid:
            series[name] = structs.replace(known, uid=uid)
    history = append(structs.replace(history, series=series), sample.moment, seconds, usage)
    return structs.replace(history, series=drop_stopped(history.series)) if ended else history


def _end_instance(history: UsageHistory, name: str, seconds: float) -> Series:
    """Keep a workload's peaks for its next instance, unless this one was growing when it ended.

    A redeployed service may return to its usual size, but a leak must be found again.
    """
    series = structs.replace(history.series[name], uid=None)
    peaks = Peaks(history, name)
    rises = (peaks.steady_growth(), peaks.rise_within(FINAL_SECONDS, Shape.ENDED))
    growth = min(filter(None, rises), key=lambda rise: rise.before)
    if not growth.is_material:
        return series
    return structs.replace(series, since_seconds=seconds, initial=growth.before)


def _has_just_started(pod: Pod, sample: UsageSample, elapsed: float) -> bool:
    """Return whether a workload that was not measured `elapsed` seconds ago has started since."""
    if pod.start_time is None:
        return True
    return (sample.moment.time - pod.start_time).total_seconds() <= elapsed + LISTING_DELAY_SECONDS


def _clamp(amount: int) -> float:
    return min(max(amount, 0), USAGE_MAX)
