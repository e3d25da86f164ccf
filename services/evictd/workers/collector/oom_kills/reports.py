"""Put OOM kills into words, build their events, and keep the latest one of each workload.

A loop is a series of repeated kills in one workload, which is reported with advice. An `Offender`
describes a workload that has exceeded its own limit.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta

from evictd.core import structs
from evictd.core.bounded import store_recent
from evictd.core.compiled_config import Rules
from evictd.core.effects import Emit
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.text.advice import advise, build_offender, suggest_setting
from evictd.core.text.causes import format_amount
from evictd.core.text.formatting import format_period
from evictd.core.workload_rules.classification import Lifetime, classify
from evictd.core.workload_rules.roles import needs_protection
from evictd.core.workloads.identity import service_key
from evictd.core.workloads.kinds import is_replaced
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import OWN_COMPONENTS, is_critical
from evictd.messages.events import emit
from evictd_schemas import OomKill, Pod
from evictd_schemas.events.definition import EventData
from evictd_schemas.events.kernel import OOMKillLoop, SystemOOM
from evictd_schemas.events.offender import Excess, Offender
from evictd_schemas.topics import Role
from evictd_schemas.values.observation import Limit

RECENT_MAX = 10
RECENT_TIME = timedelta(days=1)
LOOP_REPORTS = 3
"""A loop has this many kills at a service's own limit, or survived ones at the host's."""
LOOP_PAUSES: dict[str, timedelta] = {
    Limit.HOST: timedelta(minutes=2),
    Limit.WORKLOAD: timedelta(hours=1),
}
"""A longer time between two kills ends a loop. One that lasts is reported again every day."""


def describe_kill(kill: OomKill) -> str:
    """Name the victim and the limit: "shop/app reached its 400Mi limit and was killed"."""
    processes = "a process" if kill.killed == 1 else f"{kill.killed} processes"
    name = "" if kill.pod is None else qualified_name(kill.pod)
    if kill.limit == Limit.WORKLOAD:
        limit = format_amount(MEMORY_AVAILABLE, kill.limit_bytes)
        reached = f"{name} {'probably ' if kill.likely else ''}reached its {limit} limit"
        survived = f", and the kernel killed {processes} in it"
        return reached + (" and was killed" if kill.ended else survived)

    if kill.pod is None:
        victim = f"{processes} that evictd could not identify"
    elif kill.likely:
        victim = f"{processes}, probably {'' if kill.ended else 'in '}{name}"
    else:
        victim = name if kill.ended else f"{processes} in {name}"

    if kill.limit == Limit.HOST:
        return f"the host ran out of memory, and the kernel killed {victim}"
    return f"the kernel killed {victim}; it is unknown which memory limit was reached"


@dataclass(kw_only=True)
class _Series:
    """Successive kills of one workload at one limit."""

    start: datetime
    end: datetime
    reports: int = 0
    killed: int = 0


class KillReporter:
    """Builds the `SystemOOM` and `OOMKillLoop` events of one node."""

    def __init__(self, node: str, get_rules: Callable[[], Rules | None]) -> None:
        self._node = node
        self._get_rules = get_rules
        self._recent: dict[tuple[str, str], OomKill] = {}
        self._series: dict[str, _Series] = {}

    def list_recent(self, now: datetime) -> tuple[OomKill, ...]:
        """Return the last day's latest kill of each workload at each limit, oldest first."""
        return tuple(kill for kill in self._recent.values() if now - kill.time < RECENT_TIME)

    def recover(self, kills: Iterable[OomKill]) -> None:
        """Continue from the kills that an earlier collector has published."""
        if not self._recent:
            for kill in kills:
                store_recent(self._recent, _key_of(kill), kill, RECENT_MAX)

    def report(self, kill: OomKill, pod: Pod | None, ceiling: int | None = None) -> list[Emit]:
        """Record a kill of `pod`, and return its events.

        `ceiling` is the highest memory limit that their advice may suggest.
        """
        kill = self._record(kill, pod)
        series = None if pod is None else self._extend_series(kill, pod)

        offender = None
        if pod is not None and kill.limit == Limit.WORKLOAD:
            offender = build_offender(
                pod, Excess.MEMORY, peak=kill.limit_bytes, at_limit=True, ceiling=ceiling
            )

        data = SystemOOM(
            message=kill.message,
            killed=kill.killed,
            victims=() if kill.pod is None or kill.likely else (kill.pod,),
            pod=kill.pod,
            likely=kill.likely,
            ended=kill.ended,
            limit=kill.limit,
            limit_bytes=kill.limit_bytes,
            repeated=series is not None and series.reports >= LOOP_REPORTS,
            offender=offender,
        )
        events = [self._build_event(data, kill)]

        if pod is not None and series is not None and series.reports == LOOP_REPORTS:
            events.append(self._build_event(_describe_loop(kill, pod, series, offender), kill))
        return events

    def _record(self, kill: OomKill, pod: Pod | None) -> OomKill:
        """Complete a kill with its message and its count for the day, and keep it as recent."""
        earlier = self._recent.get(_key_of(kill))
        times = earlier.times if earlier and kill.time - earlier.time < RECENT_TIME else 0
        kill = structs.replace(kill, message=describe_kill(kill), times=times + 1)

        # The responder follows a `listed` workload, and reports an outage if it stays down.
        rules = self._get_rules()
        if pod is not None and rules is not None and _is_expected_back(rules, pod):
            kill = structs.replace(
                kill,
                listed=True,
                runtime=pod.runtime,
                runtime_id=pod.runtime_id,
                runtime_name=pod.runtime_name,
            )

        store_recent(self._recent, _key_of(kill), kill, RECENT_MAX)
        return kill

    def _extend_series(self, kill: OomKill, pod: Pod) -> _Series | None:
        """Add a kill to its series, or return None for one that cannot be part of a loop."""
        pause = LOOP_PAUSES.get(kill.limit)
        is_own = kill.limit == Limit.WORKLOAD
        if pause is None or (kill.ended and not is_own):
            return None

        key = service_key(pod) if is_own else pod.uid
        series = self._series.get(key)
        if series is None or kill.time > min(series.end + pause, series.start + RECENT_TIME):
            series = _Series(start=kill.time, end=kill.time)

        series.end = kill.time
        series.reports += 1
        series.killed += kill.killed
        store_recent(self._series, key, series, RECENT_MAX)
        return series

    def _build_event(self, data: EventData, kill: OomKill) -> Emit:
        return emit(
            data,
            node=self._node,
            worker=Role.COLLECTOR,
            time=kill.time,
            about=self._node if kill.pod is None else kill.pod.uid,
            transition=f"{kill.time.isoformat()}:{kill.times}",
            subject=None if kill.pod is None else qualified_name(kill.pod),
        )


