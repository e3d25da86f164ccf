"""Find misspelt names among a workload's labels or annotations, and bound the reports."""

from collections.abc import Collection, Iterable, Mapping

from evictd.core.text.formatting import sanitize_text
from evictd.core.text.spelling import find_closest
from evictd.core.workloads.label_values import BOOLEANS, NEAR_PREFIX, unquote

SIMILARITY = 0.75
"""From this `difflib` ratio on, a name counts as a misspelling."""
PROBLEMS_MAX = 20
"""Problems reported per workload. Each is part of every observation."""
PROBLEM_LENGTH_MAX = 300


def find_misspelt_protection(unknown: Mapping[str, str]) -> dict[str, str]:
    """Find unknown labels that look like typos of `protect=true` or `enable=false`.

    Returns `protect` or `enable` for each.
    """
    intended = {}
    for name, value in unknown.items():
        if NEAR_PREFIX.match(name) is None:
            continue
        # Compose reads the list item "evictd.protect: true" as a name without a value.
        switch = BOOLEANS.get(unquote(value or name.partition(":")[2]).lower())
        # "project" is offered as a match so that it is not mistaken for a typo of "protect".
        meant = find_closest(name, ("protect", "enable", "project"), SIMILARITY, _stem)
        if (meant == "protect" and switch is not False) or (meant == "enable" and not switch):
            intended[name] = meant
    return intended


def suggest_name(name: str, known: Collection[str]) -> str | None:
    """Return the known name that an unknown one with an evictd prefix resembles, or None."""
    if NEAR_PREFIX.match(name) is None:
        return None
    return find_closest(name, known, fold=_stem)


def _stem(name: str) -> str:
    return NEAR_PREFIX.sub("", name[:PROBLEM_LENGTH_MAX], count=1).lower().partition(":")[0]


def limit_problems(problems: Iterable[str]) -> tuple[str, ...]:
    """Return the messages as `Pod.label_problems`: printable, and bounded in length and number."""
    texts = [sanitize_text(text)[:PROBLEM_LENGTH_MAX] for text in problems]
    if len(texts) > PROBLEMS_MAX:
        texts[PROBLEMS_MAX:] = [f"{len(texts) - PROBLEMS_MAX} more labels have problems"]
    return tuple(texts)
