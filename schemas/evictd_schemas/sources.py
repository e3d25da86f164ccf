"""The `sources` configuration section: what the collector reads, and how often.

Unknown keys are rejected, so a misspelled key cannot silently fall back to its default. Paths are
as the collector sees them: in a container, give the path where the host's `/proc` is mounted.
"""

from evictd_schemas.section import Section

DEFAULT_TAINT_KEY = "evictd.io/pressure"


class MemorySource(Section, frozen=True, kw_only=True):
    """The scope of the node's memory signals. Default: the whole host.

    If `cgroup` is set (a cgroup path such as `/pods`), `memory.available` is that cgroup's limit
    minus its working set, and the PSI signals also come from that cgroup.
    """

    cgroup: str | None = None


class PidSource(Section, frozen=True, kw_only=True):
    """The scope of the node's PID signal. Default: the whole host.

    If `cgroup` is set, its `pids.max` also applies. The signal comes from the host or the cgroup,
    whichever has the smaller share of PIDs left.
    """

    cgroup: str | None = None


class FileSystemSources(Section, frozen=True, kw_only=True):
    """A directory on each monitored file system.

    `nodefs` holds volumes and logs (default `/`), `imagefs` holds images (default: the disk of the
    engine's data root) and `containerfs` holds writable layers (default: same as imagefs).
    """

    nodefs: str = "/"
    imagefs: str | None = None
    containerfs: str | None = None
    exclude: tuple[str, ...] = ()
    """The host's mount points of data disks that are not watched, such as a full archive."""


class DockerSource(Section, frozen=True, kw_only=True):
    """Discovers containers through the Docker API, which Podman also provides.

    If `enabled` is unset, it is on when the socket exists. The default `socket` also searches the
    usual Podman and rootless locations.
    """

    enabled: bool | None = None
    socket: str = "/var/run/docker.sock"


class CgroupSource(Section, frozen=True, kw_only=True):
    """Treats each child of the cgroup `parent` as a workload. Disabled by default."""

    parent: str | None = None


class SystemdSource(Section, frozen=True, kw_only=True):
    """The systemd units to treat as workloads. Default: none.

    `units` lists names or patterns of services and scopes. `slices` does the same for slices; a
    slice and everything in it is one workload.
    """

    units: tuple[str, ...] = ()
    slices: tuple[str, ...] = ()


class KubernetesSource(Section, frozen=True, kw_only=True):
    """Takes signals from the node's kubelet, and evicts its pods through the API server."""

    enabled: bool = False
    """Whether to use Kubernetes instead of the host's files and other runtimes. Default false."""
    kubeconfig: str | None = None
    """Default: `KUBECONFIG`, else the pod's service account, else `~/.kube/config`."""
    context: str | None = None
    """The kubeconfig context. Default: the current one."""
    kubelet_url: str | None = None
    """The kubelet's address, such as `https://10.0.0.5:10250`. Default: the API server's proxy."""
    kubelet_ca_file: str | None = None
    """The CA bundle that verifies `kubeletUrl`. Default: the cluster's CA."""
    kubelet_insecure_skip_tls_verify: bool = False
    """Whether to accept any certificate at `kubeletUrl`. Default false."""
    custom_resources: bool = False
    """Whether to serve the `evictd.io` custom resources and record pod Events. Default false."""
    allow_exec: bool = False
    """Whether `exec` responders may run commands in pods through `pods/exec`. Default false."""
    native_responders: bool = False
    """Whether configured responders also serve Kubernetes' own Evictions. Default false."""
    taint: bool = False
    """Whether mode `act` gives the node a NoSchedule taint during pressure. Default false."""
    taint_key: str = DEFAULT_TAINT_KEY
    """The key of that taint. Default `evictd.io/pressure`."""


class RuntimeSources(Section, frozen=True, kw_only=True):
    """The runtimes in which the collector discovers workloads."""

    docker: DockerSource = DockerSource()
    cgroup: CgroupSource = CgroupSource()
    systemd: SystemdSource = SystemdSource()
    kubernetes: KubernetesSource = KubernetesSource()


class Sources(Section, frozen=True, kw_only=True):
    """The collector's data sources and sampling intervals.

    `interval_seconds` (10, as in the kubelet) is the longest time between samples, and
    `minimum_interval_seconds` (0.1) is the shortest, except at a new memory threshold breach.
    """

    proc_path: str = "/proc"
    cgroup_path: str = "/sys/fs/cgroup"
    root_path: str = "/"
    """Where the host's root directory is mounted. Writable layers and logs are read below it."""
    memory: MemorySource = MemorySource()
    pids: PidSource = PidSource()
    file_systems: FileSystemSources = FileSystemSources()
    runtimes: RuntimeSources = RuntimeSources()
    interval_seconds: float = 10.0
    minimum_interval_seconds: float = 0.1
