"""The structure of the configuration file. Keys that the kubelet also has keep its names.

The Structs check only types; `evictd.config` validates values and applies profile defaults. `None`
always means that the key is unset, so its default applies.
"""

from typing import Literal

from msgspec import field

from evictd_schemas.connections import Bridge, Tls
from evictd_schemas.integrations import Gateway, HomeAssistant, Notifications
from evictd_schemas.observation import DeclaredResponder
from evictd_schemas.reclaim import Reclaim
from evictd_schemas.section import Section
from evictd_schemas.sources import Sources

ModeName = Literal["observe", "dry-run", "act"]
ProfileName = Literal["host", "kubelet"]
CandidatesName = Literal["labelled", "all", "auto"]
LastResortName = Literal["steer", "evict", "none"]


class Signals(Section, frozen=True, kw_only=True):
    """A map from eviction signal to a quantity, percentage or duration, depending on the setting.

    Omitted signals are disabled. Names are case-sensitive. A threshold is met when the signal is
    less than its value.
    """

    memory_available: str | None = field(default=None, name="memory.available")
    """Available memory in bytes. The profile determines how it is calculated."""
    nodefs_available: str | None = field(default=None, name="nodefs.available")
    """Free bytes on the file system that holds volumes and logs."""
    nodefs_inodes_free: str | None = field(default=None, name="nodefs.inodesFree")
    """Free inodes on the file system that holds volumes and logs. This is a count, so a value in Mi
    is almost always a mistake.
    """
    imagefs_available: str | None = field(default=None, name="imagefs.available")
    """Free bytes on the file system that holds images."""
    imagefs_inodes_free: str | None = field(default=None, name="imagefs.inodesFree")
    """Free inodes on the file system that holds images."""
    containerfs_available: str | None = field(default=None, name="containerfs.available")
    """Free bytes on the file system that holds writable layers. Once the file system layout is
    known, the nodefs or imagefs value overrides this one.
    """
    containerfs_inodes_free: str | None = field(default=None, name="containerfs.inodesFree")
    """Free inodes on the file system that holds writable layers. Overridden like
    `containerfs.available`.
    """
    pid_available: str | None = field(default=None, name="pid.available")
    """Free process IDs. Each thread uses one."""
    allocatable_memory_available: str | None = field(
        default=None, name="allocatableMemory.available"
    )
    """Available bytes in the parent cgroup of all workloads. Copied from `memory.available` if
    `enforceNodeAllocatable` contains `pods`.
    """
    swap_available: str | None = field(default=None, name="swap.available")
    """Free swap in bytes. Never met on a host without swap. An evictd extension."""
    psi_memory_some: str | None = field(default=None, name="psi.memory.some.avg10")
    """100 minus the percentage of time that some task stalled on memory. An evictd extension."""
    psi_memory_full: str | None = field(default=None, name="psi.memory.full.avg10")
    """100 minus the percentage of time that all tasks stalled on memory. An evictd extension."""
    psi_workload_starved: str | None = field(default=None, name="psi.workload.starved")
    """100 minus the percentage of time that the most starved workload waits for pages that were
    taken from it. An evictd extension.
    """
    psi_io_full: str | None = field(default=None, name="psi.io.full.avg10")
    """100 minus the percentage of time that all tasks stalled on I/O. Never causes an eviction."""


class ThresholdTerm(Section, frozen=True, kw_only=True):
    """An additional condition of a named threshold."""

    signal: str
    """The signal to compare, such as `swap.available`."""
    below: str
    """The quantity, percentage or expression that the signal must be below."""
    within: str | None = None
    """If set (`90s`), the signal must be in a sustained decline that takes it below the value
    within this time. Default: the current reading is compared.
    """
    met_when_absent: bool = False
    """Whether the condition is met on a host that lacks the signal. Default false."""


class NamedThreshold(Section, frozen=True, kw_only=True):
    """A threshold that can combine several signals, like the defaults of profile host."""

    name: str
    """A unique name. The name of a default threshold replaces that default."""
    signal: str
    """The main signal, which determines the node condition and the ranking."""
    below: str
    """The quantity, percentage or expression that the signal must be below. `0%` disables it."""
    all_of: tuple[ThresholdTerm, ...] = ()
    """Conditions that must all be met as well. Default: none."""
    any_of: tuple[ThresholdTerm, ...] = ()
    """Conditions of which at least one must be met as well. Default: none."""
    grace_period: str | None = None
    """Makes the threshold soft, with this grace period (`30s`). Default: it is hard."""
    sustained_for: str | None = None
    """How long (`10s`) a hard threshold must stay met before an eviction. Default: no wait."""


