"""Total the incidents of each offender, for the opening lines of `evictd report`.

An *offender* is the workload that a logged event blames, for example for an eviction or an OOM
kill. Each such event is one *incident*. An *episode* is a period of resource pressure.
"""

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from datetime import datetime

from msgspec import Struct

from evictd.app.pressure_log import Activity
from evictd.core.text.advice import advise
from evictd.core.text.formatting import sanitize_text
from evictd.core.time import format_time
from evictd_schemas.events.definition import find_definition
from evictd_schemas.events.offender import Offender


class OffenderSummary(Struct, frozen=True, kw_only=True, rename="camel"):
    """The `incidents` that a service caused, by event reason, and the statistics of the latest.

    `excess` is what it used too much of. `normal` and `peak` are its usage, or None if unknown.
    """

    node: str
    workload: str
    excess: str
    incidents: dict[str, int]
    last_time: datetime
    normal: int | None
    peak: int | None
    advice: str
    image: str
    """Set if the incidents are those of all unnamed containers of this image."""
    disk: str = ""
    """The mount point of a data disk that is filling. `workload` is empty if no writer is known."""


def summarize_offenders(episodes: Iterable[Sequence[Activity]]) -> list[OffenderSummary]:
    """Summarize the events of each episode by offender and resource, most incidents first.

    An informational event (a `finding`), such as "would evict", counts once per episode, however
    many thresholds led to it.
    """
    # Keyed by offender and then by incident, so that a repeated finding replaces the earlier one.
    found: dict[Hashable, dict[Hashable, tuple[Activity, Offender]]] = defaultdict(dict)
    for number, events in enumerate(episodes):
        for event in events:
            incident = event if event.finding is None else (number, event.reason)
            for offender in event.offenders:
                name = offender.image or offender.workload
                found[event.node, name, offender.excess, offender.disk][incident] = event, offender
    summaries = (_summarize([*incidents.values()]) for incidents in found.values())
    return sorted(summaries, key=lambda item: (-sum(item.incidents.values()), item.workload))


def _summarize(incidents: Sequence[tuple[Activity, Offender]]) -> OffenderSummary:
    """Advise from the latest incident, since the operator may have acted on the earlier ones."""
    latest, offender = max(incidents, key=lambda pair: pair[0].time)
    return OffenderSummary(
        node=latest.node,
        workload=offender.workload,
        excess=str(offender.excess),
        incidents=dict(Counter(event.reason for event, _ in incidents).most_common()),
        last_time=latest.time,
        normal=offender.normal,
        peak=offender.peak,
        advice=advise(offender),
        image=offender.image,
        disk=offender.disk,
    )


def format_offenders(summaries: Sequence[OffenderSummary], *, names_node: bool) -> Iterator[str]:
    """Yield a heading and one line per offender, or nothing if there is none."""
    if not summaries:
        return
    yield "What to fix:"
    for item in summaries:
        counts = ", ".join(
            f"{count} {find_definition(reason).incident_nouns[count != 1]}"
            for reason, count in item.incidents.items()
        )
        location = f" on {item.node}" if names_node else ""
        name = (
            f"containers of {item.image} such as {item.workload}" if item.image else item.workload
        )
        name = name or f"unattributed writes{f' to {item.disk}' if item.disk else ''}"
        last = format_time(item.last_time)
        yield sanitize_text(f"  {name}{location} caused {counts} (last at {last}): {item.advice}")
    yield ""
