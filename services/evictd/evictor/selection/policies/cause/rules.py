"""Apply a Shortfall's rule to the ranked candidates: select the victim, and say why not others."""

from collections.abc import Collection, Mapping

from evictd.core.causes import Rule, format_amount
from evictd.core.pods import priority
from evictd.evictor.attribution.samples import expected_relief
from evictd.evictor.selection.groups import EvictionUnit
from evictd.evictor.selection.policies.cause.breach import Breach
from evictd.evictor.selection.policies.cause.shortfall import PRIORITY_MIN
from evictd.evictor.selection.policies.common import MARGIN_FRACTION
from evictd_schemas import Shortfall

SMALL_FRACTION = 0.25
"""A candidate is small if it frees less than this fraction of what is needed."""

Units = Mapping[str, EvictionUnit]
"""Each candidate's UID, in ranking order, with the workloads that its eviction would stop."""


def choose_victim(
    breach: Breach, shortfall: Shortfall, units: Units, requested: Collection[str]
) -> tuple[str | None, dict[str, str]]:
    """Return the victim's UID, if there is one, and by UID the reasons for skipping candidates.

    A candidate whose eviction is already `requested` costs nothing more, so no rule spares it.
    """
    growing = [uid for uid in shortfall.growing if uid in units]
    if shortfall.rule == Rule.CAUSE and growing:
        limit = _priority_of(units[growing[0]])
        spared = _find_spared(breach, shortfall, units, limit)
        exceptions = {*requested, *(pod.uid for pod in units[growing[0]] if pod.group), growing[0]}
        skipped = {uid: shortfall.restriction for uid in spared if uid not in exceptions}
    elif shortfall.priority_limit is not None:
        units = _move_ahead(units, growing)
        spared = _find_spared(breach, shortfall, units, shortfall.priority_limit)
        skipped = {uid: shortfall.restriction for uid in spared if uid not in requested}
    else:
        units = _move_ahead(units, growing)
        skipped = {
            uid: reason
            for uid, unit in units.items()
            if uid not in requested and (reason := _explain_futility(breach, shortfall, unit))
        }
        skipped |= _find_too_small(breach, {uid: units[uid] for uid in units if uid not in skipped})
    return next((uid for uid in units if uid not in skipped), None), skipped


def _priority_of(unit: EvictionUnit) -> int:
    return max(map(priority, unit))


def _find_spared(breach: Breach, shortfall: Shortfall, units: Units, limit: int) -> list[str]:
    """Return the candidates that lack a priority below `limit`, or would free too little.

    Growth outside all measured workloads may be that of an unmeasured one, which is not spared.
    """
    is_unexplained = shortfall.cause is not None and shortfall.cause.pod is None

    def is_spared(unit: EvictionUnit) -> bool:
        size = expected_relief(unit, breach.signal)
        if size is None and is_unexplained and limit != PRIORITY_MIN:
            return False
        return _priority_of(unit) >= limit or (size or 0) < shortfall.minimum_relief

    return [uid for uid, unit in units.items() if is_spared(unit)]


def _move_ahead(units: Units, growing: list[str]) -> Units:
    """Put the candidates in `growing` ahead of the others of the same priority."""
    if not growing:
        return units
    positions = {uid: index for index, uid in enumerate(growing)}

    def sort_key(uid: str) -> tuple[int, int]:
        return _priority_of(units[uid]), positions.get(uid, len(positions))

    return {uid: units[uid] for uid in sorted(units, key=sort_key)}


def _explain_futility(breach: Breach, shortfall: Shortfall, unit: EvictionUnit) -> str | None:
    """Explain why evicting these workloads cannot relieve a full host; None if it can."""
    size = expected_relief(unit, breach.signal)
    if size is None:
        return shortfall.restriction if shortfall.skips_unmeasured else None
    if size < shortfall.minimum_relief:
        return shortfall.restriction
    if shortfall.evictable < shortfall.deficit and size < breach.large_relief:
        return "evicting every candidate would not end the pressure"
    return None


def _find_too_small(breach: Breach, units: Units) -> dict[str, str]:
    """Return, by UID, why top-ranked eviction candidates would free too little to be evicted.

    If the small candidates free enough together, or there is no large one, only those much smaller
    than the largest of them are returned.
    """
    needed = max(breach.deficit, breach.amount * MARGIN_FRACTION)
    floor = min(needed * SMALL_FRACTION, breach.large_relief)
    small: dict[str, int] = {}
    for uid, unit in units.items():
        if (size := expected_relief(unit, breach.signal)) is None or size >= floor:
            break
        small[uid] = size
    members = {pod.uid: pod for uid in small for pod in units[uid]}
    together = expected_relief(tuple(members.values()), breach.signal) or 0
    if len(small) == len(units) or together >= needed:
        floor = max(small.values(), default=0) * SMALL_FRACTION
    reason = f"too small for the {format_amount(breach.signal, needed)} needed"
    return {uid: reason for uid, size in small.items() if size < floor}
