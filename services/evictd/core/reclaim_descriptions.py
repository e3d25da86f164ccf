"""Describe what a reclaim freed, would remove or kept, for events and `evictd rank`."""

from collections.abc import Callable, Iterable, Sequence

from evictd.core.signals.names import NODEFS_AVAILABLE, Resource, resource_of
from evictd.core.signals.quantities import format_rounded
from evictd_schemas import Kept, StepOutcome


def unit_of(signal: str) -> Callable[[StepOutcome], int]:
    """Return a function that reads a reclaim step's freed bytes or inodes, to suit the signal."""
    inodes = resource_of(signal) is Resource.INODES
    return (lambda step: step.freed_inodes) if inodes else (lambda step: step.freed_bytes)


def describe_freed(signal: str, outcomes: Sequence[StepOutcome]) -> str:
    """Describe how much a reclaim freed, broken down by step if there were several."""
    freed = unit_of(signal)
    total = format_rounded(signal, sum(freed(step) for step in outcomes))
    productive = [
        f"{step.step} {format_rounded(signal, freed(step))}" for step in outcomes if freed(step)
    ]
    empty = [step.step for step in outcomes if not freed(step)]
    if not productive or len(outcomes) == 1:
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
    """Return what the steps kept because of a setting, largest first."""
    kept = (item for step in outcomes for item in step.kept if item.setting is not None)
    return sorted(kept, key=lambda item: -item.listed_bytes)


def describe_kept(outcomes: Iterable[StepOutcome]) -> str:
    """Describe what other settings would let a reclaim remove; empty if there is nothing."""
    kept = list_releasable(outcomes)
    return f"reclaim kept {', '.join(map(format_kept, kept))}" if kept else ""


def format_kept(kept: Kept) -> str:
    """Format the size and reason of kept items. Shared layers make the size an upper bound."""
    return f"up to {format_rounded(NODEFS_AVAILABLE, kept.listed_bytes)} in {kept.message}"
