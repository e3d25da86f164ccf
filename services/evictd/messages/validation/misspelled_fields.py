"""Guess which field the sender meant by an unknown one."""

import re
from collections.abc import Collection, Iterable, Iterator

from msgspec import inspect

from evictd.core.text.spelling import find_closest
from evictd.messages.validation.misspelled_safety_fields import is_within_one_edit, normalize_key

KEY_LENGTH_MAX = 64
"""Longer keys resemble no field, and would be slow to compare."""
SIMILARITY = 0.8
"""From this `difflib` ratio on, a key of at least `LONG_WORD` letters counts as a misspelling."""
LONG_WORD = 8
SHORT_WORD = 3
"""Words up to this length are too often one edit away from a field to count as its misspelling."""

_UNIT = re.compile(r"(seconds|bytes|time|count)$")
_WRAPPERS = frozenset({"metadata", "spec", "status", "resources"})
"""Objects in which Kubernetes nests fields that evictd's messages have one level higher."""


def suggest_field(
    struct: inspect.StructType, present: Collection[str], key: str, value: object
) -> str | None:
    """Return the path, relative to `struct`, of the field that `key` was meant to be, or None.

    `present` has the object's keys. A field that is set already is suggested only for another
    spelling of its own name.
    """
    if len(key) > KEY_LENGTH_MAX:
        return None
    word = normalize_key(key)
    names = [field.encode_name for field in struct.fields]
    absent = [name for name in names if name not in present]
    wrapped = value if word in _WRAPPERS and isinstance(value, dict) else ()
    guesses = (
        *(name for name in names if normalize_key(name) == word),
        *(path for name, path in _list_nested_fields(struct) if normalize_key(name) == word),
        *(f"{name}, outside {key}" for name in absent if name in wrapped),
    )
    return next(iter(guesses), None) or find_similar(key, absent)


def find_similar(text: str, names: Iterable[str]) -> str | None:
    """Return the name that `text` misspells or leaves the unit out of, or None."""
    word = normalize_key(text[:KEY_LENGTH_MAX])
    by_word = {normalize_key(name): name for name in names}
    for known, name in by_word.items():
        is_close = len(word) > SHORT_WORD and is_within_one_edit(word, known)
        if is_close or (word and word in (known, _UNIT.sub("", known))):
            return name
    if len(word) < LONG_WORD:
        return None
    return find_closest(word, by_word.values(), SIMILARITY, normalize_key)


def _list_nested_fields(struct: inspect.StructType) -> Iterator[tuple[str, str]]:
    """Yield the name and path of each field of the struct's nested objects, outermost first."""
    pending = [("", struct)]
    for prefix, outer in pending:
        for field in outer.fields:
            path = prefix + field.encode_name
            if prefix:
                yield field.encode_name, path
            options = (
                field.type.types if isinstance(field.type, inspect.UnionType) else [field.type]
            )
            pending += [(f"{path}.", one) for one in options if isinstance(one, inspect.StructType)]
