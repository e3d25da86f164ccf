"""State, inputs and effects of the built-in responder's state machine.

State and effects are journaled, so their encoded field names and tags must not change.

A hold is an operator's pause on evictions. A budget is a disruption budget, which limits how many
replicas may be unavailable.
"""

from enum import StrEnum
from math import ceil

from msgspec import Struct, field

from evictd.core.effects import Assigned, BusEffect, StartOutcome, Stop, StopOutcome
from evictd.core.workloads.pods import KUBERNETES_RUNTIME
from evictd.rules.eviction_requests.conditions import is_eviction_finished
from evictd.workers.responder.policy.disruption_budgets import NodeWorkloads
from evictd_schemas import Eviction, Pod, PodReference, Report
from evictd_schemas.values.eviction import DEFAULT_RESPONDER, ResponderState


class Phase(StrEnum):
    """The built-in responder's progress on one Eviction."""

    IDLE = "idle"
    """The responder has nothing to do for this Eviction."""
    LOOKING = "looking"
    """Waiting for the result of looking up the target in the local runtimes."""
    STOPPING = "stopping"
    """A stop is in progress and cannot be withdrawn. Every step repeats the `Stop` effect."""
    STARTING = "starting"
    """The stopped workload is being restarted. Every step repeats the `Start` effect."""
    PAUSING = "pausing"
    """Waiting to retry, because the stop failed or was blocked, or no runtime lists the target."""
    DONE = "done"
    """The responder has reported completion."""


class NativeProgress(Struct, frozen=True, kw_only=True, tag="NativeProgress"):
    """Input: how far a pod's native Eviction has come. `is_over` ends the wait for it."""

    message: str
    is_over: bool = False


class StopState(Struct, frozen=True, kw_only=True):
    """The built-in responder's journaled state for one Eviction.

    A state with a `pod` but no `eviction` is a restart to reattach a shared network. Boot times use
    the responder's own clock.

    - `pod`: the target as last listed by its runtime.
    - `grace_seconds`: the grace period of the current stop; None uses the workload's own.
    - `is_tentative`: the stop waits until the controller confirms that it cannot be withdrawn.
    - `signalled`: an earlier, failed stop may have delivered a signal.
    - `terminating`: the API server has marked the Kubernetes pod for deletion.
    - `blocked_by_budget`: a disruption budget blocked the last attempt.
    - `blocked_by_hold`: an operator's hold blocked the last attempt while the eviction was soft.
    - `found_gone`: the workload had already exited before evictd tried to stop it.
    - `webhook_wait_boot_seconds`: when the wait for a webhook to stop the workload began.
    - `eviction_deleted`: the Eviction was deleted during the stop, or while a budget counted it.
    - `native`: the progress of the Kubernetes pod's native Eviction; None if it needs no request.
    """

    eviction: Eviction | None = None
    phase: Phase = Phase.IDLE
    pod: Pod | None = None
    grace_seconds: int | None = None
    attempts: int = 0
    began_boot_seconds: float = 0.0
    next_boot_seconds: float = 0.0
    heartbeat_boot_seconds: float = 0.0
    is_tentative: bool = False
    signalled: bool = False
    terminating: bool = False
    blocked_by_budget: bool = field(default=False, name="withheld")
    blocked_by_hold: bool = field(default=False, name="held")
    found_gone: bool = False
    webhook_wait_boot_seconds: float | None = field(default=None, name="left_boot_seconds")
    report: Report | None = None
    eviction_deleted: bool = field(default=False, name="dismissed")
    native: NativeProgress | None = None

    @property
    def target(self) -> PodReference | None:
        """The workload instance to stop, or None if the Eviction names no pod."""
        if self.eviction is None or (pod := self.eviction.spec.target.pod) is None:
            return None
        return PodReference(namespace=self.eviction.metadata.namespace, name=pod.name, uid=pod.uid)

    @property
    def active(self) -> bool:
        """Whether the built-in responder is Active and its completion is not yet recorded."""
        if self.eviction is None or self.eviction_deleted:
            return False
        status = self.eviction.status
        is_active = any(
            entry.name == DEFAULT_RESPONDER and entry.state == ResponderState.ACTIVE
            for entry in status.target_responders
        )
        recorded = any(
            entry.name == DEFAULT_RESPONDER and entry.completion_time is not None
            for entry in status.responders
        )
        return is_active and not recorded

    @property
    def awaits_stop(self) -> bool:
        """Whether a real Eviction is running and evictd has not signalled its target."""
        if self.eviction is None or self.eviction_deleted or self.is_unavailable:
            return False
        status = self.eviction.status
        return not (status.dry_run or is_eviction_finished(status.conditions))

    @property
    def is_reattaching(self) -> bool:
        """Whether this state tracks a restart to reattach a shared network."""
        return self.eviction is None and self.pod is not None

    @property
    def is_kubernetes_pod(self) -> bool:
        """Whether the target is stopped through the Eviction API."""
        return self.pod is not None and self.pod.runtime == KUBERNETES_RUNTIME

    @property
    def wants_native_request(self) -> bool:
        """Whether a native request may evict the pod at any moment."""
        if self.native is None or self.eviction is None or self.eviction.status.dry_run:
            return False
        return self.active and self.phase is not Phase.DONE

    def remaining_grace_seconds(self, boot_seconds: float) -> int | None:
        """Return the remaining grace period, so that a worker restart does not reset it.

        None means the workload's own grace period. For a pod, the API server keeps the time.
        """
        if self.grace_seconds is None or self.is_kubernetes_pod:
            return self.grace_seconds
        elapsed_seconds = boot_seconds - self.began_boot_seconds
        # Elapsed time can be negative if the stop began before a reboot.
        return ceil(max(0.0, self.grace_seconds - max(0.0, elapsed_seconds)))

    @property
    def is_unavailable(self) -> bool:
        """Whether the workload is stopping or stopped, and so unhealthy for budgets."""
        begun = self.signalled or self.phase is Phase.STOPPING or self.wants_native_request
        return self.ended or begun or self.is_reattaching

    @property
    def has_unconfirmed_stop(self) -> bool:
        """Whether a failed stop may still take effect while the responder is no longer Active."""
        in_progress = self.phase in (Phase.STOPPING, Phase.STARTING)
        settled = self.active or self.ended or self.eviction is None
        return self.signalled and not in_progress and not settled

    @property
    def ended(self) -> bool:
        """Whether the target instance is confirmed to have exited."""
        finished = self.phase in (Phase.DONE, Phase.STARTING)
        return finished and self.report is not None and self.report.target_gone


