"""Inspect an Eviction's target pod: whether it exists, when it terminated and what it declares.

Upstream calls these facts the target info.
"""

from datetime import datetime

from msgspec import Struct

from evictd.core import structs
from evictd.core.protocol.constants import DEFAULT_PRIORITY
from evictd.core.workloads.pods import is_active
from evictd_schemas import DeclaredResponder, Pod, Target
from evictd_schemas.values.eviction import DEFAULT_RESPONDER


def is_gone(target: Target, pod: Pod | None) -> bool:
    """Return whether the target pod is missing or has another UID. False if no pod is targeted."""
    return target.pod is not None and (pod is None or pod.uid != target.pod.uid)


def is_terminal(pod: Pod | None) -> bool:
    """Return whether the pod is still listed although its processes have exited."""
    return pod is not None and not is_active(pod)


def resolve_pod(target: Target, pod: Pod | None) -> Pod | None:
    """Return the pod if it is the target, and not a replacement with the same name."""
    if target.pod is None or pod is None:
        return None
    return pod if pod.uid == target.pod.uid else None


def in_scheduling_group(target: Target, pod: Pod | None) -> bool:
    """Return whether the pod is in a scheduling group, whose members cannot be evicted singly."""
    resolved = resolve_pod(target, pod)
    return resolved is not None and resolved.scheduling_group is not None


def finish_time(pod: Pod) -> datetime | None:
    """Return when the pod's last container exited, or None if any is running or unknown.

    Init containers count only if they are sidecars.
    """
    sidecars = tuple(item for item in pod.init_containers if item.restart_policy == "Always")
    times = [container.finish_time for container in pod.containers + sidecars]
    known = [time for time in times if time is not None]
    return max(known) if known and len(known) == len(times) else None


def terminal_time(pod: Pod | None) -> datetime | None:
    """Return the later of the pod's deletion timestamp and its last container exit, if known.

    The deletion timestamp includes the grace period, so it can be in the future.
    """
    if pod is None:
        return None
    known = [time for time in (pod.deletion_time, finish_time(pod)) if time is not None]
    return max(known, default=None)


def declared_responders(
    target: Target, pod: Pod | None, *, include_default: bool = True
) -> tuple[DeclaredResponder, ...]:
    """Return the responders that the pod declares, in order, followed by the built-in responder."""
    resolved = resolve_pod(target, pod)
    if resolved is None:
        return ()
    default = DeclaredResponder(name=DEFAULT_RESPONDER, priority=DEFAULT_PRIORITY)
    return resolved.eviction_responders + ((default,) if include_default else ())


class TerminalTimes(Struct, frozen=True, kw_only=True):
    """An immutable map from Eviction UID (`holder`) to a time, such as its target's exit.

    This is upstream's terminal time cache. Unlike upstream, it is stored, and survives a restart.
    """

    moments: dict[str, datetime] = {}

    def put(self, holder: str, time: datetime) -> TerminalTimes:
        """Return a copy with the time stored for the Eviction UID `holder`, replacing any other."""
        return structs.replace(self, moments={**self.moments, holder: time})

    def get(self, holder: str) -> datetime | None:
        return self.moments.get(holder)

    def clear(self, holder: str) -> TerminalTimes:
        """Return a copy without the time stored for the Eviction UID `holder`."""
        rest = {name: time for name, time in self.moments.items() if name != holder}
        return structs.replace(self, moments=rest)
