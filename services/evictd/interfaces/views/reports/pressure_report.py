"""Group logged evictions and OOM kills by period of resource pressure, for `evictd report`.

The input is evictd's pressure log, which has two kinds of record. A `ConditionChange` says that a
node condition such as MemoryPressure has changed, and two of them delimit an *episode*. An
`Activity` is an event, such as an eviction, a restore or an OOM kill.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from datetime import datetime

from msgspec import Struct

from evictd.app.pressure_log import REMOVED, Activity, ConditionChange, Record
from evictd.core.text.formatting import sanitize_text
from evictd.core.time import format_time
from evictd.interfaces.views.reports.eviction_counts import EvictionCounts, describe_counts
from evictd.interfaces.views.reports.offenders import (
    OffenderSummary,
    format_offenders,
    summarize_offenders,
)
from evictd.interfaces.views.text.formatting import (
    fit_to_terminal,
    format_duration,
    format_list,
    format_table,
)
from evictd_schemas.events.definition import ReportRole, event_title
from evictd_schemas.events.evictions import Evicted, EvictionLoop, EvictionRequested, ProcessEvicted
from evictd_schemas.events.pressure import WouldEvict
from evictd_schemas.events.restores import Restored
from evictd_schemas.values.eviction import ConditionStatus

COLUMNS = ("TIME", "EVENT", "WORKLOAD", "MESSAGE")
CONTINUATION_INDENT = 2


class Episode(Struct, kw_only=True, rename="camel"):
    """A period during which a node condition was True. `end` is None until it clears.

    `interrupted` means that evictd restarted or had no observations during that period.
    `removed` means that it ended with the removal of the node. `unknown_since` is set while the
    node has stopped reporting the condition.
    """

    node: str
    condition: str
    start: datetime
    end: datetime | None = None
    cause: str
    interrupted: bool = False
    removed: bool = False
    unknown_since: datetime | None = None
    events: list[Activity] = []


class Summary(Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The counts of pressure periods, evictions, restores and OOM kills in `evictd report`.

    `would_evict` counts evictions that the mode prevented, once per workload and period.
    `evicted` counts only automatic evictions, and so none of the requested stops and restarts.
    """

    episodes: int
    evicted: int
    would_evict: int
    restored: int
    oom_kills: int
    processes_ended: int = 0
    requested_stops: int = 0
    requested_restarts: int = 0


class PressureReport(Struct, frozen=True, kw_only=True, rename="camel"):
    """The output of `evictd report`. Records before `recorded_since` may be missing."""

    since: datetime
    recorded_since: datetime
    summary: Summary
    episodes: list[Episode]
    outside_episodes: list[Activity]
    offenders: list[OffenderSummary] = []


def build_report(
    records: Sequence[Record],
    since: datetime,
    recorded_since: datetime,
    journal_counts: EvictionCounts | None = None,
) -> PressureReport:
    """Group logged events into episodes (periods of resource pressure) and compute the totals.

    An episode is included in full if it was ongoing, or had an event, at or after `since`.
    `journal_counts` supplies the requested stops and restarts, which the records leave out.
    """
    requested = journal_counts or EvictionCounts()
    episodes = _find_episodes(item for item in records if isinstance(item, ConditionChange))
    outside = _assign_events(episodes, (item for item in records if isinstance(item, Activity)))
    outside = [event for event in outside if event.time >= since]
    episodes = [
        episode
        for episode in episodes
        if not _has_ended_before(episode, since)
        or any(event.time >= since for event in episode.events)
    ]
    groups = [outside, *(episode.events for episode in episodes)]
    events = [*group for group in groups]
    return PressureReport(
        since=since,
        recorded_since=recorded_since,
        summary=Summary(
            episodes=len(episodes),
            evicted=sum(event.definition is Evicted for event in events),
            would_evict=sum(map(_count_would_evict, groups)),
            processes_ended=sum(event.definition is ProcessEvicted for event in events),
            restored=sum(event.definition is Restored for event in events),
            oom_kills=sum(event.killed for event in events),
            requested_stops=requested.requested_stops,
            requested_restarts=requested.requested_restarts,
        ),
        episodes=episodes,
        outside_episodes=outside,
        offenders=summarize_offenders(groups),
    )


def _has_ended_before(episode: Episode, time: datetime) -> bool:
    """Return whether the condition cleared, or the node stopped reporting it, before `time`."""
    last_known = episode.end or episode.unknown_since
    return last_known is not None and last_known < time


def _count_would_evict(events: Iterable[Activity]) -> int:
    """Count the distinct workloads that only the mode kept from being evicted."""
    spared = (item.workloads for item in events if item.definition is WouldEvict)
    return len({*workloads for workloads in spared})


def _find_episodes(changes: Iterable[ConditionChange]) -> list[Episode]:
    """Find periods of resource pressure by pairing each node condition's onset with its clearing.

    Changes are paired in order of arrival, which unlike their timestamps is immune to clock steps.
    """
    episodes = []
    active: dict[tuple[str, str], Episode] = {}
    for change in changes:
        key = change.node, change.condition
        if (episode := active.get(key)) is not None:
            is_unknown = change.status == ConditionStatus.UNKNOWN
            # `initial` marks the first status after a start of evictd.
            episode.interrupted |= change.initial or is_unknown
            episode.unknown_since = (episode.unknown_since or change.time) if is_unknown else None
            if change.status in (ConditionStatus.FALSE, REMOVED):
                episode.removed = change.status == REMOVED
                active.pop(key).end = max(change.time, episode.start)
        elif change.status == ConditionStatus.TRUE:
            active[key] = Episode(
                node=change.node,
                condition=change.condition,
                start=change.time,
                cause=change.message,
            )
            episodes.append(active[key])
    return sorted(episodes, key=lambda episode: episode.start)


