"""Name the setting that would prevent an incident, for `evictd report` and notifications.

The worker that sees an incident describes its cause as an `Offender` in the event's data. A
workload that was evicted for another's growth is no offender, so no limit is suggested for it.

`normal` is the offender's steady usage, `peak` its usage in the incident, and `ceiling` the most
that the host can spare for it.
"""

import math
from collections.abc import Iterable, Mapping

from evictd.core import structs
from evictd.core.signals.data_disks import mount_point_of
from evictd.core.signals.names import ALLOCATABLE_MEMORY_AVAILABLE, MEMORY_AVAILABLE, PID_AVAILABLE
from evictd.core.signals.quantities import MIB
from evictd.core.text.causes import format_amount
from evictd.core.text.log_advice import ROTATION_LINE
from evictd.core.workload_rules.restart_level import has_restart_level
from evictd.core.workloads.host_processes import PROCESS_RUNTIME
from evictd.core.workloads.identity import NO_PROJECT, is_unnamed_job, service_key
from evictd.core.workloads.kinds import BUILD_RUNTIME, is_build
from evictd.core.workloads.pods import KUBERNETES_RUNTIME, MEMORY
from evictd_schemas import Pod, ThresholdStatus
from evictd_schemas.events.offender import Excess, Offender
from evictd_schemas.values.observation import Kind, RestorePolicy

GROWTH_FACTOR_MIN = 2
"""A limit is suggested only if the peak is at least this many times the normal usage."""
LIMIT_FACTOR_MIN = 1.25
"""A suggested limit is at least this many times the normal usage."""
MARGIN_FACTOR = 1.1
"""The least ratio of a raised limit to the old one, and of a restart level to the normal usage."""
RESTART_PERCENTS = (80, 90)
"""The suggested `restartAbove` is the first of these that is clear of the normal usage."""
STEPS = (1, 1.2, 1.5, 2, 2.5, 3, 4, 5, 6, 7, 8, 10)
"""A suggested limit is one of these times a power of ten, which is at most 15% off."""


COMPOSE_LIMITS = {
    Excess.MEMORY: "`mem_limit: {}m` in its Compose file",
    Excess.PIDS: "`pids_limit: {}` in its Compose file",
}
RUN_LIMITS = {
    Excess.MEMORY: "`--memory {}m` in its run command",
    Excess.PIDS: "`--pids-limit {}` in its run command",
}
LIMITS: Mapping[str, Mapping[Excess, str]] = {
    "systemd": {
        Excess.MEMORY: "`MemoryMax={}M` in its unit",
        Excess.PIDS: "`TasksMax={}` in its unit",
    },
    "cgroup": {
        Excess.MEMORY: "`memory.max={}M` in its cgroup",
        Excess.PIDS: "`pids.max={}` in its cgroup",
    },
    KUBERNETES_RUNTIME: {
        Excess.MEMORY: "`resources.limits.memory: {}Mi` in its pod spec",
        Excess.PIDS: "`podPidsLimit: {}` in the kubelet's configuration",
    },
    Kind.SWARM_TASK: {
        Excess.MEMORY: "`deploy.resources.limits.memory: {}M` in its stack file",
        Excess.PIDS: "`deploy.resources.limits.pids: {}` in its stack file",
    },
}
"""How the runtimes other than Docker and Podman spell a limit in mebibytes or PIDs, and where."""


def build_offender(
    pod: Pod,
    excess: Excess,
    *,
    normal: int | None = None,
    peak: int | None = None,
    at_limit: bool = False,
    ceiling: int | None = None,
) -> Offender:
    """Describe a workload or host process as the cause of an incident."""
    # Try the advice on a copy, to find out whether `restartAbove` would take effect.
    advised = structs.replace(pod, restart_above=f"{RESTART_PERCENTS[0]}%", limits={MEMORY: MIB})
    name = service_key(pod)  # That of a host process ends in its PID.
    can_run_again = (
        pod.restore != RestorePolicy.NEVER or pod.kind == Kind.SWARM_TASK or bool(pod.owner)
    )
    return Offender(
        workload=name.rpartition("-")[0] if pod.runtime == PROCESS_RUNTIME else name,
        excess=excess,
        normal=normal or None,
        peak=peak,
        at_limit=at_limit,
        runtime=BUILD_RUNTIME if is_build(pod) else str(pod.kind or pod.runtime),
        restartable=can_run_again and not pod.restart_above and has_restart_level(advised),
        image=pod.image if is_unnamed_job(pod) else "",
        ceiling=ceiling,
    )


def build_disk_offender(signal: str, writer: Pod | None, *, is_log: bool = False) -> Offender:
    """Describe what fills a signal's disk. `writer` is None if no workload explains it."""
    excess = Excess.LOGS if is_log else Excess.FILES
    offender = build_offender(writer, excess) if writer else Offender(workload="", excess=excess)
    return structs.replace(offender, disk=mount_point_of(signal) or "")


def measure_spare(thresholds: Iterable[ThresholdStatus], signal: str, available: float) -> float:
    """Return how much of the `available` memory or PIDs lies above every threshold.

    The result is negative under pressure.
    """
    spare = [available]
    for item in thresholds:
        if item.signal == signal:
            spare.append(available - (item.quantity or 0))
        elif (signal, item.signal) == (MEMORY_AVAILABLE, ALLOCATABLE_MEMORY_AVAILABLE):
            spare += [] if item.available is None else [item.available - (item.quantity or 0)]
    return min(spare)


def compute_ceiling(usage: float, spare: float, replicas: int = 1) -> int:
    """Return the most that a workload can use. A service's `replicas` all get the same limit."""
    return max(0, int(usage + min(spare, spare / max(1, replicas))))


