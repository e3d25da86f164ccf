"""Decide whether a job may start on a node, from its pressure conditions and free memory."""

from collections.abc import Iterator
from datetime import datetime

from msgspec import Struct

from evictd.client import Cache
from evictd.core.compiled_config import Rules
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.signals.quantities import format_rounded
from evictd.core.workloads.pods import MEMORY
from evictd.interfaces.views.health.node_health import (
    explain_unreachable,
    get_silence_limit_seconds,
)
from evictd.rules.eviction_manager.admission import is_admitted
from evictd.rules.eviction_manager.inputs import PressureUpdate, effective_amount
from evictd.rules.host.restore.headroom import measure_headroom
from evictd_schemas import Pod, Pressure, topics
from evictd_schemas.values.eviction import ConditionStatus
from evictd_schemas.values.pressure import ConditionType, Resource

UNKNOWN = "Unknown"
INSUFFICIENT_MEMORY = "InsufficientMemory"
EXCEEDS_CAPACITY = "ExceedsCapacity"


class Admission(Struct, frozen=True, kw_only=True, rename="camel"):
    """The result of `evictd admit`.

    - `source`: `bus` for evictd's published state, or `machine` for a sample taken by the command.
    - `reason`: a node condition or one of this module's constants; empty if the job is admitted.
    - `headroom_bytes`: the memory above the thresholds and their margin; None if it is unknown.
    """

    node: str
    source: str
    admitted: bool = False
    reason: str = UNKNOWN
    message: str
    headroom_bytes: int | None = None


def explain_outdated(cache: Cache, node: str, now: datetime) -> str:
    """Explain why a node's published pressure cannot decide an admission; empty if it can."""
    if problem := explain_unreachable(cache, node, now):
        return problem
    observation, pressure = cache.get(topics.OBSERVATION, node), cache.get(topics.PRESSURE, node)
    if observation is None or pressure is None:
        return f"node {node} has not reported its pressure"
    evaluated = pressure.time if pressure.observed is None else pressure.observed.time
    if (observation.time - evaluated).total_seconds() > get_silence_limit_seconds(cache, node):
        return "the evaluator has stopped evaluating observations"
    return _explain_unknown_memory(pressure)


def _explain_unknown_memory(pressure: Pressure) -> str:
    memory = next((item for item in pressure.conditions if item.type == ConditionType.MEMORY), None)
    if memory is not None and memory.status != ConditionStatus.UNKNOWN:
        return ""
    detail = f": {memory.message}" if memory is not None and memory.message else ""
    return f"{ConditionType.MEMORY} is unknown{detail}"


def decide_admission(rules: Rules, update: PressureUpdate, request: int, source: str) -> Admission:
    """Apply the kubelet's admission rule to a job, and check that its memory `request` fits.

    A job with a request of 0 bytes is BestEffort.
    """
    headroom = measure_headroom(update.pressure, Resource.MEMORY)
    reading = update.observation.signals.get(MEMORY_AVAILABLE)
    if headroom is None and reading is not None:  # No memory threshold is configured.
        headroom = effective_amount(rules, reading)
    spare = None if headroom is None else max(0, int(headroom))
    fit = "" if spare is None else f"; memory headroom is {_format(spare)}"
    reason, message = next(_find_refusals(update, request, spare), ("", f"admitted{fit}"))
    return Admission(
        node=update.pressure.node,
        source=source,
        admitted=not reason,
        reason=reason,
        message=message,
        headroom_bytes=spare,
    )


def _find_refusals(
    update: PressureUpdate, request: int, headroom: int | None
) -> Iterator[tuple[str, str]]:
    """Yield the reason and message of each obstacle, starting with one that cannot clear."""
    reading = update.observation.signals.get(MEMORY_AVAILABLE)
    if reading is not None and request > reading.capacity > 0:
        total = _format(reading.capacity)
        yield EXCEEDS_CAPACITY, f"the job needs {_format(request)}, but the node has only {total}"
    job = Pod(namespace="", name="job", uid="", requests={MEMORY: request} if request else {})
    active = {
        ConditionType(item.type): item.message
        for item in update.pressure.conditions
        if item.status == ConditionStatus.TRUE and item.type in set(ConditionType)
    }
    if not is_admitted(active, job):
        kind = next(kind for kind in active if not is_admitted([kind], job))
        yield kind.value, f"the node has {kind}: {active[kind]}"
    if problem := _explain_unknown_memory(update.pressure):
        yield UNKNOWN, problem
    if request and headroom is None:
        yield UNKNOWN, f"{MEMORY_AVAILABLE} is unknown"
    elif headroom is not None and request > headroom:
        text = f"the job needs {_format(request)}, but memory headroom is {_format(headroom)}"
        yield INSUFFICIENT_MEMORY, text


def _format(amount: float) -> str:
    return format_rounded(MEMORY_AVAILABLE, amount)
