"""Preview a pod's responder chain and its worst-case duration without requesting an eviction.

The preview uses the same chain and deadlines as the controller.

The *chain* is the ordered list of responders: the custom ones, and then the built-in one, which
stops the pod. A responder is *lost* if its connection has dropped.
"""

from collections.abc import Callable, Mapping

from msgspec import Struct

from evictd.core import structs
from evictd.rules.eviction_requests.eviction_sync import resolve_deadlines
from evictd.rules.eviction_requests.heartbeat_deadlines import RECONNECT_TIMEOUT_SECONDS
from evictd.rules.eviction_requests.responders import (
    ResponderDeadlines,
    build_chain,
    list_omitted,
    sort_chain,
)
from evictd_schemas import DeclaredResponder, Pod, PodTarget, Registration, Target, TargetResponder
from evictd_schemas.values.eviction import DEFAULT_RESPONDER
from evictd_schemas.values.worker_status import PresenceStatus


class PlannedResponder(Struct, frozen=True, kw_only=True):
    """A responder that would run if the pod were evicted, with its priority and deadlines.

    `declared` is true if the pod lists the responder. `status` comes from the responder's
    registration and is None if it has not registered. A native EvictionRequest reaches a responder
    that `is_native`, after the others.
    """

    name: str
    priority: int
    deadlines: ResponderDeadlines
    declared: bool
    status: str | None
    is_native: bool = False

    @property
    def builtin(self) -> bool:
        """Whether this is the built-in responder, which stops the workload."""
        return self.name == DEFAULT_RESPONDER

    @property
    def is_lost(self) -> bool:
        return self.status == PresenceStatus.LOST

    @property
    def seconds_max(self) -> float:
        """How long the responder stays Active if it sends one last-moment heartbeat and then hangs.

        There is no limit for a responder that keeps sending heartbeats.
        """
        return self.deadlines.start_seconds + self.deadlines.heartbeat_seconds


class ChainPreview(Struct, frozen=True, kw_only=True):
    """A pod's responders in activation order, and its grace period (None if unknown)."""

    responders: tuple[PlannedResponder, ...]
    grace_seconds: float | None
    omitted: tuple[str, ...] = ()
    """The responders that select the pod, but exceed the limit of a chain."""

    @property
    def unanswered_seconds(self) -> float:
        """The delay before the workload is stopped if no custom responder ever reports."""
        return self._add_waits(lambda responder: responder.deadlines.start_seconds)

    @property
    def handover_seconds_max(self) -> float:
        """The longest time that custom responders can delay stopping the workload.

        A responder that keeps sending heartbeats can exceed it.
        """
        return self._add_waits(lambda responder: responder.seconds_max)

    def _add_waits(self, seconds_of: Callable[[PlannedResponder], float]) -> float:
        """Add up the time for which each custom responder delays the stop.

        A lost responder's time to reconnect is already running, so it overlaps the earlier waits.
        """
        total = 0.0
        for responder in self.responders:
            if responder.is_lost:
                total = max(total, RECONNECT_TIMEOUT_SECONDS)
            elif not responder.builtin:
                total += seconds_of(responder)
        return total


def preview_chain(pod: Pod, registrations: Mapping[str, Registration]) -> ChainPreview:
    """Return the responder chain that a soft Eviction of this pod would use."""
    target = Target(pod=PodTarget(name=pod.name, uid=pod.uid))
    chain, _ = build_chain((), target, pod, registrations)

    declared = {item.name: item for item in pod.eviction_responders}
    *custom, builtin = (
        _plan_responder(item, declared.get(item.name), registrations.get(item.name))
        for item in sort_chain(chain)
    )

    native_names = set(pod.native_responders).difference(item.name for item in chain)
    native = (
        structs.replace(_plan_responder(item, declared[item.name], None), is_native=True)
        for item in sort_chain(
            TargetResponder(name=name, priority=declared[name].priority)
            for name in native_names & declared.keys()
        )
    )

    grace = pod.termination_grace_period_seconds
    return ChainPreview(
        responders=(*custom, *native, builtin),
        grace_seconds=None if grace is None else float(grace),
        omitted=list_omitted(chain, pod, registrations),
    )


def _plan_responder(
    item: TargetResponder, declared: DeclaredResponder | None, registered: Registration | None
) -> PlannedResponder:
    return PlannedResponder(
        name=item.name,
        priority=item.priority or 0,
        deadlines=resolve_deadlines(declared, registered),
        declared=declared is not None,
        status=None if registered is None else registered.status,
    )
