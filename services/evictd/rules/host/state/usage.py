"""What the evictor remembers about memory and PID usage, its causes and leaks.

A *cause* is a workload or host process whose growth explains the pressure. It is *steered* while
`lastResort` has its OOM score raised, so that the kernel would kill it first.
"""

import math

from msgspec import Struct

from evictd.core.usage.history import UsageHistories
from evictd.rules.host.attribution.causes import GrowingConsumer
from evictd.rules.host.attribution.growth import Measurement
from evictd.rules.host.attribution.samples import UsageSample
from evictd_schemas import Moment, SuspectedLeak
from evictd_schemas.relief import StuckWorkload


class SteeringState(Struct, frozen=True, kw_only=True):
    """The causes found while memory has been near a threshold.

    - `steered`: the latest causes that `lastResort` may touch.
    - `near_boot_seconds`: when memory stopped being near a threshold; infinite while it is.
    - `checked_free`: the most memory that has been free since the causes were last looked for.
    - `released`: by UID, when a cause recently stopped being steered.
    """

    steered: tuple[GrowingConsumer, ...] = ()
    near_boot_seconds: float = -math.inf
    checked_boot_seconds: float = -math.inf
    checked_free: int = 0
    released: dict[str, float] = {}


class UsageRecords(Struct, frozen=True, kw_only=True):
    """Memory and PID usage by signal: the latest sample, 15 days of history, and its growth."""

    samples: dict[str, UsageSample] = {}
    histories: UsageHistories = {}
    growth: dict[str, Measurement] = {}
    starvation: dict[str, tuple[float, Moment]] = {}
    """By UID, each starved workload's level, and when that began or last clearly worsened."""


class LeakRecords(Struct, frozen=True, kw_only=True):
    """The suspected leaks, and when they were reported."""

    suspected: tuple[SuspectedLeak, ...] = ()
    next_check_boot_seconds: float = 0.0
    reported_boot_seconds: dict[tuple[str, str], float] = {}
    """The reports of the last day, by UID and signal."""


class LimitRecord(Struct, frozen=True, kw_only=True):
    """The `seconds` that a workload has been stuck at a limit, less those that it has not.

    They were last counted at `boot_seconds`. `reported` is set once they have sufficed.
    """

    seconds: float
    boot_seconds: float
    reported: StuckWorkload | None = None
