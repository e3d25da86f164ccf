"""Temporarily skip workloads whose eviction failed or was undone by an external restart.

A *last resort* is the retry of such a workload when no other victim is left. Failures are published
in the evictor's Decision message, from which a restarted evictor recovers them.
"""

from collections.abc import Iterable, Mapping

from msgspec import Struct

from evictd.core import structs
from evictd.core.backoff import BACK_OFF_SECONDS_MAX
from evictd.core.bounded import keep_newest
from evictd.core.time import Now, add_seconds, boot_seconds_of
from evictd.core.workloads.names import qualified_name
from evictd_schemas import Pod, PodReference, SkippedWorkload
from evictd_schemas.values.observation import EvictionAction

SKIP_SECONDS = 600.0
"""How long a pod is skipped after its eviction failed."""


FAILURES_MAX = 1_000

EVICTION_FAILED_REASON = "its eviction failed"


class Failure(Struct, frozen=True, kw_only=True):
    """A workload that is temporarily skipped because its eviction failed or was undone.

    `published` is its entry in the Decision. The workload is skipped until
    `until_boot_seconds`, but may be evicted as a last resort from `open_boot_seconds`.
    """

    published: SkippedWorkload
    until_boot_seconds: float
    open_boot_seconds: float


type Failures = Mapping[str, Failure]


def find_failure(failures: Failures, pod: Pod, now: Now, *, hard: bool) -> Failure | None:
    """Return the failed eviction for which the pod is currently skipped, if any.

    A failed soft eviction by webhook does not count under hard pressure, which stops the pod
    directly.
    """
    failure = failures.get(qualified_name(pod))
    if failure is None or failure.until_boot_seconds <= now.boot_seconds:
        return None
    applies = failure.published.all_instances or failure.published.pod.uid == pod.uid
    if not applies or _can_bypass_webhook(failure, pod, hard=hard):
        return None
    return failure


def describe_failure(failure: Failure, now: Now) -> str:
    """Describe why a workload is skipped and for how much longer."""
    seconds = round(failure.until_boot_seconds - now.boot_seconds)
    return f"{failure.published.why}, skipped for {seconds} s"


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
    failure = build_failure(pod, now, why=why, soft=soft)
    return {qualified_name(pod): delay_retry(failure, now, retry_delay_seconds)}


def delay_retry(failure: Failure, now: Now, seconds: float) -> Failure:
    """Return a copy of the failure that forbids even a last-resort eviction for `seconds`."""
    published = structs.replace(failure.published, last_resort_time=add_seconds(now.utc, seconds))
    return structs.replace(
        failure, published=published, open_boot_seconds=now.boot_seconds + seconds
    )


def export_failures(failures: Failures, now: Now) -> tuple[SkippedWorkload, ...]:
    """Convert unexpired eviction failures to Decision entries, so that they survive a restart."""
    return tuple(failure.published for failure in prune_failures(failures, now).values())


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
        published=structs.replace(published, until=until, last_resort_time=last_resort_time),
        until_boot_seconds=boot_seconds_of(until, now),
        open_boot_seconds=boot_seconds_of(last_resort_time, now),
    )


def prune_failures(failures: Failures, now: Now) -> dict[str, Failure]:
    """Drop expired eviction failures and keep the newest `FAILURES_MAX`."""
    active = {
        name: failure
        for name, failure in failures.items()
        if failure.until_boot_seconds > now.boot_seconds
    }
    return keep_newest(active, FAILURES_MAX)


def build_failure(
    pod: PodReference, now: Now, *, why: str, soft: bool = False, all_instances: bool = False
) -> Failure:
    published = SkippedWorkload(
        pod=pod,
        why=why,
        until=add_seconds(now.utc, SKIP_SECONDS),
        last_resort_time=now.utc,
        all_instances=all_instances,
        soft=soft,
    )

    return Failure(
        published=published,
        until_boot_seconds=now.boot_seconds + SKIP_SECONDS,
        open_boot_seconds=now.boot_seconds,
    )


def _can_bypass_webhook(failure: Failure, pod: Pod, *, hard: bool) -> bool:
    return hard and failure.published.soft and pod.action == EvictionAction.WEBHOOK
