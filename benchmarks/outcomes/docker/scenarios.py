"""The incidents, on a Docker host of 2Gi whose soft and hard levels are 205Mi and 102Mi.

Each has a protected Redis of about 950Mi and two idle candidates, one of them with priority `low`.
The leaker stays smaller than Redis, so the kernel cannot be right by choosing the largest process.

- `forking-server`: an unlisted container whose 30 children leak, and are replaced when they die.
- `swarm-*`: a Swarm service leaks, and is or is not listed by its service name.
- `buildkit`, `legacy-build`: a `RUN` step grows in eight processes. In `buildkit-short-jobs`, each
  process lives for 4 s and is larger than the one before.
- `own-limit`, `restart-above`: a container leaks up to its own limit while the host has room.
"""

from dataclasses import dataclass
from enum import Enum, auto

LEAKER = "site_app"
"""The name of the container or Swarm service that leaks."""


class Launch(Enum):
    """What runs the leaker."""

    CONTAINER = auto()
    SWARM = auto()
    BUILDKIT = auto()
    LEGACY_BUILDER = auto()


class KernelKills(Enum):
    """When a run is still right although the kernel kills a process of the leaker."""

    UNLESS_EVICTING = auto()
    """Under every policy except `lastResort: evict`."""
    NEVER = auto()
    AT_LIMIT = auto()
    """At the container's own limit. evictd must report it."""


@dataclass(frozen=True)
class Scenario:
    """A leak that begins with `available_mib`, or with no ballast if that is None.

    `program` is the arguments of `lab/programs/leaker.py`, and `options` those of `docker run`. A
    leaker that is not listed in evictd's configuration is no candidate. One that `is_replaced` must
    be running again at the end.
    """

    launch: Launch
    program: str
    options: tuple[str, ...] = ()
    available_mib: int | None = 240
    worker_mib: int = 200
    is_listed: bool = False
    is_replaced: bool = False
    kernel_kills: KernelKills = KernelKills.UNLESS_EVICTING


def build(launch: Launch, program: str) -> Scenario:
    return Scenario(launch, f"{program} 30", available_mib=350)


def limited_container(kernel_kills: KernelKills, *options: str) -> Scenario:
    """Return a leak that reaches its own limit while the host has room."""
    return Scenario(
        Launch.CONTAINER,
        "single 25",
        ("--memory=400m", "--restart=unless-stopped", *options),
        available_mib=None,
        worker_mib=20,
        is_replaced=True,
        kernel_kills=kernel_kills,
    )


SCENARIOS = {
    "forking-server": Scenario(Launch.CONTAINER, "server 12", available_mib=300),
    "swarm-unlisted": Scenario(Launch.SWARM, "single 10"),
    "swarm-listed": Scenario(
        Launch.SWARM, "single 10", is_listed=True, is_replaced=True, kernel_kills=KernelKills.NEVER
    ),
    "buildkit": build(Launch.BUILDKIT, "compile"),
    "buildkit-short-jobs": build(Launch.BUILDKIT, "jobs"),
    "legacy-build": build(Launch.LEGACY_BUILDER, "compile"),
    "own-limit": limited_container(KernelKills.AT_LIMIT),
    "restart-above": limited_container(KernelKills.NEVER, "--label=evictd.restart-above=80%"),
}
