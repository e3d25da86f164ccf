"""React to one evaluated sample. `run_phases` shows the whole pass, so start reading there.

Each phase returns the evictor's new state, most of them with the messages to publish. The phases
use these terms:

- A cause is a workload whose growth has led to the pressure, and a victim is one that is evicted.
- A beneficiary is a workload that a victim was stopped to help.
- A follower is a workload that must stop with the victim, such as another member of its group.
- An attempt ends a single process. If it fails, the fallback evicts the whole workload.
- A relief is the record of what an eviction has freed.
- A concern is a lasting problem that is shown to the operator.
- To steer is to make a cause the first choice of the kernel's OOM killer.
"""

from evictd.core import structs
from evictd.core.compiled_config import Rules
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.time import Now, observation_moment
from evictd.rules.eviction_manager import manager
from evictd.rules.eviction_manager.inputs import PassContext, PressureUpdate
from evictd.rules.eviction_manager.requests import progress
from evictd.rules.host import operator_commands
from evictd.rules.host.attribution.disk import growth as disk_growth
from evictd.rules.host.disk.losses import update_losses
from evictd.rules.host.disk.time_left import record_free_space
from evictd.rules.host.mode import effective_rules
from evictd.rules.host.policy import HOST_POLICY
from evictd.rules.host.pressure.futility import check_beneficiaries
from evictd.rules.host.pressure.steering import update_steering
from evictd.rules.host.process_fallback import check_attempts
from evictd.rules.host.requests import evicted_instances
from evictd.rules.host.requests.followers import evict_followers
from evictd.rules.host.requests.grace_periods import shorten_grace_periods
from evictd.rules.host.requests.victims import skip_restarted_victims
from evictd.rules.host.restart_requests import check_restart_levels
from evictd.rules.host.restore.context import RestoreContext
from evictd.rules.host.restore.orders import reconcile_restores
from evictd.rules.host.restore.plans import age_plans
from evictd.rules.host.state import EvictorState, Step, apply_restore_step
from evictd.rules.host.usage import recording, verification
from evictd.rules.host.warnings.acceleration import check_acceleration
from evictd.rules.host.warnings.concerns import update_concerns
from evictd.rules.host.warnings.forecast.disk_warnings import warn_of_disks
from evictd.rules.host.warnings.forecast.disks import update_disk_trends
from evictd.rules.host.warnings.forecast.update import update_forecasts
from evictd.rules.host.warnings.leaks import check_for_leaks
from evictd.rules.host.warnings.own_limits import check_own_limits
from evictd_schemas import Layout, Moment
from evictd_schemas.values.decision import Mode


def run_phases(
    rules: Rules, before: EvictorState, update: PressureUpdate, layout: Layout, now: Now
) -> Step:
    """Run the kubelet's `synchronize` (in `_select`), and the host's phases around it.

    Each phase needs the one before it: the measurement must know which victims have exited, and
    nothing may be restored for a resource that this pass has just requested an eviction for.
    """
    context, state = _observe(rules, before, update, layout, now)
    state, withdrawals = _reconcile(context, state)

    state, leak_warnings = _measure(context, state)
    state, futile_stops = check_beneficiaries(context, state)

    state, evictions = _select(context, state)
    state = _steer(context, state, before)

    state, disk_warnings = warn_of_disks(context, state)
    state, limit_warnings = check_own_limits(context, state)

    state, restores = _restore(context, state)
    state, accelerations = check_acceleration(context, state)
    if not _has_requested(state, before):  # Skipped so as not to delay a new request.
        state = update_concerns(context, state)

    # Requests are published first, since they are urgent.
    warnings = (*futile_stops, *accelerations, *leak_warnings, *disk_warnings, *limit_warnings)
    return state, (*withdrawals, *evictions, *restores, *warnings)


def _observe(
    configured: Rules, state: EvictorState, update: PressureUpdate, layout: Layout, now: Now
) -> tuple[PassContext, EvictorState]:
    """Record the sample's time and disk usage, and determine the workloads and mode of the pass."""
    state, update = evicted_instances.exclude(configured, state, update)
    rules = effective_rules(configured, state, update)

    if _is_entering_act_mode(configured, state):
        # Postpone the evictions that are already due, so that a warning precedes the first.
        until = now.boot_seconds + rules.profile.hard_grace_seconds
        due = {item.signal: until for item in update.pressure.thresholds if item.due}
        state = state.with_breaches(postponed_until_boot_seconds=due)

    context, state = manager.begin_pass(rules, state, update, layout, now)
    if (pods := update.observation.pods) is not None and state.restores.records:
        state = structs.replace(state, restores=state.restores.follow_renames(pods, now))
    observed = update.pressure.observed or observation_moment(update.observation)
    return context, _record_disk_growth(context, state, observed)


