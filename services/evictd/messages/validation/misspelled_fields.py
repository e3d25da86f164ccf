"""Guess which known field the sender of a message meant by an unknown JSON key.

The guess becomes the "did you mean" in a validation error. A key may be spelled differently
(`dry_run`), be at the wrong depth, lack its unit (`gracePeriod`), or have a typo. A *word* is a key
or field name in lower case, without separators.
"""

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
    """Return what to suggest in place of the unknown `key` of an object, or None.

    The result is a field's path relative to `struct`, the object's type. If `key` is a needless
    wrapper around `value`, the result is a phrase such as "name, outside metadata".

    `present` has the object's keys. A field that is set already is suggested only for another
    spelling of its own name.
    """
    if len(key) > KEY_LENGTH_MAX:
        return None
    word = normalize_key(key)
    names = [field.encode_name for field in struct.fields]
    absent = [name for name in names if name not in present]

    # The key is a field of this object, with other case or separators.
    for name in names:
        if normalize_key(name) == word:
            return name

    # The key belongs in a nested object.
    for name, path in _list_nested_fields(struct):
        if normalize_key(name) == word:
            return path

    # The key wraps a field that belongs in this object itself.
    if word in _WRAPPERS and isinstance(value, dict):
        for name in absent:
            if name in value:
                return f"{name}, outside {key}"
    return find_similar(key, absent)


def find_similar(text: str, names: Iterable[str]) -> str | None:
    """Return the name that `text` misspells or leaves the unit out of, or None."""
    word = normalize_key(text[:KEY_LENGTH_MAX])
    by_word = {normalize_key(name): name for name in names}
    for known, name in by_word.items():
        has_typo = len(word) > SHORT_WORD and is_within_one_edit(word, known)
        is_same_but_for_unit = bool(word) and word in (known, _UNIT.sub("", known))
        if has_typo or is_same_but_for_unit:
            return name
    if len(word) < LONG_WORD:
        return None
    return find_closest(word, by_word.values(), SIMILARITY, normalize_key)


def _list_nested_fields(struct: inspect.StructType) -> Iterator[tuple[str, str]]:
    """Yield the name and path of each field of the struct's nested objects, outermost first."""
    pending = [("", struct)]
    for prefix, outer in pending:  # Breadth first: the loop appends each nested object.
        for field in outer.fields:
            path = prefix + field.encode_name
            if prefix:  # The struct's own fields are not nested.
                yield field.encode_name, path
            options = (
                field.type.types if isinstance(field.type, inspect.UnionType) else [field.type]
            )
            pending += [(f"{path}.", one) for one in options if isinstance(one, inspect.StructType)]
