"""Decide when to notify the operator that an urgent problem has begun or ended. Does no I/O.

A *notice* is one item for a notification, and its *topic* is what it concerns, such as a workload
or the memory. An *alarm* records that the operator has been told of a topic's problem. The
*all-clear* is the notice that the topic has no problem any more.

`NodeAlarms.review` compares the alarms with the open problems, and returns a notice for each
difference. A notice that is not due yet is simply found again by a later review.

A problem that returns after its all-clear is a *relapse*. It is sent at once, because the last
message is then false. To limit flapping, its next all-clear waits for `repeatInterval`.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime

from msgspec import Struct

from evictd.core.bounded import keep_newest
from evictd.core.signals.quantities import parse_duration
from evictd.interfaces.gateway.notifications.alarm_rules import RULES, find_topic
from evictd.interfaces.gateway.notifications.notices import Notice, Role, Wording
from evictd.interfaces.gateway.notifications.situation import Situation
from evictd.interfaces.gateway.notifications.wording import problems as wording
from evictd.interfaces.problems import Code, Problem
from evictd_schemas.integrations import NotificationKind, Notifications

CLEAR_SECONDS = 30.0
"""A topic must be free of problems for this long before its all-clear."""
WARM_UP_SECONDS = 90.0
"""After a start or an outage of its own, evictd may need this long to find a problem again."""
ANNOUNCEMENT_SECONDS = 90.0
"""A problem that is due this soon after an urgent event about it needs no message of its own."""
BLINDING_CODES = (Code.SILENT, Code.WORKER_OFFLINE)
"""While one of these is open, the absence of another problem means nothing."""
CAUSES_MAX = 10
"""Further problems of one topic wait until an earlier one has ended and been forgotten."""
TOPICS_MAX = 500


class Alarm(Struct, kw_only=True, rename="camel"):
    """What has been sent about one topic. It is stored, so keep its field names."""

    problem: Problem
    """The problem that was sent last. If that has ended, another sent one that is open again."""
    time: datetime
    """When the latest alarm or all-clear was sent."""
    sent: dict[str, datetime] = {}
    """When each code and cause was sent."""
    is_cleared: bool = False
    is_relapse: bool = False


class AlarmRecord(Struct, kw_only=True, rename="camel"):
    """One node's alarms by topic, and the unlisted services that have been mentioned.

    A service is unlisted if neither a `workloads:` entry nor a label covers it.
    """

    alarms: dict[str, Alarm] = {}
    unlisted: list[str] = []


class NodeAlarms:
    """Turns one node's lists of problems into notices, and keeps the `record` of them."""

    def __init__(self, node: str, situation: Situation, record: AlarmRecord | None = None) -> None:
        self.record = record or AlarmRecord()
        self.has_delayed_news = False
        """Whether the last review found a problem whose delay has yet to pass."""
        self._node = node
        self._situation = situation
        self._last_unknown = situation.now
        """The latest time at which the list of problems may have been incomplete."""
        self._opened: dict[tuple[str, str], datetime] = {}
        """When each open urgent problem was first seen, by the key from `_identify`."""
        self._closed: dict[str, datetime] = {}
        """Since when each topic with an alarm has had no open problem."""
        self._announced: dict[tuple[str, Code], Notice] = {}
        """The recent urgent events that already report a problem, by its topic and code."""

    def find(self, topic: str) -> Problem | None:
        """Return the problem that has been sent for a topic, unless its all-clear has followed."""
        alarm = self.record.alarms.get(topic)
        return None if alarm is None or alarm.is_cleared else alarm.problem

    def review(self, problems: Sequence[Problem], settings: Notifications) -> list[Notice]:
        """Return the notices that are due. `problems` are all of the node's open problems."""
        now = self._situation.now
        interval = parse_duration(settings.repeat_interval)
        urgent = [p for p in problems if p.is_urgent and RULES[p.code].kind in settings.events]
        self._opened = {key: self._opened.get(key, now) for key in map(_identify, urgent)}
        topics = {find_topic(p.code, p.subject) for p in problems if p.code in RULES}
        self._closed = {t: self._closed.get(t, now) for t in self.record.alarms if t not in topics}
        if any(problem.code in BLINDING_CODES for problem in problems):
            self._last_unknown = now

        # Once a workload has run again, its next outage is not the one that was announced.
        self._announced = {
            key: notice
            for key, notice in self._announced.items()
            if not self._has_passed(notice.time, ANNOUNCEMENT_SECONDS)
            if not self._is_running_again(notice.wording.stopped)
        }
        notices = [*self._raise_alarms(urgent, interval)]
        self._follow_returns(urgent)
        if self._has_passed(self._last_unknown, WARM_UP_SECONDS):
            notices += self._clear_alarms(settings, interval)
            self._forget_ended(interval)
        return notices

    def mention(self, unlisted: Sequence[str], settings: Notifications) -> list[Notice]:
        """Return one notice for the unlisted services that have never been mentioned, if any."""
        names = [name for name in unlisted if name not in self.record.unlisted]
        if not names or "degraded" not in settings.events:
            return []
        self.record.unlisted = [*self.record.unlisted, *names][-TOPICS_MAX:]
        return [self._build_notice("degraded", "", wording.describe_unlisted_services(names))]

    def overhear(self, notice: Notice) -> None:
        """Take account of an event's notice, which can stand for an alarm or an all-clear."""
        now = self._situation.now
        words = notice.wording
        topic = notice.topic
        if words.role is Role.END:
            self._announced.pop((topic, Code.STOPPED), None)
        if notice.is_silent:
            return
        if words.is_urgent and words.announces:
            code, subject = words.announces
            announced = {**self._announced, (find_topic(code, subject), code): notice}
            self._announced = keep_newest(announced, TOPICS_MAX)
        elif (problem := self.find(topic)) and self._is_superseded(topic, words):
            self.record.alarms[topic] = Alarm(problem=problem, time=now, is_cleared=True)
            self._opened = {key: at for key, at in self._opened.items() if key[0] != topic}

    def _is_superseded(self, topic: str, words: Wording) -> bool:
        """Whether a notice of a stop or a restore makes the topic's all-clear unnecessary.

        It does if no urgent problem stays open, apart from the stop that a restore ends.
        """
        ended = (Code.STOPPED, Code.DRAINED) if words.role is Role.END else ()
        codes = (cause.partition(" ")[0] for other, cause in self._opened if other == topic)
        return words.role in (Role.STOP, Role.END) and all(code in ended for code in codes)

    def _raise_alarms(self, urgent: Iterable[Problem], interval: float) -> Iterator[Notice]:
        now = self._situation.now
        alarms = self.record.alarms
        self.has_delayed_news = False
        for problem in filter(self._is_news, urgent):
            (topic, cause) = _identify(problem)
            rule = RULES[problem.code]
            if not self._has_passed(self._opened[topic, cause], rule.delay_seconds):
                self.has_delayed_news = True
                continue
            alarm = alarms.setdefault(topic, Alarm(problem=problem, time=now))
            if alarm.is_cleared:
                alarm.is_relapse = not self._has_passed(alarm.time, interval)
            alarm.problem = problem
            alarm.time = now
            alarm.is_cleared = False
            alarm.sent[cause] = now
            if self._announced.pop((topic, problem.code), None) is None:
                yield self._build_notice(rule.kind, topic, wording.describe_alarm(problem))

    def _follow_returns(self, urgent: Iterable[Problem]) -> None:
        """Point an alarm at a problem that has returned, if the alarm's own problem has ended.

        The returned problem is not sent again, but a message that is still queued must name it.
        """
        for problem in urgent:
            topic, cause = _identify(problem)
            alarm = self.record.alarms.get(topic)
            if alarm and cause in alarm.sent and _identify(alarm.problem) not in self._opened:
                alarm.problem = problem

    def _is_news(self, problem: Problem) -> bool:
        """Whether a problem has yet to be sent, and the limits on topics and causes allow that."""
        topic, cause = _identify(problem)
        if (alarm := self.record.alarms.get(topic)) is None:
            return len(self.record.alarms) < TOPICS_MAX
        return len(alarm.sent) < CAUSES_MAX and not any(_covers(x, cause) for x in alarm.sent)

    def _clear_alarms(self, settings: Notifications, interval: float) -> Iterator[Notice]:
        for topic, closed in self._closed.items():
            alarm = self.record.alarms[topic]
            rule = RULES[alarm.problem.code]
            may_flap = alarm.is_relapse or not rule.topic.resolution
            if may_flap and not self._has_passed(alarm.time, interval):
                continue
            if alarm.is_cleared or not self._has_passed(closed, CLEAR_SECONDS):
                continue
            problem = alarm.problem
            now = self._situation.now
            self.record.alarms[topic] = Alarm(problem=problem, time=now, is_cleared=True)
            if rule.topic.resolution and rule.resolution_kind in settings.events:
                is_running = self._situation.is_running_again(self._node, {problem.subject: ""})
                words = wording.describe_all_clear(problem, is_running=is_running)
                yield self._build_notice("restored", topic, words)

    def _forget_ended(self, interval: float) -> None:
        """Forget ended problems `interval` seconds after they were sent. A return is then news."""
        for topic, alarm in tuple(self.record.alarms.items()):
            causes = [cause for other, cause in self._opened if other == topic]
            alarm.sent = {
                sent: time
                for sent, time in alarm.sent.items()
                if not self._has_passed(time, interval) or any(_covers(sent, x) for x in causes)
            }
            if alarm.is_cleared and self._has_passed(alarm.time, interval):
                del self.record.alarms[topic]

    def _is_running_again(self, stopped: dict[str, str]) -> bool:
        return bool(stopped) and self._situation.is_running_again(self._node, stopped)

    def _has_passed(self, since: datetime, seconds: float) -> bool:
        """Whether `seconds` have passed. `abs` ends the wait if the clock is set far back."""
        return abs((self._situation.now - since).total_seconds()) >= seconds

    def _build_notice(self, kind: NotificationKind, topic: str, words: Wording) -> Notice:
        now = self._situation.now
        key = f"{now.timestamp()} {hash((topic, words.title, words.state))}"
        return Notice(id=key, node=self._node, kind=kind, time=now, topic=topic, wording=words)


def _identify(problem: Problem) -> tuple[str, str]:
    """Return a problem's topic, and its code and cause."""
    return find_topic(problem.code, problem.subject), f"{problem.code} {problem.cause}".strip()


def _covers(sent: str, cause: str) -> bool:
    """Whether the `sent` key makes `cause` a repeat. Both are "CODE CAUSE" or only "CODE".

    A bare code repeats any sent key with that code: the problem has only lost its known cause.
    """
    return cause in (sent, sent.partition(" ")[0])