def _reconcile(context: PassContext, state: EvictorState) -> Step:
    """Follow the earlier requests, and withdraw or hurry those whose pressure has changed."""
    update = context.update
    state = progress.note_gone_targets(HOST_POLICY, context, state)
    state = skip_restarted_victims(state, update, context.now)

    state, withdrawals = progress.reconcile_requests(context, state)
    writers = progress.keep_unresolved(state.disk.stopped_writers, update.pressure)
    state = state.with_disk(stopped_writers=writers)

    state, cutoffs = shorten_grace_periods(context.rules, state, update, context.now)
    return state, (*withdrawals, *cutoffs)


def _is_entering_act_mode(rules: Rules, state: EvictorState) -> bool:
    """Return whether real evictions were just enabled and must be preceded by a warning."""
    if (
        not rules.profile.warns_before_first_act
        or rules.mode is not Mode.ACT
        or state.last_pass.is_configured_to_act
    ):
        return False
    return state.decision is None or state.decision.mode != Mode.ACT


def _record_disk_growth(
    context: PassContext, state: EvictorState, observed: Moment
) -> EvictorState:
    if not context.rules.profile.stop_one_growing_writer:
        return state
    state = record_free_space(context, state, observed)

    observation = context.update.observation
    layout = context.layout
    before = state.disk.growth_tracker
    tracker = disk_growth.record_observation(before, observation, layout, observed)
    if before and (tracker.tracks, tracker.ended) == (before.tracks, before.ended):
        return state.with_disk(growth_tracker=tracker)  # There is no new disk usage scan.
    return update_losses(context.rules, state.with_disk(growth_tracker=tracker))


def _measure(context: PassContext, state: EvictorState) -> Step:
    """Record usage in the history, verify what earlier evictions freed, and warn of leaks."""
    rules = context.rules
    update = context.update
    now = context.now

    state = verification.update_reliefs(state, recording.observe(rules, state, update))
    state = update_disk_trends(context, state)
    return check_for_leaks(rules, age_plans(state, now), update, now)


def _select(context: PassContext, state: EvictorState) -> Step:
    """Request evictions: fallbacks, the rest of a group, restarts, and one pressure victim."""
    rules = context.rules
    update = context.update
    now = context.now

    state, fallbacks = check_attempts(context, state)
    state, followers = evict_followers(rules, state, update, now)
    state, restarts = check_restart_levels(context, verification.track_requests(state))
    state, effects = manager.run_pass(HOST_POLICY, context, state)

    # A failed attempt has used up time, so its fallback may need a shorter grace period at once.
    state, cutoffs = shorten_grace_periods(rules, state, update, now) if fallbacks else (state, ())
    return state, (*fallbacks, *followers, *effects, *cutoffs, *restarts)


def _steer(context: PassContext, state: EvictorState, before: EvictorState) -> EvictorState:
    """Point the kernel's OOM killer at the causes, and forecast what their growth will lead to."""
    state = update_steering(context, state, before.usage.samples.get(MEMORY_AVAILABLE))
    return update_forecasts(context, state, has_requested=_has_requested(state, before))


def _has_requested(state: EvictorState, before: EvictorState) -> bool:
    """Return whether this pass has added or changed an eviction request."""
    return any(request not in before.evictions.requests for request in state.evictions.requests)


def _restore(context: PassContext, state: EvictorState) -> Step:
    """Start the next stopped workload that has waited long enough and fits."""
    restore_context = build_restore_context(context.rules, state, context.update, context.now)
    return apply_restore_step(state, reconcile_restores(context.rules, restore_context))


def build_restore_context(
    rules: Rules, state: EvictorState, update: PressureUpdate, now: Now
) -> RestoreContext:
    """Gather the evictions in progress and the operator commands that affect restores."""
    # An eviction is unfinished while its victim has not exited, or has followers to stop.
    unfinished = (
        request
        for request in state.evictions.requests
        if not request.withdrawn and (request.following or not request.gone)
    )

    return RestoreContext(
        rules=rules,
        restores=state.restores,
        update=update,
        now=now,
        evicting=frozenset(request.signal for request in unfinished)
        | {queue.signal for queue in state.victims.follower_queues},
        terminating=frozenset(state.evictions.target_uids.values()),
        overrides=operator_commands.restore_overrides(state, now),
    )
