"""The evictor's immutable state for one node.

After a restart, `recovery` rebuilds it from the retained Decision and requests. The usage history
is read from a file.

A *hold* is an operator's command that pauses a workload's eviction and restore. The *Decision* is
the message in which the evictor reports its latest choice.
"""

from collections.abc import Iterable

from msgspec import Struct, field

from evictd.core import structs
from evictd.core.effects import BusEffect
from evictd.core.protocol.holds import find_hold
from evictd.core.time import Now
from evictd.core.workloads.names import qualified_name
from evictd.rules.eviction_manager.state import ENTRIES_MAX as ENTRIES_MAX
from evictd.rules.eviction_manager.state import BreachRecords as BreachRecords
from evictd.rules.eviction_manager.state import LastPass as LastPass
from evictd.rules.eviction_manager.state import ManagerState
from evictd.rules.eviction_manager.state import pressure_sort_key as pressure_sort_key
from evictd.rules.eviction_manager.state.evictions import EvictionRecords as EvictionRecords
from evictd.rules.eviction_manager.state.evictions import TrackedRequest as TrackedRequest
from evictd.rules.host.state.disk import DiskRecords
from evictd.rules.host.state.excess import Excess
from evictd.rules.host.state.forecasts import ForecastState
from evictd.rules.host.state.restores import RestoreState
from evictd.rules.host.state.usage import LeakRecords, LimitRecord, SteeringState, UsageRecords
from evictd.rules.host.state.victims import ServiceRestart, VictimRecords
from evictd_schemas import (
    Decision,
    OperatorCommand,
    OperatorCommandStatus,
    Pod,
    PodReference,
    Registration,
)
from evictd_schemas import Layout as Layout
from evictd_schemas import Moment as Moment
from evictd_schemas import Pressure as Pressure
from evictd_schemas.concerns import Concern
from evictd_schemas.values.orders import CommandVerb


class CommandRecords(Struct, frozen=True, kw_only=True):
    """Operator commands and their statuses by topic, and the holds of the hold file."""

    received: dict[str, OperatorCommand] = {}
    statuses: dict[str, OperatorCommandStatus] = {}
    file_holds: tuple[OperatorCommand, ...] = ()

    @property
    def holds(self) -> tuple[OperatorCommand, ...]:
        """Every hold, wherever it was made. Some may have expired."""
        sent = (item for item in self.received.values() if item.verb == CommandVerb.HOLD)
        return (*sent, *self.file_holds)


class EvictorState(ManagerState, frozen=True, kw_only=True):
    """Everything that the evictor remembers about one node.

    Maps are bounded by the node's pods, Evictions, signals and operator commands. Each `with_`
    method that is named after a group returns a copy with some of that group's fields replaced.
    """

    usage: UsageRecords = UsageRecords()
    leaks: LeakRecords = LeakRecords()
    own_limits: dict[tuple[str, str], LimitRecord] = field(default_factory=dict)
    """The instances that are at a limit of their own, by UID and signal."""
    disk: DiskRecords = DiskRecords()
    victims: VictimRecords = VictimRecords()
    restores: RestoreState = RestoreState()
    restart_excesses: dict[str, Excess] = field(default_factory=dict)
    """The recent usage of the instances that have `restartAbove`, by UID."""
    service_restarts: dict[str, ServiceRestart] = field(default_factory=dict)
    """The latest restart of a replica, by service."""
    steering: SteeringState = SteeringState()
    forecasts: ForecastState = ForecastState()
    concerns: tuple[Concern, ...] = ()
    commands: CommandRecords = CommandRecords()
    responders: dict[str, Registration] = field(default_factory=dict)

    with_usage = structs.build_updater("usage", UsageRecords)
    with_leaks = structs.build_updater("leaks", LeakRecords)
    with_disk = structs.build_updater("disk", DiskRecords)
    with_victims = structs.build_updater("victims", VictimRecords)
    with_commands = structs.build_updater("commands", CommandRecords)

    def hold(self, pod: Pod | PodReference, *, hard: bool, now: Now) -> OperatorCommand | None:
        """Return the operator's Hold command that prevents the pod's eviction, if any."""
        if not (holds := self.commands.holds):
            return None
        workload: Pod | str = pod if isinstance(pod, Pod) else qualified_name(pod)
        if isinstance(pod, PodReference):
            running = (item for item in self.last_pass.workloads or () if item.uid == pod.uid)
            workload = next(running, workload)
        return find_hold(holds, workload, hard=hard, utc=now.utc)

    def with_holds(self, holds: Iterable[OperatorCommand]) -> EvictorState:
        """Return a copy that also obeys these holds, for display only."""
        return self.with_commands(file_holds=(*self.commands.file_holds, *holds))

    def with_published_growth(self, decision: Decision | None) -> EvictorState:
        """Return a copy with the disk growth published in a Decision, for display only.

        The evictor itself measures again after a restart, because those writes may have ended.
        """
        return self if decision is None else self.with_disk(declines=decision.losses)


type Step = tuple[EvictorState, tuple[BusEffect, ...]]


def apply_restore_step(
    state: EvictorState, step: tuple[RestoreState, tuple[BusEffect, ...]]
) -> Step:
    """Merge the restore logic's result into the evictor's state, passing on its messages."""
    restores, effects = step
    return structs.replace(state, restores=restores), effects
