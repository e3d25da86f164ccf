"""What the evictor remembers about forecasts."""

from collections.abc import Hashable

from msgspec import Struct

from evictd.rules.host.attribution.trend import SteadyTrend
from evictd_schemas import GrowthForecast


class ForecastState(Struct, frozen=True, kw_only=True):
    """The published forecasts, soonest first, and the trends behind them by signal and UID.

    The forecasts are made again at `renewal_boot_seconds`, or once their `basis` changes.
    """

    published: tuple[GrowthForecast, ...] = ()
    trends: dict[tuple[str, str], SteadyTrend] = {}
    basis: Hashable = None
    renewal_boot_seconds: float = 0.0
