"""List the evictor's current forecasts, for `evictd status` and the dashboard.

A forecast predicts when a growing workload will reach a threshold or a limit.
"""

from collections.abc import Iterator
from datetime import datetime

from evictd.client import Cache
from evictd.core.signals.names import SWAP_AVAILABLE
from evictd.interfaces.views.health.node_health import explain_unreachable, observation_age_seconds
from evictd.interfaces.views.resources.holds import list_all_holds
from evictd.interfaces.views.resources.workloads import find_evicting_uids
from evictd.rules.host.warnings.forecast.descriptions import DescribedForecast, describe_forecast
from evictd_schemas import GrowthForecast, topics

__all__ = ["DescribedForecast", "describe_forecast", "describe_forecasts", "list_current_forecasts"]


def list_current_forecasts(cache: Cache, node: str, now: datetime) -> list[GrowthForecast]:
    """Return a node's forecasts, except those about workloads that are stopped or being evicted.

    An unreachable node has none, since its last Decision is outdated.
    """
    decision = cache.get(topics.DECISION, node)
    if decision is None or not decision.forecasts or explain_unreachable(cache, node, now):
        return []
    evicted_uids = {entry.message.uid for entry in cache.objects(topics.STOPPED, node)}
    evicted_uids |= find_evicting_uids(cache, node)
    return [item for item in decision.forecasts if item.pod.uid not in evicted_uids]


def describe_forecasts(cache: Cache, node: str, now: datetime) -> Iterator[DescribedForecast]:
    """Describe a node's forecasts, soonest first. The time left is by the node's own clock."""
    observation = cache.get(topics.OBSERVATION, node)
    if observation is None:
        return
    swap = observation.signals.get(SWAP_AVAILABLE)
    for item in list_current_forecasts(cache, node, now):
        seconds = (item.expected_time - observation.time).total_seconds()
        seconds -= observation_age_seconds(cache, node, now) or 0
        holds = list_all_holds(cache, node, now)
        has_swap, pods = bool(swap and swap.available), observation.pods or ()
        yield describe_forecast(item, seconds, holds, has_swap=has_swap, pods=pods)
