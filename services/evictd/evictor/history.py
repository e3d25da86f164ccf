"""Remember stopped workloads, recent evictions and temporarily skipped workloads.

Everything is keyed by `namespace/name`, because each start creates a new UID. Records hold
wall-clock times, which are published in the Decision and survive a restart, and boot-clock times
(`*boot_seconds`), which drive the timers.
"""

from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Any, TypeAlias, TypeVar

from msgspec import Struct, structs

from evictd.core.name_and_threshold_formatting import qualified_name
from evictd.core.pods import is_active
from evictd.core.reclaim_restore_and_pause_types import EvictionAction
from evictd.core.time import (
    BACK_OFF_SECONDS_MAX,
    Now,
    add_seconds,
    boot_seconds_of,
    past_boot_seconds,
)
from evictd.evictor.input_types import PressureUpdate
from evictd.evictor.restore_headroom import Baselines
from evictd_schemas import Fall, Order, PassedOver, PastEvictions, Pod, PodReference, Stopped

V = TypeVar("V")

NAMES_MAX = 1_000
"""Maximum number of workload names tracked.

Beyond it the oldest are dropped, and have to be started manually if they are stopped.
"""

EVICTION_WINDOW_SECONDS = 3_600.0
"""Evictions of one workload within this window count towards an eviction loop.

It is long enough for three evictions even if the workload is skipped for ten minutes after each.
"""

PUBLISHED_EVICTIONS_MAX = 20
"""Eviction times per workload in a Decision; enough for the back-off to reach its maximum."""

SKIP_SECONDS = 600.0
"""How long a pod is skipped after its eviction failed."""

EXTERNAL_RESTART_SECONDS = 60.0
"""A workload that runs again this soon after eviction is assumed restarted by a supervisor.

An operator would take longer, to investigate first.
"""

EVICTION_FAILED_REASON = "its eviction failed"


class StoppedWorkload(Struct, frozen=True, kw_only=True):
    """A workload that evictd stopped and has not restored yet.

    - `since_boot_seconds`: when it was stopped.
    - `failures`: failed restore attempts, the last at `failed_boot_seconds`.
    - `not_before_boot_seconds`: the earliest retry time set by the responder.
    - `retry_boot_seconds`: after a failed or refused order, when even a Restore command may retry.
    - `lifted`: its `Stopped` record was cleared; the next observation shows whether it is running.
    - `why`: what blocked its restore in the last pass; empty if nothing did.
    - `refusal`: why its runtime cannot start it, if known. A new Restore command tries again.
    """

    stopped: Stopped
    since_boot_seconds: float
    failures: int = 0
    failed_boot_seconds: float | None = None
    not_before_boot_seconds: float = 0.0
    retry_boot_seconds: float = 0.0
    lifted: bool = False
    why: str = ""
    refusal: str = ""


class StopHistory(Struct, frozen=True, kw_only=True):
    """How often evictd recently stopped one workload.

    `told` is the entry published in the Decision, with times from the `Stopped` records.
    `first_boot_seconds` and `boot_seconds` are when the evictor saw the first and the last stop.
    """

    told: Fall
    first_boot_seconds: float
    boot_seconds: float

    def changed(self, **changes: Any) -> "StopHistory":
        """Return a copy of a workload's stop history with published fields (`told`) replaced."""
        return structs.replace(self, told=structs.replace(self.told, **changes))


class PendingRestore(Struct, frozen=True, kw_only=True):
    """An unfinished request to the responder to start a stopped workload, with its deadline."""

    name: str
    order: Order
    deadline_boot_seconds: float


class LastRestore(Struct, frozen=True, kw_only=True):
    """The workload that evictd restored most recently, and when."""

    name: str
    boot_seconds: float


