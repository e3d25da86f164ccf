"""Put the evictor's forecasts into words, for `evictd status` and the dashboard."""

from collections.abc import Collection, Iterator
from datetime import datetime

from msgspec import Struct

from evictd.client import Cache
from evictd.core.causes import format_period
from evictd.core.formatting import qualified_name
from evictd.core.holds import find_hold
from evictd.core.signals.names import PID_AVAILABLE, SWAP_AVAILABLE, Resource, resource_of
from evictd.core.signals.quantities import format_with_unit
from evictd.evictor.state.forecasts import Boundary, Obstacle, Outcome
from evictd.views.holds import list_all_holds
from evictd.views.node_health import explain_unreachable, observation_age_seconds
from evictd.views.workloads import find_evicting_uids
from evictd_schemas import GrowthForecast, OperatorCommand, Pod, topics

ROUNDING_SECONDS = 5
OBSTACLES: dict[str, str] = {
    Obstacle.HELD: "it is held",
    Obstacle.PROTECTED: "it is protected",
    Obstacle.NOT_OPTED_IN: "it is not opted in",
    Obstacle.HOST_PROCESS: "it is a host process",
    Obstacle.NEEDED: "another workload needs it",
    Obstacle.FAILED: "its last eviction failed",
}
VERBS: dict[str, str] = {Outcome.STOP: "stop", Outcome.RESTART: "restart"}
SHORTAGES: dict[Resource | None, str] = {
    Resource.MEMORY: "memory runs low",
    Resource.PIDS: "PIDs run low",
    Resource.INODES: "inodes run low",
}
RATE_UNITS = ((1, "second"), (60, "minute"), (3_600, "hour"))


class DescribedForecast(Struct, frozen=True, kw_only=True, rename="camel"):
    """A forecast with its text. `seconds` is the time that is left.

    `summary` is one sentence with the workload, the time and what will happen. `detail` has the
    figures and the reasons, and `rate` the growth alone, such as `8Mi per second`.
    """

    forecast: GrowthForecast
    seconds: float
    summary: str
    detail: str
    rate: str


def list_current_forecasts(cache: Cache, node: str, now: datetime) -> list[GrowthForecast]:
    """Return a node's forecasts, unless the node is silent or their eviction has begun."""
    decision = cache.get(topics.DECISION, node)
    if decision is None or not decision.forecasts or explain_unreachable(cache, node, now):
        return []
    ending = {entry.message.uid for entry in cache.objects(topics.STOPPED, node)}
    ending |= find_evicting_uids(cache, node)
    return [item for item in decision.forecasts if item.pod.uid not in ending]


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


def describe_forecast(
    item: GrowthForecast,
    seconds: float,
    holds: Collection[OperatorCommand] = (),
    *,
    has_swap: bool = False,
    pods: Collection[Pod] = (),
) -> DescribedForecast:
    """Describe a forecast. `holds` may be newer than it, or come from the node's hold file."""
    name = qualified_name(item.pod)

    def is_held(*, hard: bool) -> bool:
        running = {pod.uid: pod for pod in pods}
        victims = (running.get(victim.uid) or qualified_name(victim) for victim in item.victims)
        return any(find_hold(holds, pod, hard=hard, utc=item.expected_time) for pod in victims)

    when, notes = _format_time(seconds), [_describe_figures(item)]
    if item.outcome == Outcome.KILL:
        limit = _format(item, item.level)
        action = f"the kernel will kill it at its limit of {limit} {when}"
        if has_swap:
            action = f"it reaches its limit of {limit} {when}, and the kernel will swap or kill it"
    elif not item.victims:
        action = f"{_describe_boundary(item)} {when}, and {_describe_inaction(item)}"
    elif item.dry_run:
        action = f"evictd would {_describe_eviction(item)} {when}, but is not in act mode"
    elif is_held(hard=item.hard):
        action = f"evictd would {_describe_eviction(item)} {when}, but a hold delays that"
    else:
        action = f"evictd will {_describe_eviction(item)} {when}"
        if is_held(hard=False):
            notes.append("The hold does not cover this hard eviction.")
    notes += _explain(item)
    is_disk = resource_of(item.signal) not in (Resource.MEMORY, Resource.PIDS)
    return DescribedForecast(
        forecast=item,
        seconds=round(max(0, seconds), 1),
        summary=f"{name} is {'filling the disk' if is_disk else 'growing'}; {action}.",
        detail=" ".join(notes),
        rate=_format_rate(item),
    )


def _describe_eviction(item: GrowthForecast) -> str:
    is_victim = item.pod in item.victims
    text = "it" if is_victim else qualified_name(item.victims[0])
    if others := len(item.victims) - 1:
        text += f" and {others} other workload{'s' if others > 1 else ''}"
    verb = VERBS.get(item.outcome, "evict")
    reclaim = "reclaim disk space and, if that is not enough, " if item.reclaims_first else ""
    return f"{reclaim}{verb} {text}{'' if is_victim else ' instead'}"


def _describe_boundary(item: GrowthForecast) -> str:
    if item.boundary == Boundary.RESTART_ABOVE:
        return "it is due for a restart"
    return SHORTAGES.get(resource_of(item.signal), "disk space runs low")


def _describe_inaction(item: GrowthForecast) -> str:
    if item.steered:
        return "evictd will raise its OOM score so that the kernel kills it first"
    reason = OBSTACLES.get(item.exemption, "that would not help")
    verb = "restart" if item.boundary == Boundary.RESTART_ABOVE else "stop"
    reclaim = "reclaim disk space but " if item.reclaims_first and not item.dry_run else ""
    return f"evictd will {reclaim}not {verb} it because {reason}"


def _describe_figures(item: GrowthForecast) -> str:
    usage, level = _format(item, item.usage), _format(item, item.level)
    text = f"It has written {usage}"
    if resource_of(item.signal) in (Resource.MEMORY, Resource.PIDS):
        text = f"It uses {usage}"
    text += f" and adds {_format_rate(item)}"
    if item.boundary == Boundary.THRESHOLD:
        return f"{text}, which will leave the host with less than {level}."
    return (
        f"{text}." if item.boundary == Boundary.LIMIT else f"{text}. Its restartAbove is {level}."
    )


def _explain(item: GrowthForecast) -> Iterator[str]:
    """Yield the reasons that the summary has no room for."""
    is_spared = bool(item.victims) and item.pod not in item.victims
    if (is_spared or item.steered) and item.exemption in OBSTACLES:
        yield f"evictd cannot stop it because {OBSTACLES[item.exemption]}."
    elif is_spared:
        yield f"{qualified_name(item.victims[0])} ranks ahead of it and frees enough."
    if is_spared and item.steered:
        yield "Its OOM score will be raised too, so that the kernel kills it first."


def _format_time(seconds: float) -> str:
    if seconds < ROUNDING_SECONDS:
        return "at any moment"
    return f"in about {format_period(round(seconds / ROUNDING_SECONDS) * ROUNDING_SECONDS)}"


def _format_rate(item: GrowthForecast) -> str:
    """Format the rate in the shortest unit of time in which it is at least 1Mi, or 2 of a count."""
    least = 2 if resource_of(item.signal) in (Resource.PIDS, Resource.INODES) else 1 << 20
    seconds, unit = next(
        (entry for entry in RATE_UNITS if item.per_second * entry[0] >= least), RATE_UNITS[-1]
    )
    return f"{_format(item, item.per_second * seconds)} per {unit}"


def _format(item: GrowthForecast, amount: float) -> str:
    return format_with_unit(item.signal, amount) + (" PIDs" if item.signal == PID_AVAILABLE else "")
