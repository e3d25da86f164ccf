"""Validate and expand the MQTT topic templates used to ask a workload to prepare for eviction.

`plant/{namespace}/{name}/evict` gives one topic per workload and one filter for all of them.
Substituted values never add a level or a wildcard, and no template expands to a topic under
`evictd/`, where each topic has a designated writer.
"""

from collections.abc import Mapping
from string import Formatter

from msgspec import Struct

from evictd_schemas.topics import is_external, segment_problem

PLACEHOLDERS = ("namespace", "name", "node")
TEMPLATE_BYTES_MAX = 1_000
"""Keeps an expanded template well below MQTT's topic limit of 65,535 bytes."""
LEVELS_MAX = 50
"""Brokers refuse topics of hundreds of levels; Mosquitto's own limit is 200."""


class TopicPair(Struct, frozen=True, kw_only=True):
    """Topic templates for the request sent to a workload and for its reply."""

    question: str
    answer: str


def template_problem(text: str) -> str | None:
    """Explain why the text is not a valid topic template, or return None."""
    if not text or text.startswith("/") or text.endswith("/") or "//" in text:
        return "topic levels must not be empty"
    if len(text.encode(errors="surrogatepass")) > TEMPLATE_BYTES_MAX:
        return f"the template is longer than {TEMPLATE_BYTES_MAX} bytes"
    if text.count("/") >= LEVELS_MAX:
        return f"the template has more than {LEVELS_MAX} levels"
    if "+" in text or "#" in text:
        return "the wildcards + and # are not allowed"
    if any(character.isspace() or not character.isprintable() for character in text):
        return "whitespace and control characters are not allowed"
    if text.startswith("$"):
        return "topics starting with $ are reserved for the broker"
    return _placeholder_problem(text) or _level_problem(text)


def render_topic(template: str, values: Mapping[str, str]) -> str:
    """Expand a topic template. `values` must contain every name in `PLACEHOLDERS`.

    Raises `ValueError` if a value is not a valid topic level.
    """
    for value in values.values():
        if (problem := segment_problem(value)) is not None:
            raise ValueError(f"{value!r} is not a valid topic level: {problem}")
    return template.format(**values)


def template_filter(template: str) -> str:
    """Return the MQTT filter that matches every expansion of the template."""
    return "/".join("+" if "{" in level else level for level in template.split("/"))


def can_overlap(one: str, other: str) -> bool:
    """Return whether two templates match a common topic, so that their ACLs would overlap."""
    levels, others = template_filter(one).split("/"), template_filter(other).split("/")
    return len(levels) == len(others) and all(
        level == another or "+" in (level, another)
        for level, another in zip(levels, others, strict=True)
    )


def _placeholder_problem(text: str) -> str | None:
    known = ", ".join(f"{{{name}}}" for name in PLACEHOLDERS)
    try:
        parts = list(Formatter().parse(text))
    except ValueError:
        return f"braces are only allowed in the placeholders {known}"
    for literal, name, form, conversion in parts:
        if "{" in literal or "}" in literal:
            return f"braces are only allowed in the placeholders {known}"
        if name is not None and (name not in PLACEHOLDERS or form or conversion):
            return f"unsupported placeholder {{{name}}}; use one of {known}"
    return None


def _level_problem(text: str) -> str | None:
    first, *others = text.split("/")
    if any(level.count("{") > 1 for level in others):
        return "two placeholders in one topic level are ambiguous; put a / between them"
    if "{" in first:
        return "the first topic level must be fixed text, as in plant/{name}"
    if not is_external(text):
        return "topics under evictd/ are reserved; use another prefix, as in plant/{name}/evict"
    return None
