"""Word the warning that a workload grows faster since others were stopped in its place.

The `GrowthAccelerated` event and its notification share these phrases.
"""

import shlex

from evictd.core.text.causes import format_amount
from evictd.core.workloads.names import qualified_name
from evictd_schemas.events.pressure import GrowthAccelerated

CAVEAT = "rising traffic looks the same, so evictd leaves that decision to you"


def compare_rates(data: GrowthAccelerated) -> str:
    """Return a phrase such as "45Mi a minute, up from 15Mi"."""
    after, before = (
        format_amount(data.signal or "", rate * 60)
        for rate in (data.after_per_second, data.before_per_second)
    )
    return f"{after} a minute, up from {before}"


def suggest_restores(data: GrowthAccelerated) -> str:
    """Return a clause with the likely reason, and the command for each victim."""
    names = list(map(qualified_name, data.victims))
    commands = " or ".join(f"`evictd restore {shlex.quote(name)}`" for name in names)
    subject = names[0] if len(names) == 1 else "one of them"
    return f"if {subject} consumes its backlog, run {commands}"
