"""The stopped workloads of a node, and the progress of restoring them.

Everything is keyed by `namespace/name`, because each start creates a new UID. Records hold
wall-clock times, which are published in the Decision and survive a restart, and boot-clock times
(`*boot_seconds`), which drive the timers.

The *Decision* is the evictor's retained status message, and a `Stopped` record is the responder's
message about a workload that it has stopped. An *order* is a message in which the evictor asks the
responder to do a task.
"""

import math
from collections.abc import Mapping, Sequence
from typing import TypedDict, Unpack

from msgspec import Struct

from evictd.core import structs
from evictd.core.bounded import keep_newest
from evictd.core.text.formatting import format_period
from evictd.core.time import Now
from evictd.core.workloads.identity import find_former_name
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.host.state.records import RecentStops, ReplicaRecord
from evictd_schemas import Number, Order, Pod, PodReference, StopHistory, Stopped
from evictd_schemas.decision import RestorePlan
from evictd_schemas.relief import Beneficiary
from evictd_schemas.values.decision import BlockerKind
from evictd_schemas.values.pressure import Resource

NAMES_MAX = 1_000
"""Maximum number of workload names tracked.

Beyond it the oldest are dropped, and have to be started manually if they are stopped.
"""
PAST_NAMES_MAX = 200
"""How many workloads keep their record after they have been restored or removed."""


RESOURCE_BLOCKERS = (BlockerKind.PRESSURE, BlockerKind.HEADROOM, BlockerKind.MEMORY)


class Blocker(Struct, frozen=True):
    """One reason why a workload cannot start, and when it ends at the latest."""

    kind: BlockerKind
    reason: str
    until_boot_seconds: float = math.inf

    def describe(self, now: Now) -> str:
        if self.kind is not BlockerKind.WAIT:
            return self.reason
        return f"{self.reason}; {format_period(self.until_boot_seconds - now.boot_seconds)} left"


class StoppedWorkload(Struct, frozen=True, kw_only=True):
    """A workload that evictd stopped and has not restored yet.

    - `since_boot_seconds`: when it was stopped.
    - `failures`: failed restore attempts, the last at `failed_boot_seconds`.
    - `not_before_boot_seconds`: the earliest retry time set by the responder.
    - `retry_boot_seconds`: after a failed or refused order, when even a Restore command may retry.
    - `due_boot_seconds`: when its wait ends, as of the last pass.
    - `fits_boot_seconds`: since when the node has had headroom for it; None if it has none.
    - `free_range`: the least and most free disk space since then, if it was stopped for a disk.
    - `awaiting_boot_seconds`: when it first waited for nothing but its dependencies' readiness.
    - `overtaken_boot_seconds`: when another workload was last started first to keep its address.
    - `record_cleared`: its `Stopped` record is gone; the next observation shows whether it runs.
    - `blocker`: what blocked its restore in the last pass, if anything; `why` puts it into words.
    - `resource_obstacle`: the lack of a resource that blocked it in the last pass, or empty.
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
    awaiting_boot_seconds: float = math.inf
    overtaken_boot_seconds: float = -math.inf
    record_cleared: bool = False
    blocker: Blocker | None = None
    why: str = ""
    resource_obstacle: str = ""
    refusal: str = ""


class RestoreInFlight(Struct, frozen=True, kw_only=True):
    """An unfinished request to the responder to start a stopped workload, with its deadline."""

    name: str
    order: Order
    deadline_boot_seconds: float
    has_begun: bool = False


class LastRestore(Struct, frozen=True, kw_only=True):
    """The latest restore that others wait for.

    `usage` has the expected usage of this workload, and of those that it followed without a pause.
    """

    name: str
    boot_seconds: float
    incident: PodReference | None = None
    usage: dict[tuple[str, Resource], Number] = {}


class Baseline(Struct, frozen=True, kw_only=True):
    """A pod's usage and request (0 if unset) when the node had the most memory or PIDs to spare.

    It estimates what the pod needs if it is evicted and later restored. `headroom` is the spare
    amount. It is at most 0 for a pod that has just started, so that sample is not trusted and is
    soon replaced.
    """

    usage: Number
    request: Number
    headroom: float


type Baselines = Mapping[Resource, Mapping[str, Baseline]]
"""Each pod's reference usage for sizing a later restore, by resource and then by pod UID."""


class RecordChanges(TypedDict, total=False):
    """The fields of a `ReplicaRecord` that can be replaced. mypy compares the two."""

    plan: RestorePlan | None
    stops: RecentStops | None
    beneficiary: Beneficiary | None
    loop_uid: str


class StoppedChanges(TypedDict, total=False):
    """The fields of a `StoppedWorkload` that can be replaced."""

    stopped: Stopped
    failures: int
    failed_boot_seconds: float | None
    not_before_boot_seconds: float
    retry_boot_seconds: float
    fits_boot_seconds: float | None
    free_range: tuple[Number, Number] | None
    overtaken_boot_seconds: float
    record_cleared: bool
    blocker: Blocker | None
    why: str
    refusal: str


class HistoryChanges(TypedDict, total=False):
    """The fields of a `StopHistory` that can be replaced."""

    normal_usage: Number | None
    forgotten: bool
    reported: bool
    is_restored: bool


