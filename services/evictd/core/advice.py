"""Name the setting that would prevent an incident, for `evictd report` and notifications.

The worker that sees an incident describes its cause as an `Offender` in the event's data. A
workload that was evicted for another's growth is no offender, so no limit is suggested for it.
"""

import math
from collections.abc import Mapping
from enum import StrEnum
from typing import Annotated

import msgspec
from msgspec import Meta, Struct

from evictd.core import structs
from evictd.core.causes import format_amount
from evictd.core.host_processes import PROCESS_RUNTIME
from evictd.core.identity import NO_PROJECT, is_unnamed_job, service_key
from evictd.core.log_advice import ROTATION_LINE
from evictd.core.pods import KUBERNETES_RUNTIME, MEMORY
from evictd.core.restart_level import has_restart_level
from evictd.core.signals.names import MEMORY_AVAILABLE, PID_AVAILABLE
from evictd.core.signals.quantities import MEBIBYTE
from evictd.core.workload_kinds import BUILD_RUNTIME, Kind, is_build
from evictd.core.workload_policy import RestorePolicy
from evictd_schemas import Pod, Reason

OFFENDER_KEY = "offender"
"""The key of an `Offender`'s JSON in a request's annotations."""
GROWTH_FACTOR_MIN = 2
"""A limit is suggested if the peak is this many times the normal usage. It would be tight below."""
RESTART_PERCENT = 80
STEPS = (1, 1.2, 1.5, 2, 2.5, 3, 4, 5, 6, 7, 8, 10)
"""A suggested limit is one of these times a power of ten, which is at most 15% off."""
NAME_LENGTH_MAX = 1_000

Amount = Annotated[int, Meta(ge=0, le=2**63 - 1)]
Name = Annotated[str, Meta(max_length=NAME_LENGTH_MAX)]


class Excess(StrEnum):
    """What an offender uses too much of."""

    MEMORY = "memory"
    PIDS = "pids"
    LOGS = "logs"
    FILES = "files"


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


class Offender(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The service that caused an incident. Amounts are bytes or PIDs, and None if unknown.

    - `at_limit`: `peak` is its own limit, so the host was not short.
    - `restartable`: it has no `restartAbove`, and that setting would work for it.
    - `program`: the single process of the workload that grew, if any.
    - `image`: set for a job whose name changes with each run.
    """

    workload: Name
    excess: Excess
    normal: Amount | None = None
    peak: Amount | None = None
    at_limit: bool = False
    runtime: Name = ""
    restartable: bool = False
    program: Name = ""
    image: Name = ""


def build_offender(
    pod: Pod,
    excess: Excess,
    *,
    normal: int | None = None,
    peak: int | None = None,
    at_limit: bool = False,
) -> Offender:
    """Describe a workload or host process as the cause of an incident."""
    advised = structs.replace(pod, restart_above=f"{RESTART_PERCENT}%", limits={MEMORY: MEBIBYTE})
    name = service_key(pod)  # That of a host process ends in its PID.
    returns = pod.restore != RestorePolicy.NEVER or pod.kind == Kind.SWARM_TASK or bool(pod.owner)
    return Offender(
        workload=name.rpartition("-")[0] if pod.runtime == PROCESS_RUNTIME else name,
        excess=excess,
        normal=normal or None,
        peak=peak,
        at_limit=at_limit,
        runtime=BUILD_RUNTIME if is_build(pod) else str(pod.kind or pod.runtime),
        restartable=returns and not pod.restart_above and has_restart_level(advised),
        image=pod.image if is_unnamed_job(pod) else "",
    )


def offender_annotations(offender: Offender | None) -> dict[str, str]:
    """Return the annotations that carry the offender from a request to the controller's events."""
    return {} if offender is None else {OFFENDER_KEY: msgspec.json.encode(offender).decode()}


def find_annotated_offender(reason: Reason | None) -> Offender | None:
    """Return the offender in a request's reason, or None. Any requester can write annotations."""
    text = "" if reason is None else reason.annotations.get(OFFENDER_KEY, "")
    try:
        return msgspec.json.decode(text, type=Offender)
    except (msgspec.DecodeError, RecursionError):
        return None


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
        return "make it delete old files, or give it its own disk; see `evictd get disk`"
    if offender.program:  # At a limit on the workload, the kernel could kill any of its processes.
        return f"limit the memory per process in the settings of {offender.program}"
    if offender.runtime == BUILD_RUNTIME:
        return "run fewer build jobs in parallel, or build on another host"
    return _suggest_limit(offender)


def _suggest_limit(offender: Offender) -> str:
    """Suggest a limit halfway to the usage that exhausted the host, or twice a reached limit."""
    is_memory = offender.excess is Excess.MEMORY
    normal, peak = offender.normal or 0, offender.peak or 0
    if not offender.at_limit and peak < GROWTH_FACTOR_MIN * normal:
        remedy = "add memory" if is_memory else "raise the host's PID limit"
        return f"the host has too little headroom for it, so {remedy} or move a workload"
    if not peak:
        return f"{'raise its' if offender.at_limit else 'give it a'} {offender.excess} limit"
    unit = MEBIBYTE if is_memory else 1
    limit = math.ceil(2 * peak / unit) if offender.at_limit else _round((normal + peak) / 2 / unit)
    if offender.runtime == PROCESS_RUNTIME:
        return f"run it with systemd, and set {LIMITS['systemd'][offender.excess].format(limit)}"
    container = RUN_LIMITS if offender.workload.startswith(f"{NO_PROJECT}/") else COMPOSE_LIMITS
    text = f"set {LIMITS.get(offender.runtime, container)[offender.excess].format(limit)}"
    if not (is_memory and offender.restartable):
        return text
    level = f"{RESTART_PERCENT}%"
    if offender.runtime == KUBERNETES_RUNTIME:  # A pod needs a size.
        level = f"{(peak // unit if offender.at_limit else limit) * RESTART_PERCENT // 100}Mi"
    restart = f"`restartAbove: {level}` in evictd's configuration"
    return f"{text}, {'or' if offender.at_limit else 'and'} {restart} if it leaks"


def _round(amount: float) -> int:
    """Round to a coarse step, so that repeats of one incident get the same suggestion."""
    magnitude: int = 10 ** max(0, math.floor(math.log10(max(1, amount))))
    nearest = min((step * magnitude for step in STEPS), key=lambda step: abs(step - amount))
    return round(nearest)
