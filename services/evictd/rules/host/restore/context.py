"""The inputs of the restore check.

That check, in `conditions`, decides which stopped workloads may start again. A `Stopped` record is
the responder's retained message about a workload that it has stopped.
"""

from datetime import datetime
from functools import cached_property

from msgspec import Struct

from evictd.core.compiled_config import Rules
from evictd.core.protocol.holds import find_hold
from evictd.core.time import Now
from evictd.core.workload_rules.address_conflicts import AddressConflict, find_address_conflicts
from evictd.core.workloads.identity import find_former_name, identify_stopped
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_active
from evictd.rules.eviction_manager.inputs import PressureUpdate
from evictd.rules.host.state.restores import RestoreState
from evictd_schemas import OperatorCommand, Pod


class RestoreOverrides(Struct, frozen=True, kw_only=True):
    """The operator commands that affect restores.

    `restores` has the pending Restore commands. `holds` includes expired Hold commands.
    """

    holds: tuple[OperatorCommand, ...] = ()
    restores: tuple[OperatorCommand, ...] = ()

    def is_requested(self, name: str) -> bool:
        """Return whether an operator has requested this workload's restore."""
        return any(command.target in (None, name) for command in self.restores)

    def is_forced(self, name: str) -> bool:
        """Return whether an operator forced this workload's restore despite a hard threshold."""
        return any(command.force and command.target in (None, name) for command in self.restores)

    def hold_for(self, restores: RestoreState, name: str, utc: datetime) -> OperatorCommand | None:
        """Find the operator's pause command (Hold) that blocks this workload's restore, if any."""
        record = restores.stopped.get(name)
        workload = name if record is None else identify_stopped(name, record.stopped)
        return find_hold(self.holds, workload, hard=False, utc=utc)


class RestoreContext(Struct, frozen=True, kw_only=True, dict=True):
    """The inputs for deciding which stopped workload to restore.

    `terminating` holds the UIDs of pods being evicted, and `evicting` the signals for which the
    evictor has an eviction in progress.
    """

    rules: Rules
    restores: RestoreState
    update: PressureUpdate
    now: Now
    terminating: frozenset[str] = frozenset()
    overrides: RestoreOverrides = RestoreOverrides()
    evicting: frozenset[str] = frozenset()

    @cached_property
    def pods(self) -> dict[str, Pod]:
        """The active pods by `namespace/name`.

        Scaling renames a first replica, so it is listed under both its names.
        """
        pods = list(filter(is_active, self.update.observation.pods or ()))
        renamed = {former: pod for pod in pods if (former := find_former_name(pod))}
        return renamed | {qualified_name(pod): pod for pod in pods}

    @cached_property
    def address_conflicts(self) -> dict[str, list[AddressConflict]]:
        """The addresses that each stopped workload could take from another stopped workload.

        A workload whose restore an operator has requested is left out.
        """
        records = {name: workload.stopped for name, workload in self.restores.stopped.items()}
        pods = list(filter(is_active, self.update.observation.pods or ()))
        return {
            name: conflicts
            for name, record in records.items()
            if not self.overrides.is_requested(name)
            if (conflicts := find_address_conflicts(name, record, records, pods))
        }

    def list_unrecorded(self, seconds: float) -> set[str]:
        """Name the victims that exited within `seconds`, and have no `Stopped` record yet."""
        return {
            name
            for name, record in self.restores.records.items()
            if (plan := record.plan) and plan.last_down_time and name not in self.pods
            if record.stops is None or record.stops.published.pod.uid != plan.pod.uid
            if (self.now.utc - plan.last_down_time).total_seconds() < seconds
        }
