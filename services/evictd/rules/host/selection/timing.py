"""Decide how early a forecast threshold, which predicts a shortage, should evict its victim.

A forecast cannot tell a warm-up from a leak, so it evicts only a victim that needs long to stop. A
victim that can stop within the hard grace period is left running until a hard threshold is met,
which a harmless warm-up never causes. The *lead* is the time before that threshold is reached.
"""

import math

from evictd.core.compiled_config import Rules
from evictd.core.signals.names import SWAP_AVAILABLE
from evictd.core.workload_rules.processes import RUNTIME_TIMEOUTS_SECONDS
from evictd.rules.eviction_manager.requests.grace import pressure_grace_seconds
from evictd.rules.eviction_manager.selection import VictimChoice
from evictd.rules.eviction_requests.responders import handles_pod
from evictd.rules.host.state import EvictorState
from evictd_schemas import Pod, ThresholdStatus
from evictd_schemas.values.observation import EvictionAction


def is_premature(
    rules: Rules, state: EvictorState, threshold: ThresholdStatus, choice: VictimChoice
) -> bool:
    """Return whether the eviction for a due forecast threshold can still wait."""
    if threshold.lead_seconds is None:
        return False
    needed_seconds = find_lead_seconds(rules, state, threshold, choice)
    return not needed_seconds or threshold.lead_seconds > needed_seconds


def find_lead_seconds(
    rules: Rules, state: EvictorState, threshold: ThresholdStatus, choice: VictimChoice
) -> float:
    """Return how long before the hard threshold a forecast threshold evicts; 0 if it does not."""
    if not choice.unit or choice.shortfall is None:
        return 0
    needed_seconds = sum(_needed_seconds(rules, state, pod) for pod in choice.unit)
    if any(term.signal == SWAP_AVAILABLE for term in threshold.all_of or ()):
        # A workload that is being swapped out has to read its pages back in order to stop.
        needed_seconds = max(needed_seconds, rules.profile.hard_grace_seconds)
    return needed_seconds


def _needed_seconds(rules: Rules, state: EvictorState, pod: Pod) -> float:
    """Return how long before a hard threshold a workload's eviction must start; 0 if it need not.

    Responders do not say how long they will take, so they get all the time that is left.
    """
    is_registered = any(handles_pod(item, pod) for item in state.responders.values())
    if is_registered or pod.eviction_responders or pod.action == EvictionAction.WEBHOOK:
        return math.inf
    if pod.termination_grace_period_seconds in (None, RUNTIME_TIMEOUTS_SECONDS.get(pod.runtime)):
        return 0
    grace_seconds = pressure_grace_seconds(rules, pod, hard=False) or 0
    return grace_seconds if grace_seconds > rules.profile.hard_grace_seconds else 0
