"""Validate and normalize the patterns that select systemd units."""

from collections.abc import Iterator

from evictd.config.errors import Note
from evictd_schemas.sources import SystemdSource

SERVICE = ".service"
SCOPE = ".scope"
SLICE = ".slice"
UNIT_SUFFIXES = frozenset(
    {
        SERVICE,
        SCOPE,
        SLICE,
        ".socket",
        ".target",
        ".timer",
        ".mount",
        ".automount",
        ".swap",
        ".path",
        ".device",
    }
)
"""The systemd unit types. As with `systemctl`, a unit name without one means a service."""


def add_unit_suffix(pattern: str, kind: str) -> str:
    """Append the suffix `kind` unless the pattern already ends in a systemd unit type."""
    _, dot, end = pattern.rpartition(".")
    return pattern if dot + end in UNIT_SUFFIXES else pattern + kind


def unit_patterns(source: SystemdSource) -> tuple[str, ...]:
    """Return the configured systemd unit and slice patterns, each with its type suffix."""
    return (
        *(add_unit_suffix(pattern, SERVICE) for pattern in source.units),
        *(add_unit_suffix(pattern, SLICE) for pattern in source.slices),
    )


def validate_units(source: SystemdSource) -> Iterator[Note]:
    """Reject patterns that cannot name a systemd service, scope or slice."""
    path = ("sources", "runtimes", "systemd")
    for index, pattern in enumerate(source.units):
        if (text := _unit_pattern_problem(pattern, SERVICE, SCOPE)) is not None:
            yield (*path, "units", index), text
    for index, pattern in enumerate(source.slices):
        if (text := _unit_pattern_problem(pattern, SLICE)) is not None:
            yield (*path, "slices", index), text


def _unit_pattern_problem(pattern: str, *kinds: str) -> str | None:
    if not pattern or any(character.isspace() or character == "/" for character in pattern):
        return f"{pattern!r} is not a valid unit name or pattern"
    if add_unit_suffix(pattern, kinds[0]).endswith(kinds):
        return None
    hint = "; list it under slices instead" if pattern.endswith(SLICE) else ""
    return f"{pattern!r} is not a {' or '.join(kind[1:] for kind in kinds)}{hint}"
