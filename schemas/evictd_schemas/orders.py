"""Messages for reclaiming disk space, restoring stopped workloads and operator commands."""

from typing import Annotated

from msgspec import Struct

from evictd_schemas.common import Epoch, Moment, Number, OneOf, PodReference, Revision, Timestamp


class Order(Struct, frozen=True, kw_only=True, rename="camel"):
    """An instruction from the evictor to the responder worker."""

    uid: str
    """Differs for each new order. Its status quotes it."""
    kind: Annotated[str, OneOf("OrderKind")]
    signal: str | None = None
    """The signal to reclaim for, or the one for which the target was stopped."""
    steps: tuple[str, ...] = ()
    """What a reclaim removes, in order: the kubelet's `containers` and `images`, or the steps of
    the `reclaim` setting, such as `buildCache`.
    """
    until_available: Number | None = None
    """A reclaim stops once `signal` has this amount. If it is None, all steps run."""
    target: PodReference | None = None
    """The stopped instance to restore or forget. None for a reclaim."""
    dry_run: bool = False
    """A reclaim only reports what it would remove."""
    deadline_seconds: Number | None = None
    """The time that the work may take."""
    automatic: bool = False
    """No operator asked for this restore, so it is carried out only if it is still wanted."""
    epoch: Epoch = 0
    rev: Revision = 0


class Kept(Struct, frozen=True, kw_only=True, rename="camel"):
    """The images, build cache records or logs that a reclaim step kept for one reason."""

    reason: Annotated[str, OneOf("KeepReason")]
    count: int = 0
    """The number of items."""
    listed_bytes: int = 0
    """Their size as the runtime reports it, which counts a shared layer once per image."""
    message: str = ""
    """What was kept and why, in words."""
    setting: str | None = None
    """The configuration key that would release them, or None if there is none."""


class StepOutcome(Struct, frozen=True, kw_only=True, rename="camel"):
    """What one reclaim step freed."""

    step: str
    """Its name in the order's `steps`."""
    freed_bytes: int = 0
    """The gain in free space, as measured on the file system."""
    freed_inodes: int = 0
    """The gain in free inodes, as measured on the file system."""
    listed_bytes: int = 0
    """The size that the runtime reports for the items removed, or that a dry run would remove."""
    taken: tuple[str, ...] = ()
    """The names of the first 20 of those items."""
    taken_total: int = 0
    """The number of all those items."""
    error: str | None = None
    """Why the step failed, or None if it did not."""
    kept: tuple[Kept, ...] = ()
    """What it left in place, by reason."""


class AddressChange(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload's IP address on one network, before it was stopped and after it started again."""

    network: str
    """Its name in the container engine."""
    former: str
    """The address before the stop. Empty if the workload is new on the network, and took a stopped
    workload's address.
    """
    new: str
    """The address since the start."""
    taken_from: str = ""
    """The `namespace/name` of the workload that last had `new`, or empty if none is known."""
    lost_to: str = ""
    """The `namespace/name` of the workload that now has `former`, or empty if none is known."""


class OrderStatus(Struct, frozen=True, kw_only=True, rename="camel"):
    """The progress of a disk cleanup, workload restore or other task that the evictor requested."""

    order_uid: str
    """The `uid` of the order that it answers."""
    state: Annotated[str, OneOf("OrderState")]
    steps: tuple[StepOutcome, ...] = ()
    """The result of each step of a reclaim."""
    finished: Moment | None = None
    """When the work ended. Only statistics that were sampled later reflect its result."""
    message: str = ""
    """The result, or the reason of a failure or refusal, in words."""
    unstartable: bool = False
    """The restore was refused, and retrying cannot help, as for a plain cgroup."""
    deferred: bool = False
    """The restore was refused for the `wait` in its `Stopped` record."""
    address_changes: tuple[AddressChange, ...] = ()
    """The IP addresses that differ after a restore."""
    epoch: Epoch = 0
    rev: Revision = 0


class DrainRecord(Struct, frozen=True, kw_only=True, rename="camel"):
    """The drain that stopped a workload."""

    reason: str = ""
    """The text that the operator gave for it."""
    boot_id: str = ""
    """The boot during which the drain, or its last reminder, happened."""


class RestoreWait(Struct, frozen=True, kw_only=True, rename="camel"):
    """Why an automatic restore is unwanted."""

    code: Annotated[str, OneOf("WaitCode")]
    message: str = ""
    """The same in words."""


class Stopped(Struct, frozen=True, kw_only=True, rename="camel"):
    """A workload that evictd stopped. It is keyed by name, because a restart changes the UID."""

    uid: str
    """The instance that was stopped."""
    time: Timestamp
    """When its stop ended."""
    runtime_id: str = ""
    """As in its pod, which is no longer listed."""
    runtime_name: str = ""
    """As in its pod, which is no longer listed."""
    signal: str | None = None
    """The signal that it was stopped for, or None for a request without pressure."""
    eviction: str | None = None
    """The name of the Eviction that stopped it."""
    restore: Annotated[str, OneOf("RestorePolicy")] = "auto"
    last_usage: Number | None = None
    """Its working set plus swap at the stop, in bytes. None if unknown."""
    last_processes: int | None = None
    """Its number of PIDs at the stop. None if unknown."""
    depends_on: tuple[str, ...] = ()
    """The workloads that must run before it is restored."""
    group: str | None = None
    """Its members are restored only when there is headroom for all of them."""
    labels: dict[str, str] = {}
    """Those of its pod, so that disruption budgets keep counting it."""
    attempts: int = 0
    """The number of starts that have failed."""
    next_try_time: Timestamp | None = None
    """The earliest start after a failed one."""
    service: str = ""
    """As in its pod, which is no longer listed."""
    replica_name: str = ""
    """As in its pod, which is no longer listed."""
    aliases: tuple[str, ...] = ()
    """As in its pod, which is no longer listed."""
    addresses: dict[str, str] = {}
    """Its IP address on each network before the stop."""
    attached_to: tuple[str, ...] = ()
    """As in its pod, which is no longer listed."""
    drain: DrainRecord | None = None
    start_error: str = ""
    """Why the last start failed, or empty if none has."""
    stop_time: Timestamp | None = None
    """When its stop began."""
    wait: RestoreWait | None = None
    wait_end_time: Timestamp | None = None
    """When its last `wait` ended."""
    runtime: str = ""
    """As in its pod, which is no longer listed."""
    cause: str = ""
    """The `namespace/name` of the workload whose growth led to the eviction, if that is known."""
    restart_pending: bool = False
    """A restart had to wait for an address, and follows whatever `restore` says."""
    epoch: Epoch = 0
    rev: Revision = 0


class OperatorCommand(Struct, frozen=True, kw_only=True, rename="camel"):
    """An operator command: pause evictions (`Hold`), or restore or forget a stopped workload."""

    verb: Annotated[str, OneOf("CommandVerb")]
    target: str | None = None
    """The workload's `namespace/name`. A `Hold` or `Restore` without it covers every workload."""
    until: Timestamp | None = None
    """When a hold ends. Without it, the hold lasts until it is cleared."""
    include_hard: bool = False
    """The hold also pauses hard evictions."""
    force: bool = False
    """The restore proceeds even while a hard threshold is met."""


class AcceptedHolds(Struct, frozen=True, kw_only=True, rename="camel"):
    """The holds that the evictor has stored for a node."""

    revision: int = 0
    """Increases with each change, so an older one shows that the broker has lost data."""
    holds: dict[str, OperatorCommand] = {}
    """The commands by the end of their topic, `{domain}/{key}/{name}`."""
