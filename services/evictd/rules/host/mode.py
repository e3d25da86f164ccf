"""Keep evictions disabled (`observe` mode) until at least one workload has opted in to them.

A node that has reached `act` mode stays in it even if all such workloads are stopped, because they
must be restored.
"""

from evictd.core import structs
from evictd.core.compiled_config import LastResort, Rules
from evictd.core.protocol.orders import OPT_IN_RECLAIM_STEPS
from evictd.core.workload_rules.classification import classify
from evictd.core.workload_rules.processes import Scope, find_scope
from evictd.core.workload_rules.restart_level import has_restart_level
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.host.state import EvictorState
from evictd_schemas import Pod
from evictd_schemas.values.decision import Candidates, Mode


def effective_rules(rules: Rules, state: EvictorState, update: PressureUpdate) -> Rules:
    """Return the node's configuration, switched to observe-only until a workload is evictable.

    Three settings count as an opt-in by themselves: `candidates: all`, `lastResort: evict`, and any
    reclaim step that is off by default.
    """
    if rules.mode is not Mode.ACT or rules.candidates is Candidates.ALL:
        return rules
    if rules.last_resort is LastResort.EVICT or has_opt_in_reclaim(rules):
        return rules
    pods = update.observation.pods or ()
    if _has_acted(state) or any(has_opted_in(rules, pod) for pod in pods):
        return rules
    return structs.replace(rules, mode=Mode.OBSERVE, lacks_candidates=True)


def has_opted_in(rules: Rules, pod: Pod) -> bool:
    """Return whether the workload is a candidate, or has a setting that applies without that."""
    classification = classify(rules, pod)
    return (
        (classification.is_covered and classification.is_stoppable)
        or has_restart_level(pod)
        or find_scope(rules, pod) is not Scope.NONE
    )


def format_mode(mode: str, configured_mode: str | None) -> str:
    """Format the mode in effect, which is lower than the configured one without candidates."""
    return mode if configured_mode in (None, mode) else f"{mode}, until a workload is opted in"


def has_opt_in_reclaim(rules: Rules) -> bool:
    steps = rules.reclaim_steps or ()
    return rules.image_gc is not None or any(step in OPT_IN_RECLAIM_STEPS for step in steps)


def _has_acted(state: EvictorState) -> bool:
    """Return whether real evictions were already enabled on this node, judging by its history."""
    acted = state.decision is not None and state.decision.mode == Mode.ACT
    return (
        acted
        or bool(state.restores.stopped)
        or any(not request.dry_run for request in state.evictions.requests)
    )
