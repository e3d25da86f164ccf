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
    """The service that caused an incident. Amounts are bytes or PIDs, and None if unknown.

    - `workload`: empty if a disk is filling, and no workload explains that.
    - `normal`: the highest usage that it has held steadily.
    - `at_limit`: `peak` is its own limit, so the host was not short.
    - `restartable`: it has no `restartAbove`, and that setting would work for it.
    - `program`: the process of the workload that grew, if any.
    - `image`: set for a job whose name changes with each run.
    - `ceiling`: the most that it can use without putting the host under pressure.
    - `is_pool`: the number of processes of `program` has grown, not their size.
    - `disk`: the mount point of the data disk that it fills.
    """

    workload: Name
    excess: Excess
    normal: Amount | None = None
    peak: Amount | None = None
    at_limit: bool = False
    runtime: Name = ""
    restartable: bool = False
    program: Name = ""
    image: Name = ""
    ceiling: Amount | None = None
    is_pool: bool = False
    disk: Name = ""
