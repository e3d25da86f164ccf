"""Suggest the closest known word for a mistyped command, option value or name."""

from collections.abc import Iterable

from evictd.core.text.spelling import find_closest


def normalize_spelling(word: str) -> str:
    """Fold case and remove `-` and `_`, so that spelling variants compare equal."""
    return word.casefold().replace("-", "").replace("_", "")


def suggest(word: str, known: Iterable[str]) -> str:
    """Return a sentence, with a leading space, that names the closest known word, or ""."""
    closest = find_closest(word, known, fold=normalize_spelling)
    return "" if closest is None else f" Did you mean {closest!r}?"
