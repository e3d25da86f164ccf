"""Put a forecast into words, for events, `evictd status` and the dashboard.

A *forecast* says when a workload's growth will reach a *boundary*, such as a threshold or its own
limit, and what evictd will do then. A *hold* is an operator's command that pauses a workload's
eviction and restore. A workload is *steered* if its OOM score is raised.
"""

from collections.abc import Collection, Iterator

from msgspec import Struct

from evictd.core.protocol.holds import find_hold
from evictd.core.signals.data_disks import describe_mount_point
from evictd.core.signals.names import DISK_RESOURCES, PID_AVAILABLE, resource_of
from evictd.core.signals.quantities import format_with_unit
from evictd.core.text.formatting import format_period
from evictd.core.workloads.names import qualified_name
from evictd.rules.host.attribution.disk.forecast import HORIZON_SECONDS
from evictd_schemas import GrowthForecast, OperatorCommand, Pod
from evictd_schemas.values.decision import Boundary, Obstacle, Outcome
from evictd_schemas.values.pressure import Resource

ROUNDING_SECONDS = 5
OBSTACLES: dict[str, str] = {
    Obstacle.HELD: "it is held",
    Obstacle.PROTECTED: "it is protected",
    Obstacle.NOT_OPTED_IN: "it is not opted in",
    Obstacle.HOST_PROCESS: "it is a host process",
    Obstacle.NEEDED: "another workload needs it",
    Obstacle.FAILED: "its last eviction failed",
    Obstacle.NO_THRESHOLD: "this disk has no threshold",
}
VERBS: dict[str, str] = {Outcome.STOP: "stop", Outcome.RESTART: "restart"}
PRESSURE_PHRASES: dict[Resource | None, str] = {
    Resource.MEMORY: "memory runs low",
    Resource.PIDS: "PIDs run low",
    Resource.INODES: "inodes run low",
}
RATE_UNITS = ((1, "second"), (60, "minute"), (3_600, "hour"))


class DescribedForecast(Struct, frozen=True, kw_only=True, rename="camel"):
    """A forecast with its text. `seconds` is the time that is left.

    `summary` is one sentence with the workload, the time and what will happen, and `outlook` is
    that without the workload. `detail` has the amounts and the reasons, and `rate` the growth
    alone, such as `8Mi per second`.
    """

    forecast: GrowthForecast
    seconds: float
    summary: str
    detail: str
    rate: str
    outlook: str = ""


def describe_forecast(
    item: GrowthForecast,
    seconds: float,
    holds: Collection[OperatorCommand] = (),
    *,
    has_swap: bool = False,
    pods: Collection[Pod] = (),
) -> DescribedForecast:
    """Describe a forecast. `holds` may be newer than it, or come from the node's hold file."""

    def is_held(*, hard: bool) -> bool:
        running = {pod.uid: pod for pod in pods}
        victims = (
            running.get(victim.uid) or qualified_name(victim)
            for victim in ((item.pod,) if item.process else item.victims)
        )
        return any(find_hold(holds, pod, hard=hard, utc=item.expected_time) for pod in victims)

    when = _format_time(seconds)
    notes = [_describe_amounts(item)]

    if item.outcome == Outcome.KILL:
        limit = _format(item, item.level)
        action = f"the kernel will kill it at its limit of {limit} {when}"
        if has_swap:
            action = f"it reaches its limit of {limit} {when}, and the kernel will swap or kill it"
    elif not item.victims:
        action = f"{_describe_boundary(item)} {when}, and {_describe_inaction(item)}"
    elif item.dry_run or is_held(hard=item.hard):
        why = "is not in act mode" if item.dry_run else "a hold delays that"
        action = f"{_describe_plan(item, 'would', when)}, but {why}"
    else:
        action = _describe_plan(item, "will", when)
        if is_held(hard=False):
            notes.append("The hold does not cover this hard eviction.")

    notes += _explain(item)
    if item.full_time is not None and item.boundary == Boundary.THRESHOLD:
        full = _format_time(seconds + (item.full_time - item.expected_time).total_seconds())
        notes.append(f"At this rate, {_describe_full(item)} {full}.")

    return DescribedForecast(
        forecast=item,
        seconds=round(max(0, seconds), 1),
        summary=f"{describe_grower(item)}; {action}.",
        detail=" ".join(notes),
        rate=_format_rate(item),
        outlook=action,
    )


def describe_grower(item: GrowthForecast) -> str:
    """Say what is growing, such as "shop/web is filling the disk"."""
    name = item.service or qualified_name(item.pod)
    resource = resource_of(item.signal)
    if item.exemption == Obstacle.UNATTRIBUTED:
        name = "Something other than a measured workload"
    location = describe_mount_point(item.signal)
    if resource is Resource.INODES:
        return f"{name} is using up the inodes{location}"
    return f"{name} is {'filling the disk' if resource in DISK_RESOURCES else 'growing'}{location}"