class RestoreState(Struct, frozen=True, kw_only=True):
    """A node's stopped workloads and the progress of restoring them.

    - `stopped`: the stopped workloads, by `namespace/name`.
    - `records`: the past evictions of each replica, by `record_key`.
    - `pending_order`: the restore order in progress.
    - `last`: the last workload restored; the next restore waits for it to be ready.
    - `next_boot_seconds`: the end of the pause after that restore.
    - `forgetting`: the workload whose `Stopped` record, or entry in `reported`, is being deleted.
    - `reported`: by name, the UIDs of workloads with a problem that a Forget command can dismiss.
    - `swept`: any restore order left by a previous evictor process has been cleared.
    - `baselines`: the usage of running workloads, from which their normal usage is derived.
    - `latest`: the update received at `latest_boot_seconds`, for a Restore command that arrives
      between samples. None outside `act` mode, and once an order has been based on it.
    """

    stopped: dict[str, StoppedWorkload] = {}
    records: dict[str, ReplicaRecord] = {}
    pending_order: RestoreInFlight | None = None
    last: LastRestore | None = None
    next_boot_seconds: float = 0.0
    forgetting: str | None = None
    reported: dict[str, str] = {}
    swept: bool = False
    baselines: Baselines = {}
    latest: PressureUpdate | None = None
    latest_boot_seconds: float = 0.0

    def record_of(self, key: str) -> ReplicaRecord:
        return self.records.get(key) or ReplicaRecord()

    def with_record(self, key: str, record: ReplicaRecord) -> RestoreState:
        """Return a copy with this record, dropping the oldest of running workloads if necessary."""
        records = {**self.records, key: record}
        if len(records) > max(len(self.records), PAST_NAMES_MAX):
            past = [name for name in records if name not in self.stopped]
            past.sort(key=lambda name: records[name].last_boot_seconds)
            for name in past[:-PAST_NAMES_MAX]:
                del records[name]
        return structs.replace(self, records=records)

    def with_parts(self, key: str, **parts: Unpack[RecordChanges]) -> RestoreState:
        """Return a copy with the given fields of one record replaced."""
        return self.with_record(key, structs.replace(self.record_of(key), **parts))

    def follow_renames(self, pods: Sequence[Pod], now: Now) -> RestoreState:
        """Move the record of each replica that scaling has renamed to its present name."""
        records = dict(self.records)
        taken = {*map(qualified_name, pods), *self.stopped}
        for pod in pods:
            if (former := find_former_name(pod)) in records and former not in taken:
                name = qualified_name(pod)
                records[name] = records.pop(former).merge(self.record_of(name), now)
        return structs.replace(self, records=records)

    def with_stopped(self, name: str, workload: StoppedWorkload) -> RestoreState:
        """Return a copy with a newly stopped workload, dropping the oldest beyond the limit."""
        stopped = keep_newest({**self.without(name).stopped, name: workload}, NAMES_MAX)
        return structs.replace(self, stopped=stopped)

    def changed(self, name: str, **changes: Unpack[StoppedChanges]) -> RestoreState:
        """Return a copy with the given fields of one stopped workload replaced."""
        changed = structs.replace(self.stopped[name], **changes)
        return structs.replace(self, stopped={**self.stopped, name: changed})

    def without(self, name: str) -> RestoreState:
        """Return a copy in which the workload is no longer listed as stopped."""
        stopped = {key: item for key, item in self.stopped.items() if key != name}
        return structs.replace(self, stopped=stopped)

    def history_of(self, name: str) -> StopHistory:
        """Return the stop history of a stopped workload."""
        stops = self.records[name].stops
        assert stops is not None  # noqa: S101 - every stop is counted
        return stops.published

    def with_history(self, name: str, **changes: Unpack[HistoryChanges]) -> RestoreState:
        """Return a copy with the given fields of one workload's stop history replaced."""
        record = self.records[name]
        published = structs.replace(self.history_of(name), **changes)
        stops = record.stops and structs.replace(record.stops, published=published)
        return self.with_parts(name, stops=stops)

    @property
    def plans(self) -> dict[str, RestorePlan]:
        """The restore plans of the recently evicted workloads."""
        return {name: record.plan for name, record in self.records.items() if record.plan}

    def plan_of(self, name: str) -> RestorePlan | None:
        """Return the plan of a stopped workload's instance, if it has one."""
        plan = self.record_of(name).plan
        workload = self.stopped.get(name)
        return plan if plan and workload and plan.pod.uid == workload.stopped.uid else None

    def incident_of(self, name: str) -> PodReference | None:
        """Return the instance that a workload was stopped for, or else stopped with."""
        if (plan := self.plan_of(name)) is None:
            return None
        return (plan.yielded_to.cause.pod if plan.yielded_to else None) or plan.leader

    def is_forgotten(self, name: str) -> bool:
        """Return whether an operator asked evictd never to restore this stopped workload."""
        return name in self.stopped and self.history_of(name).forgotten


def instance_reference(name: str, uid: str) -> PodReference:
    """Build a pod reference from `namespace/name` and a UID."""
    namespace, _, pod_name = name.partition("/")
    return PodReference(namespace=namespace, name=pod_name, uid=uid)
