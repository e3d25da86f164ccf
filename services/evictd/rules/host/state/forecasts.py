"""What the evictor remembers about forecasts, and the values of their published fields."""

from collections.abc import Hashable
from enum import StrEnum

from msgspec import Struct

from evictd.rules.host.attribution.trend import SteadyTrend
from evictd_schemas import GrowthForecast


class Boundary(StrEnum):
    """What a workload's growth is heading for."""

    THRESHOLD = "Threshold"
    LIMIT = "Limit"
    RESTART_ABOVE = "RestartAbove"
    FULL = "Full"


class Outcome(StrEnum):
    """What happens at the boundary."""

    STOP = "Stop"
    RESTART = "Restart"
    WEBHOOK = "Webhook"
    KILL = "Kill"
    TRUNCATE = "Truncate"
    END_PROCESS = "EndProcess"
    NONE = "None"


class Obstacle(StrEnum):
    """Why evictd will not evict the growing workload itself."""

    HELD = "Held"
    PROTECTED = "Protected"
    NOT_OPTED_IN = "NotOptedIn"
    HOST_PROCESS = "HostProcess"
    NEEDED = "Needed"
    FAILED = "Failed"
    UNATTRIBUTED = "Unattributed"
    NO_THRESHOLD = "NoThreshold"


class ForecastState(Struct, frozen=True, kw_only=True):
    """The published forecasts, soonest first, and the trends behind them by signal and UID.

    The forecasts are made again at `renewal_boot_seconds`, or once their `basis` changes.
    """

    published: tuple[GrowthForecast, ...] = ()
    trends: dict[tuple[str, str], SteadyTrend] = {}
    basis: Hashable = None
    renewal_boot_seconds: float = 0.0
