"""Combine notices into incidents, and incidents into one message. Does no I/O.

A *notice* is one occurrence, such as a stop or a restore, with its `Wording`. An *incident*
consists of the queued notices with the same node and *topic*, which is usually a workload. An
*alarm* is a notice about an open problem, and a *silent* notice only updates others. A stop's
*followers* are the workloads that are about to stop with it.

A message may be sent long after its notices were queued. The `Situation` says what is true by then,
so that outdated statements are replaced.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime

from evictd.core.text.formatting import format_period
from evictd.interfaces.gateway.notifications.notices import Notice, Role, Wording
from evictd.interfaces.gateway.notifications.situation import Situation, format_time
from evictd.interfaces.gateway.notifications.wording.problems import describe_alarm
from evictd.interfaces.gateway.notifications.wording.sentences import RUNNING_AGAIN
from evictd_schemas.integrations import NotificationKind

LATE_SECONDS = 60.0
"""An incident that is older than this when its message is sent gives its own time."""
UNREADY = "evictd has started it again; `evictd status` shows whether it becomes ready."
WORK_LOST = "; work may be lost"
SEVERITIES: dict[NotificationKind, str] = {
    "unrelieved": "failure",
    "degraded": "failure",
    "oomKill": "failure",
    "evicted": "warning",
    "address": "warning",
    "wouldEvict": "warning",
    "disk": "warning",
    "leak": "warning",
    "reclaimed": "info",
    "restored": "success",
}
"""Apprise's type for each kind, the most important first. A routine message is no `failure`."""


@dataclass(frozen=True, kw_only=True)
class Message:
    """A notification as it is sent. `severity` is Apprise's notification type."""

    title: str
    body: str
    severity: str = "info"
    is_urgent: bool = False


@dataclass(frozen=True)
class Incident:
    """The notices about one stop of a workload, from its forecast to its end, or a lone notice."""

    notices: list[Notice]

    @property
    def is_urgent(self) -> bool:
        return any(notice.wording.is_urgent for notice in self.notices)

    @property
    def current(self) -> list[Notice]:
        """The notices without any forecast that a stop has made obsolete."""
        is_stopped = bool(self.find(Role.STOP))
        return [n for n in self.notices if not (is_stopped and n.wording.role is Role.FORECAST)]

    @property
    def leader(self) -> Notice:
        """The notice that gives the title: by urgency, then by role, then the latest."""
        audible = (notice for notice in reversed(self.current) if not notice.is_silent)
        return max(audible, key=lambda notice: (notice.wording.is_urgent, notice.wording.role))

    @property
    def status(self) -> Wording:
        """The wording that describes the present state best.

        One with a `state` text is preferred, then the highest role, then the latest.
        """
        wordings = (notice.wording for notice in reversed(self.current))
        return max(wordings, key=lambda wording: (bool(wording.state), wording.role))

    @property
    def has_loss(self) -> bool:
        return any(notice.wording.loss for notice in self.notices)

    def find(self, role: Role) -> Wording | None:
        return next((n.wording for n in self.notices if n.wording.role is role), None)

    def has_ended(self, situation: Situation) -> bool:
        """Whether the alarm, stop or pressure that the incident reports is over."""
        node = self.leader.node
        status = self.status
        if status.is_alarm:
            return situation.find_alarm(node, self.leader.topic) is None
        return bool(
            self.find(Role.END)
            or (status.stopped and situation.is_running_again(node, status.stopped))
            or (status.signal and situation.has_pressure_ended(node, status.signal))
        )

    def is_unready(self, situation: Situation) -> bool:
        """Whether its stop has been followed by a start that has not succeeded so far."""
        leader = self.leader
        return bool(self.status.stopped) and situation.is_unready(leader.node, leader.topic)

    def list_advice(self) -> Iterator[str]:
        """Yield each notice's advice. A later stop makes the advice about a loop outdated."""
        wordings = [notice.wording for notice in self.current]
        for index, wording in enumerate(wordings):
            has_later_stop = any(item.role is Role.STOP for item in wordings[index:])
            if not (wording.role is Role.LOOP and has_later_stop):
                yield wording.advice

    def is_unsettled(self, situation: Situation) -> bool:
        """Whether a short wait would probably show how it ends."""
        if self.leader.was_saved:
            return not situation.is_known(self.leader.node)
        return self.is_unready(situation) if self.has_ended(situation) else self.status.may_return


