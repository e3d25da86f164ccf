"""Keep workload instances whose eviction succeeded out of later decisions.

An incomplete observation cannot prove that an instance is gone, so a stopped victim can stay in the
evictor's pod list with its last statistics. It would then outrank every running candidate.
"""

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.time import Now
from evictd.core.workloads.host_processes import process_uids
from evictd.core.workloads.pods import is_active
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.host.state import EvictorState
from evictd_schemas import Observation

IN_FLIGHT_SECONDS_MAX = 5.0
"""How long after an eviction older samples are ignored. A remote node's uptime may always lag."""


def is_outdated(rules: Rules, state: EvictorState, update: PressureUpdate, now: Now) -> bool:
    """Return whether the sample was taken while the last victim was still running.

    An eviction's result can overtake such a sample, whose pressure the eviction may have ended.
    """
    sampled_seconds = update.observation.uptime_seconds
    last_exit = state.evictions.last_victim_exit
    if rules.simulated or sampled_seconds is None or last_exit is None:
        return False
    return (
        sampled_seconds < last_exit.boot_seconds
        and now.boot_seconds - last_exit.boot_seconds < IN_FLIGHT_SECONDS_MAX
        and not _list_running(update.observation).isdisjoint(state.evictions.evicted_uids)
    )


def _list_running(observation: Observation) -> set[str]:
    return {pod.uid for pod in observation.pods or () if is_active(pod)} | process_uids(observation)


def exclude(
    rules: Rules, state: EvictorState, update: PressureUpdate
) -> tuple[EvictorState, PressureUpdate]:
    """Remove already evicted pods from a stale pod list, so that they are not selected again.

    UIDs that are no longer listed stop being tracked. Nothing is removed from a complete list under
    the kubelet profile, because the kubelet ranks every active pod, or on a demo node, where
    listing a pod starts it again.
    """
    observation = update.observation
    if not state.evictions.evicted_uids or observation.pods is None:
        return state, update
    if observation.pods_complete and (rules.simulated or not rules.profile.failed_victim_moves_on):
        return state.with_evictions(evicted_uids=()), update

    listed = {pod.uid for pod in observation.pods} | process_uids(observation)
    stale = listed.intersection(state.evictions.evicted_uids)

    running = structs.replace(
        observation, pods=tuple(pod for pod in observation.pods if pod.uid not in stale)
    )
    if observation.tracked_processes:
        processes = tuple(item for item in observation.tracked_processes if item.uid not in stale)
        running = structs.replace(running, tracked_processes=processes)
    if observation.workload_processes:
        members = tuple(item for item in observation.workload_processes if item.uid not in stale)
        running = structs.replace(running, workload_processes=members)

    tracked = tuple(uid for uid in state.evictions.evicted_uids if uid in stale)
    return state.with_evictions(evicted_uids=tracked), structs.replace(update, observation=running)
