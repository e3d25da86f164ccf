"""The evictor's immutable state for one node.

After a restart, `recovery` rebuilds it from the retained Decision and requests. The usage history
is read from a file.
"""

from collections.abc import Iterable
from datetime import datetime
from typing import TypeAlias

from msgspec import Struct

from evictd.core import structs
from evictd.core.effects import BusEffect
from evictd.core.protocol.holds import find_hold
from evictd.core.time import Now
from evictd.core.workloads.names import qualified_name
from evictd.eviction_manager.state.evictions import EvictionRecords, RestartTurn, TrackedRequest
from evictd.host.state.disk import DiskRecords
from evictd.host.state.excess import Excess
from evictd.host.state.forecasts import ForecastState
from evictd.host.state.restores import RestoreState
from evictd.host.state.usage import LeakRecords, LimitRecord, SteeringState, UsageRecords
from evictd_schemas import (
    Decision,
    Layout,
    Moment,
    OperatorCommand,
    OperatorCommandStatus,
    Pod,
    PodReference,
    Pressure,
    Registration,
)
from evictd_schemas.concerns import Concern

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
    """The breach for which `EvictionThresholdMet` was emitted."""
    postponed_until_boot_seconds: dict[str, float] = {}
    """When to start acting on a breach that predates `act` mode."""
    no_victim_boot_seconds: dict[str, float] = {}
    """When a pass last found no pod to evict."""
    clear_since: dict[str, Moment] = {}


class CommandRecords(Struct, frozen=True, kw_only=True):
    """Operator commands and their statuses, by topic."""

    received: dict[str, OperatorCommand] = {}
    statuses: dict[str, OperatorCommandStatus] = {}


class EvictorState(Struct, frozen=True, kw_only=True):
    """Everything that the evictor remembers about one node.

    Maps are bounded by the node's pods, Evictions, signals and operator commands. Each `with_`
    method that is named after a group returns a copy with some of that group's fields replaced.
    """

    last_pass: LastPass = LastPass()
    decision: Decision | None = None
    breaches: BreachRecords = BreachRecords()
    usage: UsageRecords = UsageRecords()
    leaks: LeakRecords = LeakRecords()
    own_limits: dict[tuple[str, str], LimitRecord] = {}
    """The instances that are at a limit of their own, by UID and signal."""
    disk: DiskRecords = DiskRecords()
    evictions: EvictionRecords = EvictionRecords()
    restores: RestoreState = RestoreState()
    restart_excesses: dict[str, Excess] = {}
    """The recent usage of the instances that have `restartAbove`, by UID."""
    restart_turns: dict[str, RestartTurn] = {}
    """The latest restart of a replica, by service."""
    steering: SteeringState = SteeringState()
    forecasts: ForecastState = ForecastState()
    concerns: tuple[Concern, ...] = ()
    commands: CommandRecords = CommandRecords()
    responders: dict[str, Registration] = {}

    with_last_pass = structs.build_updater("last_pass", LastPass)
    with_breaches = structs.build_updater("breaches", BreachRecords)
    with_usage = structs.build_updater("usage", UsageRecords)
    with_leaks = structs.build_updater("leaks", LeakRecords)
    with_disk = structs.build_updater("disk", DiskRecords)
    with_evictions = structs.build_updater("evictions", EvictionRecords)
    with_commands = structs.build_updater("commands", CommandRecords)

    def request(self, topic: str) -> TrackedRequest | None:
        """Return the evictor's request on this topic, if any."""
        return next(
            (tracked for tracked in self.evictions.requests if tracked.topic == topic), None
        )

    def hold(self, pod: Pod | PodReference, *, hard: bool, now: Now) -> OperatorCommand | None:
        """Return the operator's Hold command that prevents the pod's eviction, if any."""
        if not (commands := self.commands.received):
            return None
        workload: Pod | str = pod if isinstance(pod, Pod) else qualified_name(pod)
        if isinstance(pod, PodReference):
            running = (item for item in self.last_pass.workloads or () if item.uid == pod.uid)
            workload = next(running, workload)
        return find_hold(commands.values(), workload, hard=hard, utc=now.utc)

    def with_holds(self, holds: Iterable[OperatorCommand]) -> "EvictorState":
        """Return a copy that also obeys holds which have no topic, for display only."""
        added = {f"hold {index}": hold for index, hold in enumerate(holds)}
        return self.with_commands(received={**self.commands.received, **added})

    def with_request(self, request: TrackedRequest) -> "EvictorState":
        """Return a copy with the request added, replacing any on the same topic."""
        others = tuple(
            tracked for tracked in self.evictions.requests if tracked.topic != request.topic
        )
        return self.with_evictions(requests=(*others, request))

    def without_request(self, topic: str) -> "EvictorState":
        """Return a copy without the request on this topic."""
        return self.with_evictions(
            requests=tuple(tracked for tracked in self.evictions.requests if tracked.topic != topic)
        )

    def with_published_growth(self, decision: Decision | None) -> "EvictorState":
        """Return a copy with the disk growth published in a Decision, for display only.

        The evictor itself measures again after a restart, because those writes may have ended.
        """
        return self if decision is None else self.with_disk(declines=decision.losses)


Step: TypeAlias = tuple[EvictorState, tuple[BusEffect, ...]]


def apply_restore_step(
    state: EvictorState, step: tuple[RestoreState, tuple[BusEffect, ...]]
) -> Step:
    """Merge the restore logic's result into the evictor's state, passing on its messages."""
    restores, effects = step
    return structs.replace(state, restores=restores), effects


def pressure_sort_key(pressure: Pressure) -> tuple[int, int, int]:
    """Return a key that sorts Pressure messages from oldest to newest."""
    return (pressure.epoch, pressure.rev, pressure.sequence)
