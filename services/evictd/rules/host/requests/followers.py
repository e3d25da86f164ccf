"""Evict the rest of a group after its first member, one request at a time.

A victim's *followers* are the dependents and group members that must stop with it. They are
requested even if the first eviction relieved the pressure, because a partial group is useless.
"""

from collections.abc import Mapping

from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect, Retract
from evictd.core.protocol.annotations import RequestAnnotations, read_annotations
from evictd.core.time import Now
from evictd.core.workload_rules.classification import classify
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.eviction_manager.requests.builder import build_pressure_request, publish_request
from evictd.rules.eviction_manager.state.evictions import TrackedRequest
from evictd.rules.eviction_manager.state.failures import find_failure
from evictd.rules.host.disk.descriptions import describe_disk_victim
from evictd.rules.host.disk.selection import victim_growth
from evictd.rules.host.requests.annotations import restore_annotations
from evictd.rules.host.requests.grace_periods import choose_grace_seconds
from evictd.rules.host.state import EvictorState, Step
from evictd.rules.host.state.victims import FollowerQueue
from evictd_schemas import Layout, Pod, PodReference, Reason
from evictd_schemas.values.decision import Mode
from evictd_schemas.values.eviction import MessageKind

GROUPS_MAX = 100
"""Maximum number of partly evicted groups. Further groups keep their remaining members."""


def queue_followers(state: EvictorState, request: TrackedRequest) -> EvictorState:
    """Queue the rest of an evicted pod's group for eviction, unless its request was withdrawn.

    The request stays retained until the next member is requested, so that a restarted evictor can
    recover the queue from it.
    """
    is_full = len(state.victims.follower_queues) >= GROUPS_MAX
    if not request.following or request.withdrawn or is_full:
        return state

    followers = FollowerQueue(
        topic=request.topic,
        pods=request.following,
        after=request.pod,
        signal=request.signal,
        hard=request.hard,
        cause=read_annotations(request.request.spec.reason).select_cause(),
    )
    return state.with_victims(follower_queues=(*state.victims.follower_queues, followers))


def keep_queued_requests(
    state: EvictorState, effects: tuple[BusEffect, ...]
) -> tuple[BusEffect, ...]:
    """Drop the retraction of each finished request whose followers have yet to be requested."""
    queued = retract_requests(state)
    return tuple(effect for effect in effects if effect not in queued)


def retract_requests(state: EvictorState) -> tuple[Retract, ...]:
    """Delete retained eviction requests that record which group members remain to be evicted."""
    return tuple(Retract(topic=following.topic) for following in state.victims.follower_queues)


def evict_followers(rules: Rules, state: EvictorState, update: PressureUpdate, now: Now) -> Step:
    """Request the eviction of the next member of each partly evicted group."""
    pods = update.observation.pods
    if not state.victims.follower_queues or pods is None:
        return state, ()
    if rules.mode is Mode.OBSERVE:
        return state.with_victims(follower_queues=()), retract_requests(state)

    active = {pod.uid: pod for pod in pods if is_active(pod)}
    waiting: list[FollowerQueue] = []
    effects: list[BusEffect] = []
    for following in state.victims.follower_queues:
        rest = _remaining_followers(rules, state, following, active, now)
        if rest and _find_request(state, rest[0]) is not None:
            waiting.append(following)
            continue

        if rest:
            pod = active[rest[0].uid]
            reason = _follower_reason(rules, state, following, pod, now)
            hard = following.hard
            seconds = choose_grace_seconds(rules, state, pod, following.signal, hard=hard)
            request = build_pressure_request(
                rules, pod, reason, hard=hard, grace_seconds=seconds, now=now, following=rest[1:]
            )
            state = state.with_request(request)
            effects.append(publish_request(request))
        effects.append(Retract(topic=following.topic))
    return state.with_victims(follower_queues=tuple(waiting)), tuple(effects)


def _remaining_followers(
    rules: Rules, state: EvictorState, following: FollowerQueue, active: Mapping[str, Pod], now: Now
) -> tuple[PodReference, ...]:
    """Return the queued group members, from the first that is evictable or being evicted.

    Empty if that member's eviction failed or was withdrawn, since the group can then no longer be
    evicted completely.
    """
    queued = [active[item.uid] for item in following.pods if item.uid in active]
    unevictable = [
        pod
        for pod in queued
        if _find_request(state, pod) is None and not _can_evict(rules, state, pod, following, now)
    ]
    queued_names = set(map(qualified_name, queued))
    unevictable_names = set(map(qualified_name, unevictable))

    for index, reference in enumerate(following.pods):
        pod = active.get(reference.uid)
        if pod is None:
            continue
        request = _find_request(state, reference)
        failure = find_failure(state.evictions.failures, pod, now, hard=following.hard)
        if failure is not None or (request is not None and request.withdrawn):
            return ()

        # A dependent is stopped only for the sake of a dependency that is still going to stop.
        dependencies = queued_names.intersection(pod.depends_on)
        is_needless = not pod.group and bool(dependencies) and dependencies <= unevictable_names
        if request is not None or not (qualified_name(pod) in unevictable_names or is_needless):
            return following.pods[index:]
    return ()


def _find_request(state: EvictorState, pod: Pod | PodReference) -> TrackedRequest | None:
    return next(
        (request for request in state.evictions.requests if request.pod.uid == pod.uid), None
    )


def _follower_reason(
    rules: Rules, state: EvictorState, following: FollowerQueue, pod: Pod, now: Now
) -> Reason:
    """Name the pod that this one is evicted with, and describe its own disk writes, if any."""
    layout = state.last_pass.layout or Layout()
    prefix = f"Evicted together with {qualified_name(following.after)}"
    message = prefix + (f", group {pod.group}. " if pod.group else ". ")
    if (growth := victim_growth(rules, layout, state, following.signal, pod)) is not None:
        message += f"{describe_disk_victim(following.signal, pod, growth)} "
    if following.cause.growth_text:
        message += f"Cause: {following.cause.growth_text}. "

    note = f"it is evicted together with {qualified_name(following.after)}"
    annotations = following.cause | RequestAnnotations(note=note)
    annotations |= restore_annotations(rules, state, pod, following.signal, now)
    return Reason(
        signal=following.signal,
        message=message,
        message_kind=MessageKind.FOLLOWER,
        annotations=annotations.encode(),
    )


def _can_evict(
    rules: Rules, state: EvictorState, pod: Pod, following: FollowerQueue, now: Now
) -> bool:
    """Return whether a queued member may still be evicted.

    A member that is not generally evictable was queued because it causes the pressure, or shares a
    Linux namespace with the cause. Any operator's hold keeps such a member running.
    """
    classification = classify(rules, pod)
    if classification.is_candidate:
        return state.hold(pod, hard=following.hard, now=now) is None
    is_held = state.hold(pod, hard=False, now=now) is not None
    return classification.is_only_cause and following.hard and not is_held
