"""Suggest the closest known word for a mistyped command, option value or name."""

from collections.abc import Iterable
from difflib import get_close_matches


def normalize_spelling(word: str) -> str:
    """Fold case and remove `-` and `_`, so that spelling variants compare equal."""
    return word.casefold().replace("-", "").replace("_", "")


def suggest(word: str, known: Iterable[str]) -> str:
    """Return a sentence, with a leading space, that names the closest known word, or ""."""
    words = {normalize_spelling(one): one for one in known}
    close = get_close_matches(normalize_spelling(word), words, n=1)
    return f" Did you mean {words[close[0]]!r}?" if close else ""
