"""Messages for reclaiming disk space, restoring stopped workloads and operator commands."""

from typing import Annotated

from msgspec import Struct

from evictd_schemas.common import Moment, Number, PodReference, Timestamp, words


class Order(Struct, frozen=True, kw_only=True, rename="camel"):
    """An instruction from the evictor to the responder worker.

    It reclaims disk space, restores a stopped workload or drops the record of one (`Forget`). An
    `automatic` restore is carried out only if it is still wanted.
    """

    uid: str
    kind: Annotated[str, words("Reclaim", "Restore", "Forget")]
    signal: str | None = None
    steps: tuple[str, ...] = ()
    until_available: Number | None = None
    target: PodReference | None = None
    dry_run: bool = False
    deadline_seconds: Number | None = None
    automatic: bool = False
    epoch: int = 0
    rev: int = 0


class Kept(Struct, frozen=True, kw_only=True, rename="camel"):
    """The images or build cache records that a reclaim step kept for one reason.

    `listed_bytes` counts a shared layer once per image. `setting` is the configuration key that
    would release them, or None if there is none.
    """

    reason: str
    count: int = 0
    listed_bytes: int = 0
    message: str = ""
    setting: str | None = None


class StepOutcome(Struct, frozen=True, kw_only=True, rename="camel"):
    """What one reclaim step freed, as measured on the file system. `error` explains a failure.

    `listed_bytes` is the size that the runtime reports for the items removed, or that a dry run
    would remove. `taken` names the first 20 of those items, and `taken_total` counts them all.
    """

    step: str
    freed_bytes: int = 0
    freed_inodes: int = 0
    listed_bytes: int = 0
    taken: tuple[str, ...] = ()
    taken_total: int = 0
    error: str | None = None
    kept: tuple[Kept, ...] = ()


class AddressChange(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload's IP address on one network, before it was stopped and after it started again.

    `former` is empty if the workload is new on the network, and took a stopped workload's address.
    `taken_from` is the workload that last had the `new` address, and `lost_to` the one that now
    has the `former` address. Each is a `namespace/name`, or empty if none is known.
    """

    network: str
    former: str
    new: str
    taken_from: str = ""
    lost_to: str = ""


class OrderStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """The progress of a disk cleanup, workload restore or other task that the evictor requested.

    Only node statistics sampled after `finished` reflect its result. `unstartable` marks a refused
    restore for which retrying cannot help, such as that of a plain cgroup. `deferred` marks one
    that was refused for the `wait` in its `Stopped` record.
    """

    order_uid: str
    state: Annotated[str, words("Running", "Finished", "Failed", "Refused")]
    steps: tuple[StepOutcome, ...] = ()
    finished: Moment | None = None
    message: str = ""
    unstartable: bool = False
    deferred: bool = False
    address_changes: tuple[AddressChange, ...] = ()
    epoch: int = 0
    rev: int = 0


class DrainRecord(Struct, frozen=True, kw_only=True, rename="camel"):
    """The drain that stopped a workload. `boot_id` is that of the drain or its last reminder."""

    reason: str = ""
    boot_id: str = ""


class RestoreWait(Struct, frozen=True, kw_only=True, rename="camel"):
    """Why an automatic restore is unwanted: `OtherRelease`, `ProjectStopped` or `ForegroundRun`."""

    code: str
    message: str = ""


class Stopped(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that evictd stopped. It is keyed by name, because a restart changes the UID.

    `last_usage` (working set plus swap, in bytes) and `last_processes` are its usage when stopped.
    Its `group` is restored only when there is headroom for all members. `labels` lets disruption
    budgets keep counting it. `runtime`, `service`, `replica_name`, `aliases`, `addresses` and
    `attached_to` are as in its pod. `start_error` says why the last start failed. Its stop began at
    `stop_time`, and ended at `time`. Its last `wait` ended at `wait_end_time`. `cause` is the
    `namespace/name` of the workload whose growth led to the eviction, if that is known.
    `restart_pending` means that a restart had to wait for an address, and follows whatever
    `restore` says.
    """

    uid: str
    time: Timestamp
    runtime_id: str = ""
    runtime_name: str = ""
    signal: str | None = None
    eviction: str | None = None
    restore: str = "auto"
    last_usage: Number | None = None
    last_processes: int | None = None
    depends_on: tuple[str, ...] = ()
    group: str | None = None
    labels: dict[str, str] = {}
    attempts: int = 0
    next_try_time: Timestamp | None = None
    service: str = ""
    replica_name: str = ""
    aliases: tuple[str, ...] = ()
    addresses: dict[str, str] = {}
    attached_to: tuple[str, ...] = ()
    drain: DrainRecord | None = None
    start_error: str = ""
    stop_time: Timestamp | None = None
    wait: RestoreWait | None = None
    wait_end_time: Timestamp | None = None
    runtime: str = ""
    cause: str = ""
    restart_pending: bool = False
    epoch: int = 0
    rev: int = 0


class OperatorCommand(Struct, frozen=True, kw_only=True, rename="camel"):
    """An operator command: pause evictions (`Hold`), or restore or forget a stopped workload.

    With `force`, a `Restore` proceeds even while a hard threshold is met.
    """

    verb: Annotated[str, words("Hold", "Restore", "Forget")]
    target: str | None = None
    until: Timestamp | None = None
    include_hard: bool = False
    force: bool = False


class AcceptedHolds(Struct, frozen=True, kw_only=True, rename="camel"):
    """The holds that the evictor has stored for a node, by `{domain}/{key}/{name}`.

    `revision` increases with each change, so an older one shows that the broker has lost data.
    """

    revision: int = 0
    holds: dict[str, OperatorCommand] = {}
