"""Keep an eviction loop from sending two notifications in every round."""

import math
from dataclasses import dataclass

from evictd.core.bounded import store_recent
from evictd.core.restore_outlook import Outlook
from evictd.core.usage_history import DAY_SECONDS
from evictd.gateway.notifications.notices import format_warnings
from evictd_schemas import Event

LOOP_SECONDS = 3_600.0
"""A loop is over after this long without an `EvictionLoop` event."""
LOOPS_MAX = 1_000
RECURRENCE_NOTE = "For a day, further such stops appear only in `evictd history`"


@dataclass
class _Loop:
    end_seconds: float = 0.0
    has_backed_off: bool = False
    is_stop_reported: bool = True


class LoopFilter:
    """Drops the evictions and restores of a workload that `EvictionLoop` has reported.

    Worse news passes: the first back-off, and a stop that needs an operator. A restore passes if
    the stop before it did, so that the last message never wrongly says that a workload is down.
    """

    def __init__(self) -> None:
        self._loops: dict[int, _Loop] = {}

    def accept(self, node: str, event: Event, now_seconds: float) -> bool:
        # Only events about single processes have a service. Their loop hides no workload's stop.
        service, reason = event.data.get("service"), event.data.get("reason")
        key = hash((node, str(service or event.subject), service is None))
        loop = self._loops.get(key)
        if loop is None or now_seconds >= loop.end_seconds:
            if reason != "EvictionLoop":
                return True
            loop = _Loop()
        if reason == "EvictionLoop":
            loop.end_seconds = now_seconds + LOOP_SECONDS
            store_recent(self._loops, key, loop, LOOPS_MAX)
        elif reason == "ProcessEvicted":
            loop.end_seconds = now_seconds + LOOP_SECONDS
            return False
        elif reason == "StillStopped":
            loop.is_stop_reported = True
        elif reason == "Evicted":
            outlook = event.data.get("restore")
            is_first_back_off = outlook == Outlook.BACK_OFF and not loop.has_backed_off
            loop.has_backed_off |= is_first_back_off
            loop.is_stop_reported = is_first_back_off or outlook == Outlook.MANUAL
        return loop.is_stop_reported or reason not in ("Evicted", "Restored")


def is_routine_stop(event: Event) -> bool:
    """Return whether an event reports a stop from which the workload returns by itself."""
    return event.data.get("reason") == "Evicted" and event.data.get("restore") == Outlook.AUTOMATIC


class RecurrenceFilter:
    """Passes a routine stop that repeats for the same cause once a day, however slow the loop.

    A stop with new warnings passes. The restore of a dropped stop is dropped too, unless
    `StillStopped` has come between them.
    """

    def __init__(self) -> None:
        self._reported: dict[int, tuple[float, str]] = {}
        self._dropped: dict[int, bool] = {}

    def accept(self, node: str, event: Event, now_seconds: float, *, is_repeat: bool) -> bool:
        key, reason = hash((node, event.subject)), event.data.get("reason")
        if reason not in ("Evicted", "StillStopped", "Restored"):
            return True
        if self._dropped.pop(key, False) and reason == "Restored":
            return False
        if reason == "Evicted" and not is_repeat:
            self._reported.pop(key, None)
        elif is_routine_stop(event):
            seconds, known = self._reported.get(key, (-math.inf, ""))
            warnings = format_warnings(event)
            if now_seconds - seconds < DAY_SECONDS and warnings in ("", known):
                store_recent(self._dropped, key, is_repeat, LOOPS_MAX)
                return False
            store_recent(self._reported, key, (now_seconds, warnings), LOOPS_MAX)
        return True
