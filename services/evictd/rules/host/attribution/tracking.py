"""Add each observation to the usage history, following workloads across their instances.

A history has one *series* of usage per workload name, and one (`OUTSIDE`) for the usage outside all
workloads. An *instance* is one run of a workload, with its own UID. A workload's *baseline* is its
usual peak, above which usage counts as growth.
"""

from array import array
from collections.abc import Collection, Mapping

from evictd.core import structs
from evictd.core.signals.names import MEMORY_AVAILABLE, PID_AVAILABLE
from evictd.core.usage.history import (
    HOST_PROCESSES,
    OUTSIDE,
    SPACING_SECONDS_MIN,
    USAGE_MAX,
    Series,
    UsageHistories,
    UsageHistory,
    append,
    drop_stopped,
    find_next_time,
    merge,
)
from evictd.core.workloads.host_processes import process_pods
from evictd.core.workloads.identity import find_former_name, find_predecessor
from evictd.core.workloads.names import qualified_name
from evictd.rules.host.attribution.causes import NOTABLE_FRACTION, RESERVE_FRACTION_MAX, is_released
from evictd.rules.host.attribution.growth import Measurement
from evictd.rules.host.attribution.samples import SIMILAR_FRACTION, UsageSample
from evictd_schemas import Observation, Pod

TRACKED_SIGNALS = (MEMORY_AVAILABLE, PID_AVAILABLE)
NEW_SECONDS = 120.0
"""A workload grew from zero if it is first measured this soon after its start.

One that is first seen later, as after evictd was down, may have been stable for long.
"""


def record_samples(
    histories: UsageHistories, samples: Mapping[str, UsageSample], observation: Observation
) -> UsageHistories:
    """Add the samples taken from an observation. A signal that is missing keeps its history."""
    if observation.pods is None:
        return histories

    running = {qualified_name(pod): pod for pod in observation.pods}
    recorded = {
        signal: _record(
            follow_renames(histories.get(signal, UsageHistory()), running),
            samples[signal],
            running,
            is_complete=observation.pods_complete,
        )
        for signal in TRACKED_SIGNALS
        if signal in samples
    }

    if observation.tracked_processes is not None and MEMORY_AVAILABLE in samples:
        history = histories.get(HOST_PROCESSES, UsageHistory())
        sample = samples[MEMORY_AVAILABLE]
        recorded[HOST_PROCESSES] = _record_processes(history, sample, observation)
    return {**histories, **recorded}


def record_disk(
    history: UsageHistory, sample: UsageSample, observation: Observation
) -> UsageHistory:
    """Add a sample of a disk.

    Workloads can share files, so the usage outside them is unknown. Its series has the usage of the
    whole file system instead.
    """
    running = {qualified_name(pod): pod for pod in observation.pods or ()}
    is_complete = observation.pods is not None and observation.pods_complete
    history = follow_renames(history, running)
    return _record(history, sample, running, is_complete=is_complete, total=sample.used)


def follow_renames(history: UsageHistory, running: Mapping[str, Pod]) -> UsageHistory:
    """Move the usage of each renamed workload to its present name.

    The former name is the one under which the same UID was recorded. For a new instance, it is the
    name of the deployment that it replaces, or the name that a first replica had before scaling,
    provided that nothing runs under that name.
    """
    changed = {name: pod for name, pod in running.items() if not _is_known(history, name, pod.uid)}
    if not changed:
        return history

    names_by_uid = {item.uid: name for name, item in history.series.items()}
    sources = {}
    for name, pod in changed.items():
        former = find_predecessor(pod) or find_former_name(pod)
        source = names_by_uid.get(pod.uid) or (None if former in running else former)
        if source:
            sources[name] = source

    moved = {name: history.series[old] for name, old in sources.items() if old in history.series}
    series = {name: item for name, item in history.series.items() if name not in sources.values()}
    series |= {name: merge(series.get(name), item) for name, item in moved.items()}
    return structs.replace(history, series=series)


def _is_known(history: UsageHistory, name: str, uid: str) -> bool:
    return (series := history.series.get(name)) is not None and series.uid == uid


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
    return _record(structs.replace(history, series=series), sample, running, is_complete=True)


