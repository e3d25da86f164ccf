"""Keep the forecasts up to date after each eviction pass. See docs/guides/dashboard.md.

`growers` finds steady growth, `thresholds` the time that it leaves, and `outcomes` runs the victim
selection on a `projection` of the node at that time. Only the first step runs on an idle host.
`disks` and `disk_outcomes` do the same for each file system.

A forecast says when growth will reach a *boundary*, which is a host threshold or the workload's own
`restartAbove` or memory limit, and what evictd will do then.
"""

from collections.abc import Iterator, Mapping, Sequence

from evictd.core import structs
from evictd.core.signals.names import MEMORY_AVAILABLE, resource_of
from evictd.core.time import Now
from evictd.rules.eviction_manager.inputs import PassContext
from evictd.rules.host.attribution.tracking import TRACKED_SIGNALS
from evictd.rules.host.state import EvictorState
from evictd.rules.host.state.forecasts import ForecastState
from evictd.rules.host.warnings.forecast.disk_outcomes import forecast_disk
from evictd.rules.host.warnings.forecast.disks import list_filling_disks
from evictd.rules.host.warnings.forecast.growers import (
    Grower,
    find_growers,
    is_heading_for,
    measure_host_scale,
)
from evictd.rules.host.warnings.forecast.outcomes import forecast_own_boundary, forecast_threshold
from evictd.rules.host.warnings.forecast.thresholds import measure_headroom
from evictd_schemas import GrowthForecast
from evictd_schemas.values.decision import Boundary, Mode, Outcome

FORECASTS_MAX = 10
RENEWAL_FRACTION = 0.05
"""Forecasts are made again once this fraction of the time that they leave has passed."""
RENEWAL_SECONDS_MIN = 2.0
RENEWAL_SECONDS_MAX = 60.0
QUIET_SECONDS = 3.0
"""They are not renewed this close to the expected time, when a sample may call for an eviction."""

Growers = Mapping[str, Sequence[Grower]]
"""The growing consumers, by signal."""


def update_forecasts(
    context: PassContext, state: EvictorState, *, has_requested: bool
) -> EvictorState:
    """Update the forecasts. A pass that `has_requested` an eviction only drops outdated ones."""
    earlier = state.forecasts
    now = context.now
    if has_requested or not context.rankable:
        kept = tuple(item for item in earlier.published if not _is_under_way(state, item))
        return structs.replace(state, forecasts=structs.replace(earlier, published=kept))

    # 1. Find what is growing. On an idle host, that is all.
    growers = {signal: found for signal, found in _list_growers(context, state) if found}
    disks = list_filling_disks(context, state)
    if not growers and not disks:
        return structs.replace(state, forecasts=ForecastState()) if earlier.basis else state

    # 2. Keep the forecasts until they are due for renewal, or what they were based on changes.
    trends = {
        (signal, item.pod.uid): item.trend for signal, found in growers.items() for item in found
    }
    basis = (
        frozenset(trends),
        tuple((disk.signal, bool(disk.headroom), trend) for disk, trend in disks),
        context.rules.mode,
        len(context.active_pods),
        tuple((item.target, item.until, item.include_hard) for item in state.commands.holds),
        tuple(item.topic for item in state.evictions.requests),
    )
    if basis == earlier.basis and now.boot_seconds < earlier.renewal_boot_seconds:
        return structs.replace(state, forecasts=structs.replace(earlier, trends=trends))

    # 3. Make them again.
    made = (
        *_forecast(context, state, growers),
        *(forecast_disk(context, state, disk, trend) for disk, trend in disks),
    )
    found = (item for item in made if item and not _is_under_way(state, item))
    published = tuple(sorted(found, key=lambda item: item.expected_time))[:FORECASTS_MAX]
    forecasts = ForecastState(
        published=published,
        trends=trends,
        basis=basis,
        renewal_boot_seconds=now.boot_seconds + _choose_renewal_seconds(published, now),
    )
    return structs.replace(state, forecasts=forecasts)


def _choose_renewal_seconds(published: Sequence[GrowthForecast], now: Now) -> float:
    """Return how long the forecasts, soonest first, stay as they are."""
    if not published:
        return RENEWAL_SECONDS_MIN

    left = (published[0].expected_time - now.utc).total_seconds()
    pause = min(max(left * RENEWAL_FRACTION, RENEWAL_SECONDS_MIN), RENEWAL_SECONDS_MAX)
    return left + QUIET_SECONDS if left - pause < QUIET_SECONDS else pause


def _is_under_way(state: EvictorState, item: GrowthForecast) -> bool:
    """Return whether the workload, or another one for the same threshold, is being evicted."""
    is_host_boundary = item.boundary in (Boundary.THRESHOLD, Boundary.FULL)
    return any(
        request.pod.uid == item.pod.uid
        or (is_host_boundary and request.resource is resource_of(item.signal))
        for request in state.evictions.requests
        if not (request.withdrawn or request.dry_run or request.gone)
    )


def _list_growers(context: PassContext, state: EvictorState) -> Iterator[tuple[str, list[Grower]]]:
    for signal in filter(state.usage.growth.__contains__, TRACKED_SIGNALS):
        yield signal, list(find_growers(context, state, signal))


def _forecast(
    context: PassContext, state: EvictorState, growers: Growers
) -> Iterator[GrowthForecast]:
    """Yield the first thing that happens to each grower, and one forecast for each signal."""
    for signal, found in growers.items():
        by_uid = {
            item.pod.uid: result
            for item in (found if signal == MEMORY_AVAILABLE else ())
            if (result := forecast_own_boundary(context, state, item))
        }

        headroom = measure_headroom(context.update.pressure, signal)
        seconds = headroom / sum(item.trend.per_second for item in found)
        # Growth that ends at a workload's own boundary does not go on to the host's threshold.
        lasting = [
            item for item in found if not _ends_within(context, by_uid.get(item.pod.uid), seconds)
        ]

        if lasting and is_heading_for(lasting, measure_host_scale(context, state, signal)):
            rate = sum(item.trend.per_second for item in lasting)
            if result := forecast_threshold(context, state, signal, lasting, rate):
                by_uid[result.pod.uid] = result
        yield from by_uid.values()


def _ends_within(context: PassContext, item: GrowthForecast | None, seconds: float) -> bool:
    if item is None or item.outcome == Outcome.NONE:
        return False
    is_real = item.outcome == Outcome.KILL or context.rules.mode is Mode.ACT
    return is_real and (item.expected_time - context.now.utc).total_seconds() <= seconds
