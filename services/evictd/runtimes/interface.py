"""The `Runtime` protocol, its optional capabilities and the types that runtimes share.

The collector and the built-in responder use these without knowing the concrete runtime. Runtimes
make no eviction decisions, but as a final safeguard they refuse to stop protected workloads.
"""

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from enum import StrEnum
from typing import Protocol, runtime_checkable
from uuid import UUID, uuid5

import anyio
from msgspec import Struct

from evictd.core.effects import StartOutcome, StopOutcome, StopResult
from evictd.core.text.diagnosis import Diagnosis
from evictd.core.workload_rules.outages import ExitStatus
from evictd.core.workload_rules.restore_waits import Surroundings, SurroundingsQuery
from evictd.runtimes.settings import ReclaimOptions
from evictd.system.scheduling import URGENCY, Urgency
from evictd_schemas import MemoryStatistics, Pod, PodReference, StepOutcome, Stopped

KILLED_EXIT_CODE = 137
"""The exit code of a container that SIGKILL ended."""
KILL_SECONDS = 10.0
"""Time to wait after SIGKILL. Only a process stuck in the kernel survives this long."""

STOP_CANCELLED = StopOutcome(
    result=StopResult.FAILED, why="the stop was cancelled before it finished"
)

INSTANCE_UID_NAMESPACE = UUID("6f1c1f0e-4a0b-5d0e-9d53-0d0c7a2f6b10")
"""UUID namespace of workload UIDs. Changing it would invalidate every stored UID."""

type ShouldContinue = Callable[[], Awaitable[bool]]
"""Called before each item is reclaimed. Returning False ends the reclaim step."""


class StopOperation(ABC):
    """A stop in progress, shared by concurrent callers that stop the same workload.

    The first caller uses `run`, and the rest wait with `join`.
    """

    def __init__(self) -> None:
        self._deadline_seconds = float("inf")
        self._finished = anyio.Event()
        self._outcome = STOP_CANCELLED
        self._changed = anyio.Event()
        self._urgency = Urgency.NONE

    async def join(self, grace_seconds: int | None) -> StopOutcome:
        """Wait for a workload stop that another caller started, and return its result.

        SIGKILL is sent earlier if `grace_seconds` ends before the current grace period.
        """
        self._shorten(grace_seconds)
        await self._finished.wait()
        return self._outcome

    async def run(self, grace_seconds: int | None) -> StopOutcome:
        """Stop the workload. If this is cancelled, callers of `join` receive a failure."""
        self._shorten(grace_seconds)
        try:
            self._outcome = await self._stop()
        finally:
            self._finished.set()
        return self._outcome

    def _shorten(self, grace_seconds: int | None) -> None:
        deadline_seconds = anyio.current_time() + self._wait_seconds(grace_seconds)
        self._deadline_seconds = min(self._deadline_seconds, deadline_seconds)
        self._urgency = max(self._urgency, URGENCY.get())
        self._notify()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = anyio.Event()

    async def _pause(self, seconds: float) -> None:
        """Sleep until notified or the time is up, then adopt the most urgent caller's urgency."""
        with anyio.move_on_after(seconds):
            await self._changed.wait()
        URGENCY.set(self._urgency)

    @abstractmethod
    def _wait_seconds(self, grace_seconds: int | None) -> float:
        """Return the time until SIGKILL. None selects the workload's own grace period."""

    @abstractmethod
    async def _stop(self) -> StopOutcome:
        """Terminate the workload, with SIGKILL at `_deadline_seconds`, which may move up."""


class WritableMount(Struct, frozen=True, kw_only=True):
    """A volume or bind mount, with its path on the host (`source`) and in the workload."""

    source: str
    destination: str
    is_bind: bool = False


class WorkloadPaths(Struct, frozen=True, kw_only=True):
    """Absolute host paths from which a workload's usage is measured; None if absent or unknown.

    On cgroup v2 the three cgroup paths are equal. On hybrid hosts `unified_cgroup` is the v2
    directory, which provides PSI and `cgroup.kill`. A workload that spans several cgroups has only
    `parts`, whose usage adds up.
    """

    memory_cgroup: str | None = None
    pids_cgroup: str | None = None
    unified_cgroup: str | None = None
    main_process_id: int | None = None
    writable_layer: str | None = None
    log_file: str | None = None
    mounts: tuple[WritableMount, ...] = ()
    parts: tuple[WorkloadPaths, ...] = ()