def advise(offender: Offender) -> str:
    """Give the usage and the remedy: "normally 61Mi, peak 450Mi; set `mem_limit: 250m` ..."."""
    signal = PID_AVAILABLE if offender.excess is Excess.PIDS else MEMORY_AVAILABLE
    peak = "at its limit of" if offender.at_limit else "peak"
    usage = ", ".join(
        f"{label} {format_amount(signal, amount)}"
        for label, amount in (("normally", offender.normal), (peak, offender.peak))
        if amount is not None
    )
    return "; ".join(filter(None, (usage, suggest_setting(offender))))


def suggest_setting(offender: Offender) -> str:
    """Say what to change, in the syntax of the offender's runtime."""
    if offender.excess is Excess.LOGS:
        return f"set `{ROTATION_LINE}`"
    if offender.excess is Excess.FILES:
        return f"{_suggest_cleanup(offender)}; see `evictd get disk`"
    if offender.program:  # At a limit on the workload, the kernel could kill any of its processes.
        quantity = "number of processes" if offender.is_pool else "memory per process"
        return f"limit the {quantity} in the settings of {offender.program}"
    if offender.runtime == BUILD_RUNTIME:
        return "run fewer build jobs in parallel, or build on another host"
    return _suggest_raise(offender) if offender.at_limit else _suggest_limit(offender)


def _suggest_cleanup(offender: Offender) -> str:
    if not offender.workload:
        return "delete old files, or enlarge the disk"
    if offender.disk:
        return f"make it delete old files on {offender.disk}, or enlarge that disk"
    return "make it delete old files, or give it its own disk"


def _suggest_limit(offender: Offender) -> str:
    """Suggest a limit halfway from the normal usage to the peak that exhausted the host.

    If the normal usage is unknown, suggest the most that the host can spare, because a lower limit
    might keep the workload from starting.
    """
    unit = _get_unit(offender)
    normal = offender.normal or 0
    peak = offender.peak or 0
    if not peak or (not normal and offender.ceiling is None):
        return f"give it a {'memory' if unit > 1 else 'PID'} limit"
    most = _round_down(min(peak, peak if offender.ceiling is None else offender.ceiling) / unit)
    limit = min(most, _round((normal + peak) / 2 / unit)) if normal else most
    if peak < GROWTH_FACTOR_MIN * normal or limit * unit < max(1, LIMIT_FACTOR_MIN * normal):
        remedy = f"{_suggest_capacity(offender)} or move a workload"
        return f"the host has too little headroom for it, so {remedy}"
    restart = _suggest_restart(offender, limit)
    return _format_limit(offender, limit) + (f", and {restart} if it leaks" if restart else "")


def _suggest_raise(offender: Offender) -> str:
    """Suggest twice a reached limit, or as much of that as the host can spare."""
    unit = _get_unit(offender)
    reached = offender.peak or 0
    restart = _suggest_restart(offender, reached // unit)
    if offender.ceiling is None or not reached:
        text = f"raise its {'memory' if unit > 1 else 'PID'} limit as far as the host can spare"
    elif (limit := _fit_doubled(reached, offender.ceiling, unit)) * unit >= MARGIN_FACTOR * reached:
        text = _format_limit(offender, limit)
        text += " (the host can spare no more)" if limit * unit < 2 * reached else ""
        return text + (f", or {restart} if it leaks" if restart else "")
    else:
        text = f"{_suggest_capacity(offender)}, because the host cannot spare a higher limit"
    return text + (f", or set {restart} if it leaks" if restart else "")


def _fit_doubled(reached: int, ceiling: int, unit: int) -> int:
    doubled = math.ceil(2 * reached / unit)
    return doubled if doubled * unit <= ceiling else _round_down(ceiling / unit)


def _get_unit(offender: Offender) -> int:
    """Return the unit in which a limit is written: a mebibyte or one PID."""
    return MIB if offender.excess is Excess.MEMORY else 1


def _suggest_capacity(offender: Offender) -> str:
    return "add memory" if offender.excess is Excess.MEMORY else "raise the host's PID limit"


def _format_limit(offender: Offender, limit: int) -> str:
    if offender.runtime == PROCESS_RUNTIME:
        return f"run it with systemd, and set {LIMITS['systemd'][offender.excess].format(limit)}"
    container = RUN_LIMITS if offender.workload.startswith(f"{NO_PROJECT}/") else COMPOSE_LIMITS
    return f"set {LIMITS.get(offender.runtime, container)[offender.excess].format(limit)}"


def _suggest_restart(offender: Offender, limit: int) -> str:
    """Name a `restartAbove` for a limit in mebibytes; empty if none would work."""
    is_process = offender.runtime == PROCESS_RUNTIME
    if offender.excess is not Excess.MEMORY or not offender.restartable or is_process:
        return ""
    least = MARGIN_FACTOR * (offender.normal or 0) / MIB
    for percent in RESTART_PERCENTS:
        if (size := limit * percent // 100) > least:
            level = f"{size}Mi" if offender.runtime == KUBERNETES_RUNTIME else f"{percent}%"
            return f"`restartAbove: {level}` in evictd's configuration"  # A pod needs a size.
    return ""


def _round_down(amount: float) -> int:
    """Keep two significant digits."""
    step: int = 10 ** max(0, len(str(int(amount))) - 2)
    return int(amount) // step * step


def _round(amount: float) -> int:
    """Round to a coarse step, so that repeats of one incident get the same suggestion."""
    magnitude: int = 10 ** max(0, math.floor(math.log10(max(1, amount))))
    nearest = min((step * magnitude for step in STEPS), key=lambda step: abs(step - amount))
    return round(nearest)
