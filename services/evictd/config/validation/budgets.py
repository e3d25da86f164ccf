"""Validate and compile the `budgets` section."""

import re
from collections.abc import Iterator

from evictd.config.errors import Note, validate_entry_names
from evictd.core.compiled_config import Budget, Portion
from evictd_schemas.configuration import Budget as Written
from evictd_schemas.configuration import Configuration
from evictd_schemas.topics import segment_problem

BUDGETS_MAX = 100
"""Bounded because every budget is checked before a workload is stopped."""
BUDGET_COUNT_MAX = 10_000
"""The largest count in a budget, which is more workloads than one host runs."""
BUDGET_AMOUNT = re.compile(r"([0-9]{1,6})(%?)")
ALL_WORKLOADS = Portion(amount=100, is_percent=True)
BLOCKS_ALL_EVICTIONS = "blocks every eviction of these workloads except for node pressure"


def compile_budgets(configuration: Configuration) -> tuple[Budget, ...]:
    """Compile the disruption budgets. The configuration must have passed `validate_budgets`."""
    return tuple(
        Budget(
            name=entry.name,
            namespace=entry.namespace,
            match_labels=entry.selector.match_labels,
            minimum_available=_parse_portion(entry.min_available),
            maximum_unavailable=_parse_portion(entry.max_unavailable),
        )
        for entry in configuration.budgets
    )


def validate_budgets(configuration: Configuration) -> Iterator[Note]:
    """Yield the errors in the `budgets` section."""
    entries = configuration.budgets
    yield from validate_entry_names("budgets", [entry.name for entry in entries], BUDGETS_MAX)
    for index, entry in enumerate(entries):
        for key, text in _validate_budget(entry):
            yield ("budgets", index, *key), text


def warn_about_budgets(configuration: Configuration) -> Iterator[Note]:
    """Yield a warning for each budget that never allows an eviction."""
    for index, entry in enumerate(configuration.budgets):
        minimum, maximum = (
            _parse_portion(entry.min_available),
            _parse_portion(entry.max_unavailable),
        )
        if minimum is not None and minimum == ALL_WORKLOADS:
            yield ("budgets", index, "minAvailable"), f"{minimum} {BLOCKS_ALL_EVICTIONS}"
        if maximum is not None and maximum.amount == 0:
            yield ("budgets", index, "maxUnavailable"), f"{maximum} {BLOCKS_ALL_EVICTIONS}"


def _validate_budget(entry: Written) -> Iterator[Note]:
    if (problem := segment_problem(entry.name)) is not None:
        yield ("name",), f"{entry.name!r} is not a valid name: {problem}"
    namespace = entry.namespace
    if namespace is not None and (problem := segment_problem(namespace)) is not None:
        yield ("namespace",), f"{namespace!r} is not a valid namespace: {problem}"
    limits = {"minAvailable": entry.min_available, "maxUnavailable": entry.max_unavailable}
    amounts = {key: value for key, value in limits.items() if value is not None}
    if len(amounts) != 1:
        yield (), "needs exactly one of minAvailable and maxUnavailable"
    for key, value in amounts.items():
        if _parse_portion(value) is None:
            yield (
                (key,),
                f"{str(value)!r} is neither a number up to {BUDGET_COUNT_MAX} nor a percentage",
            )


def _parse_portion(value: int | str | None) -> Portion | None:
    """Parse a budget's count or percentage. Return None if it is absent or invalid."""
    match = None if value is None else BUDGET_AMOUNT.fullmatch(str(value))
    if match is None:
        return None
    portion = Portion(amount=int(match[1]), is_percent=bool(match[2]))
    return portion if portion.amount <= (100 if portion.is_percent else BUDGET_COUNT_MAX) else None