def _describe_plan(item: GrowthForecast, verb: str, when: str) -> str:
    """Say when evictd evicts. A slow writer is not stopped at the threshold, but later."""
    eviction = f"evictd {verb} {_describe_eviction(item)}"
    spare = item.full_time and (item.full_time - item.expected_time).total_seconds()
    if item.boundary == Boundary.FULL:
        return f"{_describe_boundary(item)} {when}, and {eviction} before then"
    if item.step_seconds:
        return f"{_describe_boundary(item)} {when}, and from then on {eviction} during a step"
    if spare and spare > HORIZON_SECONDS:
        return f"{_describe_boundary(item)} {when}, and {eviction} a day before none is left"
    return f"{eviction} {when}"


def _describe_full(item: GrowthForecast) -> str:
    is_inodes = resource_of(item.signal) is Resource.INODES
    return "no inode will be left" if is_inodes else "the disk will be full"


def _describe_eviction(item: GrowthForecast) -> str:
    if item.process:
        return f"end its runaway {item.process} process"
    is_victim = item.pod in item.victims
    text = "it" if is_victim and not item.service else qualified_name(item.victims[0])
    if others := len(item.victims) - 1:
        text += f" and {others} other workload{'s' if others > 1 else ''}"

    verb = VERBS.get(Outcome.RESTART if item.returns_soon else item.outcome, "evict")
    reclaim = "reclaim disk space and, if that is not enough, " if item.reclaims_first else ""
    return f"{reclaim}{verb} {text}{'' if is_victim else ' instead'}"


def _describe_boundary(item: GrowthForecast) -> str:
    if item.boundary == Boundary.RESTART_ABOVE:
        return "it is due for a restart"
    if item.boundary == Boundary.FULL:
        return _describe_full(item)
    return PRESSURE_PHRASES.get(resource_of(item.signal), "disk space runs low")


def _describe_inaction(item: GrowthForecast) -> str:
    if item.steered:
        return "evictd will raise its OOM score so that the kernel kills it first"
    if item.outcome == Outcome.TRUNCATE:
        if item.dry_run:
            return "evictd would truncate its log, but is not in act mode"
        return "evictd will truncate its log instead of stopping it"
    if item.exemption == Obstacle.UNATTRIBUTED:
        can_reclaim = item.reclaims_first and not item.dry_run
        return f"evictd {'can only reclaim unused data' if can_reclaim else 'will stop nothing'}"

    reason = OBSTACLES.get(item.exemption, "that would not help")
    verb = "restart" if item.boundary == Boundary.RESTART_ABOVE else "stop"
    reclaim = "reclaim disk space but " if item.reclaims_first and not item.dry_run else ""
    return f"evictd will {reclaim}not {verb} it because {reason}"


def _describe_amounts(item: GrowthForecast) -> str:
    usage = _format(item, item.usage)
    level = _format(item, item.level)
    total = " in all" if resource_of(item.signal) in DISK_RESOURCES else ""
    text = f"It uses {usage}{total} and adds {_format_rate(item)}"
    if item.exemption == Obstacle.UNATTRIBUTED:
        text = f"Disk usage grows by {_format_rate(item)}"

    if item.boundary == Boundary.THRESHOLD:
        owner = "disk" if describe_mount_point(item.signal) else "host"
        return f"{text}, which will leave the {owner} with less than {level}."
    is_restart = item.boundary == Boundary.RESTART_ABOVE
    return f"{text}. Its restartAbove is {level}." if is_restart else f"{text}."


def _explain(item: GrowthForecast) -> Iterator[str]:
    """Yield the reasons that would make the summary too long."""
    if item.process:
        yield "The workload itself keeps running."
        return
    is_spared = bool(item.victims) and item.pod not in item.victims
    if (is_spared or item.steered) and item.exemption in OBSTACLES:
        yield f"evictd cannot stop it because {OBSTACLES[item.exemption]}."
    elif is_spared and resource_of(item.signal) in DISK_RESOURCES:
        yield f"{qualified_name(item.victims[0])} is filling the disk too."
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
    if item.step_seconds:
        amount = _format(item, item.per_second * item.step_seconds)
        return f"{amount} in one step every {format_period(item.step_seconds)}"
    least = 2 if resource_of(item.signal) in (Resource.PIDS, Resource.INODES) else 1 << 20
    seconds, unit = next(
        (entry for entry in RATE_UNITS if item.per_second * entry[0] >= least), RATE_UNITS[-1]
    )
    return f"{_format(item, item.per_second * seconds)} per {unit}"


def _format(item: GrowthForecast, amount: float) -> str:
    return format_with_unit(item.signal, amount) + (" PIDs" if item.signal == PID_AVAILABLE else "")