def is_worth_waiting(incidents: Sequence[Incident], situation: Situation) -> bool:
    """Whether the incidents of one message would probably be more complete after a short wait.

    Urgent incidents wait only for their followers' stops. They do so only if each of them is
    itself a follower or still awaits one, so that no unrelated urgent news is delayed.
    """
    stops = [incident for incident in incidents if incident.find(Role.STOP)]
    stopped = {(incident.leader.node, incident.leader.topic) for incident in stops}

    def awaits_followers(incident: Incident) -> bool:
        stop = incident.find(Role.STOP)
        names = stop.followers if stop else ()
        return any((incident.leader.node, name) not in stopped for name in names)

    if any(incident.is_urgent for incident in incidents):
        followers = {*item.status.followers for item in stops}
        others = (item for item in incidents if item.leader.topic not in followers)
        return all(map(awaits_followers, others)) and any(map(awaits_followers, incidents))
    return any(awaits_followers(item) or item.is_unsettled(situation) for item in incidents)


def group_notices(notices: Iterable[Notice]) -> list[Incident]:
    """Group notices into incidents, in order. Omit incidents that have only silent notices."""
    incidents: list[Incident] = []
    latest: dict[tuple[str, str], Incident] = {}
    for notice in notices:
        incident = latest.get((notice.node, notice.topic)) if notice.topic else None
        if incident is None or not _continues(incident, notice.wording):
            incident = latest[notice.node, notice.topic] = Incident([])
            incidents.append(incident)
        incident.notices.append(notice)
    return [item for item in incidents if not all(notice.is_silent for notice in item.notices)]


def _continues(incident: Incident, wording: Wording) -> bool:
    """Return whether a notice with this `wording` belongs to `incident`, or begins a new one.

    A forecast or a second stop begins a new incident, and so does a new state after the incident's
    end. An alarm joins even an incident that has ended. Otherwise that incident's good news could
    be delivered after the alarm.
    """
    if wording.role is Role.STOP:
        return not (incident.find(Role.STOP) or incident.find(Role.END) or incident.status.is_alarm)
    if Role.FORECAST in (wording.role, incident.status.role):
        return False
    return wording.is_alarm or not (wording.state and incident.find(Role.END))


@dataclass(frozen=True, kw_only=True)
class _Entry:
    """An incident in words."""

    incident: Incident
    title: str
    text: str
    delay: str
    """Its own time, if it is late."""
    has_ended: bool


def compose(incidents: Sequence[Incident], situation: Situation, omitted: int = 0) -> Message:
    """Return one message. Its incidents keep their order, and the title names the main two."""
    entries = [_describe(incident, situation) for incident in incidents]
    ranked = sorted(entries, key=_rank)
    main = ranked[0]
    node = main.incident.leader.node
    lines: list[str] = []
    for entry in entries:
        lead = f"At {entry.delay}" if entry.delay else ""
        if lines or entry is not main:
            lead = _label(entry, node) + (f" (at {entry.delay})" if entry.delay else "")
        lines.append(": ".join(filter(None, (lead, entry.text))))
        notices = entry.incident.current
        notes = () if entry.incident.is_urgent else (item.note for item in notices)
        for line in (*entry.incident.list_advice(), *notes):
            if line not in lines:
                lines.append(line)
    if omitted:
        lines.append(f"For {omitted} more, see `evictd get events`.")
    titles = dict.fromkeys(_label(entry, node) for entry in ranked)
    title = f"{_join_titles(list(titles), omitted)} ({node})"
    severity = SEVERITIES[main.incident.leader.kind]
    is_urgent = main.incident.is_urgent
    return Message(
        title=title,
        body="\n".join(filter(None, lines)) or title,
        severity="warning" if severity == "failure" and not is_urgent else severity,
        is_urgent=is_urgent,
    )


