"""Persist the evictor's state in its Decision, and recover it after a restart.

Only holds and the usage history are stored on disk. Each retained Decision lists the stopped and
skipped workloads, stop and eviction counts, disk victims and operator command statuses. On startup
the evictor reads it back with its retained requests. Anything decided since startup takes
precedence.

A relief records what an eviction has freed. An attempt is the eviction of a single process. A
concern is a lasting problem that is shown to the operator, and a hold is an operator's pause of
evictions. A steered workload has been made the OOM killer's first choice.
"""

from evictd.core import structs
from evictd.core.backoff import back_off_seconds
from evictd.core.bounded import keep_newest
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect, Publish, WakeAt
from evictd.core.time import Now, add_seconds
from evictd.rules.eviction_manager import reclaim
from evictd.rules.eviction_manager.decision import ROWS_MAX
from evictd.rules.eviction_manager.requests.builder import recover_request
from evictd.rules.eviction_manager.requests.progress import is_from_other_mode, retract_matching
from evictd.rules.eviction_manager.state.failures import export_failures, recover_failures
from evictd.rules.eviction_manager.state.reclaims import PendingReclaim
from evictd.rules.host import operator_commands
from evictd.rules.host.attribution.causes import build_cause
from evictd.rules.host.disk import selection as disk_selection
from evictd.rules.host.pressure.process_attempts import ATTEMPTS_MAX
from evictd.rules.host.requests import loops
from evictd.rules.host.restore.conditions import back_off_of
from evictd.rules.host.sampling import next_observation_seconds
from evictd.rules.host.state import EvictorState, Step
from evictd.rules.host.state.concerns import continue_concerns
from evictd.rules.host.state.records import export_records, import_records
from evictd.rules.host.state.restores import RestoreState, instance_reference
from evictd.rules.host.state.victims import recover_eviction_times, recover_victims
from evictd.rules.host.usage.verification import RELIEFS_MAX
from evictd.rules.host.warnings.leaks import LEAKS_MAX
from evictd.rules.host.warnings.own_limits import recover_own_limits
from evictd.workers.evictor.inputs import RecoveredState
from evictd_schemas import Decision, PendingRestore, PodReference
from evictd_schemas.values.decision import Mode


def attach_state(
    rules: Rules, state: EvictorState, effects: tuple[BusEffect, ...], now: Now
) -> Step:
    """Embed the evictor's history in outgoing retained Decision messages, to survive a restart."""
    decision = state.decision
    if decision is None or not any(_is_decision(effect) for effect in effects):
        return state, effects

    stored = _with_persistent_state(rules, state, decision, now)

    def complete(message: Decision) -> Decision:
        return stored if message is decision else _with_persistent_state(rules, state, message, now)

    completed = tuple(
        structs.replace(effect, message=complete(effect.message))
        if isinstance(effect, Publish) and isinstance(effect.message, Decision)
        else effect
        for effect in effects
    )
    return structs.replace(state, decision=stored), completed


def _recover_records(rules: Rules, state: EvictorState, decision: Decision, now: Now) -> Step:
    """Rebuild each replica's record of stops and restores, and add those since startup."""
    before = structs.replace(state.restores, records={})
    for key, part in import_records(decision, now):
        before = before.with_record(key, before.record_of(key).merge(part, now))

    # Stops since startup may complete an eviction loop that began earlier.
    restores = before
    effects: list[BusEffect] = []
    for key, record in state.restores.records.items():
        restores = restores.with_record(key, before.record_of(key).merge(record, now))
        if key in restores.stopped:
            restores, events = loops.detect_loop(rules, before, restores, key, now)
            effects += events
    return structs.replace(state, restores=restores), tuple(effects)


def _is_decision(effect: BusEffect) -> bool:
    return isinstance(effect, Publish) and isinstance(effect.message, Decision)


def _with_persistent_state(
    rules: Rules, state: EvictorState, decision: Decision, now: Now
) -> Decision:
    """Add stopped workloads, eviction history and command statuses to a Decision message.

    A restarted evictor reads them back. Each list is limited to its newest `ROWS_MAX` entries.
    """
    restores = state.restores
    stuck = tuple(item.reported for item in state.own_limits.values() if item.reported)
    raised_levels = {
        uid: item.raised_level for uid, item in state.restart_excesses.items() if item.raised_level
    }
    steered = state.steering.steered if state.last_pass.is_configured_to_act else ()

    return structs.replace(
        export_records(decision, restores.records, ROWS_MAX, now),
        pending_restores=tuple(
            _export_stopped(rules, restores, name) for name in list(restores.stopped)[-ROWS_MAX:]
        ),
        skipped_workloads=export_failures(state.evictions.failures, now)[-ROWS_MAX:],
        reliefs=state.victims.reliefs,
        leaks=state.leaks.suspected,
        losses=tuple(
            structs.replace(decline, growing=decline.growing[:ROWS_MAX])
            for decline in state.disk.declines
        ),
        relieved=state.disk.stopped_writers,
        next_observation_seconds=next_observation_seconds(state, now),
        process_evictions=state.victims.processes,
        forecasts=state.forecasts.published,
        concerns=state.concerns,
        stuck=stuck[:ROWS_MAX],
        raised_restart_levels=keep_newest(raised_levels, ROWS_MAX),
        steered=tuple(build_cause(cause.pod, cause.growth) for cause in steered),
        commands=operator_commands.list_statuses(state),
    )


