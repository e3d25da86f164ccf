"""Decide which events become notices, that is, items for a notification. Does no I/O.

`NoticeSelector.select` shows the steps. An event is dropped if earlier ones make it expected
(`loops`, `restarts`, `recurrence`), if its kind is not enabled, or if it was sent recently
(`repeats`).

Notices with the same *topic*, usually a workload, form one *incident* and share a message. An
*offender* is the workload that an event blames.
"""

from collections.abc import Iterable

from evictd.core import structs
from evictd.core.signals.quantities import parse_duration
from evictd.core.text.advice import advise
from evictd.core.text.formatting import format_period
from evictd.interfaces.gateway.notifications.drains import DRAIN_TOPIC, describe_reminder
from evictd.interfaces.gateway.notifications.job_labels import JobLabels
from evictd.interfaces.gateway.notifications.loops import LOOP_NOTE, LoopFilter, shows_loop
from evictd.interfaces.gateway.notifications.notices import NAME_LENGTH_MAX, Notice, Role
from evictd.interfaces.gateway.notifications.recurrence import OffenderHistory
from evictd.interfaces.gateway.notifications.repeats import Keys, RepeatFilter, build_keys
from evictd.interfaces.gateway.notifications.restarts import (
    RESTART_NOTE,
    RestartRounds,
    is_replica_restart,
)
from evictd.interfaces.gateway.notifications.situation import Situation
from evictd.interfaces.gateway.notifications.wording import describe_event
from evictd.interfaces.gateway.notifications.wording.sentences import Subject, join_sentences
from evictd_schemas import Event, Pod
from evictd_schemas.events import read_data
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.evictions import (
    Evicted,
    EvictionLoop,
    ProcessEvicted,
    ProcessEvictionFailed,
)
from evictd_schemas.events.kernel import SystemOOM
from evictd_schemas.events.offender import Offender
from evictd_schemas.events.restores import AddressChanged, Forgotten, Restored, StillDrained
from evictd_schemas.events.warnings import DiskFilling, LeakSuspected
from evictd_schemas.integrations import Notifications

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
        self._labels = JobLabels()
        self._offenders = OffenderHistory(self._labels)
        self.configure(settings)

    def configure(self, settings: Notifications) -> None:
        """Apply the settings, and keep the record of what has been reported."""
        self.kinds = settings.events
        self._repeat_seconds = parse_duration(settings.repeat_interval)
        self._repeats.interval_seconds = self._repeat_seconds

    def observe(self, node: str, pods: Iterable[Pod]) -> None:
        """Note the images of unnamed jobs, whose events can arrive after they are gone."""
        self._labels.observe(node, pods)

    def select(
        self, node: str, event: Event, now_seconds: float, *, is_demo: bool = False
    ) -> Notice | None:
        """Return the notice for an event, or None if it reports nothing new.

        An event that ends a stop always yields a notice, because the notice of that stop may still
        be queued and must be updated. If the event is no news itself, its notice is silent.
        """
        data = read_data(event)
        kind = "restored" if isinstance(data, Forgotten) else data.notification_kind
        if kind is None:
            return None
        name = (event.subject or "")[:NAME_LENGTH_MAX]
        subject = Subject(name=name, label=self._labels.identify(node, name), time=event.time)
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
        offender = self._offenders.record(node, data, _name_workload(data, name), now_seconds)
        is_repeat = offender is not None
        if self._track_news(node, data, name, now_seconds, is_repeat=is_repeat):
            news = structs.replace(notice, note=self._choose_note(data, is_repeat=is_repeat))
            keys = build_keys(data, name, event.id)
            advised = None if data.has_advice else offender
            if advised is not None:
                news = self._add_advice(news, advised)
            if subject.label != name:
                # An unnamed job has a new name on each run, so use the title, which has its image.
                # The flag lets the first repeat through, since that one carries advice.
                keys = (f"{wording.title} {advised is not None}",)
            if self.accept(news, DEMO_KEYS if is_demo else keys, now_seconds):
                return _add_names(news, subject)
        return structs.replace(notice, is_silent=True) if wording.role is Role.END else None

    def accept(self, notice: Notice, keys: Keys, now_seconds: float) -> bool:
        """Return whether the operator wants a notice of this kind, and it is no repeat."""
        return notice.kind in self.kinds and self._repeats.accept(notice, keys, now_seconds)

    def _track_news(
        self, node: str, data: EventData, name: str, now_seconds: float, *, is_repeat: bool
    ) -> bool:
        """Record an event, and return whether the earlier ones leave it worth reporting."""
        # Both filters must see every event, also one that the other drops.
        is_news = self._loops.accept(node, data, name, now_seconds, is_repeat=is_repeat)
        if self._restarts.is_expected(node, data, name, now_seconds):
            self._loops.hide_restore(node, name)
            return False
        if isinstance(data, LeakSuspected) and "evicted" in self.kinds:
            return is_news and not self._offenders.was_evicted_for(node, data, name, now_seconds)
        return is_news and not isinstance(data, Forgotten)

    def _add_advice(self, notice: Notice, offender: Offender) -> Notice:
        label = self._labels.identify(notice.node, offender.workload)
        advice = join_sentences(notice.wording.advice, f"To fix {label}: {advise(offender)}")
        return structs.replace(notice, wording=structs.replace(notice.wording, advice=advice))

    def _choose_note(self, data: EventData, *, is_repeat: bool) -> str:
        # The pods of a Kubernetes owner have changing names, so each of them is reported.
        has_owner = isinstance(data, EvictionLoop) and data.owner
        if shows_loop(data, is_repeat=is_repeat) and not has_owner:
            return LOOP_NOTE
        if data.notification_kind == "reclaimed" and self._repeat_seconds:
            return RECLAIM_NOTE.format(format_period(self._repeat_seconds))
        return RESTART_NOTE if is_replica_restart(data) else ""


def _name_workload(data: EventData, name: str) -> str:
    service = data.service if isinstance(data, ProcessEvicted | EvictionLoop | DiskFilling) else ""
    return (service or name)[:NAME_LENGTH_MAX]


def _choose_topic(data: EventData, name: str) -> str:
    """Return what an event shares with the others of its incident; empty if it stands alone."""
    if isinstance(data, StillDrained):
        return DRAIN_TOPIC
    return _name_workload(data, name) if isinstance(data, INCIDENT_EVENTS) else ""


def _add_names(notice: Notice, subject: Subject) -> Notice:
    """Give the name of a job, whose title has only its image."""
    if subject.label == subject.name or notice.wording.role is Role.END:
        return notice
    advice = join_sentences(f"Its name is {subject.name}", notice.wording.advice)
    return structs.replace(notice, wording=structs.replace(notice.wording, advice=advice))
