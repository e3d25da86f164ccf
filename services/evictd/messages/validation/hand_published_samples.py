"""Complete and check observations that do not come from a collector.

A *shorthand* observation omits fields such as the time and the UIDs. Workers in separate processes
would each choose a different default time and UID. Therefore only the evaluator reads a shorthand
observation; it publishes the complete form for all other readers.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from uuid import NAMESPACE_URL, uuid5

import msgspec

from evictd.core import structs
from evictd.core.signals.names import SIGNALS, find_signal
from evictd.core.text.spelling import find_closest
from evictd.core.time import add_seconds
from evictd.messages.observations import sequence_of
from evictd.messages.validation.decoding import Decoded
from evictd.messages.validation.problem import Problem
from evictd_schemas import Observation, Pod

CLOCK_DIFFERENCE_MAX = timedelta(minutes=90)
"""Tolerates a daylight saving mistake, and scripts that backdate a series by an hour."""


def complete(
    decoded: Decoded, previous: Observation | None, running: Collection[str], now: datetime
) -> Observation:
    """Fill in the sequence number and pod UIDs that a hand-written observation omits.

    A pod keeps its UID from `previous` if that UID is in `running`. Otherwise it is a new instance.
    """
    observation: Observation = decoded.message
    if decoded.has_default_time and previous is not None and observation.time <= previous.time:
        # A threshold only acts on statistics that are newer than the last ones.
        observation = structs.replace(observation, time=add_seconds(previous.time, 0.001))
    sequence = sequence_of(observation)
    if observation.sequence is None and previous is not None:
        sequence = max(sequence, sequence_of(previous) + 1)
    observation = structs.replace(observation, sequence=sequence)

    if not observation.pods:
        return observation
    running_uids = _index_running_uids(previous, running)
    pods = _assign_uids(observation, decoded.default_uids, running_uids, now)
    return structs.replace(observation, pods=tuple(pods))


def _index_running_uids(
    previous: Observation | None, running: Collection[str]
) -> dict[tuple[str, str], str]:
    """Return the UIDs of the previous observation's pods that still run, by namespace and name."""
    if previous is None or previous.pods is None:
        return {}
    return {(pod.namespace, pod.name): pod.uid for pod in previous.pods if pod.uid in running}


def _assign_uids(
    observation: Observation,
    placeholders: Collection[str],
    running_uids: Mapping[tuple[str, str], str],
    now: datetime,
) -> Iterator[Pod]:
    """Yield the pods, replacing the `placeholders` that the decoder gave to those without a UID."""
    unclaimed = dict(running_uids)  # Two pods with the same name must not get the same UID.
    for pod in observation.pods or ():
        name = (pod.namespace, pod.name)
        if pod.uid not in placeholders:
            yield pod
        elif name in unclaimed:
            yield structs.replace(pod, uid=unclaimed.pop(name))
        else:
            seed = f"{observation.node}|{pod.uid}|{observation.sequence}|{now}"
            yield structs.replace(pod, uid=str(uuid5(NAMESPACE_URL, seed)))


def check_time(observation: Observation, now: datetime) -> Iterator[Problem]:
    """Reject an observation that is ordered only by its `time` if that is far from the present.

    Collectors set `sequence`, so a node with a wrong clock stays protected.
    """
    if observation.sequence is None and abs(now - observation.time) > CLOCK_DIFFERENCE_MAX:
        direction = "old" if observation.time < now else "in the future"
        reason = f"more than 90 minutes {direction}; omit it to use the current time"
        yield Problem(field="time", reason=reason)


def check_size(observation: Observation, bytes_max: int) -> Iterator[Problem]:
    """Reject a completed observation that has become too large to publish."""
    if (size := len(msgspec.json.encode(observation))) > bytes_max:
        reason = (
            f"with its {len(observation.pods or ())} pods, the complete form has {size} bytes;"
            f" the limit is {bytes_max}, so list fewer pods"
        )
        yield Problem(field="pods", reason=reason)


def describe_unknown_signals(observation: Observation) -> Iterator[str]:
    """Describe signals that look like mistakes. Custom signals next to known ones are expected."""
    unreported = [name for name in SIGNALS if name not in observation.signals]
    has_known_signal = len(unreported) < len(SIGNALS)
    for name in sorted(name for name in observation.signals if find_signal(name) is None):
        if intended := _guess_intended_signal(name, unreported):
            yield f"unknown signal {name!r} is not evaluated; did you mean {intended}?"
        elif not has_known_signal:
            yield f"unknown signal {name!r} is not evaluated; use a name such as {unreported[0]}"


def _guess_intended_signal(name: str, signals: Sequence[str]) -> str | None:
    """Return the signal that `name` abbreviates, as `memory` does, or else misspells."""
    abbreviated = next((signal for signal in signals if signal.startswith(name.lower())), None)
    return abbreviated or find_closest(name, signals, similarity=0.85)
