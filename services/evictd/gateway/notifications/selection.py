"""Decide which events become notices, given those before them. Does no I/O."""

from collections.abc import Iterable

from evictd.core import structs
from evictd.core.bounded import store_recent
from evictd.core.events.definition import EventData
from evictd.core.events.envelope import read_data
from evictd.core.events.evictions import (
    Evicted,
    EvictionLoop,
    ProcessEvicted,
    ProcessEvictionFailed,
)
from evictd.core.events.kernel import SystemOOM
from evictd.core.events.restores import (
    AddressChanged,
    Forgotten,
    ProxyReloaded,
    ProxyReloadFailed,
    Restored,
    StillDrained,
)
from evictd.core.events.warnings import DiskFilling, LeakSuspected
from evictd.core.protocol.offender import Excess, Offender
from evictd.core.signals.names import PID_AVAILABLE
from evictd.core.signals.quantities import parse_duration
from evictd.core.text.advice import advise
from evictd.core.text.formatting import format_period
from evictd.core.usage.history import DAY_SECONDS
from evictd.core.workloads.identity import is_unnamed_job
from evictd.core.workloads.names import qualified_name
from evictd.gateway.notifications.alarm_rules import PROXY
from evictd.gateway.notifications.drains import DRAIN_TOPIC, describe_reminder
from evictd.gateway.notifications.loops import LOOP_NOTE, LoopFilter, shows_loop
from evictd.gateway.notifications.notices import NAME_LENGTH_MAX, Notice, Role
from evictd.gateway.notifications.repeats import Keys, RepeatFilter, build_keys
from evictd.gateway.notifications.restarts import RESTART_NOTE, RestartRounds, is_replica_restart
from evictd.gateway.notifications.situation import Situation
from evictd.gateway.notifications.wording import describe_event
from evictd.gateway.notifications.wording.sentences import Subject, join_sentences
from evictd_schemas import Event, Pod
from evictd_schemas.integrations import Notifications

RECURRENCE_SECONDS = 7 * DAY_SECONDS
"""A problem that returns within this time is a repeated one, which gets advice."""
ENTRIES_MAX = 1_000
RECLAIM_NOTE = "For {}, further such cleanups appear only in evictd's log."
INCIDENT_EVENTS = (
    LeakSuspected,
    DiskFilling,
    SystemOOM,
    ProcessEvicted,
    ProcessEvictionFailed,
    Evicted,
    EvictionLoop,
    Restored,
    Forgotten,
    AddressChanged,
)
"""The events around a workload's stop. Any other event is an incident of its own."""
DEMO_KEYS = ("demo",)
"""A demo shows that notifications work, but it can repeat its evictions forever."""


