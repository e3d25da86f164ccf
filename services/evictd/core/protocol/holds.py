"""Define operator commands and the rules for holds.

A hold is an operator command that pauses evictions. The evictor and the responder both know every
hold, from the bus and from the hold file, and `find_hold` alone decides whether one applies.
"""

from collections.abc import Iterable
from datetime import datetime

from evictd.core.time import format_time
from evictd.core.workloads.identity import matches_name, matches_workload
from evictd.core.workloads.names import qualified_name
from evictd_schemas import OperatorCommand, Pod
from evictd_schemas.values.orders import CommandVerb


def is_hold_active(command: OperatorCommand, utc: datetime) -> bool:
    """Whether the operator command is a hold that has not expired."""
    return command.verb == CommandVerb.HOLD and (command.until is None or command.until > utc)


def find_hold(
    commands: Iterable[OperatorCommand], workload: Pod | str, *, hard: bool, utc: datetime
) -> OperatorCommand | None:
    """Return an active hold that blocks evicting a workload, or None.

    A `namespace/name` can stand for a workload whose service is unknown. A hold blocks hard
    evictions only if it sets `include_hard`.
    """
    for command in commands:
        is_in_force = is_hold_active(command, utc) and (command.include_hard or not hard)
        if is_in_force and is_covered(command, workload):
            return command
    return None


def is_covered(hold: OperatorCommand, workload: Pod | str) -> bool:
    """Whether a hold's target matches a workload, as the same key under `workloads` would."""
    if hold.target is None:
        return True
    if isinstance(workload, str):
        return bool(workload) and (hold.target == workload or matches_name(hold.target, workload))
    return hold.target == qualified_name(workload) or matches_workload(hold.target, workload)


def format_hold_expiry(command: OperatorCommand) -> str:
    """Describe when a hold expires, as a phrase starting with "until"."""
    if command.until is None:
        return "until released"
    return f"until {format_time(command.until)}"