class NodeSettings(Section, frozen=True, kw_only=True):
    """Eviction settings for a node, valid at the top level and in each entry of `nodes`."""

    mode: ModeName | None = None
    """Whether eviction decisions are carried out. Default `observe`, which stops nothing."""
    profile: ProfileName | None = None
    """The set of default rules. Default `host`, for a host without a kubelet; `kubelet` makes the
    same decisions as the kubelet.
    """
    candidates: CandidatesName | None = None
    """Which workloads may be evicted. Default `labelled` (only those opted in) in profile host,
    `all` in profile kubelet. `auto` adds to `labelled`: any other service is stopped if it
    causes the pressure, unless it is a recognized data store, proxy, DNS server or VPN.
    """
    eviction_hard: Signals | None = None
    """Thresholds (`500Mi`, `5%`) below which a workload is evicted immediately. Default: the
    profile's thresholds. Setting one signal disables all other defaults unless
    `mergeDefaultEvictionSettings` is true; `0%` disables a signal.
    """
    eviction_soft: Signals | None = None
    """Thresholds that cause an eviction once a signal has stayed below them for its grace period.
    Default: none in profile kubelet.
    """
    eviction_soft_grace_period: Signals | None = None
    """How long (`1m30s`) each soft threshold must be met before an eviction. Required for every
    soft threshold; there is no default.
    """
    thresholds: tuple[NamedThreshold, ...] | None = None
    """Named thresholds that apply in addition to the others, in profile host. Default: none."""
    eviction_minimum_reclaim: Signals | None = None
    """How far above its threshold each signal must recover before evictions stop. Default: none."""
    eviction_pressure_transition_period: str | None = None
    """How long a pressure condition stays set after its signals recover. It is five minutes if
    unset or zero, as in the kubelet. If it is set to any value, restores also wait for it.
    """
    eviction_max_pod_grace_period: int | None = None
    """The longest termination grace period in a soft eviction, in seconds. Default 0 (no grace
    period) in profile kubelet, -1 (the workload's own) in profile host.
    """
    eviction_hard_grace_period: int | None = None
    """Seconds from SIGTERM to SIGKILL in a hard eviction. Default 1 in profile kubelet. Profile
    host allows up to 10, so that a database can close its files, but kills immediately once the
    signal is below half its threshold or memory stalls exceed 40%.
    """
    settle_seconds: float | None = None
    """Seconds after an eviction before an observation can trigger the next one. Default 1 in
    profile host, because the kernel frees memory with a delay; 0 in profile kubelet.
    """
    merge_default_eviction_settings: bool | None = None
    """If true, `evictionHard` adds to the default thresholds instead of replacing them. Default
    false, as in the kubelet.
    """
    enforce_node_allocatable: tuple[str, ...] | None = None
    """If this contains `pods`, hard memory thresholds also apply to the parent cgroup of all
    workloads. Default `[pods]` in profile kubelet; empty in profile host.
    """
    local_storage_capacity_isolation: bool | None = None
    """If true, a workload that exceeds its storage limit is evicted even without node pressure.
    Default true, as in the kubelet.
    """
    hard_requesters: tuple[str, ...] | None = None
    """Requesters that may use type `Hard` or shorten a workload's grace period. Default:
    `evictd.io/node-pressure`, `evictd.io/local-storage` and `evictd.io/restart-above`.
    """
    skip_unhelpful_evictions: bool | None = None
    """If true, profile kubelet evicts only pods that can end the pressure, and backs off per
    controller. Default true on Kubernetes, otherwise false. Profile host has its own rules.
    """
    eviction_soft_deadline_seconds: float | None = None
    """How long a soft eviction waits for responders before the workload is stopped, in seconds.
    Default 120 on Kubernetes, otherwise 0, which means no limit.
    """


class NodeOverride(NodeSettings, frozen=True, kw_only=True):
    """Settings for the nodes whose names match a pattern.

    They override all other sources, including environment variables and flags. Only the first
    matching entry applies.
    """

    match: str
    """A glob pattern for node names, with `*`, `?` and `[…]`, such as `demo-*`."""
    demo: bool = False
    """Apply this entry only to demo nodes (named `demo-*`, with no evictd workers of their own) and
    simulate their stops. It never applies to a real host. Default false."""


class Requests(Section, frozen=True, kw_only=True):
    """A workload's resource requests. Usage above them ranks it earlier for eviction."""

    memory: str | None = None
    """The memory request, as a quantity. Default: the value from the runtime."""
    ephemeral_storage: str | None = field(default=None, name="ephemeral-storage")
    """The storage request for the writable layer and logs together, as a quantity.
    Default: none.
    """