def _rank(entry: _Entry) -> tuple[int, ...]:
    """Return the sort key that decides which incidents the title names, the lowest first.

    Among urgent incidents, one that has not ended comes first, so that it is on the lock screen.
    Routine ones are ordered by lost work, then by kind, with eviction loops before others and ended
    incidents last.
    """
    incident = entry.incident
    if incident.is_urgent:
        return (entry.has_ended,)
    kind = list(SEVERITIES).index(incident.leader.kind)
    is_loop = bool(incident.find(Role.LOOP))
    # Dependents stop first, so the workload for whose sake they stop has no followers.
    is_dependent = bool(incident.leader.wording.followers)
    return not incident.has_loss, kind, not is_loop and entry.has_ended, not is_loop, is_dependent


def _join_titles(titles: Sequence[str], omitted: int) -> str:
    others = max(0, len(titles) - 2) + omitted
    return " + ".join(titles[:2]) + (f" + {others} more" if others else "")


def _label(entry: _Entry, main_node: str) -> str:
    node = entry.incident.leader.node
    return entry.title if node == main_node else f"{entry.title} ({node})"


def _describe(incident: Incident, situation: Situation) -> _Entry:
    """Put an incident into words, and replace what the present situation has made untrue."""
    leader = incident.leader.wording
    status = incident.status
    end = incident.find(Role.END)
    title = leader.title
    state = status.state
    has_ended = incident.has_ended(situation)
    problem = situation.find_alarm(incident.leader.node, incident.leader.topic)

    if status.role is Role.STOP and (
        wait := situation.explain_wait(incident.leader.node, status.stopped)
    ):
        title = f"{incident.leader.topic} stopped"
        state = f"It stays stopped, because {wait}."
        has_ended = False
    elif problem and (has_ended or (status.is_alarm and problem.message != status.title)):
        alarm = describe_alarm(problem)  # The good news, or an older alarm, is outdated.
        title = alarm.title
        state = alarm.state
        has_ended = False
    elif has_ended and incident.is_unready(situation):
        title = f"{incident.leader.topic} is not ready after its restart"
        state = f"{UNREADY} {status.past_note}".strip()
        has_ended = False
    elif has_ended:
        state = leader.state if leader is end else (end or status).past_state
        # An end without `stopped` means that the workload was forgotten or removed. It does not run
        # again, so the title of its stop remains true.
        if end is None or end.stopped or not status.stopped:
            title = leader.past_title or title
            if end and not leader.past_title and leader is not end:
                # The title does not say that the workload runs again, so the text must.
                state = RUNNING_AGAIN
        state = f"{state} {status.past_note}".strip()
    # What makes it urgent must be on the lock screen. Otherwise the stop's cause comes first.
    wordings = sorted(
        (notice.wording for notice in incident.current),
        key=lambda item: (not item.is_urgent, item.role is not Role.STOP),
    )
    causes = (item.cause for item in wordings)
    losses = (item.loss for item in wordings)
    text = " ".join(filter(None, dict.fromkeys((*causes, *losses, state))))
    return _Entry(
        incident=incident,
        title=title + WORK_LOST if incident.has_loss else title,
        text=text,
        delay=_describe_delay(incident.current[0], situation.now),
        has_ended=has_ended,
    )


def _describe_delay(notice: Notice, now: datetime) -> str:
    seconds = (now - notice.time).total_seconds()
    if seconds < LATE_SECONDS and not notice.was_saved:
        return ""
    return f"{format_time(notice.time, now)}, {format_period(seconds)} ago"
