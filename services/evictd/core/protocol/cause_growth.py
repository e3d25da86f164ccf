"""The amounts of the growth behind an eviction, which a request carries to the controller's events.

The annotation `cause_growth` has the same facts as a sentence.
"""

from typing import Annotated

from msgspec import Meta, Struct

from evictd.core.protocol.offender import Amount, Name
from evictd.core.workloads.names import qualified_name
from evictd_schemas import Cause, Shortfall

Seconds = Annotated[float, Meta(ge=0, le=2**63 - 1)]


class CauseGrowth(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """`workload` has grown from `before` to `amount` in `seconds`, in the unit of the signal.

    - `workload`: empty for usage outside all workloads.
    - `before`: None for `restartAbove`, and for a disk, where `amount` is what was written.
    - `restart_above`: the level in bytes that it has exceeded.
    - `program`: set if the amounts are those of one of its processes.
    - `replicas`, `service_growth`: how many replicas of its service grew, and their total growth; 0
      if it grew alone.
    - `starved`: the workload that the growth has starved of memory.
    - `is_automatic`: only `candidates: auto` covers `workload`.
    """

    workload: Name = ""
    before: Amount | None = None
    amount: Amount
    seconds: Seconds = 0
    restart_above: Amount | None = None
    program: Name = ""
    replicas: Amount = 0
    service_growth: Amount = 0
    starved: Name = ""
    is_automatic: bool = False


def summarize_cause(cause: Cause, shortfall: Shortfall | None = None) -> CauseGrowth:
    """Return the amounts of a cause of memory or PID pressure."""
    starved = None if shortfall is None else shortfall.starved_pod
    return CauseGrowth(
        workload="" if cause.pod is None else qualified_name(cause.pod),
        before=max(0, cause.before),
        amount=max(0, cause.usage),
        seconds=round(cause.seconds),
        replicas=cause.replicas,
        service_growth=max(0, cause.service_growth),
        starved="" if starved is None else qualified_name(starved),
    )
