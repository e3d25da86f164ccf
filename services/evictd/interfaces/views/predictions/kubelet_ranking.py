"""Predict a kubelet's next eviction from one sample, and present it.

A threshold is *met* while its signal is below it, and *due* once it has been met for its grace
period. The `Decision` says what one eviction pass would do, and the `Explanation` ranks all pods
for one signal.
"""

from collections.abc import Iterator

from evictd.core import structs
from evictd.core.signals.filesystems import CONTAINERFS_SIGNALS, with_containerfs
from evictd.core.signals.names import resource_of
from evictd.core.signals.quantities import format_with_unit
from evictd.core.signals.thresholds import Threshold
from evictd.core.text.formatting import describe_breach, sanitize_text
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.views.predictions.ranking import (
    format_candidates,
    format_exempt,
    format_node_summary,
    list_candidates,
)
from evictd.interfaces.views.text.formatting import Output, format_duration, format_table
from evictd.rules.eviction_manager.evaluation.state import is_status_of
from evictd.rules.eviction_manager.evaluation.thresholds import comparator_for
from evictd.rules.host.selection.explanation import Explanation, NodeSnapshot, explain_ranking
from evictd.workers.evictor.step import decide
from evictd_schemas import Decision, Layout, ThresholdStatus
from evictd_schemas.values.decision import Action, Mode

HEADINGS: dict[str, str] = {
    Action.EVICT: "The kubelet would evict now",
    Action.RECLAIM: "The kubelet would reclaim disk space before evicting",
}


def predict_decision(snapshot: NodeSnapshot, signal: str | None) -> tuple[Decision, Explanation]:
    """Run one eviction pass, and return its Decision with the ranking for `signal`.

    `signal` is the one that the operator asked about, or None for the default. The Decision is
    adjusted to describe that signal, and gets the whole ranking even without pressure.
    """
    # A kubelet always acts. The effects of the pass are discarded.
    rules = structs.replace(snapshot.rules, mode=Mode.ACT)
    state, _ = decide(rules, snapshot.state, snapshot.update, snapshot.now)
    decision, explanation = state.decision, explain_ranking(snapshot, signal)
    assert decision is not None  # noqa: S101 - every pass decides
    decision = structs.replace(decision, mode=Mode.OBSERVE, eviction_requests=(), order=None)

    # Pods that exceed their own storage limit are evicted before any threshold is considered.
    if _is_for_storage_limits(decision):
        if signal is None:
            names = ", ".join(qualified_name(row.pod) for row in decision.ranking)
            return structs.replace(decision, reason=f"{names}: {decision.reason}"), explanation
        explanation = structs.replace(explanation, chosen_uid=None)

    if decision.action not in HEADINGS and (soft := _find_soft_breach(snapshot, explanation)):
        decision = structs.replace(decision, reason=_describe_soft_breach(soft))

    # Without a threshold for the ranked signal, no pod is next.
    if all(item.signal != explanation.signal for item in _list_thresholds(snapshot)):
        explanation = structs.replace(explanation, chosen_uid=None)
        if signal is not None or decision.signal is None:
            reason = (
                f"the kubelet has no threshold for {explanation.signal}, so it never evicts for it"
            )
            action = decision.action if decision.signal is None else Action.WAIT
            decision = structs.replace(
                decision, signal=None, action=action, hard=None, reason=reason
            )
    # The kubelet acts on one signal per pass, and this pass chose another.
    if decision.signal not in (None, explanation.signal):
        reason = f"{decision.signal} takes precedence: {decision.reason}"
        decision = structs.replace(decision, action=Action.WAIT, hard=None, reason=reason)
    ranking = explanation.ranking
    return structs.replace(
        decision, signal=explanation.signal, ranking=ranking, ranking_total=len(ranking)
    ), explanation


def _is_for_storage_limits(decision: Decision) -> bool:
    """Return whether the pass evicts pods for exceeding their own storage limits.

    The Decision's ranking then contains only those pods.
    """
    return decision.signal is not None and resource_of(decision.signal) is None


def _find_soft_breach(snapshot: NodeSnapshot, explanation: Explanation) -> ThresholdStatus | None:
    """Return a threshold that is met but not due, preferably that of the ranked signal."""
    thresholds = (explanation.threshold, *snapshot.update.pressure.thresholds)
    return next((item for item in thresholds if item.met and not item.due), None)