def _assign_events(episodes: Sequence[Episode], events: Iterable[Activity]) -> list[Activity]:
    """Attach each logged event to its episode, and return the unmatched events.

    An eviction's outcome and restore belong to the episode in which the eviction was requested,
    even if that has ended. A `finding` is an informational event such as "would evict". evictd logs
    it again after its own restart, so each finding is listed only once per episode.
    """
    timelines: dict[Hashable, list[Episode]] = defaultdict(list)
    for item in episodes:
        timelines[item.node, item.condition].append(item)
    requested_in: dict[Hashable, Episode | None] = {}
    findings: set[Hashable] = set()
    outside = []
    for event in sorted(events, key=lambda event: event.time):
        episode = _episode_at(timelines[event.node, event.condition], event.time)
        target = event.node, event.condition, event.workloads
        if event.definition is EvictionRequested:
            requested_in[target] = episode
        elif event.definition.report_role is ReportRole.OUTCOME:
            episode = requested_in.get(target, episode)
        if episode is None:
            outside.append(event)
        elif event.finding is None or (id(episode), event.finding) not in findings:
            findings.add((id(episode), event.finding))
            episode.events.append(event)
    return outside


def _episode_at(timeline: Sequence[Episode], time: datetime) -> Episode | None:
    """Return the episode that was ongoing at `time`, if any. `timeline` is sorted by start."""
    index = bisect_right(timeline, time, key=lambda episode: episode.start) - 1
    if index < 0:
        return None
    episode = timeline[index]
    return episode if episode.end is None or time <= episode.end else None


def format_report(report: PressureReport) -> Iterator[str]:
    """Yield the text of `evictd report`: what to fix, totals, episodes, then other events."""
    for text in _format_sections(report):
        indent = len(text) - len(text.lstrip(" "))
        yield fit_to_terminal(text, indent + CONTINUATION_INDENT)


def _format_sections(report: PressureReport) -> Iterator[str]:
    nodes = {episode.node for episode in report.episodes}
    has_several = len(nodes | {event.node for event in report.outside_episodes}) > 1
    yield from format_offenders(report.offenders, names_node=has_several)
    summary = report.summary
    yield f"Pressure episodes since {format_time(report.since)}: {summary.episodes}"
    counts = EvictionCounts(
        automatic=summary.evicted,
        processes_ended=summary.processes_ended,
        requested_stops=summary.requested_stops,
        requested_restarts=summary.requested_restarts,
    )
    yield f"Stopped by evictd: {', '.join(describe_counts(counts))}"
    yield (
        f"Would have evicted: {summary.would_evict}; restored after an automatic eviction: "
        f"{summary.restored}; processes killed by the kernel: {summary.oom_kills}"
    )
    if report.recorded_since > report.since:
        yield f"Complete records begin at {format_time(report.recorded_since)}."
    for episode in report.episodes:
        yield ""
        yield from map(sanitize_text, _format_episode(episode))
        yield from _format_events(episode.events)
    for node in sorted({event.node for event in report.outside_episodes}):
        yield from ("", f"Outside pressure episodes on {sanitize_text(node)}")
        yield from _format_events(item for item in report.outside_episodes if item.node == node)


def _format_episode(episode: Episode) -> Iterator[str]:
    state = "not cleared"
    if episode.end is not None:
        duration = format_duration((episode.end - episode.start).total_seconds())
        state = f"{'the node was removed' if episode.removed else 'cleared'} after {duration}"
    elif episode.unknown_since is not None:
        state = f"the node stopped reporting at {format_time(episode.unknown_since)}"
    yield f"{episode.condition} on {episode.node} at {format_time(episode.start)}, {state}"
    yield f"  {episode.cause}"
    if episode.interrupted:
        yield "  Monitoring was interrupted; events may be missing and the duration too long."
    if not episode.events:
        yield "  No action was recorded."


def _format_events(events: Iterable[Activity]) -> Iterator[str]:
    """Yield a table of events, in which a workload's OOM kills share one row.

    An `EvictionLoop` event reports how often a workload has been evicted again. Only its latest is
    shown, since that has the total.
    """
    groups: dict[Hashable, list[Activity]] = defaultdict(list)
    for event in events:
        if event.definition is EvictionLoop:
            groups.pop(event.workloads, None)  # moves the row to the end
            groups[event.workloads] = [event]
        else:
            groups[event.message if event.killed else event].append(event)
    rows = []
    for first, *repeats in groups.values():
        message = first.message
        if repeats:
            message += f" ({len(repeats) + 1} times until {format_time(repeats[-1].time)})"
        time = format_time(first.time)
        title = event_title(first.reason, is_restart=first.restarting)
        rows.append((time, title, format_list(first.workloads), message))
    return format_table(COLUMNS, rows, indent=2)
