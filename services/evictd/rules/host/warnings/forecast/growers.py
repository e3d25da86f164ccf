"""Find the workloads and host processes whose growth will soon use up what is left for them.

*Headroom* is what is left until a threshold, a `restartAbove` level or a memory limit. *Growth* is
usage above a workload's usual peak, and is *settled* if it came quickly and then fitted for long.
"""

import math
from collections.abc import Iterator, Sequence

from msgspec import Struct

from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.usage.history import UsageHistory
from evictd.core.workload_rules.restart_level import measure_memory_use
from evictd.core.workloads.host_processes import is_own_process
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import MEMORY, huge_pages_bytes
from evictd.rules.eviction_manager.inputs import PassContext, is_hard_threshold
from evictd.rules.host.attribution import trend as trends
from evictd.rules.host.attribution.causes import NOTABLE_FRACTION, reserve_of
from evictd.rules.host.attribution.trend import SteadyTrend
from evictd.rules.host.state import EvictorState
from evictd.rules.host.usage.lookup import find_measurement, list_consumers
from evictd.rules.host.warnings.forecast.thresholds import measure_headroom
from evictd_schemas import Pod, SuspectedLeak

HORIZON_SECONDS = 3_600.0
"""Growth that takes longer is forecast only once it is a suspected leak."""
EVIDENCE_FRACTION = 0.5
"""Growth must have reached this fraction of what is left, which a warm-up that fits does not."""
KEEP_FRACTION = 0.5
"""A forecast stays while this fraction of the growth and the rate that it needed remain."""
LEAK_WINDOW_FRACTION = 0.25
"""A suspected leak has stopped if it was flat for this fraction of its duration."""


class Grower(Struct, frozen=True, kw_only=True):
    """A steadily growing workload or host process.

    `growth` is the part of its usage above its baseline that has not settled. It is infinite for a
    suspected leak, which needs no more evidence. `is_known` means that it already has a forecast.
    """

    pod: Pod
    usage: int
    growth: float
    trend: SteadyTrend
    is_known: bool


def measure_host_scale(context: PassContext, state: EvictorState, signal: str) -> float:
    """Return the headroom that growth is compared with, for a forecast of a host threshold.

    On a full host, the real headroom is so small that any noise would match it. The result
    therefore has a minimum, so that a forecast needs as much growth as a cause of pressure does.
    """
    pressure = context.update.pressure
    thresholds = [item for item in pressure.thresholds if item.signal == signal]
    hard = list(filter(is_hard_threshold, thresholds))
    amount = max((item.quantity or 0 for item in hard or thresholds), default=0)
    notable = reserve_of(amount, state.usage.samples[signal].capacity) * NOTABLE_FRACTION
    return max(measure_headroom(pressure, signal), notable / EVIDENCE_FRACTION)


def find_growers(context: PassContext, state: EvictorState, signal: str) -> Iterator[Grower]:
    """Yield the consumers of memory or PIDs that grow fast enough to matter.

    One that has neither just risen nor is already followed costs a single comparison.
    """
    is_memory = signal == MEMORY_AVAILABLE
    host_headroom = measure_host_scale(context, state, signal)
    leaks = {leak.pod.uid: leak for leak in state.leaks.suspected if leak.signal == signal}
    forecast_uids = {item.pod.uid for item in state.forecasts.published if item.signal == signal}

    for pod in (*context.active_pods, *(context.host_processes if is_memory else ())):
        name = qualified_name(pod)
        known = state.forecasts.trends.get((signal, pod.uid))
        if (measurement := find_measurement(state, signal, pod)) is None:
            continue

        history = measurement.history
        leak = leaks.get(pod.uid)
        if not (known or leak or trends.has_just_risen(history, name)):
            continue
        if is_own_process(pod) and not leak:  # On a slow host, a command's startup looks steady.
            continue

        usage = state.usage.samples[signal].usage_by(pod.uid) or 0
        own = min(measure_own_headroom(state, pod, usage)) if is_memory else math.inf
        least = max(1.0, min(host_headroom, own)) / HORIZON_SECONDS

        run = trends.select_run(history, name, pod.start_time)
        trend = known and trends.continue_trend(run, name, known, least * KEEP_FRACTION)
        trend = trend or trends.find_trend(run, name, least)

        if leak and (trend := trend or _follow_leak(history, leak)):
            growth = math.inf
        elif trend and (consumers := list_consumers(context.rules, measurement, (pod,))):
            growth = consumers[0].unsettled
        else:
            continue

        is_known = pod.uid in forecast_uids
        yield Grower(pod=pod, usage=usage, growth=growth, trend=trend, is_known=is_known)


def _follow_leak(history: UsageHistory, leak: SuspectedLeak) -> SteadyTrend | None:
    """Return a suspected leak's average rate, unless it has almost stopped."""
    rate = (leak.usage - leak.before) / max(1.0, leak.seconds)
    window_seconds = max(trends.WINDOW_SECONDS_MIN, leak.seconds * LEAK_WINDOW_FRACTION)
    recent = trends.measure_rate(history, qualified_name(leak.pod), window_seconds)
    return SteadyTrend(rate, window_seconds) if 0 < rate * LEAK_WINDOW_FRACTION <= recent else None


def measure_own_headroom(state: EvictorState, pod: Pod, usage: int) -> tuple[float, float]:
    """Return the memory left below a workload's restart level and its limit; infinite if unset."""
    usage += huge_pages_bytes(pod)
    limit = pod.limits.get(MEMORY)
    to_limit = max(0, limit - usage) if limit else math.inf
    if (use := measure_memory_use(pod)) is None:
        return math.inf, to_limit
    raised_level = excess.raised_level if (excess := state.restart_excesses.get(pod.uid)) else 0
    return max(0, max(use.level, raised_level) - usage), to_limit


def is_heading_for(growers: Sequence[Grower], headroom: float) -> bool:
    """Return whether these consumers have together grown enough to be expected to go on."""
    fraction = EVIDENCE_FRACTION * (KEEP_FRACTION if any(item.is_known for item in growers) else 1)
    return headroom < math.inf and sum(item.growth for item in growers) >= headroom * fraction
