"""Decide which workloads a drain evicts, and in which order.

A drain stops all of a node's eligible workloads, for example before a reboot. A step is *blocked*
if its workload should be evicted but cannot be, for example because of a *hold*, which is an
operator's pause of evictions.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from evictd.core import structs
from evictd.core.compiled_config import Budget, Rules
from evictd.core.protocol.holds import find_hold, format_hold_expiry
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import KUBERNETES_RUNTIME, is_active, is_critical, is_never_evicted
from evictd.rules.eviction_manager.eligibility import find_exemption
from evictd.rules.host.selection.relations import sort_dependents_first
from evictd.workers.responder.policy.disruption_budgets import NodeWorkloads, first_violation
from evictd_schemas import OperatorCommand, Pod


class DrainState(StrEnum):
    """A workload's state in a drain. Skipped ones are not eligible, which is not a failure."""

    PLANNED = "Planned"
    EVICTED = "Evicted"
    SKIPPED = "Skipped"
    BLOCKED = "Blocked"
    CANCELED = "Canceled"


class DrainRisk(StrEnum):
    """What the eviction of a Kubernetes pod destroys. The value is the flag that accepts it."""

    POD = "--force"
    EMPTY_DIR = "--delete-emptydir-data"


LOSS_DESCRIPTIONS = {
    DrainRisk.POD: "no controller would recreate it",
    DrainRisk.EMPTY_DIR: "its emptyDir data would be deleted",
}


@dataclass(kw_only=True, eq=False)
class DrainStep:
    """One workload of a drain. `after` holds its dependents, which must be evicted first."""

    name: str
    pod: Pod
    after: tuple[DrainStep, ...] = ()
    state: DrainState = DrainState.PLANNED
    message: str = ""
    warnings: tuple[str, ...] = ()

    def explain_blocked_dependent(self) -> str | None:
        """Name a dependent that could not be evicted, or return None if there is none."""
        blocked = (step.name for step in self.after if step.state is DrainState.BLOCKED)
        return next((f"{name} keeps running and needs it" for name in blocked), None)


def plan_drain(
    rules: Rules, workloads: NodeWorkloads, commands: Sequence[OperatorCommand], now: datetime
) -> list[DrainStep]:
    """Return a step for each running workload: dependents first, then lowest priority first."""
    stopped = {pod.uid for pod in workloads.unavailable}
    running = [pod for pod in workloads.pods if is_active(pod) and pod.uid not in stopped]
    running.sort(key=lambda pod: (pod.priority or 0, qualified_name(pod)))
    steps: list[DrainStep] = []
    for pod in sort_dependents_first(running):
        name = qualified_name(pod)
        dependents = tuple(other for other in steps if name in other.pod.depends_on)
        step = DrainStep(name=name, pod=pod, after=dependents)
        if (exemption := _explain_exemption(rules, pod)) is not None:
            step.state, step.message = DrainState.SKIPPED, exemption
        elif (hold := find_hold(commands, pod, hard=False, utc=now)) is not None:
            step.state, step.message = DrainState.BLOCKED, f"held {format_hold_expiry(hold)}"
        steps.append(step)
    for state in (DrainState.SKIPPED, DrainState.BLOCKED):
        _keep_needed_workloads(steps, state)
    return steps


def _explain_exemption(rules: Rules, pod: Pod) -> str | None:
    if is_critical(pod) and not is_never_evicted(pod):
        # A critical priority exempts a pod from pressure evictions, but not from a drain.
        pod = structs.replace(pod, priority=None)
    exemption = find_exemption(rules, pod)
    return None if exemption is None else exemption[1]


def list_losses(pod: Pod) -> list[DrainRisk]:
    """Return what evicting the pod destroys. As for kubectl, an emptyDir in memory counts too."""
    if pod.runtime != KUBERNETES_RUNTIME:
        return []
    applies = {
        DrainRisk.POD: not pod.owner,
        DrainRisk.EMPTY_DIR: any(volume.kind == "emptyDir" for volume in pod.volumes),
    }
    return [loss for loss in DrainRisk if applies[loss]]


def block_unaccepted_losses(steps: Sequence[DrainStep], accepted: Collection[DrainRisk]) -> str:
    """Block the planned steps that would cause a loss which is not `accepted`.

    Return why the whole drain must then be refused, or an empty string.
    """
    names: dict[DrainRisk, list[str]] = {loss: [] for loss in DrainRisk if loss not in accepted}
    for step in steps:
        losses = [loss for loss in list_losses(step.pod) if loss in names]
        if losses and step.state is DrainState.PLANNED:
            reasons = (f"{LOSS_DESCRIPTIONS[loss]} (needs {loss})" for loss in losses)
            step.state, step.message = DrainState.BLOCKED, "; ".join(reasons)
            for loss in losses:
                names[loss].append(step.name)
    _keep_needed_workloads(steps, DrainState.BLOCKED)
    return "; ".join(
        f"{loss} is needed for {', '.join(pods)}" for loss, pods in names.items() if pods
    )


def _keep_needed_workloads(steps: Sequence[DrainStep], state: DrainState) -> None:
    """Keep running whatever a workload that stays needs: its dependencies and its group.

    Starts from the steps in `state`, and gives the same state to each planned step that they need.
    """
    remaining = [step for step in steps if step.state is state]
    while remaining:
        kept = remaining.pop()
        for step in steps:
            if step.state is DrainState.PLANNED and _needs(kept.pod, step):
                step.state, step.message = state, f"{kept.name} keeps running and needs it"
                remaining.append(step)


def _needs(pod: Pod, other: DrainStep) -> bool:
    is_same_group = (pod.namespace, pod.group) == (other.pod.namespace, other.pod.group)
    return other.name in pod.depends_on or (bool(pod.group) and is_same_group)


def predict_budget_refusals(
    steps: Iterable[DrainStep], budgets: Sequence[Budget], workloads: NodeWorkloads
) -> None:
    """Mark the steps that a disruption budget would block once the earlier ones are evicted."""
    for step in steps:
        if step.state is not DrainState.PLANNED:
            continue
        if why := step.explain_blocked_dependent() or first_violation(budgets, step.pod, workloads):
            step.state, step.message = DrainState.BLOCKED, why
        else:
            workloads = structs.replace(workloads, unavailable=(*workloads.unavailable, step.pod))
