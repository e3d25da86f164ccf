"""Show how much of a resource evictions must free, and how much recent evictions freed.

Used by `evictd status`, `evictd rank` and `evictd explain`.

A `Shortfall` is the amount that must be freed to end a threshold breach, with the rule that selects
the victim. A `Relief` compares what one eviction was expected to free with what it freed. The
*cause* is the growth behind the pressure. It is *held* if an operator has paused its eviction.
"""

from collections.abc import Iterator, Sequence
from datetime import datetime

from evictd.core.text.causes import describe_cause, describe_shortfall
from evictd.core.text.formatting import sanitize_text
from evictd.core.workload_rules.processes import describe_process_growth
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.views.text.formatting import format_age
from evictd.rules.host.usage.verification import describe_relief
from evictd_schemas import Relief, Shortfall
from evictd_schemas.values.decision import Rule

RELIEFS_SHOWN = 3
RULES: dict[str, str] = {
    Rule.CAUSE: "evictd chooses the cause",
    Rule.HELD: "the cause is held",
    Rule.EXEMPT: "the cause cannot be evicted",
    Rule.SETTLED: "usage has stopped growing",
    Rule.FULL: "no workload's growth explains it, so priority decides",
    Rule.COVERING: "evictd chooses a workload that frees enough",
}


def format_relief(
    signal: str | None, shortfall: Shortfall | None, reliefs: Sequence[Relief], now: datetime
) -> Iterator[str]:
    """Yield lines on how much of a resource must be freed and how much recent evictions freed.

    Where relevant, also name the main consumer that cannot be evicted.
    """
    if signal is not None and shortfall is not None:
        rule = f"; {RULES[shortfall.rule]}" if shortfall.rule in RULES else ""
        yield f"shortfall:   {describe_shortfall(signal, shortfall)}{rule}"
        if shortfall.cause is not None:
            yield f"cause:       {sanitize_text(describe_cause(signal, shortfall.cause))}"
        if shortfall.process and shortfall.cause and shortfall.cause.pod:
            growth = describe_process_growth(qualified_name(shortfall.cause.pod), shortfall.process)
            yield f"process:     {sanitize_text(growth)}; only that process is selected"
        is_unsolved = shortfall.restriction or shortfall.evictable < shortfall.deficit
        if shortfall.rule != Rule.CAUSE and (is_unsolved or shortfall.exempt_growth_per_second):
            yield f"consumer:    {sanitize_text(shortfall.consumer)}"
    for relief in reliefs[-RELIEFS_SHOWN:]:
        age = format_age(relief.observed.time, now)
        yield f"relief:      {age} ago: {sanitize_text(describe_relief(relief))}"
