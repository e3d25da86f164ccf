"""The Observation message: a sample of one node's signals and workloads.

Statistics use the field names of the kubelet Summary API, so its entries can be pasted in. A
missing statistic is unknown, not zero.
"""

from msgspec import Struct, field

from evictd_schemas.common import Number, Segment, Timestamp, Uid
from evictd_schemas.oom_kills import OomKill
from evictd_schemas.processes import WorkloadProcess

Resources = dict[str, Number]
"""Resource name to amount: bytes for `memory` and `ephemeral-storage`, cores for `cpu`."""


class MemoryStatistics(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Memory usage in bytes.

    `working_set_bytes` excludes inactive file pages. The other fields help to estimate how much a
    stop would free.
    """

    time: Timestamp | None = None
    available_bytes: int | None = None
    usage_bytes: int | None = None
    working_set_bytes: int | None = None
    rss_bytes: int | None = None
    shmem_bytes: int | None = None
    swap_bytes: int | None = None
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
    available_bytes: int | None = None
    capacity_bytes: int | None = None
    used_bytes: int | None = None
    inodes_free: int | None = None
    inodes: int | None = None
    inodes_used: int | None = None


class VolumeStatistics(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The usage of one volume, as in the `volume` list of the kubelet Summary API."""

    name: str = ""
    used_bytes: int | None = None
    inodes_used: int | None = None
    time: Timestamp | None = None
    file_system: str | None = None
    """`nodefs`, `imagefs`, `containerfs` or a data disk. Local volumes default to nodefs."""
    shared: bool = False
    """True if others can write to it too. Growth then counts up to the pod's `writtenBytes`."""
    deleted: bool = False
    """True if this is no volume, but the space held by deleted files that the pod has open."""
    infrequent: bool = False
    """True if it is too large to measure in every scan, and repeated with its `time` in between."""


class ContainerStatistics(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One container's usage of memory, its writable layer (`rootfs`) and logs."""

    name: str = ""
    memory: MemoryStatistics | None = None
    rootfs: FileSystemStatistics | None = None
    logs: FileSystemStatistics | None = None


class ProcessStatistics(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A pod's process count. The fields are in snake case, as in the kubelet Summary API."""

    process_count: int | None = None
    """The number of its PIDs, which includes threads."""
    reached_limit: int | None = None
    """The pod's own PID limit, while that keeps it from starting processes."""


class PodStatistics(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A pod's resource usage: an entry of `pods` in the kubelet Summary API, without `podRef`."""

    memory: MemoryStatistics | None = None
    process_stats: ProcessStatistics | None = field(default=None, name="process_stats")
    containers: tuple[ContainerStatistics, ...] = ()
    volume: tuple[VolumeStatistics, ...] = ()
    ephemeral_storage: FileSystemStatistics | None = field(default=None, name="ephemeral-storage")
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
    limits: Resources = {}


class Container(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A container in a pod's spec.

    An init container with `restart_policy` Always is a sidecar. `finish_time` is set once the
    container has exited.
    """

    name: str = ""
    requests: Resources = {}
    limits: Resources = {}
    restart_policy: str | None = None
    finish_time: Timestamp | None = None


class Volume(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A volume in a pod's spec. `kind` is the Kubernetes volume source, such as `emptyDir`."""

    name: str = ""
    kind: str = ""
    medium: str = ""
    size_limit: int | None = None


class Toleration(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A Kubernetes toleration. It affects only pod admission under node pressure."""

    key: str = ""
    operator: str = ""
    value: str = ""
    effect: str = ""


class DeclaredResponder(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A responder that a pod lists for its own eviction. The deadlines are an evictd extension."""

    name: str = ""
    priority: int | None = None
    start_deadline_seconds: float | None = None
    heartbeat_deadline_seconds: float | None = None


class Pod(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One workload: a container, a cgroup, a systemd unit or a Kubernetes pod.

    A resource listed in `requests` or `limits` is the effective total and is not summed from
    containers. `critical` marks the pod critical in addition to the kubelet's rules. `protected`
    exempts it from eviction.
    """

    namespace: Segment
    name: Segment
    uid: Uid
    runtime: str = ""
    runtime_id: str = ""
    priority: int | None = None
    critical: bool = False
    protected: bool = False
    labelled: bool = False
    """True if a valid evictd label or a `workloads` entry opts it in to `candidates: labelled`."""
    phase: str = "Running"
    ready: bool = True
    start_time: Timestamp | None = None
    deletion_time: Timestamp | None = None
    termination_grace_period_seconds: int | None = None
    has_default_grace_period: bool = False
    """True if its grace period is only assumed, because its engine has a default that it does not
    report.
    """
    qos_class: str | None = None
    labels: dict[str, str] = {}
    """Values of a container's labels that evictd does not read are hashed, as `hmac:KEY:DIGEST`."""
    annotations: dict[str, str] = {}
    group: str | None = None
    depends_on: tuple[str, ...] = ()
    restore: str = "auto"
    action: str = "stop"
    """How to evict the workload: `stop`, `restart` (stop and start again immediately) or `webhook`
    (left to the configured webhooks unless the request is Hard).
    """
    managed_by: str | None = None
    scheduling_group: str | None = None
    requests: Resources = {}
    limits: Resources = {}
    pod_resources: PodResources | None = None
    overhead: Resources = {}
    eviction_responders: tuple[DeclaredResponder, ...] = ()
    containers: tuple[Container, ...] = ()
    init_containers: tuple[Container, ...] = ()
    ephemeral_containers: tuple[Container, ...] = ()
    volumes: tuple[Volume, ...] = ()
    tolerations: tuple[Toleration, ...] = ()
    stats: PodStatistics | None = None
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
    """True for `protect: unless-cause`. Such a workload is also `protected`."""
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
    role: str = ""
    """A container's likely role: `DataStore`, `Broker`, `Proxy`, `Network`, `Job` or `Application`.
    If it is empty, evictd guesses from `image` and the name.
    """
    role_evidence: str = ""
    """What shows a role other than `Application`: `Image`, `Program`, `Port` or `Name`."""
    product: str = ""
    """The server that this evidence points to, such as `postgres`; empty if it is unknown."""
    resolves_names: bool = False
    """True for a proxy whose entry says that it looks up its upstreams' names while it runs."""
    implicit_protection: str = ""
    """`Image` or `AutoRemove` if it is `protected` only by an inherited label, or by `--rm`."""
    ignored_opt_ins: tuple[str, ...] = ()
    """The labels that would opt this unlisted container in, if they did not come from its image."""


class SignalReading(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The value of one eviction signal.

    `time` defaults to the observation's time. `views` has alternative calculations of `available`,
    from which the profile selects one.
    """

    available: Number
    capacity: Number
    time: Timestamp | None = None
    views: dict[str, Number] = {}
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
    dedicated_container_fs: bool = False
    error: str | None = None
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
    """The total usage of `count` processes of one name that run outside all workloads.

    `pid` identifies the largest. `memory_bytes` is anonymous and swapped memory.
    """

    name: str
    pid: int
    count: int = 1
    memory_bytes: int = 0
    threads: int = 1


class TrackedProcess(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """One process outside all workloads, whose growth is measured like a workload's.

    `uid` differs for a later process with the same PID. `memory_bytes` is anonymous and swapped
    memory. `unit` is its systemd service, if it has one.
    """

    name: str
    pid: int
    uid: Uid
    start_time: Timestamp | None = None
    memory_bytes: int = 0
    unit: str = ""
    oom_score_adj: int = 0


class Observation(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """A sample of one node's signals and workloads. Without `pods`, it updates only the signals.

    This is the complete form. A publisher may omit `node`, `time` and pod UIDs and use quantities
    such as "400Mi"; the evaluator then republishes the observation in this form.
    """

    node: Segment
    time: Timestamp
    signals: dict[str, SignalReading]
    sequence: int | None = None
    boot_id: str | None = None
    uptime_seconds: float | None = None
    interval_seconds: float | None = None
    layout: Layout | None = None
    pods: tuple[Pod, ...] | None = None
    pods_complete: bool = True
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
