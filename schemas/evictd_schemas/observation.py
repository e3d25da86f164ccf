"""The Observation message: a sample of one node's signals and workloads.

Statistics use the field names of the kubelet Summary API, so its entries can be pasted in. A
missing statistic is unknown, not zero.
"""

from typing import Annotated

from msgspec import Struct, field

from evictd_schemas.common import Number, OneOf, Segment, Timestamp, Uid
from evictd_schemas.oom_kills import OomKill
from evictd_schemas.processes import WorkloadProcess

Resources = dict[str, Number]
"""Resource name to amount: bytes for `memory` and `ephemeral-storage`, cores for `cpu`."""


class MemoryStatistics(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Memory usage in bytes."""

    time: Timestamp | None = None
    """When it was measured."""
    available_bytes: int | None = None
    """What is left until its limit."""
    usage_bytes: int | None = None
    """Everything that is charged to it, including all file cache."""
    working_set_bytes: int | None = None
    """The usage without inactive file pages, by which pods are ranked."""
    rss_bytes: int | None = None
    """Its anonymous memory, which helps to estimate what a stop would free."""
    shmem_bytes: int | None = None
    """Its shared memory and tmpfs files, which can outlast its processes."""
    swap_bytes: int | None = None
    """What it has in swap, which the other amounts exclude."""
    estimated: bool = False
    """True if the host has no memory cgroup controller, so usage is summed over processes."""
    includes_cache: bool = False
    """True if the usage includes page cache, so stopping the workload may free less."""
    stall_percent: float | None = None
    """The `full avg10` of the workload's own `memory.pressure`. Needs cgroup v2 with PSI."""
    starved_percent: float | None = None
    """The share of time in which it waits for I/O while it rereads pages that were taken from it.
    Unset while it does not, or if that cannot be measured.
    """
    summed_processes: int | None = None
    """How many processes an estimate covers. Pages that they share count once for each."""
    huge_pages_bytes: int | None = None
    """The huge pages in the usage and the working set. Unset if the cgroup is charged for none."""


class FileSystemStatistics(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Bytes and inodes of one writable layer, log, volume or file system."""

    time: Timestamp | None = None
    """When it was measured, which can be well before the observation."""
    available_bytes: int | None = None
    """The free space of the file system that it is on."""
    capacity_bytes: int | None = None
    """The size of the file system that it is on."""
    used_bytes: int | None = None
    """The space that it occupies itself."""
    inodes_free: int | None = None
    """The free inodes of the file system that it is on."""
    inodes: int | None = None
    """All inodes of the file system that it is on."""
    inodes_used: int | None = None
    """The number of its own files and directories."""


class VolumeStatistics(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The usage of one volume, as in the `volume` list of the kubelet Summary API."""

    name: str = ""
    """That of its entry in the pod's `volumes`."""
    used_bytes: int | None = None
    """The space that its files occupy."""
    inodes_used: int | None = None
    """The number of its files and directories."""
    time: Timestamp | None = None
    """When it was measured, which can be well before the observation."""
    file_system: str | None = None
    """`nodefs`, `imagefs`, `containerfs` or a data disk. Local volumes default to nodefs."""
    shared: bool = False
    """True if others can write to it too. Growth then counts up to the pod's `writtenBytes`."""
    deleted: bool = False
    """True if this is no volume, but the space held by deleted files that the pod has open."""
    infrequent: bool = False
    """True if it is too large to measure in every scan, and repeated with its `time` in between."""


class ContainerStatistics(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One container's usage."""

    name: str = ""
    """That of its entry in the pod's `containers`."""
    memory: MemoryStatistics | None = None
    """Its part of the pod's memory."""
    rootfs: FileSystemStatistics | None = None
    """The disk usage of its writable layer."""
    logs: FileSystemStatistics | None = None
    """The disk usage of the output that its engine has stored."""


class ProcessStatistics(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A pod's process count. The fields are in snake case, as in the kubelet Summary API."""

    process_count: int | None = None
    """The number of its PIDs, which includes threads."""
    reached_limit: int | None = None
    """The pod's own PID limit, while that keeps it from starting processes."""


class PodStatistics(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A pod's resource usage: an entry of `pods` in the kubelet Summary API, without `podRef`."""

    memory: MemoryStatistics | None = None
    """The total of its containers, which ranks it under memory pressure."""
    process_stats: ProcessStatistics | None = field(default=None, name="process_stats")
    """Its PIDs, which rank it under PID pressure."""
    containers: tuple[ContainerStatistics, ...] = ()
    """Each container's usage. Layers and logs count under disk pressure."""
    volume: tuple[VolumeStatistics, ...] = ()
    """Each volume's usage. Local ones count under disk pressure."""
    ephemeral_storage: FileSystemStatistics | None = field(default=None, name="ephemeral-storage")
    """The total of its layers, logs and local volumes, to which its storage limit applies."""
    written_bytes: int | None = None
    """A counter of the pod's own writes to any file, as estimated at its last disk usage scan."""
    swap_limit_bytes: int | None = None
    """The most swap that the pod can hold, given its cgroup's settings and the host's free swap.
    Measured for a pod with `restartAbove` and a memory limit. If unset, it can swap no further.
    """
    polls: tuple[tuple[float, int], ...] = ()
    """For a pod with `restartAbove`, the uptime and its usage in bytes at up to three polls since
    the previous observation. They show when a sudden growth began.
    """


class PodResources(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Kubernetes pod-level resources. If set, they replace the containers' requests."""

    requests: Resources = {}
    """What the whole pod has reserved, in bytes or cores by resource name."""
    limits: Resources = {}
    """The most that the whole pod may use, in bytes or cores by resource name."""


class Container(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A container in a pod's spec."""

    name: str = ""
    """Unique within the pod, and the same as in its statistics."""
    requests: Resources = {}
    """What it has reserved, in bytes or cores by resource name."""
    limits: Resources = {}
    """The most that it may use, in bytes or cores by resource name."""
    restart_policy: str | None = None
    """`Always` makes an init container a sidecar."""
    finish_time: Timestamp | None = None
    """Set once the container has exited."""


class Volume(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A volume in a pod's spec."""

    name: str = ""
    """Unique within the pod, and the same as in its statistics."""
    kind: str = ""
    """The Kubernetes volume source, such as `emptyDir`."""
    medium: str = ""
    """`Memory` for an `emptyDir` that uses no disk."""
    size_limit: int | None = None
    """The bytes in an `emptyDir` above which the pod is evicted."""


class Toleration(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A Kubernetes toleration. It affects only pod admission under node pressure."""

    key: str = ""
    """The taint, such as `node.kubernetes.io/memory-pressure`. Empty for all taints."""
    operator: str = ""
    """`Exists` for any value of the taint, or `Equal`, which is the default."""
    value: str = ""
    """What `Equal` compares the taint's value with."""
    effect: str = ""
    """The taint's effect, such as `NoSchedule`. Empty for all effects."""


class DeclaredResponder(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A responder that a pod lists for its own eviction. The deadlines are an evictd extension."""

    name: str = ""
    """Its `{domain}/{key}`, such as `acme.io/drain`."""
    priority: int | None = None
    """From 1,000 to 100,000. Higher priorities run first."""
    start_deadline_seconds: float | None = None
    """The longest silence before its first report."""
    heartbeat_deadline_seconds: float | None = None
    """The longest silence between its reports."""


class Pod(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One workload: a container, a cgroup, a systemd unit or a Kubernetes pod."""

    namespace: Segment
    """The workload's group, such as its Compose project."""
    name: Segment
    """Unique within the namespace, and the same after a restart."""
    uid: Uid
    """Identifies the instance. A generated one lasts until the pod is gone or the evaluator
    restarts.
    """
    runtime: str = ""
    """What runs it, such as `docker` or `kubernetes`. Empty for a simulated workload."""
    runtime_id: str = ""
    """How its runtime identifies it, such as the container's ID."""
    priority: int | None = None
    """A lower one is evicted earlier. The default is 0."""
    critical: bool = False
    """Exempts it from every eviction, as the kubelet does its critical pods."""
    protected: bool = False
    """Exempts it from every eviction, except for its own `restartAbove`."""
    labelled: bool = False
    """True if a valid evictd label or a `workloads` entry opts it in to `candidates: labelled`."""
    phase: Annotated[str, OneOf("PodPhase")] = "Running"
    ready: bool = True
    """It serves, and so counts as available in a disruption budget."""
    start_time: Timestamp | None = None
    """When this instance started."""
    deletion_time: Timestamp | None = None
    """Set while a Kubernetes pod is terminating."""
    termination_grace_period_seconds: int | None = None
    """The time between SIGTERM and SIGKILL that the workload asks for."""
    has_default_grace_period: bool = False
    """True if its grace period is only assumed, because its engine has a default that it does not
    report.
    """
    qos_class: str | None = None
    """`Guaranteed`, `Burstable` or `BestEffort`. If omitted, its requests and limits decide."""
    labels: dict[str, str] = {}
    """Values of a container's labels that evictd does not read are hashed, as `hmac:KEY:DIGEST`."""
    annotations: dict[str, str] = {}
    """Those of a Kubernetes pod. They mark a static pod, which is critical."""
    group: str | None = None
    """Workloads with the same one are stopped and restored together."""
    depends_on: tuple[str, ...] = ()
    """The workloads that it needs, which stop after it and start before it."""
    restore: Annotated[str, OneOf("RestorePolicy")] = "auto"
    action: Annotated[str, OneOf("EvictionAction")] = "stop"
    managed_by: str | None = None
    """What else manages it, such as systemd or an orchestrator, if anything."""
    scheduling_group: str | None = None
    """Its Kubernetes pod group. No request can evict a member on its own."""
    requests: Resources = {}
    """What it has reserved, in bytes or cores by resource name. An entry replaces the sum of its
    containers.
    """
    limits: Resources = {}
    """The most that it may use, in bytes or cores by resource name. An entry replaces the sum of
    its containers.
    """
    pod_resources: PodResources | None = None
    overhead: Resources = {}
    """What its runtime uses, in bytes or cores, which is added to its containers' requests."""
    eviction_responders: tuple[DeclaredResponder, ...] = ()
    """The responders to run before the stop, each with `name` and `priority`."""
    containers: tuple[Container, ...] = ()
    """The containers that run for its whole life. Their requests add up."""
    init_containers: tuple[Container, ...] = ()
    """The containers that start before the others, including sidecars."""
    ephemeral_containers: tuple[Container, ...] = ()
    """The containers that were added for debugging."""
    volumes: tuple[Volume, ...] = ()
    """Its volumes, whose kinds decide which ones count as local storage."""
    tolerations: tuple[Toleration, ...] = ()
    """The taints despite which the node admits it."""
    stats: PodStatistics | None = None
    """Its usage, as a pod entry of the kubelet's Summary API. Omitted if it is unknown."""
    protected_reason: str | None = None
    """Why the runtime protects the workload although its owner did not ask for protection."""
    disk_usage_error: str | None = None
    """Why part or all of the workload's disk usage is unknown."""
    runtime_name: str = ""
    """The container's name in its engine, such as `shop-web-1`. Empty if unknown."""
    image: str = ""
    """The image that a Docker or Podman container was created with, such as `redis:7`."""
    inferred_dependencies: tuple[str, ...] = ()
    """The entries of `depends_on` that come only from Compose. This workload keeps running if
    one of them is evicted.
    """
    attached_to: tuple[str, ...] = ()
    """The entries of `depends_on` whose network, PID or IPC namespace this workload uses. No
    setting removes them.
    """
    owner: str = ""
    """The controller that replaces a Kubernetes pod, such as `ReplicaSet/web-5d9c`, if any."""
    restart_above: str = ""
    """The memory usage above which it is restarted, such as `500Mi` or `80%` of its limit."""
    kind: str = ""
    """`Build` or `SwarmTask` for these two kinds of workload, which evictd never starts again."""
    aliases: tuple[str, ...] = ()
    """Further `namespace/name`s that the configuration's patterns match."""
    lacks_restart_policy: bool = False
    """True if its runtime is known not to start it again after a crash."""
    service: str = ""
    """The name, within its namespace, of the service that it is a replica of. A Kubernetes pod has
    an `owner` instead.
    """
    replica_name: str = ""
    """For the only replica of a Compose service, its name while there are several: `web-1`, or the
    name of its container under Coolify or Kamal.
    """
    label_problems: tuple[str, ...] = ()
    """A message for each evictd label or annotation that is invalid, unknown or misplaced."""
    addresses: dict[str, str] = {}
    """The IP address that the engine chose on each network, by network name: IPv4 if there is one.
    Static addresses are omitted.
    """
    has_log_rotation: bool = False
    """True if the engine rotates the container's log, which evictd then never truncates."""
    evict_processes: bool | None = None
    """Its own `evictProcesses`; None leaves it to the node's setting. An explicit `action` or
    `restore` makes the default False.
    """
    has_health_check: bool = False
    """True if `ready` reflects a container's health check."""
    native_responders: tuple[str, ...] = ()
    """The names in a Kubernetes pod's `spec.evictionResponders`. Unless such a responder is
    registered on the bus, a native EvictionRequest reaches it instead of evictd's own chain.
    """
    static_networks: tuple[str, ...] = ()
    """The networks on which it has a static address, and which `addresses` therefore omits."""
    follows_crash: bool = False
    """True if its restart policy is known to have started this instance, because the previous one
    had ended by itself. False after an operator's restart or a deployment.
    """
    unhealthy: bool = False
    """True if its health check has failed for good, as opposed to not having passed yet."""
    restarting: bool = False
    """True if it has exited, and waits for its restart policy to start it again."""
    is_foreground_run: bool = False
    """True for a one-off `docker run`, whose `restore` is `manual`."""
    similar_names: tuple[str, ...] = ()
    """For a Kamal release, the other services whose names begin like those of its versions."""
    restarts_as_cause: bool = False
    """True for `protect: unless-cause`. Such a workload is also `protected`, and is restarted only
    if its `action` is `restart` and `stopped_upstreams` is empty.
    """
    stopped_upstreams: tuple[str, ...] = ()
    """For a proxy with `restarts_as_cause` that resolves names when it starts, some of the stopped
    services without which that start may fail.
    """
    publishes_port: bool = False
    """True if the container publishes a port on the host."""
    publishes_dns_port: bool = False
    """True if one of its published ports is 53."""
    has_own_entry: bool = False
    """True if an entry under `workloads` names it without a wildcard."""
    role: Annotated[str, OneOf("Role")] = ""
    """A container's likely role. If it is empty, evictd guesses from `image` and the name."""
    role_evidence: Annotated[str, OneOf("Evidence")] = ""
    product: str = ""
    """The server that this evidence points to, such as `postgres`; empty if it is unknown."""
    resolves_names: bool = False
    """True for a proxy whose entry says that it looks up its upstreams' names while it runs."""
    implicit_protection: Annotated[str, OneOf("ImplicitProtection")] = ""
    ignored_opt_ins: tuple[str, ...] = ()
    """The labels that would opt this unlisted container in, if they did not come from its image."""


class SignalReading(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The value of one eviction signal."""

    available: Number
    """What is left, in the signal's unit. Thresholds are compared with it."""
    capacity: Number
    """The total, to which a threshold's percentage refers."""
    time: Timestamp | None = None
    """When it was measured. The default is the observation's time."""
    views: dict[str, Number] = {}
    """Alternative calculations of `available` by name, from which the profile selects one."""
    stall_seconds: float | None = None
    """For a PSI signal, the kernel's cumulative stall time, which does not lag like the average."""
    time_unknown: bool = False
    """The source gave no timestamp, so `time` does not apply. As in the kubelet, both this reading
    and the next count as new statistics.
    """
    reclaimable: Number | None = None
    """On a demo node, what deleting dead containers and unused images would free. If it is set,
    that reclaim is simulated before an eviction. Real hosts ignore it.
    """


class Layout(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Which file systems are distinct, and where the container engine stores its data."""

    dedicated_image_fs: bool = False
    """`imagefs` is not `nodefs`. Pods are then ranked by their writable layers for the former, and
    by their logs and volumes for the latter.
    """
    dedicated_container_fs: bool = False
    """`imagefs` holds only images, and the writable layers are on `containerfs`."""
    error: str | None = None
    """Why the layout could not be determined, if so."""
    data_disks: tuple[str, ...] = ()
    """The further file systems that containers write to, such as `disk:mnt:data` for `/mnt/data`.
    Each has the signals `available` and `inodesFree`.
    """
    layers_on: str | None = None
    """The name of the file system with the layers of images and containers, if it is known."""
    logs_on: str | None = None
    """The name of the file system with the containers' logs, if it is known."""
    imagefs_mount_point: str | None = None
    """The host's mount point of the engine's data root, if that is `imagefs` by default."""


class HostProcess(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The total usage of the processes of one name that run outside all workloads."""

    name: str
    """Their program, as the kernel abbreviates it."""
    pid: int
    """That of the largest one."""
    count: int = 1
    """The number of processes with this name."""
    memory_bytes: int = 0
    """Their anonymous and swapped memory."""
    threads: int = 1
    """The number of PIDs that they hold together."""


class TrackedProcess(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One process outside all workloads, whose growth is measured like a workload's."""

    name: str
    """Its program, as the kernel abbreviates it."""
    pid: int
    """Its ID on the host."""
    uid: Uid
    """Differs for a later process with the same PID."""
    start_time: Timestamp | None = None
    """When the process started, if that is known."""
    memory_bytes: int = 0
    """Its anonymous and swapped memory."""
    unit: str = ""
    """Its systemd service, if it has one."""
    oom_score_adj: int = 0
    """Its bias for the kernel's OOM killer, from -1000 (never killed) to 1000."""


class Observation(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A sample of one node's signals and workloads."""

    node: Segment
    """The same as in the topic."""
    time: Timestamp
    """When it was taken. Without `sequence`, it must be within 90 minutes of evictd's clock."""
    signals: dict[str, SignalReading]
    """The readings by the name of the signal, each with `available` and `capacity`."""
    sequence: int | None = None
    """Must increase with each observation. The default is `time` in milliseconds."""
    boot_id: str | None = None
    """Changes with each boot of the node, which restarts the grace periods."""
    uptime_seconds: float | None = None
    """The time since that boot, by which durations are measured if the clock jumps."""
    interval_seconds: float | None = None
    """The longest time until the next sample. After three intervals without one, but at least 15 s,
    the observation is stale.
    """
    layout: Layout | None = None
    """Which file systems are separate, such as `{"dedicatedImageFs": true}`. The default is the
    node's last layout, or else one file system.
    """
    pods: tuple[Pod, ...] | None = None
    """All workloads, each with `namespace` and `name`. Omit the list to update only the signals."""
    pods_complete: bool = True
    """A workload that `pods` does not list is gone. If false, the list only updates the known ones.
    """
    processes: tuple[HostProcess, ...] = ()
    """The largest host processes. Reported only near memory or PID pressure."""
    tracked_processes: tuple[TrackedProcess, ...] | None = None
    """The host processes that have grown most lately. If omitted, the last list still applies."""
    oom_kills: tuple[OomKill, ...] = ()
    """The last day's latest kernel kill of up to ten workloads, oldest first."""
    counts_oom_kills: bool = False
    """The kernel's kill counter is readable, so `oom_kills` will list a new kill."""
    workload_processes: tuple[WorkloadProcess, ...] | None = None
    """The growing processes that `evictProcesses` covers. If omitted, the last list applies."""
    replacements: dict[str, bool] = {}
    """By the UID of each process that was just evicted, whether its `slot` is filled."""
    listed_uptime_seconds: float | None = None
    """If the pods come from a listing that was requested before this sample, the uptime at that
    request. A workload that has started since may be missing, even with `pods_complete`.
    """
