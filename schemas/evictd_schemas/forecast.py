"""The forecasts in a Decision: where a workload's growth is heading, and what will happen then."""

from typing import Annotated

from msgspec import Struct

from evictd_schemas.common import OneOf, PodReference, Timestamp


class GrowthForecast(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """What happens at `expected_time` if a workload or host process keeps growing by `per_second`.

    Amounts are in the unit of `signal`.
    """

    pod: PodReference
    """The one that grows. It is `host/unattributed` if no workload explains the growth of a disk.
    """
    signal: str
    """The signal that the growth lowers."""
    usage: int
    """What it uses now, in bytes, inodes or PIDs."""
    per_second: float
    """Its present growth rate."""
    boundary: Annotated[str, OneOf("Boundary")]
    level: int
    """The amount at which it reaches the boundary."""
    expected_time: Timestamp
    """When it reaches the boundary at this rate."""
    outcome: Annotated[str, OneOf("Outcome")]
    victims: tuple[PodReference, ...] = ()
    """The workloads that are evicted then, in order. They need not include `pod`."""
    exemption: Annotated[str, OneOf("Obstacle")] = ""
    """Why `pod` is not among the victims. Empty if it is eligible."""
    hard: bool = False
    """The eviction is hard, so that only a hold with `includeHard` prevents it."""
    dry_run: bool = False
    """The node is not in `act` mode, so evictd only reports the eviction."""
    steered: bool = False
    """Its OOM score is raised."""
    reclaims_first: bool = False
    """Disk space is reclaimed first, which may avoid the eviction."""
    full_time: Timestamp | None = None
    """When the disk will be full if nothing is done. None for other resources."""
    process: str = ""
    """The program, if the victim is one of its own processes, `WORKLOAD.PROGRAM-PID`."""
    service: str = ""
    """Set if several replicas fill a disk. `usage` and `per_second` are then their totals."""
    step_seconds: float = 0
    """The time between the steps in which a disk fills; 0 if it fills evenly."""
    logging: bool = False
    """The workload fills the disk with its log."""
    returns_soon: bool = False
    """The `Stop` is followed by a restore within seconds, and so acts as a restart."""
