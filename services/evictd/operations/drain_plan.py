"""Decide which workloads a drain evicts, and in which order."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from msgspec import structs

from evictd.core.compiled_config import Budget, Rules
from evictd.core.name_and_threshold_formatting import qualified_name
from evictd.core.pods import is_active
from evictd.core.reclaim_restore_and_pause_types import find_hold, format_hold_expiry
from evictd.evictor.selection.candidates import find_exemption
from evictd.evictor.selection.groups import sort_dependents_first
from evictd.responder.builtin.policy.disruption_budgets import NodeWorkloads, first_violation
from evictd_schemas import Pod, Wish


class DrainState(StrEnum):
    """A workload's state in a drain. Skipped ones are not eligible, which is not a failure."""

    PLANNED = "Planned"
    EVICTED = "Evicted"
    SKIPPED = "Skipped"
    BLOCKED = "Blocked"
    CANCELED = "Canceled"


@dataclass(kw_only=True, eq=False)
class DrainStep:
    """One workload of a drain. `after` holds its dependents, which must be evicted first."""

    name: str
    pod: Pod
    after: tuple["DrainStep", ...] = ()
    state: DrainState = DrainState.PLANNED
    message: str = ""

    def explain_blocked_dependent(self) -> str | None:
        """Name a dependent that could not be evicted, or return None if there is none."""
        blocked = (step.name for step in self.after if step.state is DrainState.BLOCKED)
        return next((f"{name} keeps running and needs it" for name in blocked), None)


def plan_drain(
    rules: Rules, workloads: NodeWorkloads, commands: Sequence[Wish], now: datetime
) -> list[DrainStep]:
    """Return a step for each running workload: dependents first, then lowest priority first."""
    stopped = {pod.uid for pod in workloads.away}
    running = [pod for pod in workloads.pods if is_active(pod) and pod.uid not in stopped]
    running.sort(key=lambda pod: (pod.priority or 0, qualified_name(pod)))
    steps: list[DrainStep] = []
    for pod in sort_dependents_first(running):
        name = qualified_name(pod)
        dependents = tuple(other for other in steps if name in other.pod.depends_on)
        step = DrainStep(name=name, pod=pod, after=dependents)
        if (exemption := find_exemption(rules, pod)) is not None:
            step.state, step.message = DrainState.SKIPPED, exemption[1]
        elif (hold := find_hold(commands, name, hard=False, utc=now)) is not None:
            step.state, step.message = DrainState.BLOCKED, f"held {format_hold_expiry(hold)}"
        steps.append(step)
    for state in (DrainState.SKIPPED, DrainState.BLOCKED):
        _keep_needed_workloads(steps, state)
    return steps


def _keep_needed_workloads(steps: Sequence[DrainStep], state: DrainState) -> None:
    """Extend `state` to the dependencies and group members of the workloads that have it."""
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
            workloads = structs.replace(workloads, away=(*workloads.away, step.pod))
