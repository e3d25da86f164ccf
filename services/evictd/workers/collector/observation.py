"""Turn sampled readings into a valid Observation that fits the message size limit."""

import re
from collections.abc import Iterable
from datetime import datetime

import msgspec
from msgspec import Struct

from evictd.core import structs
from evictd.core.time import Now
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active, memory_bytes
from evictd.messages import observations
from evictd.messages.validation.decoding import PODS_MAX
from evictd_schemas import Layout, Observation, Pod, SignalReading
from evictd_schemas.topics import PAYLOAD_BYTES_MAX

POD_INDEX = re.compile(r"pods\[(\d+)\]")
"""Extracts the pod index from the field path of a validation error."""
RESERVE_BYTES = 1024
"""Bytes reserved for JSON punctuation when the pod list is truncated."""
OVERSIZED_POD_BYTES = 64 * 1024
"""Larger pods are cut first, so that one pod's labels cannot crowd out all other pods."""


class Readings(Struct, frozen=True, kw_only=True):
    """The signals, file system layout and pods measured in one sample."""

    now: Now
    signals: dict[str, SignalReading]
    layout: Layout | None
    pods: tuple[Pod, ...]
    pods_complete: bool
    listed_seconds: float | None = None
    """The boot time at which the pods were requested, if all of them are measured."""


class TruncatedObservation(Struct, frozen=True, kw_only=True):
    """An observation within the size limit, and the number of pods dropped to make it fit."""

    observation: Observation
    cut: int = 0


def build_observation(
    readings: Readings, *, node: str, sequence: int, boot_id: str | None, interval_seconds: float
) -> Observation:
    """Wrap one sample of host and pod usage in the Observation message that is sent over MQTT."""
    listed = readings.listed_seconds
    is_outdated = listed is not None and listed < readings.now.boot_seconds
    return Observation(
        node=node,
        time=readings.now.utc,
        sequence=sequence,
        boot_id=boot_id,
        uptime_seconds=readings.now.boot_seconds,
        interval_seconds=interval_seconds,
        layout=readings.layout,
        signals=readings.signals,
        pods=readings.pods,
        pods_complete=readings.pods_complete,
        listed_uptime_seconds=listed if is_outdated else None,
    )


def truncate(observation: Observation, bytes_max: int = PAYLOAD_BYTES_MAX) -> TruncatedObservation:
    """Drop the pods with the least memory until the observation fits its size and pod limits.

    A truncated list has `podsComplete: false`, so readers do not assume that missing pods have
    exited.
    """
    pods = observation.pods or ()
    if len(pods) <= PODS_MAX and len(msgspec.json.encode(observation)) <= bytes_max:
        return TruncatedObservation(observation=observation)

    free_bytes = (
        bytes_max - RESERVE_BYTES - len(msgspec.json.encode(structs.replace(observation, pods=())))
    )
    kept: set[str] = set()
    sizes = {pod.uid: len(msgspec.json.encode(pod)) + 1 for pod in pods}

    def order(pod: Pod) -> tuple[bool, bool, int]:
        usage = 0 if pod.stats is None else memory_bytes(pod.stats)
        # Ended pods come first: subscribers learn in no other way that they are gone.
        return sizes[pod.uid] > OVERSIZED_POD_BYTES, is_active(pod), -usage

    # Keep pods in this order: oversized ones last, and otherwise the ended, then the largest.
    for pod in sorted(pods, key=order):
        if sizes[pod.uid] <= free_bytes and len(kept) < PODS_MAX:
            free_bytes -= sizes[pod.uid]
            kept.add(pod.uid)

    remaining = tuple(pod for pod in pods if pod.uid in kept)
    return TruncatedObservation(
        observation=structs.replace(observation, pods=remaining, pods_complete=False),
        cut=len(pods) - len(remaining),
    )


def drop_invalid_pods(observation: Observation) -> tuple[Observation, tuple[str, ...]]:
    """Remove pods that fail validation; return the observation and a warning for each.

    Otherwise one bad label would get the node's whole observation rejected. Each iteration removes
    at least one pod, so the loop terminates.
    """
    warnings: list[str] = []
    while True:
        pods = observation.pods or ()
        invalid = {}
        for problem in observations.observation_problems(observation.node, observation, None):
            if (match := POD_INDEX.match(problem.field)) is not None:
                invalid[int(match[1])] = problem
        if not invalid:
            return observation, tuple(warnings)

        for index, problem in invalid.items():
            name = qualified_name(pods[index])
            warnings.append(
                f"{name} cannot be evicted; the other workloads are still watched. "
                f"Its description is invalid: {problem.field}: {problem.reason}"
            )
        kept = tuple(pod for index, pod in enumerate(pods) if index not in invalid)
        observation = structs.replace(observation, pods=kept, pods_complete=False)


def with_timestamp(signals: dict[str, SignalReading], taken: datetime) -> dict[str, SignalReading]:
    """Set the time of readings carried over from an earlier sample, so they do not appear fresh."""
    return {name: structs.replace(reading, time=taken) for name, reading in signals.items()}


def drop_duplicate_names(pods: Iterable[Pod]) -> tuple[tuple[Pod, ...], tuple[str, ...]]:
    """Keep the first pod of each name; return the pods and a warning per duplicate."""
    by_name: dict[tuple[str, str], Pod] = {}
    problems = []
    for pod in pods:
        first = by_name.setdefault((pod.namespace, pod.name), pod)
        if first is not pod:
            problems.append(
                f"{qualified_name(pod)} in {pod.runtime} is not watched, because {first.runtime} "
                "has a workload of that name, which still is. Rename one of them"
            )
    return tuple(by_name.values()), tuple(problems)
