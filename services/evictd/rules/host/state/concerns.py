"""Define *concerns*: the lasting problems that the evictor publishes, each with its start."""

from collections.abc import Iterable

from evictd.core import structs
from evictd_schemas.concerns import Concern

CONCERNS_MAX = 100


def continue_concerns(
    earlier: Iterable[Concern], present: Iterable[Concern]
) -> tuple[Concern, ...]:
    """Deduplicate the `present` concerns by kind and subject, keeping the first of each.

    A concern that is also among the `earlier` ones keeps its earlier start.
    """
    starts = {(item.kind, item.subject): item.since for item in earlier}
    concerns: dict[tuple[str, str], Concern] = {}
    for item in present:
        key = item.kind, item.subject
        since = min(item.since, starts.get(key, item.since))
        concerns.setdefault(key, structs.replace(item, since=since))
    return tuple(concerns.values())[:CONCERNS_MAX]