class Workload(Section, frozen=True, kw_only=True):
    """Settings for the workloads that match a name pattern. They override the workloads' labels."""

    priority: int | str | None = None
    """Workloads with a higher priority are evicted later; `low` is -1000, `normal` 0, `high` 1000.
    Default: the label's value, or 0.
    """
    enable: bool | None = None
    """True opts the workload in under `candidates: labelled`; false opts it out, even under
    `candidates: all`. Default: the label's value; without one, being listed here opts it in.
    """
    protect: bool | Literal["unless-cause"] | None = None
    """If true, the workload is never evicted, except for its own `restartAbove`. With
    `unless-cause`, which suits a proxy, DNS server or VPN, nothing is stopped in its place, and it
    is restarted if its own growth exhausts memory or PIDs. Default: the label's value, or false.
    """
    restore: Literal["auto", "manual", "never"] | None = None
    """When an evicted workload is started again: once pressure ends (`auto`), on an operator's
    command (`manual`) or `never`. Default: the label's value, or `auto`.
    """
    request: Requests | None = None
    """The workload's resource requests. Default: its reservation in the runtime."""
    responders: tuple[DeclaredResponder, ...] | None = None
    """Responders that may drain or move the workload before it is stopped. Default: the label's
    value, or none.
    """
    action: Literal["stop", "restart", "webhook"] | None = None
    """How the workload is evicted: `stop`; `restart`, which starts it again immediately and suits
    leaks; or `webhook`, which leaves all but hard evictions to the webhooks in `responders`.
    Default: the label's value, or `stop`.
    """
    group: str | None = None
    """The eviction group. Workloads in one namespace with the same group are evicted together.
    Default: the label's value, or none.
    """
    depends_on: tuple[str, ...] | None = None
    """The workload's dependencies, as `namespace/name` or as a name in its own namespace. It is
    stopped before them and restored after them. Default: the label's value, or Compose's
    `depends_on`, which only orders restores.
    """
    restart_above: str | None = None
    """Restart the workload if its memory stays above this size (`500Mi`) or this percentage of its
    own limit (`80%`), even if it is protected. `0%` means never. On its own, this key does not opt
    the workload in to other evictions. Default: the label's value, or never.
    """
    reload_command: tuple[str, ...] | None = None
    """A command to run inside this container, such as `[nginx, -s, reload]`, when a workload that
    evictd stopped returns at another address. On its own, this key does not opt the workload in to
    evictions. Default: none.
    """
    resolves_names: bool | None = None
    """Whether this proxy looks up its upstreams' names while it runs, so that no start has to wait
    for an address. On its own, this key does not opt the workload in to evictions. Default: false.
    """
    evict_processes: bool | None = None
    """Whether a runaway worker or its helper is ended first, even if the workload is protected or
    is no server. Default: the label's value, or the top-level setting.
    """


class Selector(Section, frozen=True, kw_only=True):
    """Selects workloads by label, like the `matchLabels` part of a Kubernetes selector."""

    match_labels: dict[str, str] = field(default_factory=dict)
    """Labels that a workload must have, with these values. Default: none, which selects all."""


class Budget(Section, frozen=True, kw_only=True):
    """Limits how many selected workloads may be unavailable, like a PodDisruptionBudget.

    A workload is healthy if it is running and ready. Percentages are rounded up and refer to the
    expected total, which includes workloads stopped by evictd. A workload is evicted only if all of
    its budgets allow it.
    """

    name: str
    """The budget's unique name, shown in reports."""
    namespace: str | None = None
    """The namespace that the budget covers. Default: all namespaces, counted together."""
    selector: Selector = Selector()
    """The workloads that the budget covers. Default: all."""
    min_available: int | str | None = None
    """The number (`2`) or percentage (`50%`) of workloads that must stay healthy. Set either this
    or `maxUnavailable`.
    """
    max_unavailable: int | str | None = None
    """The number (`1`) or percentage (`25%`) of workloads that may be unavailable at once. Set
    either this or `minAvailable`.
    """


class ConfiguredResponder(Section, frozen=True, kw_only=True):
    """A hook that runs before a workload is stopped.

    Set exactly one of `exec`, `command`, `webhook` and `topic`. Workload labels cannot define
    hooks.
    """

    name: str
    """The responder's unique name, such as `acme.io/drain`."""
    command: tuple[str, ...] = ()
    """The program and arguments that evictd runs, without a shell."""
    webhook: str | None = None
    """The URL that receives a POST request for each eviction."""
    topic: str | None = None
    """The MQTT topic on which the workload is notified, such as `plant/{namespace}/{name}/evict`.
    `{node}` is also available, and each placeholder needs its own level. It must not be under
    `evictd/` or overlap an answer topic.
    """
    answer_topic: str | None = None
    """The topic on which the workload replies, with the same placeholders as `topic`. Default:
    `topic` followed by `/answer`.
    """
    timeout_seconds: float | None = None
    """The responder's time limit for one eviction, in seconds. Default 600."""
    selector: Selector | None = None
    """The workloads to handle in addition to those that list this responder; an empty selector
    matches all. Default: only those that list it.
    """
    namespaces: tuple[str, ...] = ()
    """The namespaces that the responder handles. Default: all."""
    priority: int | None = None
    """Responders with a higher priority run first; the minimum is 1000. Default 10000."""
    supports_dry_run: bool = False
    """If true, the responder is also called in dry runs, with a dry-run flag. Default false."""
    exec: tuple[str, ...] = ()
    """Program and arguments to run inside the target container, through the engine API or
    `pods/exec`; no shell is added."""
    container: str | None = None
    """The container of a Kubernetes pod in which `exec` runs. Default: as for `kubectl exec`."""
    undo: tuple[str, ...] = ()
    """The program and arguments that reverse `exec` or `command` after a canceled eviction. It
    runs in the same place."""


