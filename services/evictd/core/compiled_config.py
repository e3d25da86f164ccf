"""The compiled configuration of one node, passed to every step function as `rules`.

A *step function* is a worker's pure decision logic, and a *pass* is its handling of one sample. A
*candidate* is a workload that may be evicted. A *profile* is a set of behaviour switches. Code
tests the switches, never the profile's name.
"""

from enum import StrEnum

from msgspec import Struct

from evictd.core.disk.image_gc import ImageGCPolicy
from evictd.core.protocol.constants import EVICTD, PRESSURE_REQUESTERS, Policy
from evictd.core.signals.data_disks import list_mount_points
from evictd.core.signals.names import RESTART_SIGNAL
from evictd.core.signals.thresholds import Threshold
from evictd.core.workloads.identity import refers_to
from evictd.core.workloads.label_hashes import has_labels
from evictd_schemas import Layout, OperatorCommand, Pod, PodReference, Registration
from evictd_schemas.values.decision import Candidates, Mode


class LastResort(StrEnum):
    """What is done about a cause of pressure beyond evicting candidates.

    `STEER` raises the cause's OOM score, so that the kernel would kill it first. `EVICT` also lets
    a hard threshold evict a cause that has not opted in.
    """

    NONE = "none"
    STEER = "steer"
    EVICT = "evict"


class Profile(Struct, frozen=True, kw_only=True):
    """Behaviour switches that distinguish the `host` profile from the `kubelet` profile.

    The defaults match the kubelet. Each field explains why a standalone host needs something else.
    """

    single_precision_percentages: bool = True
    """Compute percentages with 32-bit floats, as the kubelet does. The host profile uses double
    precision so that 10% of a large disk is the number an operator would calculate.
    """
    priority_first: bool = False
    """Rank by priority, then usage above request, then reclaimable usage, then newest first.
    Workloads without statistics come last. On a standalone host few workloads set requests, so the
    kubelet's first criterion would not separate them, and it would evict unmeasured workloads
    before known memory consumers.
    """
    inodes_minus_bytes: bool = True
    """Subtract the storage request in bytes from inode usage when ranking, as the kubelet does. The
    result is meaningless, so the host profile does not.
    """
    memory_view: str | None = None
    """The key in a reading's `views` to use as available memory. None uses the kubelet's formula,
    which counts active file pages as used. The host profile uses the kernel's MemAvailable because
    reclaimable cache is not memory pressure.
    """
    hard_grace_seconds: int = 1
    """Seconds from SIGTERM to SIGKILL in a hard eviction (`evictionHardGracePeriod`). The host
    profile allows a database time to close its files.
    """
    hard_grace_is_cap: bool = False
    """Use the workload's own stop timeout if it is shorter than the hard grace period."""
    grace_ends_when_worse: bool = False
    """Send SIGKILL early if the signal drops below half its threshold or full memory stalls exceed
    40%. The host may not survive the rest of the grace period. A disk victim instead gets its own
    stop timeout, up to half of the time until the disk is full.
    """
    negative_soft_cap_is_own: bool = False
    """Treat a negative `evictionMaxPodGracePeriod` as "use the workload's own grace period". The
    kubelet profile rejects it. It is the host default because soft evictions are not urgent.
    """
    settle_seconds: float = 0
    """After a victim exits, evict again only on an observation taken at least this much later
    (`settleSeconds`). The kernel frees memory with a delay, so an immediate sample would cause a
    needless second eviction.
    """
    attributes_growth: bool = False
    """Under memory or PID pressure, evict the workload whose growth causes it, and verify that this
    helped. The kubelet's victims are rescheduled, but on a single host a wrong stop is an outage.
    """
    failed_victim_moves_on: bool = False
    """Skip a victim for ten minutes if it failed to stop or was restarted externally within a
    minute. The kubelet retries the same pod, but on a host one stuck process or an auto-restart
    tool would block all relief. Hard memory or PID pressure retries it sooner if there is no other
    candidate.
    """
    evicts_groups: bool = False
    """Evict all members of a `group` in sequence, and dependents before their dependency. If one of
    them cannot be evicted, none is. The kubelet has neither concept, but on a host half a stack is
    useless and a service without its database only fails.
    """
    reclaim_pause_seconds: float = 0
    """The shortest pause between two reclaims. The kubelet reclaims in every pass, ten seconds
    apart; a host under pressure is sampled far more often.
    """
    handles_next_resource: bool = False
    """If the most urgent pressure cannot be relieved, handle the next resource in the same pass.
    The kubelet handles one per pass, so unrelievable pressure can mask another resource forever.
    """
    stop_one_growing_writer: bool = False
    """Under disk or inode pressure, stop only the workloads whose growth will fill the disk.
    Stopping frees no space, so evicting in sequence would stop everything and leave the disk full.
    """
    one_event_per_breach: bool = False
    """Emit `EvictionThresholdMet` once per breach instead of in every pass, to keep events
    readable.
    """
    plain_words: bool = False
    """Annotate requests with the amounts that `text.plain_words` describes, and leave the kubelet's
    phrases out of events. The request's own message has the kubelet's wording in every profile.
    Demo nodes get the annotations in either profile, since they are what a new user sees first.
    """
    warns_before_first_act: bool = False
    """If a threshold is already met when act mode first starts, warn and wait `hard_grace_seconds`.
    Enabling evictd should not cost a workload in the same second.
    """
    slope_cuts_grace: bool = False
    """End a soft threshold's grace period early if the trend would reach the hard threshold first.
    The workload then gets a graceful eviction instead of a hard one.
    """
    verifies_readings: bool = False
    """Ignore impossible readings, stalls that have ended and stalls of a workload at its own memory
    limit, and keep evaluating while the file system layout is unknown. The kubelet trusts every
    reading, and skips the whole pass if it cannot detect the layout.
    """
    recheck_revises_state: bool = False
    """Treat the observation after a reclaim as a full evaluation pass. The kubelet's recheck leaves
    conditions and first-observed times outdated until its next pass.
    """