class Workload(Struct, frozen=True, kw_only=True):
    """A running container, systemd unit or cgroup, as listed by its runtime.

    `pod` describes it without usage statistics. `paths` holds its cgroup and storage paths.
    """

    pod: Pod
    paths: WorkloadPaths = WorkloadPaths()

    @property
    def reference(self) -> PodReference:
        """The namespace, name and UID of this workload instance."""
        return PodReference(namespace=self.pod.namespace, name=self.pod.name, uid=self.pod.uid)


class Listing(Struct, frozen=True, kw_only=True):
    """The workloads that a runtime is currently running.

    If `complete` is False, something was unreadable and an unlisted workload may still be running.
    `problems` holds messages for the operator, such as unknown labels or a missing cgroup
    controller.
    """

    workloads: tuple[Workload, ...] = ()
    complete: bool = True
    problems: tuple[str, ...] = ()
    unread: frozenset[tuple[str, str]] | None = None
    """Namespace and name of each workload missing from an incomplete listing. Any other unlisted
    workload has ended. None if the runtime cannot tell which are missing."""
    unread_labels: Diagnosis | None = None
    """Why some labels cannot be read, as on a Swarm worker node. It is also among `problems`."""
    data_root: str | None = None
    """The host's directory with the engine's data, and with any logs that have no `log_file`."""


class ChangeKind(StrEnum):
    """The kind of workload change. Changes within the same second may arrive in any order."""

    STARTED = "started"
    ENDED = "ended"
    OUT_OF_MEMORY = "out of memory"
    LOST = "lost"
    """The stream was interrupted: anything may have changed; list again."""


class Change(Struct, frozen=True, kw_only=True):
    """A notification that a workload may have started, exited or been OOM-killed.

    It only prompts the caller to list workloads again. Decisions must not rely on it alone.
    """

    kind: ChangeKind
    runtime_id: str = ""


class Runtime(Protocol):
    """The interface for listing, stopping and starting containers, systemd units or cgroups.

    All methods may be called concurrently from one event loop.
    """

    @property
    def name(self) -> str:
        """The value of `Pod.runtime`, such as `docker` or `cgroup`."""
        ...

    async def list(self) -> Listing:
        """List running workloads, sorted by namespace and name.

        A workload that vanishes during the call is not an error. Raises `PeerError` if the runtime
        is unreachable and `HostError` if a host operation fails.
        """
        ...

    def watch(self) -> AsyncIterator[Change]:
        """Yield workload changes until the runtime is closed, reconnecting as needed."""
        ...

    async def stop(self, pod: PodReference, grace_seconds: int | None) -> StopOutcome:
        """Send the workload's stop signal, then SIGKILL after the grace period, and confirm exit.

        None selects the workload's own grace period. UID and protection are rechecked just before
        the first signal. Concurrent calls for one workload use the earliest deadline and return the
        same outcome. Runtime errors are returned in the outcome, not raised.
        """
        ...

    async def start(self, namespace: str, name: str, runtime_id: str) -> StartOutcome:
        """Start a stopped workload. It keeps its `runtime_id` and gets a new UID.

        A workload already running under that name is left alone. Runtime errors are returned in the
        outcome, not raised.
        """
        ...

    async def close(self) -> None:
        """Release connections. The runtime must not be used afterwards."""
        ...


@runtime_checkable
class WorkloadFinder(Protocol):
    """A runtime that can look up one workload without listing the others."""

    async def find(self, pod: PodReference) -> Pod | None:
        """Return the instance as `list` would, or None if it is not running.

        Raises `EvictdError` if it cannot tell. The caller then falls back to a listing.
        """
        ...


@runtime_checkable
class SettingsCache(Protocol):
    """A runtime that caches workloads together with their configured settings."""

    def drop_cached_settings(self) -> None:
        """Make every later listing, lookup and stop use the current settings. Does not block."""
        ...


@runtime_checkable
class Preloader(Protocol):
    """A runtime that stops a workload faster, or reports it better, if it has read it before."""

    async def preload(self, pods: Collection[PodReference]) -> None:
        """Read the instances that are not known yet. Raises like `list`."""
        ...


@runtime_checkable
class ObservationReceiver(Protocol):
    """A runtime that needs the collector's description of an instance to find it again."""

    def receive_observed(self, pods: Sequence[Pod]) -> None:
        """Take the latest observation's workloads, of all runtimes. Does not block."""
        ...


@runtime_checkable
class OomReporter(Protocol):
    """A runtime that can determine whether the kernel's OOM killer ended a workload."""

    async def was_oom_killed(self, pod: PodReference) -> bool:
        """Return False if the instance still runs or there is no evidence. Raises like `list`."""
        ...


