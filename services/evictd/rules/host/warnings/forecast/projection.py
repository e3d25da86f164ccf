"""Build the node as it will be when a threshold is due, so that the real selection can run on it.

The choice of victim depends on the amounts at that time. A lower priority that covers a leak now
may no longer cover it then, and a hold may have expired.
"""

from collections.abc import Mapping

from evictd.core import structs
from evictd.core.signals.names import MEMORY_AVAILABLE, PID_AVAILABLE
from evictd.core.time import Now, add_seconds, observation_moment
from evictd.core.workload_rules.processes import pair_with_workloads
from evictd.core.workloads.pods import usage_of
from evictd.rules.eviction_manager.inputs import PassContext, build_context
from evictd.rules.host.state import EvictorState
from evictd.rules.host.state.usage import SteeringState
from evictd.rules.host.usage import recording
from evictd_schemas import Observation, Pod, ThresholdStatus
from evictd_schemas.processes import WorkloadProcess


def project(
    context: PassContext,
    state: EvictorState,
    threshold: ThresholdStatus,
    seconds: float,
    rates: Mapping[str, float],
) -> tuple[PassContext, EvictorState, ThresholdStatus]:
    """Advance a pass by `seconds`, after which only this threshold is due.

    `rates` has the growth per second of memory or PIDs, by UID.
    """
    update = context.update
    moment = state.last_pass.observed or observation_moment(update.observation)
    uptime = moment.uptime_seconds
    moment = structs.replace(
        moment,
        time=add_seconds(moment.time, seconds),
        uptime_seconds=None if uptime is None else uptime + seconds,
    )

    due = structs.replace(
        threshold,
        available=min(threshold.available or 0, (threshold.quantity or 0) - 1),
        met=True,
        due=True,
        first_observed=threshold.first_observed or moment,
    )

    gains = {uid: int(rate * seconds) for uid, rate in rates.items()}
    update = structs.replace(
        update,
        pressure=structs.replace(update.pressure, thresholds=(due,), observed=moment),
        observation=_add_usage(update.observation, threshold.signal, gains),
    )

    now = Now(
        boot_seconds=context.now.boot_seconds + seconds, utc=add_seconds(context.now.utc, seconds)
    )
    state = structs.replace(state, steering=SteeringState()).with_last_pass(observed=moment)
    if rates:
        state = recording.observe(context.rules, state, update)
    return build_context(context.rules, update, context.layout, {}, now), state, due


def _add_usage(observation: Observation, signal: str, gains: Mapping[str, int]) -> Observation:
    if (reading := observation.signals.get(signal)) is None or not gains:
        return observation

    total = sum(gains.values())
    reading = structs.replace(
        reading,
        available=reading.available - total,
        views={name: amount - total for name, amount in reading.views.items()},
    )

    tracked = observation.tracked_processes
    if tracked is not None:
        tracked = tuple(
            structs.replace(item, memory_bytes=item.memory_bytes + gains.get(item.uid, 0))
            for item in tracked
        )
    return structs.replace(
        observation,
        signals={**observation.signals, signal: reading},
        pods=tuple(
            _grow(pod, signal, gains[pod.uid]) if pod.uid in gains else pod
            for pod in observation.pods or ()
        ),
        workload_processes=tuple(
            _grow_process(pod, process, gains.get(pod.uid, 0))
            for pod, process in pair_with_workloads(observation)
        ),
        tracked_processes=tracked,
    )


def _grow_process(pod: Pod, process: WorkloadProcess, gain: int) -> WorkloadProcess:
    """Let a process and its pool keep their shares of the workload's growth."""
    growth = (usage_of(pod, MEMORY_AVAILABLE) or 0) - process.workload_before_bytes
    factor = 1 + gain / max(1, growth, process.pool_growth_bytes)
    return structs.replace(
        process,
        memory_bytes=process.before_bytes + int(process.growth_bytes * factor),
        pool_growth_bytes=int(process.pool_growth_bytes * factor),
    )


def _grow(pod: Pod, signal: str, gain: int) -> Pod:
    stats = pod.stats
    if stats is not None and signal == PID_AVAILABLE and (processes := stats.process_stats):
        processes = structs.replace(processes, process_count=(processes.process_count or 0) + gain)
        stats = structs.replace(stats, process_stats=processes)
    elif stats is not None and (memory := stats.memory):
        memory = structs.replace(
            memory,
            working_set_bytes=(memory.working_set_bytes or 0) + gain,
            rss_bytes=None if memory.rss_bytes is None else memory.rss_bytes + gain,
        )
        stats = structs.replace(stats, memory=memory)
    return structs.replace(pod, stats=stats)
