"""The incidents, on a host of 2Gi whose soft and hard levels are 205Mi and 102Mi.

Each has a protected service, usually Redis with 400Mi, two idle bystanders and the workloads of the
incident. All have the same priority, except for the batch job in `postgres-sort`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto

SERVICE = "service"
"""The protected workload, which must still answer at the end."""


class Part(Enum):
    """What must happen to a workload."""

    BYSTANDER = auto()
    """It must survive."""
    CULPRIT = auto()
    """It must be stopped."""
    EITHER = auto()


@dataclass(frozen=True)
class Workload:
    """A program, given as the arguments of `lab/programs/run.sh`.

    With `start_seconds`, it starts that far into the incident. A host process is not in any of the
    cgroups that evictd manages. A workload that is not listed in its configuration is no candidate.
    """

    command: str
    part: Part = Part.BYSTANDER
    priority: int = 0
    start_seconds: float | None = None
    is_host_process: bool = False
    is_listed: bool = True


COMMON = {
    SERVICE: Workload("redis 400"),
    "web": Workload("node 210 0"),
    "mailer": Workload("python 60"),
}


@dataclass(frozen=True)
class Scenario:
    """An incident among the `COMMON` workloads and those in `added`.

    It begins with `available_mib`, and lasts for `seconds` or until `aftermath_seconds` after the
    last culprit has exited. `client` runs during it. The last three fields apply to evictd.
    """

    added: Mapping[str, Workload] = field(default_factory=dict)
    available_mib: int = 400
    seconds: float = 32
    aftermath_seconds: float = 6
    client: str | None = None
    disk_mib_per_second: int | None = None
    oom_kills_allowed: int = 0
    held: str | None = None
    has_responder: bool = False
    last_resort: str | None = None

    @property
    def workloads(self) -> dict[str, Workload]:
        return {**COMMON, **self.added}

    def names(self, part: Part) -> set[str]:
        return {name for name, workload in self.workloads.items() if workload.part is part}


def culprit(command: str) -> Workload:
    return Workload(command, Part.CULPRIT)


SMALL_LEAK = culprit("python 10 --keep 4")
SMALL_HOST_LEAK = {
    SERVICE: Workload("redis 800"),
    "script": replace(SMALL_LEAK, is_host_process=True),
}
SMALL_UNLISTED_LEAK = {
    SERVICE: Workload("redis 800"),
    "script": replace(SMALL_LEAK, is_listed=False),
}

SCENARIOS = {
    # Nothing may stop.
    "tight-steady": Scenario({"jobs": Workload("python 50 --temporary 80 --period 3")}, 220, 22),
    "jvm-warm-up": Scenario(
        {"app": Workload("java 20 0 12 -XX:+UseSerialGC -Xms500m -Xmx500m -Xmn360m")}
    ),
    "redis-bgsave": Scenario(
        {SERVICE: Workload("redis 400 --rdb-key-save-delay 30000")},
        available_mib=380,
        seconds=28,
        client="write-during-save",
    ),
    "cache-thrash": Scenario(
        {"search": Workload("python 20 --index 700", Part.EITHER)},
        available_mib=250,
        seconds=38,
        disk_mib_per_second=2,
    ),
    # Only the culprits may stop.
    "redis-fill": Scenario({"cache": culprit("redis 20")}, client="fill-cache"),
    "postgres-sort": Scenario(
        {SERVICE: Workload("postgres 128"), "batch": Workload("python 450", Part.CULPRIT, -100)},
        available_mib=350,
        aftermath_seconds=10,
        client="sort",
    ),
    "jvm-leak": Scenario({"app": culprit("java 200 18 60 -XX:+UseG1GC -Xms32m -Xmx1500m")}),
    "node-ignores-sigterm": Scenario({"api": culprit("node 300 80 stubborn")}),
    "build": Scenario({"build": Workload("build 6", Part.CULPRIT, start_seconds=0)}),
    "shm-fill": Scenario(
        {"export": culprit("python 0 --export 16 --period 0.3")}, aftermath_seconds=16
    ),
    "step-leak": Scenario({"import": culprit("python 200 --keep 160 --period 4")}, 450),
    "leak-beside-busy": Scenario(
        {"jobs": Workload("python 250 --temporary 100 --period 5"), "api": culprit("node 50 10")},
        available_mib=330,
    ),
    "leak-beside-new": Scenario(
        {
            "fresh": Workload("python 300", start_seconds=2),
            "import": culprit("python 20 --keep 45 --period 4"),
        },
        available_mib=600,
    ),
    "two-leakers": Scenario(
        {"import": culprit("python 350 --keep 3 --shutdown 8"), "api": culprit("node 250 40")}
    ),
    "checkpoint-on-exit": Scenario({"train": culprit("python 300 --keep 4 --checkpoint")}),
    "slow-drain": Scenario({"api": culprit("node 300 13")}, has_responder=True),
    "leak-under-hold": Scenario({"api": culprit("node 300 13")}, held="api"),
    # By default evictd does not stop these culprits, but makes the kernel choose them.
    "host-leak": Scenario(
        {"script": Workload("python 300 --keep 4", Part.CULPRIT, is_host_process=True)},
        oom_kills_allowed=1,
    ),
    "small-host-leak": Scenario(SMALL_HOST_LEAK, oom_kills_allowed=1),
    "small-unlisted-leak": Scenario(SMALL_UNLISTED_LEAK, oom_kills_allowed=1),
    # With `lastResort: evict`, the kernel must kill nothing.
    "evict-host-leak": Scenario(SMALL_HOST_LEAK, last_resort="evict"),
    "evict-unlisted-leak": Scenario(SMALL_UNLISTED_LEAK, last_resort="evict"),
}
