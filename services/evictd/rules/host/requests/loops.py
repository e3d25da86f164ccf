"""Detect workloads that are evicted and restarted repeatedly.

A workload's record has two counts: `evictions`, which the evictor requested itself, and `stops`,
the `Stopped` records that the responder published for any requester.
"""

from evictd.core.backoff import back_off_seconds
from evictd.core.compiled_config import Rules
from evictd.core.effects import Emit
from evictd.core.time import Now
from evictd.core.workloads.names import qualified_name
from evictd.rules.host.events import eviction_loop, process_loop
from evictd.rules.host.state.records import EVICTION_WINDOW_SECONDS, WorkloadEvictions, record_key
from evictd.rules.host.state.restores import RestoreState
from evictd.rules.host.state.victims import PROCESS_OWNER_PREFIX
from evictd_schemas import Pod

LOOP_EVICTIONS = 3
"""Number of evictions of one workload that counts as a loop; two may be a coincidence."""


def detect_loop(
    rules: Rules, before: RestoreState, restores: RestoreState, key: str, now: Now
) -> tuple[RestoreState, tuple[Emit, ...]]:
    """Emit `EvictionLoop` once if the record `key` has reached the limit since `before`.

    Either count can miss an eviction, so the higher one applies: a restart in place leaves no
    `Stopped` record, and the evictor does not count a stop that happens while it is down. A stop
    that was requested without resource pressure never counts.
    """
    earlier = before.record_of(key)
    record = restores.record_of(key)
    evictions = record.evictions
    stops = record.stops
    if evictions and evictions.owner.startswith(PROCESS_OWNER_PREFIX):
        return _detect_process_loop(rules, restores, key, evictions, now)

    # Find the instance that was added, and for a `Stopped` record, the count of such records.
    count = 0
    first = now.boot_seconds
    if evictions and evictions != earlier.evictions:
        pod = evictions.pod
    elif stops and earlier.stops and stops.published.count > earlier.stops.published.count:
        pod = stops.published.pod
        first = stops.first_boot_seconds
        count = stops.published.count - stops.published.requested
        is_requested = restores.stopped[key].stopped.signal is None
        if is_requested or now.boot_seconds - first > EVICTION_WINDOW_SECONDS:
            return restores, ()
    else:
        return restores, ()

    # The evictor's own count may not include this instance yet.
    if evictions and (ends := record.list_evictions(now)):
        own_count = len(ends) if evictions.pod.uid == pod.uid else len(ends) + 1
        if own_count > count:
            count = own_count
            first = ends[0].boot_seconds

    # Simulated nodes repeat on purpose.
    if count < LOOP_EVICTIONS or record.loop_uid == pod.uid or rules.simulated:
        return restores, ()

    owner = evictions.owner if evictions else ""
    event = eviction_loop(rules, pod, count, now.boot_seconds - first, now, owner=owner)
    return restores.with_parts(key, loop_uid=pod.uid), (event,)


def _detect_process_loop(
    rules: Rules, restores: RestoreState, key: str, evictions: WorkloadEvictions, now: Now
) -> tuple[RestoreState, tuple[Emit, ...]]:
    """Report a service once, until an hour has passed without the eviction of a process."""
    ends = evictions.ends
    pod = evictions.pod
    if len(ends) == 1:
        return restores.with_parts(key, loop_uid=""), ()
    if len(ends) != LOOP_EVICTIONS or restores.record_of(key).loop_uid:
        return restores, ()

    service = f"{pod.namespace}/{evictions.owner.removeprefix(PROCESS_OWNER_PREFIX)}"
    seconds = now.boot_seconds - ends[0].boot_seconds
    event = process_loop(rules, pod, service, len(ends), seconds, now=now)
    return restores.with_parts(key, loop_uid=pod.uid), (event,)


def describe_back_off(restores: RestoreState, pod: Pod, now: Now) -> str | None:
    """Explain why no pod of this pod's controller may be evicted yet; None if one may."""
    name = record_key(pod, pod.owner)
    if not (ends := restores.record_of(name).list_evictions(now)):
        return None
    seconds = ends[-1].boot_seconds + back_off_seconds(len(ends)) - now.boot_seconds
    if seconds <= 0:
        return None
    return (
        f"{qualified_name(pod)} is next, but evictions of {name} are in back-off "
        f"for {seconds:.0f} s, after {len(ends)} in the last hour"
    )
