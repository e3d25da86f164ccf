"""Keep a workload that is evicted repeatedly from sending notifications in every round."""

from dataclasses import dataclass, field

from evictd.core.bounded import store_recent
from evictd.core.usage.history import DAY_SECONDS
from evictd.interfaces.gateway.notifications.wording.stops import has_left_files
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.evictions import Evicted, EvictionLoop, Outlook, ProcessEvicted
from evictd_schemas.events.restores import Restored

LOOP_NOTE = "For a day, further such evictions appear only in `evictd history`."
WORKLOADS_MAX = 1_000
FACTS_MAX = 20


@dataclass
class _Reported:
    """What has been sent about one workload.

    - `quiet_until_seconds`: the end of the day during which repeated evictions are dropped.
    - `facts`: an ordered set of the hashes from `_list_facts` that have been reported.
    - `is_stop_known`: whether the latest stop was reported.
    """

    quiet_until_seconds: float = 0.0
    facts: dict[int, None] = field(default_factory=dict)
    is_stop_known: bool = True


class LoopFilter:
    """Drops a workload's evictions for a day after a notice has said that they recur.

    A stop still passes if it was requested, needs an operator, or has a new cause, a new warning or
    the first back-off. A restore passes if the operator knows of the stop, so that the last message
    never wrongly says that a workload is down.
    """

    def __init__(self) -> None:
        self._workloads: dict[int, _Reported] = {}

    def accept(
        self, node: str, data: EventData, name: str, now_seconds: float, *, is_repeat: bool = False
    ) -> bool:
        """Record an event about the workload `name`, and return whether to report it.

        `is_repeat` means that the event's cause has had the same effect before.
        """
        if not isinstance(data, Evicted | ProcessEvicted | EvictionLoop | Restored):
            return True
        # Ended processes are tracked apart from stops, so that their loop hides no workload's stop.
        service = data.service if isinstance(data, ProcessEvicted | EvictionLoop) else None
        reported = self._find(node, service or name, is_process=service is not None)
        is_quiet = now_seconds < reported.quiet_until_seconds
        if not is_quiet and shows_loop(data, is_repeat=is_repeat):
            reported.quiet_until_seconds = now_seconds + DAY_SECONDS
        if isinstance(data, EvictionLoop):
            return not is_quiet
        if isinstance(data, Evicted | ProcessEvicted):
            if not is_quiet:
                reported.facts.clear()
            news = _list_facts(data) - reported.facts.keys()
            for fact in news:
                store_recent(reported.facts, fact, None, FACTS_MAX)
            reported.is_stop_known = bool(news) or not _is_routine_stop(data)
        return reported.is_stop_known

    def hide_restore(self, node: str, name: str) -> None:
        """Suppress the workload's next restore, because another filter has suppressed its stop."""
        self._find(node, name, is_process=False).is_stop_known = False

    def _find(self, node: str, name: str, *, is_process: bool) -> _Reported:
        key = hash((node, name, is_process))
        reported = self._workloads.get(key) or _Reported()
        store_recent(self._workloads, key, reported, WORKLOADS_MAX)
        return reported


def shows_loop(data: EventData, *, is_repeat: bool) -> bool:
    """Return whether an event reports that a workload's evictions recur."""
    return isinstance(data, EvictionLoop) or (is_repeat and _is_routine_stop(data))


def _is_routine_stop(data: EventData) -> bool:
    """Return whether an event reports a stop for pressure that needs no operator."""
    if isinstance(data, Evicted):
        needs_operator = data.restore is Outlook.MANUAL or has_left_files(data)
        return data.signal is not None and not needs_operator
    return isinstance(data, ProcessEvicted) and data.signal is not None


def _list_facts(data: Evicted | ProcessEvicted) -> set[int]:
    """Return hashes of what an eviction tells the operator: its causes, warnings and back-off."""
    facts = [
        "evicted",
        *(f"{item.image or item.workload} {item.excess}" for item in data.offenders),
    ]
    if isinstance(data, Evicted):
        back_off = Outlook.BACK_OFF.value if data.restore is Outlook.BACK_OFF else ""
        facts += ("; ".join(data.warnings), back_off)
    return {hash(fact) for fact in facts if fact}
