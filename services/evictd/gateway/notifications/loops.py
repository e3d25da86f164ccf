"""Keep a workload that is evicted repeatedly from sending notifications in every round."""

from dataclasses import dataclass, field

from evictd.core.advice import read_offenders
from evictd.core.bounded import store_recent
from evictd.core.restore_outlook import Outlook
from evictd.core.usage_history import DAY_SECONDS
from evictd.gateway.notifications.notices import format_warnings
from evictd_schemas import Event

STOP_REASONS = ("Evicted", "ProcessEvicted")
LOOP_NOTE = "For a day, further such evictions appear only in `evictd history`"
WORKLOADS_MAX = 1_000
FACTS_MAX = 20


@dataclass
class _Reported:
    """What the operator has been told about one workload."""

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
        self, node: str, event: Event, now_seconds: float, *, is_repeat: bool = False
    ) -> bool:
        """`is_repeat` means that the event's cause has had the same effect before."""
        service, reason = event.data.get("service"), event.data.get("reason")
        if reason not in (*STOP_REASONS, "EvictionLoop", "StillStopped", "Restored"):
            return True
        # Only events about single processes have a service. Their loop hides no workload's stop.
        key = hash((node, str(service or event.subject), service is None))
        reported = self._workloads.get(key) or _Reported()
        store_recent(self._workloads, key, reported, WORKLOADS_MAX)
        is_quiet = now_seconds < reported.quiet_until_seconds
        if not is_quiet and shows_loop(event, is_repeat=is_repeat):
            reported.quiet_until_seconds = now_seconds + DAY_SECONDS
        if reason == "EvictionLoop":
            return not is_quiet
        if reason == "StillStopped":
            reported.is_stop_known = True
        elif reason in STOP_REASONS:
            if not is_quiet:
                reported.facts.clear()
            news = _list_facts(event) - reported.facts.keys()
            for fact in news:
                store_recent(reported.facts, fact, None, FACTS_MAX)
            reported.is_stop_known = bool(news) or not _is_routine(event)
        return reported.is_stop_known


def shows_loop(event: Event, *, is_repeat: bool) -> bool:
    """Return whether an event tells the operator that a workload's evictions recur."""
    reason = event.data.get("reason")
    return reason == "EvictionLoop" or (is_repeat and reason in STOP_REASONS and _is_routine(event))


def _is_routine(event: Event) -> bool:
    return event.data.get("signal") is not None and event.data.get("restore") != Outlook.MANUAL


def _list_facts(event: Event) -> set[int]:
    causes = [f"{item.image or item.workload} {item.excess}" for item in read_offenders(event.data)]
    back_off = Outlook.BACK_OFF if event.data.get("restore") == Outlook.BACK_OFF else ""
    facts = ("evicted", *causes, format_warnings(event), back_off)
    return {hash(fact) for fact in facts if fact}
