"""Say when an evicted workload runs again, or what the operator must do about it.

The evictor writes its plan into the request's annotations, from which the controller completes the
`Evicted` event.

That statement is the *outlook*. In a plan, the *cause* was evicted for its own growth, a workload
that *yielded* was stopped in a cause's place, and the *leader* is the workload that others had to
stop with.
"""

import shlex

from evictd.core.protocol.annotations import RequestAnnotations, read_annotations
from evictd.core.text.formatting import format_period
from evictd.core.workload_rules.restore_waits import FOREGROUND_RUN
from evictd.core.workloads.host_processes import PROCESS_RUNTIME
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import KUBERNETES_RUNTIME
from evictd.core.workloads.policy import allows_restore, has_restart_policy
from evictd_schemas import Pod, Reason
from evictd_schemas.decision import RestorePlan
from evictd_schemas.events.evictions import Outlook
from evictd_schemas.values.observation import EvictionAction, Kind, RestorePolicy

NOTABLE_WAIT_SECONDS = 10.0
"""A shorter wait is over before an operator could act, and is not reported as a back-off."""
UNSTARTABLE_RUNTIMES = ("cgroup", PROCESS_RUNTIME)


def annotate_plan(plan: RestorePlan) -> RequestAnnotations:
    """Return the annotations that put a plan into words."""
    period = format_period(plan.wait_seconds)
    if plan.yielded_to is not None:
        return RequestAnnotations(restore="once there is room for it")
    if not plan.is_cause:
        return RequestAnnotations(restore=f"once there has been room for it for {period}")
    if plan.pod != plan.leader:
        return RequestAnnotations(restore=f"together with {qualified_name(plan.leader)}")
    if plan.wait_seconds >= NOTABLE_WAIT_SECONDS:
        return RequestAnnotations(restore=f"in {period} at the earliest", back_off=plan.why)
    if plan.starved is not None:
        return RequestAnnotations(
            restore=f"as soon as {qualified_name(plan.starved)} has recovered"
        )
    return RequestAnnotations(
        restore=f"in {period} at the earliest" if plan.wait_seconds >= 1 else "as soon as it fits"
    )


def annotate_disk_plan(plan: RestorePlan, files: str, *, frees_space: bool) -> RequestAnnotations:
    """Like `annotate_plan`, for a stop under disk pressure.

    `files` describes what the workload stores. The stop `frees_space` if it closes deleted files.
    """
    if plan.pod != plan.leader:
        return annotate_plan(plan)
    name = shlex.quote(qualified_name(plan.pod))
    period = format_period(plan.wait_seconds)
    when = f"once there is room and free space has been steady for {period}"
    if frees_space:
        when = f"right away if the stop has freed enough, or else {when}"
    return RequestAnnotations(
        restore=(
            f"{when}. `evictd get disk` shows {files}, and `evictd hold 2h {name}` keeps it "
            "stopped while you work on them"
        ),
        frees_space=frees_space,
    )


def describe_outlook(
    pod: Pod, reason: Reason, *, is_stopped_by_evictd: bool, own_exit: str = ""
) -> tuple[Outlook, str]:
    """Return what becomes of a stopped workload, with a clause that says so; it may be empty.

    `own_exit` comes from `describe_own_exit`, if the workload has ended by itself.
    """
    if pod.kind == Kind.SWARM_TASK:
        return Outlook.EXTERNAL, "Swarm replaces the task"
    if pod.runtime == KUBERNETES_RUNTIME:
        return Outlook.EXTERNAL, ""
    is_unstartable = pod.kind == Kind.BUILD or pod.runtime in UNSTARTABLE_RUNTIMES
    if is_unstartable or own_exit or not is_stopped_by_evictd:
        text = "" if is_unstartable else own_exit
        return Outlook.EXTERNAL, text or "evictd does not start it again"

    remedy = suggest_restore(qualified_name(pod))
    if pod.restore == RestorePolicy.NEVER:  # as for a `--rm` container or a transient unit
        return Outlook.MANUAL, f"it stays stopped; {remedy}, unless the stop has removed it"
    if pod.is_foreground_run:
        return Outlook.MANUAL, f"it stays stopped, because {FOREGROUND_RUN.message}; {remedy}"
    if pod.restore != RestorePolicy.AUTO or not allows_restore(reason):
        return Outlook.MANUAL, f"it stays stopped; {remedy}"

    annotations = read_annotations(reason)
    when = annotations.restore or "once the pressure has ended and it fits"
    if why := annotations.back_off:
        return Outlook.BACK_OFF, f"it starts again {when}, because {why}"
    return Outlook.AUTOMATIC, f"it starts again {when}"


def describe_own_exit(pod: Pod, *, is_running_again: bool) -> str:
    """Say what becomes of a workload that has ended before evictd could stop it, if known."""
    if is_running_again:
        return "it is already running again"
    if pod.lacks_restart_policy:
        return "it has no restart policy, so it stays stopped until you start it"
    return "its restart policy starts it again" if has_restart_policy(pod) else ""


def explain_unrestartable(pod: Pod) -> str | None:
    """Return why evictd could not start a workload again after stopping it, or None if it can."""
    if pod.runtime == KUBERNETES_RUNTIME:
        return "an evicted pod is deleted; use `kubectl rollout restart`"
    if pod.kind == Kind.SWARM_TASK:
        return "only Swarm starts its tasks; use `docker service update --force`"
    if pod.kind == Kind.BUILD or pod.runtime in UNSTARTABLE_RUNTIMES:
        return "evictd cannot start a build, a cgroup or a process"
    if pod.action == EvictionAction.WEBHOOK:
        return "`action: webhook` leaves its stop to a webhook"
    if pod.restore == RestorePolicy.NEVER:
        return "it has `restore: never`, as do `--rm` and one-off containers and transient units"
    return None


def suggest_restore(name: str) -> str:
    return f"to start it, run `evictd restore {shlex.quote(name)}`"
