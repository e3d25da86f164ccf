"""Preview a workload's eviction: its responder chain, deadlines and disruption budgets.

The *chain* lists the responders that run one after another, and ends with the built-in one that
stops the workload. A *disruption budget* limits how many workloads of a set may be down at once.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from evictd.client import Cache
from evictd.core.compiled_config import Budget
from evictd.core.text.formatting import join_names
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.views.resources.demo_nodes import get_current_observation
from evictd.interfaces.views.text.formatting import EMPTY_CELL, format_duration, format_table
from evictd.rules.eviction_requests.heartbeat_deadlines import RECONNECT_TIMEOUT_SECONDS
from evictd.rules.eviction_requests.kubernetes_default_responder import (
    PAUSE_BASE_SECONDS,
    PAUSE_MAX_SECONDS,
)
from evictd.rules.eviction_requests.responder_chain_preview import (
    ChainPreview,
    PlannedResponder,
    preview_chain,
)
from evictd.rules.eviction_requests.responders import describe_omitted
from evictd.workers.responder.policy.disruption_budgets import (
    NodeWorkloads,
    check_budgets,
    stopped_pod,
)
from evictd_schemas import Pod, Registration, topics
from evictd_schemas.values.observation import EvictionAction

PLAN_COLUMNS = ("", "RESPONDER", "PRIORITY", "SOURCE", "START DEADLINE", "HEARTBEAT DEADLINE")


@dataclass(frozen=True, kw_only=True)
class EvictionPlan:
    """A preview of one workload's eviction.

    `budgets` pairs each matching disruption budget with its reason for blocking the eviction, or
    None if it allows it. `shared_budgets` describes those that count several projects together.
    """

    node: str
    pod: Pod
    chain: ChainPreview
    budgets: Sequence[tuple[Budget, str | None]] = ()
    shared_budgets: Sequence[str] = ()


def build_plan(cache: Cache, node: str, pod: Pod, budgets: Sequence[Budget]) -> EvictionPlan:
    """Work out which responders would run, and which budgets apply, if a workload were evicted."""
    workloads = list_node_workloads(cache, node)
    matching = (budget for budget in budgets if budget.covers(pod))
    return EvictionPlan(
        node=node,
        pod=pod,
        chain=preview_chain(pod, _index_registrations(cache, node)),
        budgets=tuple(check_budgets(budgets, pod, workloads)),
        shared_budgets=tuple(describe_shared_budgets(matching, workloads.pods)),
    )


def describe_shared_budgets(budgets: Iterable[Budget], pods: Sequence[Pod]) -> Iterator[str]:
    """Yield a warning for each budget that counts the workloads of several projects together.

    Such a budget lacks a namespace, and the operator may have meant it for only one project.
    """
    for budget in budgets:
        projects = sorted({pod.namespace for pod in pods if budget.covers(pod)})
        if len(projects) > 1:
            yield f"{budget} has no namespace, so it counts {join_names(projects)} together"


def list_node_workloads(cache: Cache, node: str) -> NodeWorkloads:
    """Collect a node's observed and stopped workloads for the disruption budget check."""
    observation = get_current_observation(cache, node)
    stopped = cache.objects(topics.STOPPED, node)
    complete = (
        observation is not None and observation.pods is not None and observation.pods_complete
    )
    return NodeWorkloads(
        pods=() if observation is None else observation.pods or (),
        unavailable=tuple(
            stopped_pod(entry.parsed_topic.names, entry.message) for entry in stopped
        ),
        problem=None if complete else "the latest observation has an incomplete workload list",
    )


def _index_registrations(cache: Cache, node: str) -> dict[str, Registration]:
    """Return a node's responder registrations by name."""
    return {
        entry.parsed_topic.participant: entry.message
        for entry in cache.objects(topics.REGISTRATION, node)
    }