class RestoreState(Struct, frozen=True, kw_only=True):
    """A node's stopped workloads and the progress of restoring them.

    - `absent`, `falls`: stopped workloads and stop counts, by `namespace/name`.
    - `returning`: the restore order in progress.
    - `last`: the last workload restored; the next restore waits for it to be ready.
    - `next_boot_seconds`: the earliest time of the next restore.
    - `forgetting`: the workload whose `Stopped` record is being deleted.
    - `swept`: any restore order left by a previous evictor process has been cleared.
    - `baselines`: the usage of running workloads, from which their normal usage is derived.
    - `latest`: the update received at `latest_boot_seconds`, for a Restore command that arrives
      between samples. None outside `act` mode, and once an order has been based on it.
    """

    absent: dict[str, StoppedWorkload] = {}
    falls: dict[str, StopHistory] = {}
    returning: PendingRestore | None = None
    last: LastRestore | None = None
    next_boot_seconds: float = 0.0
    forgetting: str | None = None
    swept: bool = False
    baselines: Baselines = {}
    latest: PressureUpdate | None = None
    latest_boot_seconds: float = 0.0

    def with_fall(self, name: str, absent: StoppedWorkload, falls: StopHistory) -> "RestoreState":
        """Return a copy with a newly stopped workload, keeping the newest `NAMES_MAX`."""
        return structs.replace(
            self,
            absent=_keep_newest({**_without(self.absent, name), name: absent}),
            falls=_keep_newest({**_without(self.falls, name), name: falls}),
        )

    def changed(self, name: str, **changes: Any) -> "RestoreState":
        """Return a copy with the given fields of one stopped workload replaced."""
        changed = structs.replace(self.absent[name], **changes)
        return structs.replace(self, absent={**self.absent, name: changed})

    def without(self, name: str) -> "RestoreState":
        """Return a copy in which the workload is no longer listed as stopped."""
        return structs.replace(self, absent=_without(self.absent, name))

    def is_forgotten(self, name: str) -> bool:
        """Return whether an operator asked evictd never to restore this stopped workload."""
        absent, falls = self.absent.get(name), self.falls.get(name)
        return (
            absent is not None
            and falls is not None
            and falls.told.forgotten
            and falls.told.pod.uid == absent.stopped.uid
        )


def instance_reference(name: str, uid: str) -> PodReference:
    """Build a pod reference from `namespace/name` and a UID."""
    namespace, _, pod_name = name.partition("/")
    return PodReference(namespace=namespace, name=pod_name, uid=uid)


def _without(entries: dict[str, V], name: str) -> dict[str, V]:
    return {key: entry for key, entry in entries.items() if key != name}


def _keep_newest(entries: dict[str, V]) -> dict[str, V]:
    return dict(list(entries.items())[-NAMES_MAX:])


class EvictionTime(Struct, frozen=True, kw_only=True):
    """When an eviction completed, on the boot clock and as the reported wall-clock time."""

    boot_seconds: float
    time: datetime


class WorkloadEvictions(Struct, frozen=True, kw_only=True):
    """One workload's eviction times (`ends`, oldest first) and its last evicted instance
    (`pod`).
    """

    pod: PodReference
    ends: tuple[EvictionTime, ...]


EvictionHistory: TypeAlias = Mapping[str, WorkloadEvictions]
"""Recent evictions by `namespace/name`, with the most recently evicted workload last."""


def recent_evictions(history: EvictionHistory, name: str, now: Now) -> tuple[EvictionTime, ...]:
    """Return the workload's evictions within the last hour."""
    past = history.get(name)
    return () if past is None else _within_window(past.ends, now)


def export_evictions(history: EvictionHistory, now: Now) -> tuple[PastEvictions, ...]:
    """List recent evictions for the retained Decision message, so that they survive a restart."""
    return tuple(
        PastEvictions(
            pod=past.pod, times=tuple(end.time for end in past.ends[-PUBLISHED_EVICTIONS_MAX:])
        )
        for name, past in history.items()
        if recent_evictions(history, name, now)
    )


def recover_evictions(
    history: EvictionHistory, published: Iterable[PastEvictions], now: Now
) -> EvictionHistory:
    """Merge the evictions in the retained Decision with those recorded since startup."""
    before = {
        qualified_name(past.pod): past
        for past in (_import_evictions(entry, now) for entry in published)
        if past.ends
    }
    since = {name: _merge_evictions(before.get(name), past) for name, past in history.items()}
    return {**before, **since}