def _export_stopped(rules: Rules, restores: RestoreState, name: str) -> PendingRestore:
    """Summarize a stopped workload for operators: what blocks its restore and the next attempt."""
    workload = restores.stopped[name]
    stopped = workload.stopped
    # The next restore waits for both the responder's retry time and the evictor's back-off.
    times = [] if stopped.next_try_time is None else [stopped.next_try_time]
    pause = max(back_off_of(rules, restores, name), back_off_seconds(stopped.attempts))
    if pause and not workload.failures:
        times.append(add_seconds(stopped.time, pause))

    return PendingRestore(
        pod=instance_reference(name, stopped.uid),
        why=workload.why,
        code=workload.blocker.kind if workload.blocker else "",
        obstacle=workload.blocker.reason if workload.blocker else "",
        resource_obstacle=workload.resource_obstacle,
        next_try_time=max(times, default=None),
        stop_count=restores.history_of(name).count,
    )


def recover_state(rules: Rules, state: EvictorState, snapshot: RecoveredState, now: Now) -> Step:
    """Rebuild the evictor's state from its retained requests and last Decision."""
    # The requests come first, since they may be newer than the Decision.
    known = {adopted.topic for adopted in state.evictions.requests}
    parsed = [recover_request(retained, now) for retained in snapshot.requests]
    adopted = tuple(item for item in parsed if item is not None and item.topic not in known)
    state = state.with_evictions(requests=(*state.evictions.requests, *adopted))
    state, unwanted = retract_matching(state, lambda item: is_from_other_mode(rules, item))

    decision = snapshot.decision
    # Later entries take precedence. The old Decision counts only if no pass has run since startup.
    disk_victims = {
        **_disk_victims_from_requests(rules, state),
        **_disk_victims_from_decision(rules, decision if state.decision is None else None),
        **state.disk.stopped_writers,
    }
    state = state.with_disk(stopped_writers=disk_victims)

    if decision is None:
        return state, unwanted
    if state.decision is None:
        state = _resume_pass(state, decision, now)
        state = state.with_victims(eviction_times=recover_eviction_times(decision))

    state = recover_own_limits(state, decision.stuck[:ROWS_MAX], now)
    earlier = decision.concerns or ()
    state = structs.replace(state, concerns=continue_concerns(earlier, (*state.concerns, *earlier)))
    state = operator_commands.recover_statuses(state, decision.commands, decision.node)
    state, effects = _recover_records(rules, _merge_histories(state, decision, now), decision, now)
    if rules.profile.failed_victim_moves_on:
        victims = {**recover_victims(state.restores, now), **state.victims.recent}
        state = state.with_victims(recent=victims)

    if state.reclaims.pending is not None:
        effects = (*effects, WakeAt(boot_seconds=state.reclaims.pending.deadline_boot_seconds))
    return state, (*unwanted, *effects)


def _disk_victims_from_decision(rules: Rules, decision: Decision | None) -> dict[str, PodReference]:
    """Return the workloads stopped for disk pressure, except by a dry run that has ended."""
    if decision is None:
        return {}
    dry_run_ended = decision.mode == Mode.DRY_RUN and rules.mode is not Mode.DRY_RUN
    return {} if dry_run_ended else decision.relieved


def _disk_victims_from_requests(rules: Rules, state: EvictorState) -> dict[str, PodReference]:
    """Find disk pressure victims in the retained requests, which may be newer than the Decision.

    For a group, this is the member whose request lists the others.
    """
    # The last request for a signal wins, so sort those that list other members to the end.
    return {
        request.signal: request.pod
        for request in sorted(state.evictions.requests, key=lambda request: bool(request.following))
        if disk_selection.stops_only_writer(rules, request.signal) and not request.withdrawn
    }


def _merge_histories(state: EvictorState, decision: Decision, now: Now) -> EvictorState:
    """Add the earlier failures, reliefs, attempts and leaks to those recorded since startup."""
    reliefs = {relief.pod.uid: relief for relief in (*decision.reliefs, *state.victims.reliefs)}
    leaks = {
        (leak.pod.uid, leak.signal): leak for leak in (*decision.leaks, *state.leaks.suspected)
    }
    attempts = {
        item.process.uid: item for item in (*decision.process_evictions, *state.victims.processes)
    }
    failures = {**recover_failures(decision.skipped_workloads, now), **state.evictions.failures}

    state = state.with_leaks(suspected=tuple(leaks.values())[:LEAKS_MAX])
    return state.with_evictions(failures=failures).with_victims(
        reliefs=tuple(reliefs.values())[-RELIEFS_MAX:],
        processes=tuple(attempts.values())[-ATTEMPTS_MAX:],
    )


def _resume_pass(state: EvictorState, decision: Decision, now: Now) -> EvictorState:
    """Continue from the previous process's last pass, since none has run in this one."""
    reclaiming = None
    if decision.order is not None and decision.signal is not None:
        reclaiming = PendingReclaim(
            order_uid=decision.order,
            signal=decision.signal,
            dry_run=decision.mode != Mode.ACT,
            sequence=decision.sequence,
            deadline_boot_seconds=now.boot_seconds + reclaim.RECLAIM_SECONDS,
        )

    return (
        structs.replace(state, decision=decision)
        .with_last_pass(statistics_times=decision.evaluated)
        .with_reclaims(
            pending=state.reclaims.pending or reclaiming,
            outcomes={
                **{outcome.signal: outcome for outcome in decision.reclaims},
                **state.reclaims.outcomes,
            },
        )
    )