def _record(
    history: UsageHistory,
    sample: UsageSample,
    pods: Mapping[str, Pod],
    *,
    is_complete: bool,
    total: int | None = None,
) -> UsageHistory:
    """Add one sample. Usage that is unknown stays at its last value.

    That applies to workloads that an incomplete list omits, and then also to the usage outside.
    """
    seconds = find_next_time(history, sample.moment)
    series = {OUTSIDE: Series(uid=OUTSIDE, usage=array("f"), since_seconds=seconds)}
    series |= history.series
    usage = {name: item.usage[-1] for name, item in history.series.items() if item.uid is not None}

    # Close the series of the instances that have exited.
    listed = {name: pod for name, pod in pods.items() if pod.uid in sample.usage}
    missing = [name for name, item in series.items() if item.uid and name not in listed]
    ended = [name for name in missing if is_complete or name in pods]
    for name in ended:
        series[name] = structs.replace(series[name], uid=None)
        usage[name] = 0

    # The usage outside the workloads is known only if each of them is accounted for.
    if total is not None:
        usage[OUTSIDE] = _clamp(total)
    elif len(ended) == len(missing):
        usage[OUTSIDE] = _clamp(sample.outside - sample.unattributed_swap)

    # Record each listed instance. A new one continues the series of its name once it is measured.
    for name, pod in listed.items():
        known = series.get(name)
        amount = sample.usage[pod.uid]
        if amount is not None:
            usage[name] = _clamp(amount)
            if known is None:
                series[name] = _start_series(history, pod, sample, seconds)
            elif known.uid != pod.uid:
                series[name] = structs.replace(known, uid=pod.uid)
        elif known is not None and known.uid != pod.uid:
            series[name] = structs.replace(known, uid=None)
            usage[name] = 0

    history = append(structs.replace(history, series=series), sample.moment, seconds, usage)
    return drop_stopped(history) if ended else history


def _start_series(history: UsageHistory, pod: Pod, sample: UsageSample, seconds: float) -> Series:
    age = 0 if pod.start_time is None else (sample.moment.time - pod.start_time).total_seconds()

    if not history.times or age > NEW_SECONDS:
        return Series(uid=pod.uid, usage=array("f"), since_seconds=seconds)
    started = seconds - max(age, SPACING_SECONDS_MIN)
    return Series(uid=pod.uid, usage=array("f"), since_seconds=started, initial=0)


def forget_growth(
    history: UsageHistory,
    before: Measurement,
    uids: Collection[str],
    capacity: int,
    relieved: Collection[str] = (),
) -> UsageHistory:
    """Keep the growth of `uids` out of later baselines, if they have just ended or released it.

    The workload keeps its baseline and none of the peaks, so that the same growth is found again.
    `relieved` has the UIDs of the workloads that lost one process to an eviction. For those, any
    decline counts as a release.
    """
    reset = {}
    notable = capacity * RESERVE_FRACTION_MAX * NOTABLE_FRACTION

    for name, earlier in before.history.series.items():
        if earlier.uid not in uids or (series := history.series.get(name)) is None:
            continue

        has_ended = series.uid != earlier.uid
        usage = series.usage[-1]
        if not has_ended and usage >= earlier.usage[-1]:
            continue

        timeline = before.timeline_of(name)
        baseline = timeline.baseline
        peak = timeline.final_peak
        has_released = peak - baseline >= notable and is_released(baseline, peak, usage)

        if baseline < peak and (has_ended or has_released or earlier.uid in relieved):
            since = before.history.times[-1] + SPACING_SECONDS_MIN / 2
            steady = timeline.find_steady(below=peak * SIMILAR_FRACTION)
            reset[name] = structs.replace(
                series,
                since_seconds=since,
                initial=baseline,
                steady=steady,
                held=timeline.find_held_level(),
            )
    return structs.replace(history, series=history.series | reset) if reset else history


def _clamp(amount: int) -> float:
    return min(max(amount, 0), USAGE_MAX)
