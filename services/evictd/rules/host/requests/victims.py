"""Count a workload's evictions, and skip a victim that something else starts again at once."""

from evictd.core.backoff import back_off_seconds
from evictd.core.compiled_config import Rules
from evictd.core.protocol.annotations import read_annotations
from evictd.core.signals.names import DISK_RESOURCES
from evictd.core.time import Now
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.policy import allows_restart
from evictd.core.workloads.restart_level import RESTART_SIGNAL
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.eviction_manager.state.evictions import TrackedRequest
from evictd.rules.eviction_manager.state.failures import delay_retry
from evictd.rules.host.requests import loops
from evictd.rules.host.state import EvictorState, Step, apply_restore_step
from evictd.rules.host.state.records import EvictionTime, WorkloadEvictions, record_key
from evictd.rules.host.state.victims import Victim, add_victim, detect_external_restarts


def watch_for_restart(
    rules: Rules, state: EvictorState, request: TrackedRequest, now: Now
) -> EvictorState:
    """Remember an evicted pod, if the profile skips workloads that are restarted externally.

    Skipping makes way for another victim, which cannot help if this one alone was at fault.
    """
    is_irreplaceable = request.signal == RESTART_SIGNAL or request.resource in DISK_RESOURCES
    if not rules.profile.failed_victim_moves_on or is_irreplaceable:
        return state
    name = qualified_name(request.pod)
    reason = request.request.spec.reason
    victim = Victim(
        pod=request.pod,
        boot_seconds=now.boot_seconds,
        for_good=not allows_restart(reason),
        was_cause=read_annotations(reason).cause == name,
    )
    victims = add_victim(state.victims.recent, name, victim)
    return state.with_victims(recent=victims)


def skip_restarted_victims(state: EvictorState, update: PressureUpdate, now: Now) -> EvictorState:
    """Spare them for twice as long after each eviction, to avoid fighting their supervisor."""
    pods = update.observation.pods or ()
    victims, restarted = detect_external_restarts(state.victims.recent, state.restores, pods, now)
    restarted = {
        name: delay_retry(
            failure, now, back_off_seconds(len(state.restores.record_of(name).list_evictions(now)))
        )
        for name, failure in restarted.items()
    }
    failures = {**state.evictions.failures, **restarted}
    return state.with_victims(recent=victims).with_evictions(failures=failures)


def count_eviction(rules: Rules, state: EvictorState, request: TrackedRequest, now: Now) -> Step:
    before = state.restores
    key = record_key(request.pod, request.owner)
    end = EvictionTime(boot_seconds=now.boot_seconds, time=now.utc)
    added = WorkloadEvictions(pod=request.pod, ends=(end,), owner=request.owner)
    restores = before.with_record(key, before.record_of(key).with_evictions(added, now))
    return apply_restore_step(state, loops.detect_loop(rules, before, restores, key, now))
