"""Find the known word that a mistyped one was meant to be."""

from collections.abc import Callable, Iterable
from difflib import get_close_matches

DEFAULT_SIMILARITY = 0.6
"""The minimum `difflib` ratio of a match. This is difflib's own default."""


def find_closest(
    word: str,
    known: Iterable[str],
    similarity: float = DEFAULT_SIMILARITY,
    fold: Callable[[str], str] = str.casefold,
) -> str | None:
    """Return the most similar known word, or None if none is close.

    `fold` is applied to both sides, and removes the differences that do not count.
    """
    by_folded = {fold(item): item for item in known}
    matches = get_close_matches(fold(word), by_folded, n=1, cutoff=similarity)
    return by_folded[matches[0]] if matches else None


def did_you_mean(word: str, known: Iterable[str], similarity: float = DEFAULT_SIMILARITY) -> str:
    """Return `; did you mean X?` for the most similar word, or an empty string if none is close."""
    closest = find_closest(word, known, similarity)
    return "" if closest is None else f"; did you mean {closest}?"