def _describe_loop(
    kill: OomKill, pod: Pod, series: _Series, offender: Offender | None
) -> OOMKillLoop:
    """Describe repeated kills. Only those at the workload's own limit have an `offender`."""
    if offender:
        remedy = suggest_setting(offender)
        advice = advise(offender)
    else:
        remedy = _suggest_remedy(pod)
        advice = f"and the host keeps running out of memory; {remedy}"

    seconds = (series.end - series.start).total_seconds()
    return OOMKillLoop(
        message=(
            f"the kernel has killed {series.killed} processes in {qualified_name(pod)} in "
            f"{format_period(seconds)}, {advice}"
        ),
        pod=kill.pod,
        signal=MEMORY_AVAILABLE,
        processes=series.killed,
        seconds=seconds,
        limit=kill.limit,
        remedy=remedy,
    )


def _is_expected_back(rules: Rules, pod: Pod) -> bool:
    """Whether the settings cover the workload, and it should return under the same name."""
    classification = classify(rules, pod)
    is_one_off = classification.lifetime is Lifetime.ONE_OFF_JOB
    has_supervisor = is_replaced(pod) or pod.managed_by in OWN_COMPONENTS
    return classification.is_covered and not (is_one_off or has_supervisor)


def _key_of(kill: OomKill) -> tuple[str, str]:
    return "" if kill.pod is None else qualified_name(kill.pod), kill.limit


def _suggest_remedy(pod: Pod) -> str:
    if pod.protected or is_critical(pod):
        return "it is protected, so give it or the cause (see `evictd rank`) a memory limit"
    if pod.labelled:
        return "give it a memory limit; `evictd rank` shows why it is not evicted"
    if needs_protection(pod):
        return "give it or the cause (see `evictd rank`) a memory limit"
    return "give it a memory limit, or let evictd stop it: opt it in, or set `lastResort: evict`"
