"""What the evictor remembers about its victims, and which of them something else has restarted."""

from collections.abc import Iterable, Mapping
from datetime import datetime

from msgspec import Struct

from evictd.core.bounded import keep_newest
from evictd.core.protocol.annotations import RequestAnnotations
from evictd.core.time import Now
from evictd.core.workloads.kinds import is_replaced
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.rules.eviction_manager.state.failures import Failure, build_failure
from evictd.rules.host.state.restores import NAMES_MAX, RestoreState
from evictd_schemas import Decision, Pod, PodReference, Relief
from evictd_schemas.relief import ProcessEviction
from evictd_schemas.values.observation import EvictionAction
from evictd_schemas.values.pressure import ConditionType

EXTERNAL_RESTART_SECONDS = 60.0
"""A workload that runs again this soon after eviction is assumed restarted by a supervisor.

An operator would take longer, to investigate first.
"""
EPISODE_EVICTIONS_MAX = 2
"""The most evictions for one episode of pressure on a Kubernetes node.

The leak of an exempt pod would otherwise take every other pod in turn.
"""


class Victim(Struct, frozen=True, kw_only=True):
    """A recently evicted pod and the boot-clock time of its eviction.

    `must_stay_stopped` means that it was stopped even if its `action` is `restart`, and `was_cause`
    that it was evicted for its own usage.
    """

    pod: PodReference
    boot_seconds: float
    must_stay_stopped: bool = False
    was_cause: bool = False


type Victims = Mapping[str, Victim]


def recover_victims(restores: RestoreState, now: Now) -> dict[str, Victim]:
    """Rebuild the recently evicted pods from the recorded stops after the evictor restarts.

    A pod with a `Stopped` record was stopped, not restarted, hence `must_stay_stopped`.
    """
    return {
        name: Victim(
            pod=stops.published.pod, boot_seconds=stops.boot_seconds, must_stay_stopped=True
        )
        for name, record in restores.records.items()
        if (stops := record.stops)
        and not stops.published.is_restored
        and now.boot_seconds - stops.boot_seconds <= EXTERNAL_RESTART_SECONDS
    }


def recover_eviction_times(decision: Decision) -> dict[str, tuple[datetime, ...]]:
    """Count the latest evictions for every node condition, since a Decision names none."""
    times = sorted([*past.times for past in decision.evictions])
    return dict.fromkeys(ConditionType, tuple(times[-EPISODE_EVICTIONS_MAX:]))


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
    new Swarm task or build, unless the last one only yielded to something else.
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

        is_own_restart = pod.action == EvictionAction.RESTART and not victim.must_stay_stopped
        is_replacement = is_replaced(pod) and victim.was_cause
        if not (is_own_restart or is_replacement or _was_restored(restores, name, victim)):
            failed[name] = _build_restart_failure(victim, now)
    return recent, failed


def _build_restart_failure(victim: Victim, now: Now) -> Failure:
    seconds = now.boot_seconds - victim.boot_seconds
    why = f"it was restarted externally within {seconds:.0f} s of its eviction"
    return build_failure(victim.pod, now, why=why, all_instances=True)


def _was_restored(restores: RestoreState, name: str, victim: Victim) -> bool:
    """Return whether evictd itself started, or is starting, this evicted workload again."""
    if restores.pending_order is not None and restores.pending_order.name == name:
        return True
    stops = restores.record_of(name).stops
    return (
        stops is not None
        and stops.published.is_restored
        and stops.published.pod.uid == victim.pod.uid
    )


PROCESS_OWNER_PREFIX = "Process/"
"""With a service's name, the owner under which the evictions of its processes are counted."""


class FollowerQueue(Struct, frozen=True, kw_only=True):
    """The group members (`pods`) to evict, in order, now that the pod `after` has been evicted.

    That pod's request stays retained on `topic` until the next member is requested. `cause` has the
    annotations of that request which name the cause of the pressure.
    """

    topic: str
    pods: tuple[PodReference, ...]
    after: PodReference
    signal: str
    hard: bool
    cause: RequestAnnotations = RequestAnnotations()


class ServiceRestart(Struct, frozen=True, kw_only=True):
    """A service's replicas (`uids`) when one was being evicted, most recently at `boot_seconds`."""

    uids: frozenset[str]
    boot_seconds: float


class VictimRecords(Struct, frozen=True, kw_only=True):
    """What follows from recent evictions."""

    follower_queues: tuple[FollowerQueue, ...] = ()
    recent: dict[str, Victim] = {}
    """The workloads evicted in the last minute, by `namespace/name`."""
    reliefs: tuple[Relief, ...] = ()
    """What the latest memory and PID evictions freed."""
    processes: tuple[ProcessEviction, ...] = ()
    """The evictions of single processes that are being checked, or have failed lately."""
    eviction_times: dict[str, tuple[datetime, ...]] = {}
    """The latest evictions for each node condition; at most `EPISODE_EVICTIONS_MAX` are kept."""
