"""Take one evaluated sample through the eviction manager.

The caller runs these steps in order, and may do its own work between them:

1. `resolve_layout` and `begin_pass` record the sample, and build the context of the pass.
2. `progress.note_gone_targets` and `progress.reconcile_requests` follow the earlier requests.
3. `run_pass` reclaims or evicts.

The handling of one sample is a *pass*. A threshold is *due* once it has been met for its grace
period. The *layout* says which file systems hold the images, the containers and the rest.
"""

from evictd.core.compiled_config import Rules
from evictd.core.time import Now, observation_moment
from evictd.rules.eviction_manager import reclaim_recheck
from evictd.rules.eviction_manager.eviction_pass import synchronize
from evictd.rules.eviction_manager.inputs import (
    PassContext,
    PressureUpdate,
    build_context,
    observation_times,
)
from evictd.rules.eviction_manager.policy import PassPolicy
from evictd.rules.eviction_manager.state import ManagerState, Step, pressure_sort_key
from evictd_schemas import Layout
from evictd_schemas.values.decision import Mode


def resolve_layout(state: ManagerState, update: PressureUpdate) -> Layout | None:
    """Return the observed file system layout, or else the last known one.

    None means that detection failed and has never succeeded. The kubelet then skips the pass.
    """
    layout = update.observation.layout
    if layout is None:
        return state.last_pass.layout or Layout()
    return state.last_pass.layout if layout.error is not None else layout


def begin_pass[State: ManagerState](
    rules: Rules, state: State, update: PressureUpdate, layout: Layout, now: Now
) -> tuple[PassContext, State]:
    """Record what the pass is based on, and find the due thresholds that have new statistics."""
    observation = update.observation
    state = state.with_last_pass(
        pressure_key=pressure_sort_key(update.pressure),
        layout=layout,
        observed=update.pressure.observed or observation_moment(observation),
        is_configured_to_act=rules.mode is Mode.ACT or rules.lacks_candidates,
    )
    if observation.pods is not None and observation.pods_complete:
        state = state.with_last_pass(workloads=observation.pods)

    context = build_context(rules, update, layout, state.last_pass.statistics_times, now)
    return context, state


def run_pass[State: ManagerState](
    policy: PassPolicy[State], context: PassContext, state: State
) -> Step[State]:
    """Run `synchronize`, or resume the pass that is waiting for a reclaim.

    The kubelet reclaims within its pass. Here the responder does that, so the pass is suspended.
    """
    state, cancellations = reclaim_recheck.cancel_dry_run(context.rules, state)

    if (reclaiming := state.reclaims.pending) is None:
        state = state.with_last_pass(statistics_times=observation_times(context.update.pressure))
        state, effects = synchronize(policy, context, state)
    else:
        state, effects = reclaim_recheck.handle_pressure(
            policy, context.rules, state, reclaiming, context.update, now=context.now
        )
    return state, (*cancellations, *effects)
