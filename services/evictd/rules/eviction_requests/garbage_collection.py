"""Delete Evictions that are orphaned, expired or beyond the per-target history limit.

Upstream leaves this to the Kubernetes garbage collector, which follows owner references. Unlike
upstream, evictd keeps an orphan for a while so that subscribers see its result, and limits the
number and age of finished Evictions.

Requests are never deleted here; only their requester may do that. A request that outlives its
Eviction keeps its final status.

An Eviction is *orphaned* once none of the requests that own it exists. `state.over` means that the
target no longer runs: it is `gone`, or still listed in a terminal phase.
"""

from collections.abc import Iterator
from datetime import datetime, timedelta

from evictd.core import structs
from evictd.core.compiled_config import ControllerRules
from evictd.core.protocol.constants import SUCCESS_KEPT_SECONDS, Policy
from evictd.core.time import Now
from evictd.rules.eviction_requests.conditions import (
    failure_reason,
    is_condition_true,
    is_eviction_finished,
    transition_time,
)
from evictd.rules.eviction_requests.request_sync import is_settled, natural_sort_key
from evictd.rules.eviction_requests.state import TargetState, evictions_of_kind, protocol_time
from evictd_schemas import Eviction
from evictd_schemas.values.eviction import ConditionReason, RequestConditionType

_EVICTED = RequestConditionType.TARGET_EVICTED


def collect_garbage(rules: ControllerRules, state: TargetState, now: Now) -> TargetState:
    """Remove the target's orphaned, expired and surplus Evictions from its state."""
    policy = rules.policy

    # Note when each Eviction lost its last owner. One that has a new owner is no longer an orphan.
    orphans = {item.metadata.uid for item in state.evictions if _is_orphaned(policy, state, item)}
    orphaned = state.orphaned
    for uid in state.orphaned.moments.keys() - orphans:
        orphaned = orphaned.clear(uid)
    for uid in orphans:
        if orphaned.get(uid) is None:
            orphaned = orphaned.put(uid, protocol_time(now))

    deletions = deletion_times(policy, structs.replace(state, orphaned=orphaned))
    to_delete = {uid for uid, time in deletions if now.utc >= time}
    to_delete.update(_surplus_uids(policy, state))
    to_delete.update(uid for uid, time in expiry_times(policy, state) if now.utc >= time)
    if not to_delete and orphaned == state.orphaned:
        return state

    # Delete the Evictions together with the times that are stored for them.
    ended = state.ended
    for uid in to_delete:
        orphaned = orphaned.clear(uid)
        ended = ended.clear(uid)
    kept = tuple(item for item in state.evictions if item.metadata.uid not in to_delete)
    return structs.replace(state, evictions=kept, orphaned=orphaned, ended=ended)


def deletion_times(policy: Policy, state: TargetState) -> Iterator[tuple[str, datetime]]:
    """Yield the UID and deletion time of each orphaned Eviction.

    A canceled Eviction whose target still runs is kept while its responders may undo their work.
    """
    for item in state.evictions:
        since = state.orphaned.get(item.metadata.uid)
        if since is None:
            continue

        is_canceled = failure_reason(item.status.conditions) == ConditionReason.CANCELED
        restore_seconds = state.run.restore_seconds if is_canceled and not state.over else 0.0
        seconds = max(policy.collection_seconds, min(restore_seconds, SUCCESS_KEPT_SECONDS))
        yield item.metadata.uid, since + timedelta(seconds=seconds)


def expiry_times(policy: Policy, state: TargetState) -> Iterator[tuple[str, datetime]]:
    """Yield the UID and expiry time of each successful Eviction.

    Nothing expires until every request for the target has a final status.
    """
    if policy.success_kept_seconds is None or not all(map(is_settled, state.requests)):
        return
    retention = timedelta(seconds=policy.success_kept_seconds)
    for item in state.evictions:
        if is_condition_true(item.status.conditions, _EVICTED):
            yield item.metadata.uid, transition_time(item.status.conditions, _EVICTED) + retention


def _is_orphaned(policy: Policy, state: TargetState, eviction: Eviction) -> bool:
    """Return whether an Eviction can be deleted because none of its owning requests exists.

    evictd waits until the Eviction has finished. The Kubernetes garbage collector does not wait,
    but keeps objects that never had an owner.
    """
    owners = eviction.metadata.owner_references
    existing_uids = {tracked.request.metadata.uid for tracked in state.requests}
    if any(owner.uid in existing_uids for owner in owners):
        return False
    if policy.collects_unfinished:
        return bool(owners)
    return is_eviction_finished(eviction.status.conditions)


def _surplus_uids(policy: Policy, state: TargetState) -> Iterator[str]:
    """Yield the UIDs of the oldest finished Evictions beyond the per-target limit.

    Dry runs are counted separately, so they cannot displace the failed Eviction that determines the
    retry backoff.
    """
    if policy.finished_kept_max is None:
        return

    for is_dry in (False, True):
        evictions = evictions_of_kind(state, is_dry=is_dry)
        finished = [item for item in evictions if is_eviction_finished(item.status.conditions)]
        finished.sort(key=lambda item: natural_sort_key(item.metadata.name))
        for item in finished[: -policy.finished_kept_max]:
            yield item.metadata.uid
