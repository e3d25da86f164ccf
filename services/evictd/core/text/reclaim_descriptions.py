"""Describe what a reclaim freed, would remove or kept, for events and `evictd rank`.

A *reclaim* is a disk cleanup in several *steps*. A step's `taken` items are those that it deleted
or truncated, and its `kept` items those that it left. A kept item is *releasable* if changing a
setting would let the step remove it.
"""

from collections.abc import Callable, Iterable, Sequence

from evictd.core import structs
from evictd.core.signals.names import NODEFS_AVAILABLE, resource_of
from evictd.core.signals.quantities import format_rounded
from evictd.core.text.formatting import abbreviate
from evictd.core.text.log_advice import ROTATION_ADVICE, TRUNCATION_EFFECTS
from evictd_schemas import Kept, StepOutcome
from evictd_schemas.values.orders import (
    BUILD_CACHE,
    DANGLING_IMAGES,
    DEAD_CONTAINERS,
    TRUNCATE_LOGS,
    UNUSED_IMAGES,
)
from evictd_schemas.values.pressure import Resource

INSPECT_ADVICE = "`evictd get disk` shows what uses the disk and how to free it"
ACTIONS = {
    DANGLING_IMAGES: "deleted the dangling image",
    UNUSED_IMAGES: "deleted the image",
    DEAD_CONTAINERS: "deleted the exited container",
    TRUNCATE_LOGS: "truncated the log",
}
LOGS_SECTION = "reclaim.truncateLogs"
MAX_SIZE_OPTION = "logging.options.max-size"


def unit_of(signal: str) -> Callable[[StepOutcome], int]:
    """Return a function that reads a reclaim step's freed bytes or inodes, to suit the signal."""
    inodes = resource_of(signal) is Resource.INODES
    return (lambda step: step.freed_inodes) if inodes else (lambda step: step.freed_bytes)


def describe_freed(signal: str, outcomes: Sequence[StepOutcome]) -> str:
    """Describe what a reclaim deleted or truncated, and how much that freed."""
    taken = [describe_taken(step) for step in outcomes if step.taken]
    return "; ".join((*taken, _describe_amounts(signal, outcomes)))


def describe_taken(step: StepOutcome) -> str:
    """Describe what one step has removed, as in "deleted the image app:1"."""
    total = max(step.taken_total, len(step.taken))
    plural = "" if total == 1 else "s"
    if step.step == BUILD_CACHE:  # the IDs of its records mean nothing to an operator
        return f"deleted {total} build cache record{plural}"
    action = ACTIONS.get(step.step, "deleted the item")
    owner = " of" if step.step == TRUNCATE_LOGS else ""
    return f"{action}{plural}{owner} {abbreviate(step.taken, total=total)}"


def _describe_amounts(signal: str, outcomes: Sequence[StepOutcome]) -> str:
    """Describe how much a reclaim freed, broken down by step if there were several."""
    freed = unit_of(signal)
    total = format_rounded(signal, sum(freed(step) for step in outcomes))
    productive = [
        f"{step.step} {format_rounded(signal, freed(step))}" for step in outcomes if freed(step)
    ]
    empty = [step.step for step in outcomes if not freed(step)]
    is_named = len(productive) == 1 and any(step.taken for step in outcomes if freed(step))
    if not productive or len(outcomes) == 1 or is_named:
        return f"reclaimed {total}"
    rest = f"; nothing from {' and '.join(empty)}" if empty else ""
    return f"reclaimed {total} ({', '.join(productive)}{rest})"


def describe_dry_run(outcomes: Sequence[StepOutcome]) -> str:
    """Describe what each step of a dry-run reclaim would remove."""
    removable = [f"{step.step} {format_reclaimed(step)}" for step in outcomes if step.taken_total]
    empty = [step.step for step in outcomes if not step.taken_total and not step.error]
    errors = [f"{step.step}: {step.error}" for step in outcomes if step.error]
    rest = f", nothing from {' and '.join(empty)}" if removable and empty else ""
    failed = f" ({'; '.join(errors)})" if errors else ""
    return f"reclaim would remove {', '.join(removable) or 'nothing'}{rest}{failed}"


def format_reclaimed(step: StepOutcome) -> str:
    """Format the number of items in a reclaim step, and their size as reported by the runtime."""
    return f"{step.taken_total} ({format_rounded(NODEFS_AVAILABLE, step.listed_bytes)})"


def list_releasable(outcomes: Iterable[StepOutcome]) -> list[Kept]:
    """Return what the steps kept because of a setting: logs, and then the rest by size.

    Logs come first because they keep growing, and their size is not inflated by shared layers.
    """
    kept = (item for step in outcomes for item in step.kept if item.setting is not None)
    return sorted(kept, key=lambda item: (not _is_log(item), -item.listed_bytes))


def describe_kept(outcomes: Iterable[StepOutcome]) -> str:
    """Describe what would let a reclaim remove more; empty if there is nothing."""
    steps = tuple(outcomes)
    parts = [
        f"{step.step}: {step.error}" for step in steps if step.step == TRUNCATE_LOGS and step.error
    ]
    if kept := list_releasable(steps):
        parts.append(f"reclaim kept {', '.join(map(format_kept, kept))}")
    return "; ".join((*parts, *advise_on_logs(steps)))


def has_truncated(outcomes: Iterable[StepOutcome]) -> bool:
    return any(step.step == TRUNCATE_LOGS and step.taken for step in outcomes)


def advise_on_logs(outcomes: Sequence[StepOutcome]) -> tuple[str, ...]:
    """Return the clauses that must accompany a truncation, or the suggestion of one."""
    settings = {item.setting for item in list_releasable(outcomes) if _is_log(item)}
    if not (has_truncated(outcomes) or settings - {MAX_SIZE_OPTION}):
        return ()
    return f"to rotate a log, {ROTATION_ADVICE}", f"truncation {TRUNCATION_EFFECTS}"


def drop_unhelpful_advice(signal: str, step: StepOutcome) -> StepOutcome:
    """Leave out the kept logs under inode pressure, since a smaller log frees no inode."""
    if resource_of(signal) is not Resource.INODES:
        return step
    return structs.replace(step, kept=tuple(item for item in step.kept if not _is_log(item)))


def _is_log(kept: Kept) -> bool:
    return (kept.setting or "").startswith((LOGS_SECTION, MAX_SIZE_OPTION))


def format_kept(kept: Kept) -> str:
    """Format the size and reason of kept items. Shared layers make the size an upper bound."""
    size = format_rounded(NODEFS_AVAILABLE, kept.listed_bytes)
    return f"{'' if _is_log(kept) else 'up to '}{size} in {kept.message}"
