"""The forecasts in a Decision: where a workload's growth is heading, and what will happen then."""

from msgspec import Struct

from evictd_schemas.common import PodReference, Timestamp


class GrowthForecast(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """What happens at `expected_time` if a workload or host process keeps growing by `per_second`.

    Amounts are in the unit of `signal`. `pod` is `host/unattributed` if no workload explains the
    growth of a disk.

    - `boundary`: what it reaches: a `Threshold` of the signal, or its own `Limit` or
      `RestartAbove`. `level` is the amount of that. A disk that is below its threshold gets `Full`.
    - `outcome`: evictd's `Stop` or `Restart` of `victims`, their eviction by `Webhook`, a `Kill`
      by the kernel, `Truncate` for its log, `EndProcess` for one of its processes, or `None`.
    - `victims`: the workloads that are evicted, in order. They need not include `pod`.
    - `exemption`: why `pod` is not among them: `Held`, `Protected`, `NotOptedIn`, `HostProcess`,
      `Needed` by another workload, `Failed` to stop, `Unattributed`, or on a data disk with
      `NoThreshold`. Empty if it is eligible.
    - `hard`: the eviction is hard, so that only a hold with `includeHard` prevents it.
    - `dry_run`: the node is not in `act` mode, so evictd only reports the eviction.
    - `steered`: its OOM score is raised.
    - `reclaims_first`: disk space is reclaimed first, which may avoid the eviction.
    - `full_time`: when the disk will be full if nothing is done. Null for other resources.
    - `process`: the program, if the victim is one of its own processes, `WORKLOAD.PROGRAM-PID`.
    - `service`: set if several replicas fill a disk. `usage` and `per_second` are their totals.
    - `step_seconds`: the time between the steps in which a disk fills; 0 if it fills evenly.
    - `logging`: the workload fills the disk with its log.
    - `returns_soon`: the `Stop` is followed by a restore within seconds, and so acts as a restart.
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
    full_time: Timestamp | None = None
    process: str = ""
    service: str = ""
    step_seconds: float = 0
    logging: bool = False
    returns_soon: bool = False