class LookupResult(Struct, frozen=True, kw_only=True, tag="Listed"):
    """The result of searching the local runtimes for the workload to evict.

    `pod` is None if no runtime lists the UID. `workloads` lists all of them, if that was
    requested. `hold_reason` describes an operator's hold on the workload, if there is one.
    """

    uid: str
    pod: Pod | None
    workloads: NodeWorkloads | None = field(default=None, name="neighbours")
    hold_reason: str | None = field(default=None, name="held")


class StopEnded(Struct, frozen=True, kw_only=True, tag="StopEnded"):
    """Input: an attempt to stop the workload with this UID succeeded or failed."""

    uid: str
    outcome: StopOutcome
    oom_killed: bool = False


class OomKilled(Struct, frozen=True, kw_only=True, tag="OomKilled"):
    """Input: the kernel's OOM killer ended the workload with this UID before a stop began."""

    uid: str


class HoldEnded(Struct, frozen=True, kw_only=True, tag="HoldEnded"):
    """Input: a hold on the node or on any workload has been ended, or has expired."""


class StartEnded(Struct, frozen=True, kw_only=True, tag="StartEnded"):
    """Input: a restart succeeded or failed. `uid` identifies the instance that was stopped."""

    uid: str
    outcome: StartOutcome


class ReattachNetwork(Struct, frozen=True, kw_only=True, tag="Rejoin"):
    """Input: restart this pod, because the container whose network it shares has restarted."""

    pod: Pod


class Start(Struct, frozen=True, kw_only=True, tag="Start"):
    """Effect: restart a workload that was just stopped. The result arrives as `StartEnded`."""

    pod: PodReference
    runtime_id: str


class LookUpWorkload(Struct, frozen=True, kw_only=True, tag="Look"):
    """Effect: find a workload instance in the runtimes. The result arrives as `LookupResult`.

    With `list_all`, wait for every runtime and return all workloads, as budget checks require.
    """

    pod: PodReference
    list_all: bool = field(default=False, name="everyone")


type ResponderInput = (
    Assigned
    | LookupResult
    | StopEnded
    | StartEnded
    | ReattachNetwork
    | OomKilled
    | HoldEnded
    | NativeProgress
)
ResponderEffect = BusEffect | Stop | Start | LookUpWorkload
