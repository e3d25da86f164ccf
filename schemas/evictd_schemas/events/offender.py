"""Define `Offender`, the service that caused an incident, as requests and events carry it.

`text.advice` turns it into a suggested setting, such as a memory limit.
"""

from enum import StrEnum
from typing import Annotated

from msgspec import Meta, Struct

NAME_LENGTH_MAX = 1_000

Amount = Annotated[int, Meta(ge=0, le=2**63 - 1)]
Name = Annotated[str, Meta(max_length=NAME_LENGTH_MAX)]


class Excess(StrEnum):
    """What an offender uses too much of."""

    MEMORY = "memory"
    PIDS = "pids"
    LOGS = "logs"
    FILES = "files"


class Offender(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The service that caused an incident. Amounts are bytes or PIDs, and omitted if unknown."""

    workload: Name
    """Its `namespace/name`. Empty if a disk is filling, and no workload explains that."""
    excess: Excess
    normal: Amount | None = None
    """The highest usage that it has held steadily."""
    peak: Amount | None = None
    """The usage that it reached in the incident."""
    at_limit: bool = False
    """`peak` is its own limit, so the host was not short."""
    runtime: Name = ""
    """As in its pod. It decides how a limit is set."""
    restartable: bool = False
    """It has no `restartAbove`, and that setting would work for it."""
    program: Name = ""
    """The process of the workload that grew, if any."""
    image: Name = ""
    """Set for a job whose name changes with each run."""
    ceiling: Amount | None = None
    """The most that it can use without putting the host under pressure."""
    is_pool: bool = False
    """The number of processes of `program` has grown, not their size."""
    disk: Name = ""
    """The mount point of the data disk that it fills."""
