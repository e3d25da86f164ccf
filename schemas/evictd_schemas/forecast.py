"""The forecasts in a Decision: where a workload's growth is heading, and what will happen then."""

from msgspec import Struct

from evictd_schemas.common import PodReference, Timestamp


class GrowthForecast(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """What happens at `expected_time` if a workload or host process keeps growing by `per_second`.

    Amounts are in the unit of `signal`. For a disk, `usage` is the sustained growth so far.

    - `boundary`: what it reaches: a `Threshold` of the signal, or its own `Limit` or
      `RestartAbove`. `level` is the amount of that.
    - `outcome`: evictd's `Stop` or `Restart` of `victims`, their eviction by `Webhook`, a `Kill`
      by the kernel, or `None`.
    - `victims`: the workloads that are evicted, in order. They need not include `pod`.
    - `exemption`: why `pod` is not among them: `Held`, `Protected`, `NotOptedIn`, `HostProcess`,
      `Needed` by another workload, or `Failed` to stop. Empty if it is eligible.
    - `hard`: the eviction is hard, so that only a hold with `includeHard` prevents it.
    - `dry_run`: the node is not in `act` mode, so evictd only reports the eviction.
    - `steered`: its OOM score is raised.
    - `reclaims_first`: disk space is reclaimed first, which may avoid the eviction.
    """

    pod: PodReference
    signal: str
    usage: int
    per_second: float
    boundary: str
    level: int
    expected_time: Timestamp
    outcome: str
    victims: tuple[PodReference, ...] = ()
    exemption: str = ""
    hard: bool = False
    dry_run: bool = False
    steered: bool = False
    reclaims_first: bool = False