def _import_evictions(published: PastEvictions, now: Now) -> WorkloadEvictions:
    ends = tuple(
        EvictionTime(boot_seconds=past_boot_seconds(time, now), time=min(time, now.utc))
        for time in published.times
    )
    return WorkloadEvictions(pod=published.pod, ends=_within_window(ends, now))


def _merge_evictions(
    earlier: WorkloadEvictions | None, past: WorkloadEvictions
) -> WorkloadEvictions:
    """Merge recovered and new evictions; one seen before and after a restart counts once."""
    if earlier is None:
        return past
    if earlier.pod.uid == past.pod.uid:
        return earlier
    return WorkloadEvictions(pod=past.pod, ends=(*earlier.ends, *past.ends))


def _within_window(ends: tuple[EvictionTime, ...], now: Now) -> tuple[EvictionTime, ...]:
    return tuple(
        end for end in ends if end.boot_seconds > now.boot_seconds - EVICTION_WINDOW_SECONDS
    )


class Failure(Struct, frozen=True, kw_only=True):
    """A workload that is temporarily skipped because its eviction failed or was undone.

    `told` is the entry published in the Decision. The workload is skipped until
    `until_boot_seconds`, but may be evicted as a last resort from `open_boot_seconds`.
    """

    told: PassedOver
    until_boot_seconds: float
    open_boot_seconds: float


class Victim(Struct, frozen=True, kw_only=True):
    """A recently evicted pod and the boot-clock time of its eviction.

    `for_good` means that it was stopped even if its `action` is `restart`.
    """

    pod: PodReference
    boot_seconds: float
    for_good: bool = False


Failures: TypeAlias = Mapping[str, Failure]
Victims: TypeAlias = Mapping[str, Victim]


def find_failure(failures: Failures, pod: Pod, now: Now, *, hard: bool) -> Failure | None:
    """Return the failed eviction for which the pod is currently skipped, if any.

    A failed soft eviction by webhook does not count under hard pressure, which stops the pod
    directly.
    """
    failure = failures.get(qualified_name(pod))
    if failure is None or failure.until_boot_seconds <= now.boot_seconds:
        return None
    applies = failure.told.every_life or failure.told.pod.uid == pod.uid
    if not applies or _can_bypass_webhook(failure, pod, hard=hard):
        return None
    return failure


def describe_failure(failure: Failure, now: Now) -> str:
    """Describe why a workload is skipped and for how much longer."""
    seconds = round(failure.until_boot_seconds - now.boot_seconds)
    return f"{failure.told.why}, skipped for {seconds} s"


def clear_failures(failures: Failures, pods: Iterable[Pod]) -> dict[str, Failure]:
    """Drop the recorded eviction failures of pods whose eviction is being retried."""
    names = {qualified_name(pod) for pod in pods}
    return {name: failure for name, failure in failures.items() if name not in names}


def record_failure(
    pod: PodReference,
    now: Now,
    *,
    soft: bool = False,
    retry_delay_seconds: float = 0.0,
    why: str = EVICTION_FAILED_REASON,
) -> dict[str, Failure]:
    """Return a failure entry for a pod instance whose eviction failed.

    It is not retried, even as a last resort, for `retry_delay_seconds`.
    """
    failure = _build_failure(pod, now, why=why, soft=soft)
    return {qualified_name(pod): delay_retry(failure, now, retry_delay_seconds)}


def delay_retry(failure: Failure, now: Now, seconds: float) -> Failure:
    """Return a copy of the failure that forbids even a last-resort eviction for `seconds`."""
    published = structs.replace(failure.told, last_resort_time=add_seconds(now.utc, seconds))
    return structs.replace(failure, told=published, open_boot_seconds=now.boot_seconds + seconds)


def export_failures(failures: Failures, now: Now) -> tuple[PassedOver, ...]:
    """Convert unexpired eviction failures to Decision entries, so that they survive a restart."""
    return tuple(failure.told for failure in prune_failures(failures, now).values())


def recover_failures(published: Iterable[PassedOver], now: Now) -> dict[str, Failure]:
    """Rebuild the temporarily skipped workloads from the retained Decision."""
    return {qualified_name(entry.pod): _recover_failure(entry, now) for entry in published}


