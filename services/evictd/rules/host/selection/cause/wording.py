"""Put the result of the `rules` into sentences. Nothing here affects a decision.

A *case* is the rule that applies, and its *terms* are the conditions that a victim must meet. A
*restraint* is a reason to stop nothing. A *cause* is a workload or host process whose growth
explains the pressure. A workload *yields* to a cause if it is stopped in the cause's place.
"""

from datetime import datetime
from typing import assert_never

from evictd.core.text.causes import describe_cause, format_amount
from evictd.core.time import format_time
from evictd.core.workloads.names import qualified_name
from evictd.rules.host.selection.cause import restraints
from evictd.rules.host.selection.cause.breach import Breach
from evictd.rules.host.selection.cause.rules import (
    Case,
    FullHost,
    Skip,
    StopCause,
    StopNothing,
    YieldToCause,
)

NO_STARVATION_CAUSE = (
    "evictd stops only a workload that grew by 10% of the host's memory as the starvation "
    "began and is not more important than the starved one, and it found none"
)


def describe_terms(signal: str, case: Case, starved: str) -> str:
    """Say why the rule spares the candidates that miss its terms. Empty if it has no terms.

    `starved` describes the starved workload, if there is one.
    """
    match case:
        case StopCause():
            return "another candidate's growth causes the pressure"
        case YieldToCause():
            growth = describe_cause(signal, case.cause)
            amount = format_amount(signal, case.minimum_relief)
            return f"{growth}, and only a lower priority that frees {amount} yields to it"
        case FullHost(ineffective_stops=count):
            return f"the last {count} evictions had no effect" if count else ""
        case StopNothing(reason):
            return "" if reason is None else _describe_restraint(signal, reason, starved)
    assert_never(case)


def describe_skip(breach: Breach, skip: Skip, terms: str) -> str:
    """Say why a candidate is not the victim. `terms` is the result of `describe_terms`."""
    match skip:
        case Skip.MISSES_TERMS:
            return terms
        case Skip.CANNOT_END_PRESSURE:
            return "evicting every candidate would not end the pressure"
        case Skip.TOO_SMALL:
            return f"too small for the {format_amount(breach.signal, breach.needed)} needed"


def describe_futility(until: datetime) -> str:
    return (
        f"nothing is stopped for it until {format_time(until)}, because the last stop did not help"
    )


def _describe_restraint(  # noqa: C901 - one sentence for each reason
    signal: str, reason: restraints.Restraint, starved: str
) -> str:
    match reason:
        case restraints.GrowthEnded(victim):
            return f"usage has stopped growing since {qualified_name(victim)} was evicted"
        case restraints.CauseIsHeld(cause):
            return f"{describe_cause(signal, cause)} and is held until a hard threshold is met"
        case restraints.CauseIsStopping():
            return "waiting for the cause to stop"
        case restraints.ListIsLate():
            return "waiting for the list of workloads, one of which may be the cause"
        case restraints.YieldingDidNotHelp(cause):
            return f"{describe_cause(signal, cause)}, but yielding to it did not help"
        case restraints.EnoughHaveYielded(cause, count):
            growth = describe_cause(signal, cause)
            return f"{growth}, and {count} workloads have already been evicted for it"
        case restraints.CauseCarriesTraffic(cause):
            return (
                f"{describe_cause(signal, cause)}, and nothing yields to a proxy, DNS server or VPN"
            )
        case restraints.ProtectionIsImplicit(cause):
            growth = describe_cause(signal, cause)
            return f"{growth}, and nothing yields to what only its image or --rm protects"
        case restraints.StarvationPersisted(until):
            return f"{starved}; {describe_futility(until)}"
        case restraints.StarvedIsRefilling(victim):
            return f"the memory of {qualified_name(victim)} is still free, so it should recover"
        case restraints.NoCandidateStarves():
            return describe_cause(signal, reason.cause) if reason.cause else NO_STARVATION_CAUSE
    assert_never(reason)
