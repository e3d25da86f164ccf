"""Complete and check observations that do not come from a collector.

A *shorthand* observation omits fields such as the time and the UIDs. Workers in separate processes
would each choose a different default time and UID. Therefore only the evaluator reads a shorthand
observation; it publishes the complete form for all other readers.
"""

from collections.abc import Collection, Iterator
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
    known = () if previous is None else previous.pods or ()
    uids = {(pod.namespace, pod.name): pod.uid for pod in known if pod.uid in running}

    def identify(pod: Pod) -> Pod:
        if pod.uid not in decoded.default_uids:
            return pod
        new = uuid5(NAMESPACE_URL, f"{observation.node}|{pod.uid}|{sequence}|{now}")
        return structs.replace(pod, uid=uids.pop((pod.namespace, pod.name), str(new)))

    pods = observation.pods and tuple(map(identify, observation.pods))
    return structs.replace(observation, sequence=sequence, pods=pods)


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
    absent = [name for name in SIGNALS if name not in observation.signals]
    for name in sorted(name for name in observation.signals if find_signal(name) is None):
        completed = next((known for known in absent if known.startswith(name.lower())), None)
        if similar := completed or find_closest(name, absent, similarity=0.85):
            yield f"unknown signal {name!r} is not evaluated; did you mean {similar}?"
        elif len(absent) == len(SIGNALS):
            yield f"unknown signal {name!r} is not evaluated; use a name such as {absent[0]}"
