"""Predict a kubelet's next eviction from one sample, and present it."""

from collections.abc import Iterator

from evictd.core import structs
from evictd.core.compiled_config import Mode
from evictd.core.signals.filesystems import with_containerfs
from evictd.core.signals.quantities import format_with_unit
from evictd.core.text.formatting import describe_breach, sanitize_text
from evictd.core.workloads.names import qualified_name
from evictd.eviction_manager.decision import Action
from evictd.evictor.step import decide
from evictd.host.selection.explanation import Explanation, NodeSnapshot, explain_ranking
from evictd.views.predictions.ranking import (
    format_candidates,
    format_exempt,
    format_node_summary,
    list_candidates,
)
from evictd.views.text.formatting import Output, format_duration
from evictd_schemas import Decision, Layout, ThresholdStatus

HEADINGS: dict[str, str] = {
    Action.EVICT: "The kubelet would evict now",
    Action.RECLAIM: "The kubelet would reclaim disk space before evicting",
}


def predict_decision(snapshot: NodeSnapshot, signal: str | None) -> tuple[Decision, Explanation]:
    """Run one eviction pass. Its Decision gets the whole ranking, even without pressure."""
    # A kubelet always acts. The effects of the pass are discarded.
    rules = structs.replace(snapshot.rules, mode=Mode.ACT)
    state, _ = decide(rules, snapshot.state, snapshot.update, snapshot.now)
    decision, explanation = state.decision, explain_ranking(snapshot, signal)
    assert decision is not None  # noqa: S101 - every pass decides
    decision = structs.replace(decision, mode=Mode.OBSERVE, eviction_requests=(), order=None)

    if decision.action not in HEADINGS and (soft := _find_soft_breach(snapshot, explanation)):
        decision = structs.replace(decision, reason=_describe_soft_breach(soft))

    if not _has_threshold(snapshot, explanation.signal):
        explanation = structs.replace(explanation, chosen_uid=None)
        if signal is not None or decision.signal is None:
            reason = (
                f"the kubelet has no threshold for {explanation.signal}, so it never evicts for it"
            )
            action = decision.action if decision.signal is None else Action.WAIT
            decision = structs.replace(
                decision, signal=None, action=action, hard=None, reason=reason
            )
    if decision.signal not in (None, explanation.signal):
        if signal is None:  # its ranking lists the pods that exceed their storage limits
            names = ", ".join(qualified_name(row.pod) for row in decision.ranking)
            return structs.replace(decision, reason=f"{names}: {decision.reason}"), explanation
        reason = f"{decision.signal} takes precedence: {decision.reason}"
        decision = structs.replace(decision, action=Action.WAIT, hard=None, reason=reason)
    ranking = explanation.ranking
    return structs.replace(
        decision, signal=explanation.signal, ranking=ranking, ranking_total=len(ranking)
    ), explanation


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


def _has_threshold(snapshot: NodeSnapshot, signal: str) -> bool:
    layout = snapshot.update.observation.layout or Layout()
    thresholds = with_containerfs(snapshot.rules.thresholds, layout).thresholds
    return any(item.signal == signal for item in thresholds)


def format_kubelet_ranking(
    snapshot: NodeSnapshot, decision: Decision, explanation: Explanation, output: str
) -> Iterator[str]:
    """Yield what the kubelet would do, the candidates in order, and the critical pods."""
    candidates = list_candidates(explanation)
    if output == Output.NAME:
        yield from (sanitize_text(qualified_name(row.pod)) for row in candidates)
        return
    yield sanitize_text(next(format_node_summary(snapshot, explanation.signal)))
    yield sanitize_text(f"{_choose_heading(decision, explanation)}: {decision.reason}")
    yield from _describe_usage_elsewhere(explanation)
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


def _describe_usage_elsewhere(explanation: Explanation) -> Iterator[str]:
    """Say so if evicting every candidate would not bring the signal back to its threshold."""
    threshold = explanation.threshold
    deficit = (threshold.quantity or 0) - (threshold.available or 0)
    usages = [row.usage for row in list_candidates(explanation)]
    held = sum(filter(None, usages))
    if not threshold.met or held >= deficit:
        return

    signal = explanation.signal
    unmeasured = usages.count(None)
    caveat = f", or in the {unmeasured} without statistics" if unmeasured else ""
    yield (
        f"{format_with_unit(signal, deficit)} must be freed, but all candidates together "
        f"hold {format_with_unit(signal, held)}. The other usage is elsewhere{caveat}."
    )
