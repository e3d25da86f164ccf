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
    """How much the cause has grown, in the unit of the signal, such as bytes or PIDs."""

    workload: Name = ""
    """Its `namespace/name`, or empty for usage outside all workloads."""
    before: Amount | None = None
    """Its usage before the growth. None for a disk, and for `restart_above`."""
    amount: Amount
    """Its usage after the growth. For a disk, what it wrote in `seconds`, and not a total."""
    seconds: Seconds = 0
    """The time that the growth took. It is 0 with `program` or `restart_above`."""
    restart_above: Amount | None = None
    """For a restart, the level in bytes that `amount` exceeds."""
    program: Name = ""
    """If set, `before` and `amount` are the memory of this one process of the workload."""
    replicas: Amount = 0
    """How many replicas of its service grew; 0 if it grew alone."""
    service_growth: Amount = 0
    """The total growth of those replicas; 0 if it grew alone."""
    starved: Name = ""
    """The workload that the growth has starved of memory, or empty if there is none."""
    is_automatic: bool = False
    """No label or entry opts `workload` in; only `candidates: auto` does."""
