"""Keep evictions disabled (`observe` mode) until at least one workload has opted in to them.

A node that has reached `act` mode stays in it even if all such workloads are stopped, because they
must be restored.
"""

from msgspec import structs

from evictd.core.compiled_config import Candidates, LastResort, Mode, Rules
from evictd.core.restart_level import has_restart_level
from evictd.evictor.eligibility import is_evictable
from evictd.evictor.inputs import PressureUpdate
from evictd.evictor.state import EvictorState
from evictd_schemas import Decision, Pod

NO_CANDIDATES_HINT = (
    "mode is act, but no workload is an eviction candidate, so none is "
    "evicted: label workloads or list them under `workloads:` (`evictd rank -o config` "
    "prints a template)"
)
_RELEASED_HINT = "mode is act, but no workload is an eviction candidate"
"""The only sign of that fallback in the Decisions of releases before 0.4.0. Do not reword it."""


def effective_rules(rules: Rules, state: EvictorState, update: PressureUpdate) -> Rules:
    """Return the node's configuration, switched to observe-only until a workload is evictable.

    This applies only to `candidates: labelled`, since `candidates: all` opts every workload in. So
    does `lastResort: evict`, for a workload that causes pressure, and `truncateLogs`, for its log.
    """
    if rules.mode is not Mode.ACT or rules.candidates is not Candidates.LABELLED:
        return rules
    if rules.last_resort is LastResort.EVICT or rules.log_truncation is not None:
        return rules
    pods = update.observation.pods or ()
    if _has_acted(state) or any(has_opted_in(rules, pod) for pod in pods):
        return rules
    return structs.replace(rules, mode=Mode.OBSERVE)


def has_opted_in(rules: Rules, pod: Pod) -> bool:
    """Return whether the workload is a candidate, or has a `restartAbove` in effect."""
    return is_evictable(rules, pod) or has_restart_level(pod)


def describe_mode_fallback(rules: Rules, state: EvictorState) -> str:
    """Explain why a node configured to `act` is only observed; empty if it is not."""
    return (
        f"; {NO_CANDIDATES_HINT}"
        if state.last_pass.is_configured_to_act and rules.mode is Mode.OBSERVE
        else ""
    )


def find_configured_mode(decision: Decision) -> str:
    """Return the mode that the evictor was given, which differs while it has no candidates."""
    if decision.configured_mode is not None:
        return decision.configured_mode
    return Mode.ACT if _RELEASED_HINT in decision.reason else decision.mode


def _has_acted(state: EvictorState) -> bool:
    """Return whether real evictions were already enabled on this node, judging by its history."""
    acted = state.decision is not None and state.decision.mode == Mode.ACT
    return (
        acted
        or bool(state.restores.absent)
        or any(not request.dry_run for request in state.evictions.requests)
    )
