"""Describe in numbers the growth that led to an eviction or a warning.

The *cause* is the workload or process whose growth explains the resource pressure. It need not be
the workload that is evicted. The evictor stores a `CauseGrowth` in the annotation
`cause_growth_data` of its eviction request, and the controller copies it into its events, from
which notifications are worded. The annotation `cause_growth` has the same facts as a sentence.
"""

from typing import Annotated

from msgspec import Meta, Struct

from evictd_schemas.events.offender import Amount, Name

Seconds = Annotated[float, Meta(ge=0, le=2**63 - 1)]


class CauseGrowth(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """How much `workload` has grown, in the unit of the signal, such as bytes or PIDs.

    It takes one of four forms:

    - A workload's memory or PIDs: its usage rose from `before` to `amount` in `seconds`.
    - One process of a workload: `program` is set to its name, and its memory rose from `before` to
      `amount`. `seconds` is 0.
    - A restart for `restartAbove`: `restart_above` is set to that level in bytes, and `amount` is
      the usage that exceeds it. `before` is None and `seconds` is 0.
    - A disk: `amount` is what the workload wrote in `seconds`, and not a total. `before` is None.

    The other fields:

    - `workload`: `namespace/name`, or empty for usage outside all workloads.
    - `replicas`, `service_growth`: how many replicas of its service grew, and their total growth;
      both are 0 if it grew alone.
    - `starved`: the workload that the growth has starved of memory, or empty if there is none.
    - `is_automatic`: no label or entry opts `workload` in; only `candidates: auto` does.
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