def format_plan(plan: EvictionPlan) -> Iterator[str]:
    """Yield the responder chain, its worst-case duration and the disruption budget results."""
    node, pod, chain = plan.node, plan.pod, plan.chain
    yield f"{qualified_name(pod)} on {node}: responders in order"
    yield ""
    yield from format_table(
        PLAN_COLUMNS,
        [
            _build_cells(position, responder)
            for position, responder in enumerate(chain.responders, 1)
        ],
    )
    yield ""
    if chain.omitted:
        yield f"{describe_omitted(chain.omitted, qualified_name(pod))}."
    lost = [responder.name for responder in chain.responders if responder.is_lost]
    wait = format_duration(RECONNECT_TIMEOUT_SECONDS)
    for name in lost:
        yield f"{name} has lost its connection, and is skipped once it has been away for {wait}."
    has_reachable_custom_responder = len(chain.responders) > len(lost) + 1  # 1 for the built-in
    if has_reachable_custom_responder:
        unanswered, worst = chain.unanswered_seconds, chain.handover_seconds_max
        yield f"If no responder starts, the stop begins after {format_duration(unanswered)}."
        yield (
            "If each responder starts late and then hangs, "
            f"the stop begins after {format_duration(worst)}."
        )
        yield "Only a request deadline limits a responder that keeps sending heartbeats."
        yield "A hard eviction skips these responders; a soft threshold gives them time to run."
    elif lost:
        yield f"Unless a responder reconnects, the stop begins within {wait}."
    else:
        yield "No custom responders: the stop begins immediately."
    grace = chain.grace_seconds
    yield "The stop takes " + (
        "the default grace period." if grace is None else f"at most {format_duration(grace)}."
    )
    yield from _describe_action(pod)
    if plan.budgets:
        yield ""
        yield from (_describe_budget(budget, refusal) for budget, refusal in plan.budgets)
        yield from (f"Budget {text}." for text in plan.shared_budgets)
        yield "Node pressure ignores budgets."


def _describe_action(pod: Pod) -> Iterator[str]:
    """Yield a note if the workload's eviction action is not a plain stop."""
    if pod.action == EvictionAction.WEBHOOK:
        yield "Its webhooks handle the eviction; evictd stops it only in a hard eviction."
    elif pod.action == EvictionAction.RESTART:
        yield "Under memory or PID pressure the workload is restarted immediately."


def _describe_budget(budget: Budget, refusal: str | None) -> str:
    """State whether a disruption budget currently allows the eviction."""
    if refusal is None:
        return f"Budget {budget} allows the eviction."
    pauses = (
        f"{format_duration(PAUSE_BASE_SECONDS)}, doubling to {format_duration(PAUSE_MAX_SECONDS)}"
    )
    return f"The eviction would be blocked: {refusal}. The stop is retried after {pauses}."


def _build_cells(position: int, responder: PlannedResponder) -> tuple[str, ...]:
    """Build one responder's row in the `evictd plan` table: name, priority, source and deadlines.

    The built-in responder shows no deadlines, because it runs until the workload has stopped.
    """
    source = "built in" if responder.builtin else _describe_source(responder)
    if responder.builtin:
        return (
            f"{position}.",
            responder.name,
            str(responder.priority),
            source,
            EMPTY_CELL,
            EMPTY_CELL,
        )
    return (
        f"{position}.",
        responder.name,
        str(responder.priority),
        source,
        format_duration(responder.deadlines.start_seconds),
        format_duration(responder.deadlines.heartbeat_seconds),
    )


def _describe_source(responder: PlannedResponder) -> str:
    if responder.is_native:
        return "a native request"
    parts = ["the workload"] if responder.declared else []
    if responder.status is not None:
        parts.append(f"registration ({responder.status})")
    return " and ".join(parts)


def build_plan_document(plan: EvictionPlan) -> dict[str, Any]:
    """Build the output of `plan -o json`. A budget with a null `refusal` allows the eviction."""
    pod, chain = plan.pod, plan.chain
    return {
        "node": plan.node,
        "pod": {"namespace": pod.namespace, "name": pod.name, "uid": pod.uid},
        "chain": [
            {
                "name": responder.name,
                "priority": responder.priority,
                "declared": responder.declared,
                "registration": responder.status,
                "startDeadlineSeconds": None
                if responder.builtin
                else responder.deadlines.start_seconds,
                "heartbeatDeadlineSeconds": None
                if responder.builtin
                else responder.deadlines.heartbeat_seconds,
            }
            for responder in chain.responders
        ],
        "omitted": list(chain.omitted),
        "unansweredSeconds": chain.unanswered_seconds,
        "handoverSecondsMax": chain.handover_seconds_max,
        "graceSeconds": chain.grace_seconds,
        "budgets": [{"name": budget.name, "refusal": refusal} for budget, refusal in plan.budgets],
    }
