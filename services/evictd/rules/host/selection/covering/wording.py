"""Say why the covering rule skips a pod, or evicts none.

That rule evicts only if the pods that may be evicted can together *cover* what is needed to end the
pressure. A `Coverage` has that amount, and what each pod would free.
"""

from collections.abc import Sequence
from itertools import takewhile

from evictd.core.text.causes import format_amount
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.eligibility import ELIGIBLE_VERDICTS
from evictd.rules.host.selection.covering.rule import BackOff, Coverage, Evict, NotEnough, Outcome
from evictd_schemas import RankedPod

NAMES_MAX = 3


def describe_restriction(signal: str, coverage: Coverage, outcome: Outcome) -> str:
    """Say why nothing is evicted; empty if there is a victim."""
    match outcome:
        case Evict():
            return ""
        case BackOff(reason):
            return reason
        case NotEnough():
            return _describe_lack(signal, coverage)


def _describe_lack(signal: str, coverage: Coverage) -> str:
    amount = format_amount(signal, coverage.needed)
    text = f"the pods that can be evicted would not free the {amount} needed"
    if sum(coverage.sizes.values()) < coverage.needed:
        return text

    omitted = []
    if coverage.too_small:
        omitted.append("use less than a tenth of that")
    if coverage.within_request:
        omitted.append("are within their requests")
    return f"{text} without those that {' or '.join(omitted)}"


def describe_skipped(
    signal: str, coverage: Coverage, victim: str | None, restriction: str
) -> dict[str, str]:
    """Say, by UID, why each candidate is of no use, or is not evicted although it ranks higher."""
    too_small = f"too small for the {format_amount(signal, coverage.needed)} needed"
    ahead = takewhile(lambda uid: uid != victim, coverage.useful)
    reasons = (
        (coverage.candidates.keys() - coverage.sizes.keys(), "it is not measured yet"),
        (coverage.too_small, too_small),
        (coverage.within_request, f"it is within its request, unlike {coverage.blocked}"),
        (ahead, restriction or too_small),
    )
    return {uid: reason for uids, reason in reasons for uid in uids if uid != victim}


def describe_blocked(signal: str, order: Sequence[RankedPod]) -> str:
    """Name the largest pods that cannot be evicted, each with the reason."""

    blocked = [row for row in order if row.verdict not in ELIGIBLE_VERDICTS and row.usage]
    largest = sorted(blocked, key=lambda row: -(row.usage or 0))[:NAMES_MAX]
    clauses = (
        f"{qualified_name(row.pod)} uses {format_amount(signal, row.usage)} ({row.obstacle})"
        for row in largest
    )
    return "; ".join(clauses) or "no measured pod is exempt or blocked"