def _recover_failure(published: PassedOver, now: Now) -> Failure:
    """Rebuild a failed-eviction record after a restart, so that its workload stays skipped.

    Its deadlines are capped in case the wall clock was set back.
    """
    until = min(published.until, add_seconds(now.utc, SKIP_SECONDS))
    last_resort_time = min(published.last_resort_time, add_seconds(now.utc, BACK_OFF_SECONDS_MAX))
    return Failure(
        told=structs.replace(published, until=until, last_resort_time=last_resort_time),
        until_boot_seconds=boot_seconds_of(until, now),
        open_boot_seconds=boot_seconds_of(last_resort_time, now),
    )


def recover_victims(returns: RestoreState, now: Now) -> dict[str, Victim]:
    """Rebuild the recently evicted pods from the recorded stops after the evictor restarts.

    A pod with a `Stopped` record was stopped, not restarted, hence `for_good`.
    """
    return {
        name: Victim(pod=falls.told.pod, boot_seconds=falls.boot_seconds, for_good=True)
        for name, falls in returns.falls.items()
        if not falls.told.returned
        and now.boot_seconds - falls.boot_seconds <= EXTERNAL_RESTART_SECONDS
    }


def prune_failures(failures: Failures, now: Now) -> dict[str, Failure]:
    """Drop expired eviction failures and keep the newest `NAMES_MAX`."""
    active = [(name, failure) for name, failure in failures.items() if _is_unexpired(failure, now)]
    return dict(active[-NAMES_MAX:])


def add_victim(victims: Victims, name: str, victim: Victim) -> dict[str, Victim]:
    """Record an evicted pod, so that a quick restart under the same name is detected."""
    others = [(key, other) for key, other in victims.items() if key != name]
    return dict([*others, (name, victim)][-NAMES_MAX:])


def detect_external_restarts(
    victims: Victims, returns: RestoreState, pods: Iterable[Pod], now: Now
) -> tuple[dict[str, Victim], dict[str, Failure]]:
    """Detect evicted workloads that something other than evictd has restarted.

    Returns the victims still to be watched, and a failure for each restarted one that applies to
    all its instances. A restore by evictd or `action: restart` is not a failure.
    """
    recent = {
        name: victim
        for name, victim in victims.items()
        if now.boot_seconds - victim.boot_seconds <= EXTERNAL_RESTART_SECONDS
    }
    failed: dict[str, Failure] = {}
    for pod in pods:
        name = qualified_name(pod)
        victim = recent.get(name)
        if victim is None or victim.pod.uid == pod.uid or not is_active(pod):
            continue
        del recent[name]
        on_purpose = pod.action == EvictionAction.RESTART and not victim.for_good
        if not on_purpose and not _was_restored(returns, name, victim):
            failed[name] = _build_restart_failure(victim, now)
    return recent, failed


def _build_failure(
    pod: PodReference, now: Now, *, why: str, soft: bool = False, every_life: bool = False
) -> Failure:
    published = PassedOver(
        pod=pod,
        why=why,
        until=add_seconds(now.utc, SKIP_SECONDS),
        last_resort_time=now.utc,
        every_life=every_life,
        soft=soft,
    )
    return Failure(
        told=published,
        until_boot_seconds=now.boot_seconds + SKIP_SECONDS,
        open_boot_seconds=now.boot_seconds,
    )


def _build_restart_failure(victim: Victim, now: Now) -> Failure:
    seconds = now.boot_seconds - victim.boot_seconds
    why = f"it was restarted externally within {seconds:.0f} s of its eviction"
    return _build_failure(victim.pod, now, why=why, every_life=True)


def _was_restored(returns: RestoreState, name: str, victim: Victim) -> bool:
    """Return whether evictd itself started, or is starting, this evicted workload again."""
    if returns.returning is not None and returns.returning.name == name:
        return True
    falls = returns.falls.get(name)
    return falls is not None and falls.told.returned and falls.told.pod.uid == victim.pod.uid


def _can_bypass_webhook(failure: Failure, pod: Pod, *, hard: bool) -> bool:
    return hard and failure.told.soft and pod.action == EvictionAction.WEBHOOK


def _is_unexpired(failure: Failure, now: Now) -> bool:
    return failure.until_boot_seconds > now.boot_seconds
