"""Check whether disruption budgets allow a workload to be stopped.

Budgets apply to every requester except node pressure. A host that runs out of memory loses a
workload anyway, and the ranking makes a better choice than the OOM killer.

A budget, like a Kubernetes PodDisruptionBudget, says how many of the workloads that it covers must
stay healthy.
"""

from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct, field

from evictd.core import structs
from evictd.core.compiled_config import Budget, Rules
from evictd.core.protocol.constants import NODE_PRESSURE
from evictd.core.workloads.identity import identify_stopped
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import FINAL_PHASES, is_active
from evictd.workers.responder.policy.replica_counts import count_expected, count_healthy
from evictd_schemas import Eviction, Pod, Stopped
from evictd_schemas.values.eviction import Intent

PENDING = "Pending"
"""The phase of a pod that has not started. Evicting it does not reduce availability."""


class NodeWorkloads(Struct, frozen=True, kw_only=True):
    """A snapshot of the node's workloads, used to evaluate disruption budgets.

    `unavailable` lists workloads that evictd has stopped or is stopping. They count as expected but
    unhealthy, even if they also appear in `pods`. `problem` explains why the snapshot is
    incomplete, or is None if it is complete.
    """

    pods: tuple[Pod, ...] = ()
    unavailable: tuple[Pod, ...] = field(default=(), name="away")
    problem: str | None = None


def stopped_pod(names: Mapping[str, str], record: Stopped) -> Pod:
    """Build a minimal Pod for budget checks from a `Stopped` record and its topic's `names`."""
    pod = identify_stopped(f"{names['namespace']}/{names['name']}", record)
    return structs.replace(pod, runtime_id=record.runtime_id)


def are_enforced(rules: Rules, eviction: Eviction | None) -> bool:
    """Whether disruption budgets apply to an Eviction. Node-pressure evictions bypass them."""
    return bool(rules.budgets) and eviction is not None and not is_for_node_pressure(eviction)


def is_for_node_pressure(eviction: Eviction) -> bool:
    """Whether node pressure is among the Eviction's current requesters."""
    return any(
        requester.name == NODE_PRESSURE and requester.intent == Intent.EVICTION
        for requester in eviction.status.requesters
    )


def blocking_reason(
    rules: Rules,
    eviction: Eviction | None,
    pod: Pod,
    workloads: NodeWorkloads | None,
    *,
    gone: bool,
) -> str | None:
    """Return why a budget blocks the eviction, or None if it is allowed.

    A workload known to be `gone` is never blocked. `workloads` is None if the lookup skipped the
    other workloads because node pressure was still a requester.
    """
    if not are_enforced(rules, eviction):
        return None
    known = workloads or NodeWorkloads(problem="the node's workloads have not been listed yet")
    if gone and known.problem is None:
        return None
    violation = first_violation(rules.budgets, pod, known)
    return None if violation is None else f"{qualified_name(pod)}: {violation}"


def describe_ignored(rules: Rules, eviction: Eviction | None, pod: Pod) -> str:
    """Return status text naming the disruption budgets that a node-pressure eviction bypasses.

    The text is empty if none is bypassed.
    """
    names = ", ".join(str(budget) for budget in rules.budgets if budget.covers(pod))
    if not names or are_enforced(rules, eviction):
        return ""
    return f"; node pressure ignores budget {names}"


def first_violation(budgets: Sequence[Budget], pod: Pod, workloads: NodeWorkloads) -> str | None:
    """Describe the first budget that evicting the pod would violate, or return None."""
    violations = (violation for _, violation in check_budgets(budgets, pod, workloads))
    return next((violation for violation in violations if violation is not None), None)


def check_budgets(
    budgets: Sequence[Budget], pod: Pod, workloads: NodeWorkloads
) -> Iterator[tuple[Budget, str | None]]:
    """Yield each budget that covers the pod, with its violation message or None.

    A pod that is not running, or is already being deleted, violates no budget.
    """
    exempt = pod.phase in {PENDING, *FINAL_PHASES} or pod.deletion_time is not None
    for budget in budgets:
        if budget.covers(pod):
            yield budget, None if exempt else _check_budget(budget, pod, workloads)


def _check_budget(budget: Budget, pod: Pod, workloads: NodeWorkloads) -> str | None:
    """Return a violation message if too few healthy pods would remain without this one.

    An unhealthy pod may be evicted only if enough others are healthy, as in Kubernetes' default
    `IfHealthyBudget` policy.
    """
    if workloads.problem is not None:
        return f"disruption budget {budget} cannot be evaluated: {workloads.problem}"

    listed = [other for other in workloads.pods if is_active(other) and budget.covers(other)]
    expected = count_expected(listed, filter(budget.covers, workloads.unavailable))
    remaining = count_healthy(listed, (pod, *workloads.unavailable))
    needed = budget.healthy_needed(expected)
    if remaining >= needed:
        return None
    return f"budget {budget} needs {needed} healthy of {expected}, and {remaining} would be left"
