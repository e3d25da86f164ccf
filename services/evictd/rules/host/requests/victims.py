"""Follow up on an eviction: count it, and notice if something else restarts the victim.

A supervisor that starts a victim again at once undoes the eviction. evictd then skips that workload
for a while, so that the next pass selects another one.
"""

from evictd.core.backoff import back_off_seconds
from evictd.core.compiled_config import Rules
from evictd.core.protocol.annotations import read_annotations
from evictd.core.signals.names import DISK_RESOURCES, RESTART_SIGNAL, condition_of
from evictd.core.time import Now
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.policy import allows_restart
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.eviction_manager.state.evictions import TrackedRequest
from evictd.rules.eviction_manager.state.failures import delay_retry
from evictd.rules.host.requests import loops
from evictd.rules.host.state import EvictorState, Step, apply_restore_step
from evictd.rules.host.state.records import EvictionTime, WorkloadEvictions, record_key
from evictd.rules.host.state.victims import (
    EPISODE_EVICTIONS_MAX,
    Victim,
    add_victim,
    detect_external_restarts,
)


def watch_for_restart(
    rules: Rules, state: EvictorState, request: TrackedRequest, now: Now
) -> EvictorState:
    """Remember a victim that has exited, so that `skip_restarted_victims` can recognize it."""
    # A disk writer, or a workload above its `restartAbove`, is alone at fault. Skipping it for
    # another victim would not help.
    has_no_substitute = request.signal == RESTART_SIGNAL or request.resource in DISK_RESOURCES
    if has_no_substitute or not rules.profile.failed_victim_moves_on:
        return state

    name = qualified_name(request.pod)
    reason = request.request.spec.reason
    victim = Victim(
        pod=request.pod,
        boot_seconds=now.boot_seconds,
        must_stay_stopped=not allows_restart(reason),
        was_cause=read_annotations(reason).cause == name,
    )
    return state.with_victims(recent=add_victim(state.victims.recent, name, victim))


def skip_restarted_victims(state: EvictorState, update: PressureUpdate, now: Now) -> EvictorState:
    """Temporarily skip each recent victim that something other than evictd has started again.

    Even a last-resort eviction of it has to wait. That delay doubles with each of the workload's
    evictions, so that evictd does not fight its supervisor.
    """
    pods = update.observation.pods or ()
    victims, restarted = detect_external_restarts(state.victims.recent, state.restores, pods, now)

    failures = dict(state.evictions.failures)
    for name, failure in restarted.items():
        evictions = state.restores.record_of(name).list_evictions(now)
        failures[name] = delay_retry(failure, now, back_off_seconds(len(evictions)))
    return state.with_victims(recent=victims).with_evictions(failures=failures)


def count_eviction(rules: Rules, state: EvictorState, request: TrackedRequest, now: Now) -> Step:
    """Add a successful eviction to its workload's record, and report a loop of evictions."""
    end = EvictionTime(boot_seconds=now.boot_seconds, time=now.utc)
    eviction = WorkloadEvictions(pod=request.pod, ends=(end,), owner=request.owner)

    key = record_key(request.pod, request.owner)
    record = state.restores.record_of(key).with_evictions(eviction, now)
    restores = state.restores.with_record(key, record)

    is_new = record.evictions != state.restores.record_of(key).evictions
    if is_new and (condition := condition_of(request.signal)):
        times = state.victims.eviction_times
        latest = (*times.get(condition, ()), now.utc)[-EPISODE_EVICTIONS_MAX:]
        state = state.with_victims(eviction_times={**times, condition: latest})

    return apply_restore_step(state, loops.detect_loop(rules, state.restores, restores, key, now))
