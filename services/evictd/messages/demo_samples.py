"""Supply the samples that a demo node lacks, because it has no collector.

A node keeps the readings that were last published. It is sampled again when a grace period or a
transition period ends, and after a simulated reclaim or a requested stop. The workers then decide
as for any sample.

As in the kubelet, a threshold acts only on a reading that is newer than the last one. A repeated
reading therefore keeps its time, unless its grace period is the reason for the sample. Otherwise
the end of one period would evict another pod for every threshold that is still met.

A *demo node* exists only as observations that a user publishes by hand. A threshold is *met* while
its signal is too low, and *due* once its grace period has passed.
"""

from collections.abc import Collection, Iterator
from datetime import datetime

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.signals.filesystems import signals_on_same_disk
from evictd.core.signals.names import condition_of
from evictd.core.time import add_seconds
from evictd.messages.observations import merge_observation
from evictd_schemas import Layout, Observation, Pressure
from evictd_schemas.values.eviction import ConditionStatus

STEP_SECONDS = 0.001
"""The least time between two samples."""


def drop_stopped_pods(
    previous: Observation | None, observation: Observation, stopped: Collection[str]
) -> Observation:
    """Give an observation without a complete pod list the pods that still run.

    `stopped` has the UIDs of the pods that were evicted since they were last listed.
    """
    if previous is None or not any(pod.uid in stopped for pod in previous.pods or ()):
        return observation
    running = tuple(pod for pod in previous.pods or () if pod.uid not in stopped)
    merged = merge_observation(structs.replace(previous, pods=running), observation)
    return structs.replace(merged, pods_complete=True)


def sample_after_period(rules: Rules, last: Observation, pressure: Pressure) -> Observation | None:
    """Return the sample that ends the next running period, or None if no period is running."""
    grace_ends = tuple(_list_grace_ends(rules, pressure))
    ends = (*(end for _, end in grace_ends), *_list_transition_ends(rules, pressure))
    time = min((end for end in ends if end > last.time), default=None)
    if time is None:
        return None
    return repeat_sample(last, time, renewed={signal for signal, end in grace_ends if end == time})


def sample_after_reclaim(last: Observation, signal: str) -> Observation:
    """Return the sample in which the signal's file system has gained its `reclaimable` amount."""
    freed = last.signals[signal].reclaimable or 0
    same_disk = last.signals.keys() & signals_on_same_disk(last.layout or Layout(), signal)
    signals = dict(last.signals)
    for name in same_disk:
        available = min(signals[name].available + freed, signals[name].capacity)
        signals[name] = structs.replace(signals[name], available=available, reclaimable=0)
    return repeat_sample(structs.replace(last, signals=signals), last.time, renewed=())


def _list_grace_ends(rules: Rules, pressure: Pressure) -> Iterator[tuple[str, datetime]]:
    """Yield when each met threshold becomes due, unless its signal has already caused a pass."""
    waits = {item.name: item.wait_seconds for item in rules.thresholds if item.name}
    acted = {status.signal for status in pressure.thresholds if status.due}
    for status in pressure.thresholds:
        if status.first_observed is not None and status.signal not in acted:
            seconds = waits.get(status.name or "", status.grace_period_seconds)
            yield status.signal, add_seconds(status.first_observed.time, seconds)


def _list_transition_ends(rules: Rules, pressure: Pressure) -> Iterator[datetime]:
    met = {condition_of(status.signal) for status in pressure.thresholds if status.met}
    for condition in pressure.conditions:
        is_clearing = condition.status == ConditionStatus.TRUE and condition.type not in met
        if is_clearing and condition.last_observed is not None:
            yield add_seconds(condition.last_observed.time, rules.transition_seconds)


def repeat_sample(last: Observation, time: datetime, renewed: Collection[str]) -> Observation:
    """Repeat the readings just after `time`. Only the `renewed` signals count as measured again."""
    signals = {
        name: structs.replace(reading, time=None if name in renewed else reading.time or last.time)
        for name, reading in last.signals.items()
    }
    return Observation(
        node=last.node, time=add_seconds(time, STEP_SECONDS), signals=signals, layout=last.layout
    )
