"""Decide which events become notices, given those before them. Does no I/O."""

from collections.abc import Iterable
from dataclasses import replace

from evictd.core.advice import Excess, Offender, advise
from evictd.core.bounded import store_recent
from evictd.core.causes import format_period
from evictd.core.events.definition import EventData
from evictd.core.events.envelope import read_data
from evictd.core.events.evictions import Evicted, EvictionLoop, ProcessEvicted
from evictd.core.events.kernel import OOMKillLoop
from evictd.core.events.warnings import DiskFilling, LeakSuspected
from evictd.core.formatting import qualified_name
from evictd.core.identity import is_unnamed_job
from evictd.core.restore_outlook import Outlook
from evictd.core.signals.names import PID_AVAILABLE
from evictd.core.signals.quantities import parse_duration
from evictd.core.usage_history import DAY_SECONDS
from evictd.gateway.notifications.loops import LOOP_NOTE, LoopFilter, shows_loop
from evictd.gateway.notifications.notices import (
    TEXT_LENGTH_MAX,
    Notice,
    RepeatFilter,
    notice_for_event,
)
from evictd_schemas import Event, Pod
from evictd_schemas.integrations import Notifications

RECURRENCE_SECONDS = 7 * DAY_SECONDS
"""A problem that returns within this time is a repeated one, which gets advice."""
ENTRIES_MAX = 1_000
RECLAIM_NOTE = "For {}, further such cleanups appear only in evictd's log"


class NoticeSelector:
    """Turns events into notices (`build`), and drops the unwanted and repeated ones (`accept`)."""

    def __init__(self, settings: Notifications) -> None:
        self._repeats = RepeatFilter(0.0)
        self._loops = LoopFilter()
        self._images: dict[tuple[str, str], str] = {}
        self._incidents: dict[int, tuple[float, Offender]] = {}
        self.configure(settings)

    def configure(self, settings: Notifications) -> None:
        """Apply the settings, and keep the record of what has been reported."""
        self._kinds = settings.events
        self._repeat_seconds = parse_duration(settings.repeat_interval)
        self._repeats.interval_seconds = self._repeat_seconds

    def observe(self, node: str, pods: Iterable[Pod]) -> None:
        """Note the images of unnamed jobs, whose events can arrive after they are gone."""
        for pod in pods:
            if is_unnamed_job(pod):
                key = node, qualified_name(pod)
                store_recent(self._images, key, pod.image[:TEXT_LENGTH_MAX], ENTRIES_MAX)

    def build(self, node: str, event: Event, now_seconds: float) -> Notice | None:
        """Return the notice for an event, or None if it is routine or tells nothing new."""
        if (notice := notice_for_event(node, event)) is None:
            return None
        data = read_data(event)
        workload = _name_workload(data, event.subject)
        offender = self._find_repeat_offender(node, data, workload, now_seconds)
        if not self._loops.accept(node, event, now_seconds, is_repeat=bool(offender)):
            return None
        if isinstance(data, LeakSuspected) and self._is_known_leak(
            node, data, workload, now_seconds
        ):
            return None
        is_stopped = (
            isinstance(data, Evicted) and data.restore is Outlook.AUTOMATIC and not data.restarting
        )
        notice = replace(
            notice,
            workload=workload,
            is_loop=isinstance(data, EvictionLoop | OOMKillLoop),
            may_return=is_stopped and "restored" in self._kinds,
        )
        # The pods of a Kubernetes owner have changing names, so each of them is reported.
        has_owner = isinstance(data, EvictionLoop) and data.owner
        if shows_loop(data, is_repeat=bool(offender)) and not has_owner:
            notice = replace(notice, note=LOOP_NOTE)
        if notice.kind == "reclaimed" and self._repeat_seconds:
            notice = replace(notice, note=RECLAIM_NOTE.format(format_period(self._repeat_seconds)))
        if offender and not data.has_advice:
            name = self._identify(node, offender.workload)
            notice = replace(notice, advice=f"To fix {name}: {advise(offender)}")
        return self._group_by_image(notice, data)

    def accept(self, notice: Notice, now_seconds: float) -> bool:
        return notice.kind in self._kinds and self._repeats.accept(notice, now_seconds)

    def _identify(self, node: str, name: str) -> str:
        return f"a container of {image}" if (image := self._images.get((node, name))) else name

    def _group_by_image(self, notice: Notice, data: EventData) -> Notice:
        """Treat the runs of a job as one workload. The first repeat passes, for its advice."""
        for name in (notice.workload, *(item.workload for item in data.offenders)):
            if (job := self._identify(notice.node, name)) == name:
                continue
            notice = replace(notice, text=notice.text.replace(name, f"{name} ({job})", 1))
            if name == notice.workload:
                title = notice.title.replace(name, job)
                return replace(notice, title=title, key=f"{title} {bool(notice.advice)}")
        return notice

    def _find_repeat_offender(
        self, node: str, data: EventData, workload: str, now_seconds: float
    ) -> Offender | None:
        """Record an event's offender, and return it if it has had the same effect before."""
        if isinstance(data, EvictionLoop):
            stop = Evicted if data.service is None else ProcessEvicted
            return self._recall(self._key(node, stop, workload), now_seconds)
        key = self._key(node, type(data), workload)
        earlier = self._recall(key, now_seconds)
        if (offender := next(iter(data.offenders), None)) is None:
            self._incidents.pop(key, None)
            return None
        store_recent(self._incidents, key, (now_seconds, offender), ENTRIES_MAX)
        if earlier is None or earlier.excess is not offender.excess:
            return None
        is_same = self._identify(node, earlier.workload) == self._identify(node, offender.workload)
        return offender if is_same else None

    def _is_known_leak(
        self, node: str, leak: LeakSuspected, workload: str, now_seconds: float
    ) -> bool:
        """Return whether an eviction for the same leak has been reported."""
        offender = self._recall(self._key(node, Evicted, workload), now_seconds)
        excess = Excess.PIDS if leak.signal == PID_AVAILABLE else Excess.MEMORY
        is_known = offender and (offender.workload, offender.excess) == (workload, excess)
        return bool(is_known) and "evicted" in self._kinds

    def _key(self, node: str, definition: type[EventData], workload: str) -> int:
        return hash((node, definition.reason, self._identify(node, workload)))

    def _recall(self, key: int, now_seconds: float) -> Offender | None:
        known = self._incidents.get(key)
        return known[1] if known and now_seconds - known[0] < RECURRENCE_SECONDS else None


def _name_workload(data: EventData, subject: str | None) -> str:
    service = data.service if isinstance(data, ProcessEvicted | EvictionLoop | DiskFilling) else ""
    return (service or subject or "")[:TEXT_LENGTH_MAX]