def _describe_soft_breach(threshold: ThresholdStatus) -> str:
    grace = format_duration(threshold.grace_period_seconds)
    return (
        f"{describe_breach(threshold)}; the kubelet evicts once that has lasted for the grace "
        f"period of {grace}, and the elapsed time is unknown"
    )


def _list_thresholds(snapshot: NodeSnapshot) -> tuple[Threshold, ...]:
    layout = snapshot.update.observation.layout or Layout()
    return with_containerfs(snapshot.rules.thresholds, layout).thresholds


def format_kubelet_ranking(
    snapshot: NodeSnapshot, decision: Decision, explanation: Explanation, output: str
) -> Iterator[str]:
    """Yield what the kubelet would do, the candidates in order, and the critical pods."""
    is_for_limits = _is_for_storage_limits(decision)
    candidates = decision.ranking if is_for_limits else list_candidates(explanation)
    if output == Output.NAME:
        yield from (sanitize_text(qualified_name(row.pod)) for row in candidates)
        return
    yield sanitize_text(next(format_node_summary(snapshot, explanation.signal)))
    yield sanitize_text(f"{_choose_heading(decision, explanation)}: {decision.reason}")
    if is_for_limits:
        rows = [(qualified_name(row.pod), "Next", row.why) for row in candidates]
        yield from ("", *format_table(("WORKLOAD", "STATUS", "REASON"), rows))
        return

    yield from _describe_deficit(snapshot, explanation)
    yield from _describe_unfinished_reclaims(snapshot)
    yield ""
    if candidates:
        yield from format_candidates(snapshot, explanation, candidates)
    else:
        yield "No pod can be evicted."
    exempt = [row for row in explanation.ranking if row not in candidates]
    yield from format_exempt(explanation, exempt, wide=True)


def _choose_heading(decision: Decision, explanation: Explanation) -> str:
    if decision.action in HEADINGS:
        return HEADINGS[decision.action]
    if explanation.threshold.met and not explanation.threshold.due:
        return f"An eviction for {explanation.signal} may be due"
    return f"No eviction for {explanation.signal} is due"


def _measure_deficit(snapshot: NodeSnapshot, status: ThresholdStatus) -> float:
    """Return the amount to free: the distance to the threshold, plus its minimum reclaim."""
    threshold = next(item for item in _list_thresholds(snapshot) if is_status_of(item, status))
    comparator = comparator_for(snapshot.rules)
    reclaim = threshold.minimum_reclaim
    margin = 0 if reclaim is None else comparator.absolute(reclaim, status.capacity or 0)
    return (status.quantity or 0) + float(margin) - (status.available or 0)


def _describe_deficit(snapshot: NodeSnapshot, explanation: Explanation) -> Iterator[str]:
    """Say what must be freed, if that includes a minimum reclaim or exceeds what the pods hold."""
    status, signal = explanation.threshold, explanation.signal
    if not status.met:
        return

    deficit = _measure_deficit(snapshot, status)
    text = f"{format_with_unit(signal, deficit)} must be freed"
    if status.minimum_reclaim:
        text += f", including the minimum reclaim of {status.minimum_reclaim}"

    usages = [row.usage for row in list_candidates(explanation)]
    held = sum(filter(None, usages))
    if held < deficit:
        caveat = f", or in the {usages.count(None)} without statistics" if None in usages else ""
        yield (
            f"{text}, but all candidates together hold {format_with_unit(signal, held)}. "
            f"The other usage is elsewhere{caveat}."
        )
    elif status.minimum_reclaim:
        yield f"{text}."


def _describe_unfinished_reclaims(snapshot: NodeSnapshot) -> Iterator[str]:
    """Note each signal that is above its threshold, but by less than the minimum reclaim.

    The kubelet keeps evicting in that range if the threshold was met earlier, which one sample
    cannot show.
    """
    for status in snapshot.update.pressure.thresholds:
        is_derived = status.signal in CONTAINERFS_SIGNALS
        if status.met_with_minimum_reclaim and not (status.met or is_derived):
            amount = format_with_unit(status.signal, _measure_deficit(snapshot, status))
            yield (
                f"An earlier pressure on {status.signal} would still continue, until {amount} "
                "more are free for the minimum reclaim."
            )
