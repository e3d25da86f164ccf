"""Work out when a declining signal makes each of its thresholds due.

A threshold is *met* while its signal is too low, and *due* once its grace period has passed. A
composite threshold also has *terms*, which are conditions on other signals.
"""

import math

from evictd.core.signals.names import SWAP_AVAILABLE
from evictd.core.time import elapsed_seconds
from evictd.rules.eviction_manager.inputs import is_hard_threshold
from evictd_schemas import Pressure, ThresholdStatus, ThresholdTerm


def measure_headroom(pressure: Pressure, signal: str) -> float:
    """Return how much more can be used before a hard threshold, or else a soft one, is met."""
    thresholds = [item for item in pressure.thresholds if item.signal == signal]
    hard = list(filter(is_hard_threshold, thresholds))
    return min((_measure_distance(item, 0) for item in hard or thresholds), default=math.inf)


def list_due_times(
    pressure: Pressure, signal: str, per_second: float
) -> list[tuple[float, ThresholdStatus]]:
    """Return the thresholds that this decline leads to, each with the seconds until it is due."""
    times = []
    for item in pressure.thresholds:
        if item.signal != signal or (distance := _measure_distance(item, per_second)) == math.inf:
            continue
        waited = 0.0
        if item.first_observed is not None and pressure.observed is not None:
            waited = elapsed_seconds(item.first_observed, pressure.observed)
        seconds = distance / per_second + max(0, item.grace_period_seconds - waited)
        times.append((0.0 if item.due else seconds, item))
    return sorted(times, key=lambda entry: (entry[0], not is_hard_threshold(entry[1])))


def _measure_distance(threshold: ThresholdStatus, per_second: float) -> float:
    """Return the further usage that meets all conditions of a threshold; infinite if none does.

    Swap fills once memory is low. Other signals, such as stalls, are taken to stay as they are.
    """
    if threshold.available is None or threshold.quantity is None:
        return math.inf
    if threshold.met:
        return 0
    own = max(0, threshold.available - threshold.quantity)

    def measure(term: ThresholdTerm) -> float:
        if term.met:
            return own
        if term.available is None or term.quantity is None:
            return math.inf
        gap = term.available - term.quantity - per_second * (term.within_seconds or 0)
        if term.signal == SWAP_AVAILABLE:
            return own + max(0, gap)
        return gap if term.signal == threshold.signal else math.inf

    alternative = min(map(measure, threshold.any_of or ()), default=own)
    return max(own, alternative, *map(measure, threshold.all_of or ()))
