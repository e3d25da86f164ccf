"""The stopped workloads of a node, and the progress of restoring them.

Everything is keyed by `namespace/name`, because each start creates a new UID. Records hold
wall-clock times, which are published in the Decision and survive a restart, and boot-clock times
(`*boot_seconds`), which drive the timers.
"""

from collections.abc import Mapping
from typing import Any, TypeAlias, TypeVar

from msgspec import Struct, structs

from evictd.core.bounded import keep_newest
from evictd.core.signals.names import (
    Resource,
)
from evictd.evictor.inputs import PressureUpdate
from evictd_schemas import (
    Number,
    Order,
    PodReference,
    StopHistory,
    Stopped,
)
from evictd_schemas.decision import RestorePlan

V = TypeVar("V")

NAMES_MAX = 1_000
"""Maximum number of workload names tracked.

Beyond it the oldest are dropped, and have to be started manually if they are stopped.
"""
PAST_NAMES_MAX = 200
"""How many workloads keep their stop count after they have been restored or removed."""


class StoppedWorkload(Struct, frozen=True, kw_only=True):
    """A workload that evictd stopped and has not restored yet.

    - `since_boot_seconds`: when it was stopped.
    - `failures`: failed restore attempts, the last at `failed_boot_seconds`.
    - `not_before_boot_seconds`: the earliest retry time set by the responder.
    - `retry_boot_seconds`: after a failed or refused order, when even a Restore command may retry.
    - `due_boot_seconds`: when its wait ends, as of the last pass.
    - `fits_boot_seconds`: since when the node has had room for it; None if it has none.
    - `free_range`: the least and most free disk space since then, if it was stopped for a disk.
    - `record_cleared`: its `Stopped` record is gone; the next observation shows whether it runs.
    - `why`: what blocked its restore in the last pass; empty if nothing did.
    - `refusal`: why its runtime cannot start it, if known. A new Restore command tries again.
    """

    stopped: Stopped
    since_boot_seconds: float
    failures: int = 0
    failed_boot_seconds: float | None = None
    not_before_boot_seconds: float = 0.0
    retry_boot_seconds: float = 0.0
    due_boot_seconds: float = 0.0
    fits_boot_seconds: float | None = None
    free_range: tuple[Number, Number] | None = None
    record_cleared: bool = False
    why: str = ""
    refusal: str = ""


class RecentStops(Struct, frozen=True, kw_only=True):
    """How often evictd recently stopped one workload.

    `published` is the entry published in the Decision, with times from the `Stopped` records.
    `first_boot_seconds` and `boot_seconds` are when the evictor saw the first and the last stop.
    """

    published: StopHistory
    first_boot_seconds: float
    boot_seconds: float

    def changed(self, **changes: Any) -> "RecentStops":
        """Return a copy of the history with these fields of `published` replaced."""
        return structs.replace(self, published=structs.replace(self.published, **changes))


class RestoreInFlight(Struct, frozen=True, kw_only=True):
    """An unfinished request to the responder to start a stopped workload, with its deadline."""

    name: str
    order: Order
    deadline_boot_seconds: float
    has_begun: bool = False


class LastRestore(Struct, frozen=True, kw_only=True):
    """The latest restore that others wait for, with its expected `usage` and its `incident`."""

    name: str
    boot_seconds: float
    incident: PodReference | None = None
    usage: Number = 0


class Baseline(Struct, frozen=True, kw_only=True):
    """A pod's usage and request (0 if unset) when the node had the most memory or PIDs to spare.

    It estimates what the pod needs if it is evicted and later restored. `headroom` is the spare
    amount. It is at most 0 for a pod that has just started, so that sample is not trusted and is
    soon replaced.
    """

    usage: Number
    request: Number
    headroom: float


Baselines: TypeAlias = Mapping[Resource, Mapping[str, Baseline]]
"""Each pod's reference usage for sizing a later restore, by resource and then by pod UID."""


class RestoreState(Struct, frozen=True, kw_only=True):
    """A node's stopped workloads and the progress of restoring them.

    - `absent`, `falls`: stopped workloads and stop counts, by `namespace/name`.
    - `plans`: the restore plans of recently evicted workloads, by `namespace/name`.
    - `returning`: the restore order in progress.
    - `last`: the last workload restored; the next restore waits for it to be ready.
    - `next_boot_seconds`: the end of the pause after that restore.
    - `forgetting`: the workload whose `Stopped` record is being deleted.
    - `swept`: any restore order left by a previous evictor process has been cleared.
    - `baselines`: the usage of running workloads, from which their normal usage is derived.
    - `latest`: the update received at `latest_boot_seconds`, for a Restore command that arrives
      between samples. None outside `act` mode, and once an order has been based on it.
    """

    absent: dict[str, StoppedWorkload] = {}
    falls: dict[str, RecentStops] = {}
    plans: dict[str, RestorePlan] = {}
    returning: RestoreInFlight | None = None
    last: LastRestore | None = None
    next_boot_seconds: float = 0.0
    forgetting: str | None = None
    swept: bool = False
    baselines: Baselines = {}
    latest: PressureUpdate | None = None
    latest_boot_seconds: float = 0.0

    def with_stop(self, name: str, workload: StoppedWorkload, stops: RecentStops) -> "RestoreState":
        """Return a copy with a newly stopped workload, dropping the oldest beyond the limits."""
        absent = keep_newest({**_without(self.absent, name), name: workload}, NAMES_MAX)
        falls = {**_without(self.falls, name), name: stops}
        for past in [key for key in falls if key not in absent][:-PAST_NAMES_MAX]:
            del falls[past]
        return structs.replace(self, absent=absent, falls=falls)

    def changed(self, name: str, **changes: Any) -> "RestoreState":
        """Return a copy with the given fields of one stopped workload replaced."""
        changed = structs.replace(self.absent[name], **changes)
        return structs.replace(self, absent={**self.absent, name: changed})

    def without(self, name: str) -> "RestoreState":
        """Return a copy in which the workload is no longer listed as stopped."""
        return structs.replace(self, absent=_without(self.absent, name))

    def with_history(self, name: str, **changes: Any) -> "RestoreState":
        """Return a copy with the given fields of one workload's stop history replaced."""
        return structs.replace(self, falls=self.falls | {name: self.falls[name].changed(**changes)})

    def plan_of(self, name: str) -> RestorePlan | None:
        """Return the plan of a stopped workload's instance, if it has one."""
        plan, workload = self.plans.get(name), self.absent.get(name)
        return plan if plan and workload and plan.pod.uid == workload.stopped.uid else None

    def incident_of(self, name: str) -> PodReference | None:
        """Return the instance that a workload was stopped for, or else stopped with."""
        if (plan := self.plan_of(name)) is None:
            return None
        return (plan.yielded_to.cause.pod if plan.yielded_to else None) or plan.leader

    def is_forgotten(self, name: str) -> bool:
        """Return whether an operator asked evictd never to restore this stopped workload."""
        workload, stops = self.absent.get(name), self.falls.get(name)
        return (
            workload is not None
            and stops is not None
            and stops.published.forgotten
            and stops.published.pod.uid == workload.stopped.uid
        )


def instance_reference(name: str, uid: str) -> PodReference:
    """Build a pod reference from `namespace/name` and a UID."""
    namespace, _, pod_name = name.partition("/")
    return PodReference(namespace=namespace, name=pod_name, uid=uid)


def _without(entries: dict[str, V], name: str) -> dict[str, V]:
    return {key: entry for key, entry in entries.items() if key != name}