@runtime_checkable
class SpaceReclaimer(Protocol):
    """A runtime that can reclaim disk space without stopping workloads.

    The `stopped` argument holds the runtime IDs of workloads stopped by evictd, or None if unknown.
    """

    @property
    def reclaim_steps(self) -> frozenset[str]:
        """The names of the disk cleanup steps that this runtime supports and has enabled."""
        ...

    async def reclaim(
        self, step: str, *, stopped: Collection[str] | None, should_continue: ShouldContinue
    ) -> StepOutcome:
        """Run a reclaim step while `should_continue` returns True.

        Errors are returned in the outcome. Sizes are the runtime's estimates; the caller measures
        the space actually freed.
        """
        ...

    async def preview_reclaim(self, step: str, *, stopped: Collection[str] | None) -> StepOutcome:
        """Dry-run a reclaim step, reporting what it would remove. Never raises."""
        ...

    async def track_usage(self) -> None:
        """Run the background tracking that reclaim steps need, such as image usage."""
        ...


@runtime_checkable
class ConfigurableReclaimer(Protocol):
    """A runtime whose reclaim steps follow the `reclaim` section."""

    def configure_reclaim(self, options: ReclaimOptions) -> None:
        """Replace the settings, also for the steps that are running. Does not block."""
        ...


@runtime_checkable
class StoppedLister(Protocol):
    """A runtime that can check whether a stopped workload still exists."""

    async def exists(self, namespace: str, name: str, runtime_id: str) -> bool | None:
        """Return whether a stopped workload, or its replacement, still exists and could be started.

        Returns None if the workload belongs to another runtime or the check fails. Never raises.
        """
        ...


@runtime_checkable
class ExitReporter(Protocol):
    """A runtime that can distinguish a crash from an operator's stop."""

    async def read_exit(self, namespace: str, name: str, runtime_id: str) -> ExitStatus | None:
        """Return None if the workload belongs to another runtime or the check fails."""
        ...


@runtime_checkable
class SurroundingsReporter(Protocol):
    """A runtime whose workloads have releases or projects, which can make a restore unwanted."""

    async def read_surroundings(
        self, record: Stopped, query: SurroundingsQuery
    ) -> Surroundings | None:
        """Return None if the workload belongs to another runtime. Raises like `list`."""
        ...


@runtime_checkable
class RestartSuppressor(Protocol):
    """A runtime whose stop can be followed by a short-lived instance, which it stops as well."""

    def is_unwanted_restart(self, pod: Pod) -> bool:
        """Return whether the runtime is stopping this instance, or has stopped it, on its own."""
        ...


class DetachedWorkloads(Struct, frozen=True, kw_only=True):
    """Workloads that lost a shared network namespace when its owner restarted.

    `pods` must be restarted to reattach. `problems` explains why any others cannot be.
    """

    pods: tuple[Pod, ...] = ()
    problems: tuple[str, ...] = ()


@runtime_checkable
class NetworkSharer(Protocol):
    """A runtime whose workloads can share a network namespace."""

    async def find_detached(self, namespace: str, name: str, runtime_id: str) -> DetachedWorkloads:
        """Find workloads still in the network namespace of this workload's previous instance.

        Errors are returned in the result, not raised.
        """
        ...


class Proxy(Struct, frozen=True, kw_only=True):
    """A running workload with a `reloadCommand`, and the networks on which it has an address.

    `reload` runs the command, and returns why it failed, or None. The caller sets the timeout.
    """

    pod: PodReference
    networks: frozenset[str]
    reload: Callable[[], Awaitable[str | None]]


@runtime_checkable
class ProxyLister(Protocol):
    """A runtime that can run a workload's `reloadCommand`."""

    async def list_proxies(self) -> Sequence[Proxy]:
        """Return the workloads for which the configuration has one. Raises like `list`."""
        ...


@runtime_checkable
class UsageReporter(Protocol):
    """A runtime that can report memory usage when the host's files do not provide it."""

    async def usage(self, pods: Sequence[PodReference]) -> dict[str, MemoryStatistics]:
        """Return memory statistics by UID, omitting workloads without data. May take seconds."""
        ...


@runtime_checkable
class LayerMeter(Protocol):
    """A runtime that can report the size of a workload's writable layer."""

    async def measure_layer(self, pod: PodReference) -> int | None:
        """Return the size in bytes, or None if the workload is gone. May take seconds.

        Raises `PeerError` if the runtime reports no size.
        """
        ...


def instance_uid(runtime_id: str, start: str) -> str:
    """Derive a workload instance's UID from its runtime ID and start marker.

    The result is a version 5 UUID, so a restarted workload counts as a different pod.
    """
    return str(uuid5(INSTANCE_UID_NAMESPACE, f"{runtime_id}|{start}"))