class Configuration(NodeSettings, frozen=True, kw_only=True):
    """The top level of the configuration file."""

    node: str | None = None
    """This node's name in MQTT topics. Default: the container engine's name, or the host name. Keep
    it stable: each former name leaves retained messages on the broker.
    """
    serve: tuple[str, ...] | None = None
    """Name patterns of other nodes that this evaluator, evictor, controller and gateway also serve.
    Default `["demo-*"]` on a loopback broker or the Compose stack's own, where a demo is harmless;
    otherwise none.
    """
    broker: str | None = None
    """The broker URL (`mqtt://host:1883`), or `owned` (`owned:1883` with a port) to have evictd
    start its own Mosquitto on loopback, or with `owned:0.0.0.0:1883` on all interfaces. Default
    `owned` for `evictd up`; a single worker needs a URL.
    """
    broker_user: str | None = None
    """The broker user name. Default: the worker's role, which matches the generated access list."""
    broker_password: str | None = None
    """The broker password. Prefer a file, named in `EVICTD_BROKERPASSWORD_FILE`. Default: none."""
    broker_tls: Tls = Tls()
    """The CA, client certificate and key for an `mqtts://` broker. Default: the system's CAs."""
    bridge: Bridge = Bridge()
    """Connects this node's broker to a fleet's central broker. Default: no bridge."""
    state_directory: str | None = field(name="stateFolder", default=None)
    """The directory for journals and the owned broker's data; it must survive restarts. Default
    `/var/lib/evictd` for root, otherwise `~/.local/state/evictd`.
    """
    sources: Sources = Sources()
    """What the collector reads. Default: this host's `/proc` and `/sys/fs/cgroup`, and the
    container engine's socket if it exists.
    """
    reclaim: Reclaim = Reclaim()
    """Optional cleanup steps that run before a workload is evicted for disk space or inodes, in
    addition to pruning dangling images and unused build cache. Default: none.
    """
    image_gc_high_threshold_percent: int | None = field(
        default=None, name="imageGCHighThresholdPercent"
    )
    """With `reclaim.unusedImages` enabled, the disk usage of imagefs at which images and build
    cache are removed even without pressure. 100 turns this off. Default 85.
    """
    image_gc_low_threshold_percent: int | None = field(
        default=None, name="imageGCLowThresholdPercent"
    )
    """The disk usage at which that removal ends. It must be below the high threshold.
    Default 80.
    """
    workloads: dict[str, Workload] = field(default_factory=dict)
    """Workload settings, keyed by a pattern for `namespace/name` or the name alone. The first match
    applies. Default: none, so only labels apply.
    """
    budgets: tuple[Budget, ...] = ()
    """Disruption budgets. A blocked eviction is retried after 5 s, doubling up to 10 min.
    Node-pressure evictions bypass budgets and report that they did. Default: none.
    """
    responders: tuple[ConfiguredResponder, ...] = ()
    """Commands, webhooks and MQTT notifications that run before a workload is stopped. They start
    with evictd. Default: none.
    """
    nodes: tuple[NodeOverride, ...] = ()
    """Per-node overrides. The first matching entry applies. Default: none."""
    gateway: Gateway = Gateway()
    """The dashboard, HTTP API and metrics. Default: read-only at `127.0.0.1:18880`."""
    notifications: Notifications = Notifications()
    """Notifications about evictions, restores and problems. Default: none."""
    home_assistant: HomeAssistant = HomeAssistant()
    """Home Assistant MQTT discovery. Default: disabled."""
    last_resort: LastResortName | None = None
    """What profile host does about a cause of memory pressure beyond evicting candidates. `steer`
    raises its `oom_score_adj`, so that the kernel kills it first. `evict` also stops an unlisted
    workload or a host process at a hard threshold. `none` does neither. Default `steer`.
    """
    last_resort_exclude: tuple[str, ...] = ()
    """Name patterns of the processes, systemd services and workloads that `lastResort` leaves
    alone, such as `qemu-*` or `backup.service`. Default: none.
    """
    evict_processes: bool = False
    """If a candidate that is a server causes memory pressure, end its runaway worker or helper, and
    stop the workload only if that fails. Default: false.
    """