KUBELET = Profile()
"""The profile that reproduces the decisions of kubelet 1.38."""

HOST = Profile(
    single_precision_percentages=False,
    priority_first=True,
    inodes_minus_bytes=False,
    memory_view="mem_available",
    hard_grace_seconds=10,
    hard_grace_is_cap=True,
    grace_ends_when_worse=True,
    negative_soft_cap_is_own=True,
    settle_seconds=1,
    attributes_growth=True,
    failed_victim_moves_on=True,
    evicts_groups=True,
    reclaim_pause_seconds=5,
    handles_next_resource=True,
    stop_one_growing_writer=True,
    one_event_per_breach=True,
    plain_words=True,
    warns_before_first_act=True,
    slope_cuts_grace=True,
    verifies_readings=True,
    recheck_revises_state=True,
)
"""The profile for a standalone host without a kubelet."""


class Portion(Struct, frozen=True, kw_only=True):
    """A number of workloads, or a percentage of them."""

    amount: int
    is_percent: bool = False

    def of(self, whole: int) -> int:
        """Resolve to a count out of `whole` workloads. Percentages round up, as in Kubernetes."""
        return -(-whole * self.amount // 100) if self.is_percent else self.amount

    def __str__(self) -> str:
        return f"{self.amount}%" if self.is_percent else str(self.amount)


class Budget(Struct, frozen=True, kw_only=True):
    """A disruption budget, with exactly one of `minimum_available` and `maximum_unavailable`.

    A `namespace` of None counts all namespaces together. Empty `match_labels` select every
    workload.
    """

    name: str
    namespace: str | None = None
    match_labels: dict[str, str] = {}
    minimum_available: Portion | None = None
    maximum_unavailable: Portion | None = None

    def covers(self, pod: Pod) -> bool:
        """Whether the budget's namespace and labels select this workload."""
        in_namespace = self.namespace is None or self.namespace == pod.namespace
        return in_namespace and has_labels(pod.labels, self.match_labels)

    def healthy_needed(self, expected: int) -> int:
        """Return how many of the `expected` workloads must remain healthy."""
        if self.minimum_available is not None:
            return self.minimum_available.of(expected)
        if self.maximum_unavailable is not None:
            return max(0, expected - self.maximum_unavailable.of(expected))
        return 0

    def __str__(self) -> str:
        if self.minimum_available is not None:
            return f"{self.name} (minAvailable {self.minimum_available})"
        return f"{self.name} (maxUnavailable {self.maximum_unavailable})"


class LogTruncation(Struct, frozen=True, kw_only=True):
    """The size above which a reclaim truncates a log, and the patterns of workloads to `keep`."""

    above_bytes: int
    keep: tuple[str, ...] = ()


class Rules(Struct, frozen=True, kw_only=True):
    """All configuration that affects decisions about one node. Durations are in seconds."""

    node: str
    mode: Mode = Mode.OBSERVE
    profile: Profile = HOST
    candidates: Candidates = Candidates.LABELLED
    thresholds: tuple[Threshold, ...] = ()
    transition_seconds: float = 300
    maximum_pod_grace_seconds: int = 0
    local_storage_capacity_isolation: bool = True
    separate_disk_gc: bool = True
    """The KubeletSeparateDiskGC feature gate. If off, a split image filesystem aborts the pass."""
    reclaim_steps: tuple[str, ...] | None = None
    """Disk cleanup steps to run before evicting. None uses the kubelet's steps for the layout."""
    log_truncation: LogTruncation | None = None
    hard_requesters: tuple[str, ...] = PRESSURE_REQUESTERS
    budgets: tuple[Budget, ...] = ()
    """Disruption budgets. They limit every requester except node pressure."""
    simulated: bool = False
    """True for a demo node that exists only as published messages. Its stops are simulated, and a
    workload runs again, under the same UID, as soon as another observation lists it."""
    restores_causes_early: bool = False
    """The operator has not set the transition period, so restores need not wait for it."""
    last_resort: LastResort = LastResort.NONE
    last_resort_exclude: tuple[str, ...] = ()
    protecting_entries: tuple[str, ...] = ()
    """The keys under `workloads` that are meant to protect a workload."""
    evict_processes: bool = False
    image_gc: ImageGCPolicy | None = None
    """When images are removed without pressure. None means never."""
    skips_unhelpful: bool = False
    """The kubelet's ranking selects a victim only if its eviction can end the pressure."""
    is_beside_kubelet: bool = False
    """The node belongs to a real cluster, so its kubelet evicts pods too."""
    soft_deadline_seconds: float = 0
    """How long a soft pressure eviction waits for responders; 0 means no limit."""
    lacks_candidates: bool = False
    """`mode` was lowered from `act` to `observe`, because nothing is opted in."""

    def restores_early(self, signal: str | None) -> bool:
        """Whether a stop for this signal may be restored before the transition period ends."""
        knows_causes = self.restores_causes_early and self.profile.attributes_growth
        return knows_causes or signal == RESTART_SIGNAL

    @property
    def enforced_disks(self) -> frozenset[str]:
        """The mount points of the data disks that have a threshold."""
        return list_mount_points(threshold.signal for threshold in self.thresholds)

    @property
    def reclaims_like_kubelet(self) -> bool:
        """Whether disk cleanup uses the kubelet's steps, on every pass and for every threshold."""
        return self.reclaim_steps is None


def is_layout_unsupported(rules: Rules, layout: Layout) -> bool:
    """Whether the node has a separate containerfs while KubeletSeparateDiskGC is off.

    The pass that detects this is aborted. Later passes only report conditions.
    """
    return layout.dedicated_container_fs and not rules.separate_disk_gc


class PodList(Struct, frozen=True, kw_only=True):
    """A node's pods by namespace and name, as last observed.

    `is_final` means that the list is complete and that no collector will send another.
    """

    pods: dict[tuple[str, str], Pod] = {}
    is_final: bool = False

    def find(self, target: PodReference) -> Pod | None:
        """Return the target, even if it has been renamed, or else the pod that has its name."""
        pod = self.pods.get((target.namespace, target.name))
        if pod is not None and pod.uid == target.uid:
            return pod
        return next((item for item in self.pods.values() if refers_to(target, item)), pod)


class ControllerRules(Struct, frozen=True, kw_only=True):
    """The node settings and responder registrations needed to reconcile one pod's evictions.

    - `next_number`: the number of the next Eviction for this namespace and pod name, across UIDs.
    - `lost_boot_seconds`: when each offline responder was first seen lost or shutting down.
    - `silence_from_boot_seconds`: no responder is interrupted for missed heartbeats before this
      time. None until all retained messages have been received.
    - `boot_id`: the boot from which `Now.boot_seconds` is measured.
    - `era`: identifies a period of continuous boot time, within which wall clock jumps are
      detectable.
    - `simulated`: true for a demo node, on which the controller simulates the built-in responder.
    - `holds`: the operator's commands that pause a demo node's evictions. The simulated responder
      obeys them.
    - `has_responder`: false while no worker is connected that would stop a workload on the node.
    - `has_restores`: false while a custom evictor or responder worker serves the node.
    - `pod_list`: None until the node has been observed.
    """

    node: str
    mode: Mode = Mode.OBSERVE
    policy: Policy = EVICTD
    hard_requesters: tuple[str, ...] = ()
    next_number: int = 1
    registrations: dict[str, Registration] = {}
    lost_boot_seconds: dict[str, float] = {}
    boot_id: str | None = None
    era: str = ""
    silence_from_boot_seconds: float | None = 0.0
    simulated: bool = False
    holds: tuple[OperatorCommand, ...] = ()
    has_responder: bool = True
    has_restores: bool = True
    pod_list: PodList | None = None
