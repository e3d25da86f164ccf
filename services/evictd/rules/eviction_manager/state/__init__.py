"""What the eviction manager remembers between passes, like the fields of `managerImpl`.

The state is immutable. The evictor extends it, so each function returns the type that it was given.

A *pass* is the evictor's handling of one evaluated sample. A *breach* lasts while a threshold is
met.
"""

from datetime import datetime
from typing import Self

from msgspec import Struct

from evictd.core import structs
from evictd.core.effects import BusEffect
from evictd.core.protocol.holds import find_hold as find_hold
from evictd.core.time import Now
from evictd.core.workloads.names import qualified_name as qualified_name
from evictd.rules.eviction_manager.state.evictions import EvictionRecords, TrackedRequest
from evictd.rules.eviction_manager.state.reclaims import ReclaimRecords
from evictd_schemas import Decision, Layout, Moment, OperatorCommand, Pod, PodReference, Pressure
from evictd_schemas import OperatorCommandStatus as OperatorCommandStatus
from evictd_schemas import Registration as Registration
from evictd_schemas.concerns import Concern as Concern

ENTRIES_MAX = 1_000
"""Size limit of maps filled by external input, such as operator commands; the oldest are
dropped.
"""


class LastPass(Struct, frozen=True, kw_only=True):
    """What the latest pass was based on."""

    pressure_key: tuple[int, int, int] = (-1, -1, -1)
    """The `pressure_sort_key` of its Pressure message."""
    statistics_times: dict[str, datetime] = {}
    """By signal, the timestamp of the statistics that have been acted on."""
    observed: Moment | None = None
    layout: Layout | None = None
    is_configured_to_act: bool = False
    workloads: tuple[Pod, ...] | None = None
    """The latest complete list of workloads; None before the first."""


class BreachRecords(Struct, frozen=True, kw_only=True):
    """The progress of each threshold breach, by signal."""

    announced: dict[str, str] = {}
    """What events have reported about the breach, so that they are not repeated."""
    postponed_until_boot_seconds: dict[str, float] = {}
    """When to start acting on a breach that predates `act` mode."""
    no_victim_boot_seconds: dict[str, float] = {}
    """When a pass last found no pod to evict."""
    clear_since: dict[str, Moment] = {}


class ManagerState(Struct, frozen=True, kw_only=True):
    """The state of one node.

    Each `with_` method that is named after a group returns a copy with some of that group's fields
    replaced.
    """

    last_pass: LastPass = LastPass()
    decision: Decision | None = None
    breaches: BreachRecords = BreachRecords()
    evictions: EvictionRecords = EvictionRecords()
    reclaims: ReclaimRecords = ReclaimRecords()

    with_last_pass = structs.build_updater("last_pass", LastPass)
    with_breaches = structs.build_updater("breaches", BreachRecords)
    with_evictions = structs.build_updater("evictions", EvictionRecords)
    with_reclaims = structs.build_updater("reclaims", ReclaimRecords)

    def request(self, topic: str) -> TrackedRequest | None:
        """Return the evictor's request on this topic, if any."""
        return next(
            (tracked for tracked in self.evictions.requests if tracked.topic == topic), None
        )

    def with_request(self, request: TrackedRequest) -> Self:
        """Return a copy with the request added, replacing any on the same topic."""
        others = tuple(
            tracked for tracked in self.evictions.requests if tracked.topic != request.topic
        )
        return self.with_evictions(requests=(*others, request))

    def without_request(self, topic: str) -> Self:
        """Return a copy without the request on this topic."""
        return self.with_evictions(
            requests=tuple(tracked for tracked in self.evictions.requests if tracked.topic != topic)
        )

    def with_evicted(self, uid: str) -> Self:
        """Return a copy which remembers that the eviction of this instance has succeeded."""
        known = self.evictions.evicted_uids
        if uid in known:
            return self
        return self.with_evictions(evicted_uids=(*known, uid)[-ENTRIES_MAX:])

    def hold(self, pod: Pod | PodReference, *, hard: bool, now: Now) -> OperatorCommand | None:  # noqa: ARG002
        """Return the operator's command that prevents the pod's eviction. The kubelet has none."""
        return None


type Step[State: ManagerState] = tuple[State, tuple[BusEffect, ...]]
"""The new state, and the messages to publish."""


def pressure_sort_key(pressure: Pressure) -> tuple[int, int, int]:
    """Return a key that sorts Pressure messages from oldest to newest."""
    return (pressure.epoch, pressure.rev, pressure.sequence)
