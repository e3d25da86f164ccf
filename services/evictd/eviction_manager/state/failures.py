"""Temporarily skip workloads whose eviction failed or was undone by an external restart."""

from collections.abc import Iterable, Mapping
from typing import TypeAlias

from msgspec import Struct

from evictd.core import structs
from evictd.core.backoff import BACK_OFF_SECONDS_MAX
from evictd.core.bounded import keep_newest
from evictd.core.time import Now, add_seconds, boot_seconds_of
from evictd.core.workloads.kinds import is_replaced
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.core.workloads.policy import EvictionAction
from evictd.host.state.restores import NAMES_MAX, RestoreState
from evictd_schemas import Pod, PodReference, SkippedWorkload

SKIP_SECONDS = 600.0
"""How long a pod is skipped after its eviction failed."""

EXTERNAL_RESTART_SECONDS = 60.0
"""A workload that runs again this soon after eviction is assumed restarted by a supervisor.

An operator would take longer, to investigate first.
"""

EVICTION_FAILED_REASON = "its eviction failed"


class Failure(Struct, frozen=True, kw_only=True):
    """A workload that is temporarily skipped because its eviction failed or was undone.

    `told` is the entry published in the Decision. The workload is skipped until
    `until_boot_seconds`, but may be evicted as a last resort from `open_boot_seconds`.
    """

    told: SkippedWorkload
    until_boot_seconds: float
    open_boot_seconds: float


class Victim(Struct, frozen=True, kw_only=True):
    """A recently evicted pod and the boot-clock time of its eviction.

    `for_good` means that it was stopped even if its `action` is `restart`, and `was_cause` that it
    was evicted for its own usage.
    """

    pod: PodReference
    boot_seconds: float
    for_good: bool = False
    was_cause: bool = False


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


def export_failures(failures: Failures, now: Now) -> tuple[SkippedWorkload, ...]:
    """Convert unexpired eviction failures to Decision entries, so that they survive a restart."""
    return tuple(failure.told for failure in prune_failures(failures, now).values())


def recover_failures(published: Iterable[SkippedWorkload], now: Now) -> dict[str, Failure]:
    """Rebuild the temporarily skipped workloads from the retained Decision."""
    return {qualified_name(entry.pod): _recover_failure(entry, now) for entry in published}


def _recover_failure(published: SkippedWorkload, now: Now) -> Failure:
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


def recover_victims(restores: RestoreState, now: Now) -> dict[str, Victim]:
    """Rebuild the recently evicted pods from the recorded stops after the evictor restarts.

    A pod with a `Stopped` record was stopped, not restarted, hence `for_good`.
    """
    return {
        name: Victim(pod=stops.published.pod, boot_seconds=stops.boot_seconds, for_good=True)
        for name, record in restores.records.items()
        if (stops := record.stops)
        and not stops.published.returned
        and now.boot_seconds - stops.boot_seconds <= EXTERNAL_RESTART_SECONDS
    }


def prune_failures(failures: Failures, now: Now) -> dict[str, Failure]:
    """Drop expired eviction failures and keep the newest `NAMES_MAX`."""
    active = {name: failure for name, failure in failures.items() if _is_unexpired(failure, now)}
    return keep_newest(active, NAMES_MAX)


def add_victim(victims: Victims, name: str, victim: Victim) -> dict[str, Victim]:
    """Record an evicted pod, so that a quick restart under the same name is detected."""
    others = {key: other for key, other in victims.items() if key != name}
    return keep_newest({**others, name: victim}, NAMES_MAX)


def detect_external_restarts(
    victims: Victims, restores: RestoreState, pods: Iterable[Pod], now: Now
) -> tuple[dict[str, Victim], dict[str, Failure]]:
    """Detect evicted workloads that something other than evictd has restarted.

    Returns the victims still to be watched, and a failure for each restarted one that applies to
    all its instances. A restore by evictd or `action: restart` is not a failure, and neither is a
    new Swarm task or build, unless the last one only made room for something else.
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
        on_purpose |= is_replaced(pod) and victim.was_cause
        if not on_purpose and not _was_restored(restores, name, victim):
            failed[name] = _build_restart_failure(victim, now)
    return recent, failed


def _build_failure(
    pod: PodReference, now: Now, *, why: str, soft: bool = False, every_life: bool = False
) -> Failure:
    published = SkippedWorkload(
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


def _was_restored(restores: RestoreState, name: str, victim: Victim) -> bool:
    """Return whether evictd itself started, or is starting, this evicted workload again."""
    if restores.returning is not None and restores.returning.name == name:
        return True
    stops = restores.record_of(name).stops
    return (
        stops is not None and stops.published.returned and stops.published.pod.uid == victim.pod.uid
    )


def _can_bypass_webhook(failure: Failure, pod: Pod, *, hard: bool) -> bool:
    return hard and failure.told.soft and pod.action == EvictionAction.WEBHOOK


def _is_unexpired(failure: Failure, now: Now) -> bool:
    return failure.until_boot_seconds > now.boot_seconds