class NoticeSelector:
    """Turns events into notices, and drops the unwanted and repeated ones."""

    def __init__(self, settings: Notifications, situation: Situation) -> None:
        self._situation = situation
        self._repeats = RepeatFilter(0.0)
        self._loops = LoopFilter()
        self._restarts = RestartRounds()
        self._images: dict[tuple[str, str], str] = {}
        self._incidents: dict[int, tuple[float, Offender]] = {}
        self.configure(settings)

    def configure(self, settings: Notifications) -> None:
        """Apply the settings, and keep the record of what has been reported."""
        self.kinds = settings.events
        self._repeat_seconds = parse_duration(settings.repeat_interval)
        self._repeats.interval_seconds = self._repeat_seconds

    def observe(self, node: str, pods: Iterable[Pod]) -> None:
        """Note the images of unnamed jobs, whose events can arrive after they are gone."""
        for pod in pods:
            if is_unnamed_job(pod):
                key = node, qualified_name(pod)
                store_recent(self._images, key, pod.image[:NAME_LENGTH_MAX], ENTRIES_MAX)

    def select(
        self, node: str, event: Event, now_seconds: float, *, is_demo: bool = False
    ) -> Notice | None:
        """Return the notice for an event, or None if it tells nothing new.

        The end of a stop always has one, if only a silent one, since that stop may still wait.
        """
        data = read_data(event)
        kind = "restored" if isinstance(data, Forgotten) else data.notification_kind
        if kind is None:
            return None
        name = (event.subject or "")[:NAME_LENGTH_MAX]
        subject = Subject(name=name, label=self._identify(node, name), time=event.time)
        wording = describe_event(data, subject)
        if isinstance(data, StillDrained):
            wording = describe_reminder(node, data)
        notice = Notice(
            id=event.id[:NAME_LENGTH_MAX],
            node=node,
            kind=kind,
            time=self._situation.now,
            topic=_choose_topic(data, name),
            wording=structs.replace(wording, is_urgent=False) if is_demo else wording,
        )
        if news := self._find_news(notice, data, subject, now_seconds):
            keys = build_keys(data, name, event.id)
            if subject.label != name:  # The first repeat of a job passes, for its advice.
                keys = (f"{news.wording.title} {news.wording.advice != wording.advice}",)
            if self.accept(news, DEMO_KEYS if is_demo else keys, now_seconds):
                return _add_names(news, subject)
        return structs.replace(notice, is_silent=True) if wording.role is Role.END else None

    def accept(self, notice: Notice, keys: Keys, now_seconds: float) -> bool:
        """Return whether the operator wants a notice of this kind, and it is no repeat."""
        return notice.kind in self.kinds and self._repeats.accept(notice, keys, now_seconds)

    def _find_news(
        self, notice: Notice, data: EventData, subject: Subject, now_seconds: float
    ) -> Notice | None:
        """Add what earlier events mean for this one. None if it is to be expected."""
        node = notice.node
        name = subject.name
        workload = _name_workload(data, subject.name)
        offender = self._find_repeat_offender(node, data, workload, now_seconds)
        is_news = self._loops.accept(node, data, name, now_seconds, is_repeat=bool(offender))
        wording = notice.wording
        if self._restarts.is_expected(node, data, name, now_seconds):
            self._loops.hide_restore(node, name)
            return None
        if not is_news or isinstance(data, Forgotten):
            return None
        if isinstance(data, LeakSuspected) and self._is_known_leak(node, data, name, now_seconds):
            return None
        if offender and not data.has_advice:
            fix = f"To fix {self._identify(node, offender.workload)}: {advise(offender)}"
            wording = structs.replace(wording, advice=join_sentences(wording.advice, fix))
        note = self._choose_note(data, is_repeat=bool(offender))
        return structs.replace(notice, wording=wording, note=note)

    def _choose_note(self, data: EventData, *, is_repeat: bool) -> str:
        # The pods of a Kubernetes owner have changing names, so each of them is reported.
        has_owner = isinstance(data, EvictionLoop) and data.owner
        if shows_loop(data, is_repeat=is_repeat) and not has_owner:
            return LOOP_NOTE
        if data.notification_kind == "reclaimed" and self._repeat_seconds:
            return RECLAIM_NOTE.format(format_period(self._repeat_seconds))
        return RESTART_NOTE if is_replica_restart(data) else ""

    def _identify(self, node: str, name: str) -> str:
        return f"a container of {image}" if (image := self._images.get((node, name))) else name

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
        return bool(is_known) and "evicted" in self.kinds

    def _key(self, node: str, definition: type[EventData], workload: str) -> int:
        return hash((node, definition.reason, self._identify(node, workload)))

    def _recall(self, key: int, now_seconds: float) -> Offender | None:
        known = self._incidents.get(key)
        return known[1] if known and now_seconds - known[0] < RECURRENCE_SECONDS else None


def _name_workload(data: EventData, name: str) -> str:
    service = data.service if isinstance(data, ProcessEvicted | EvictionLoop | DiskFilling) else ""
    return (service or name)[:NAME_LENGTH_MAX]


def _choose_topic(data: EventData, name: str) -> str:
    """Return what an event shares with the others of its incident; empty if it stands alone."""
    if isinstance(data, ProxyReloaded | ProxyReloadFailed):
        return PROXY.key.format(name)
    if isinstance(data, StillDrained):
        return DRAIN_TOPIC
    return _name_workload(data, name) if isinstance(data, INCIDENT_EVENTS) else ""


def _add_names(notice: Notice, subject: Subject) -> Notice:
    """Give the name of a job, whose title has only its image."""
    if subject.label == subject.name or notice.wording.role is Role.END:
        return notice
    advice = join_sentences(f"Its name is {subject.name}", notice.wording.advice)
    return structs.replace(notice, wording=structs.replace(notice.wording, advice=advice))
