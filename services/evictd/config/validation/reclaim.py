"""Validate the `reclaim` section."""

import re
from collections.abc import Iterator

import msgspec

from evictd.config.errors import KeyPath, Note
from evictd.config.profiles import bytes_of, profile_of, seconds_of
from evictd.config.validation.quantities import (
    describe_invalid_duration,
    suggest_duration,
    suggest_quantity,
)
from evictd.core.protocol.orders import HOST_RECLAIM_STEPS
from evictd.core.signals.quantities import fractional_bytes_problem
from evictd_schemas.configuration import Configuration

RECLAIM_DURATION_KEYS = ("unusedFor", "minimumAge", "exitedFor")
RECLAIM_AGE_WARNING_SECONDS = 86_400.0
"""Shorter reclaim ages cause a warning, because a nightly job appears unused for a day."""
LOG_SIZE_WARNING_BYTES = 1 << 20
"""Truncating smaller logs causes a warning: it loses diagnostics and frees little space."""


def size_problem(text: str) -> str | None:
    """Explain why the text is not a usable size, or return None."""
    amount = bytes_of(text)
    # Kubernetes reads a bare suffix as zero. It is what `${UNSET}Mi` leaves in a template.
    if amount is None or not re.search("[0-9]", text):
        return f"{text!r} is not a valid quantity{suggest_quantity(text)}"
    return "must not be negative" if amount < 0 else fractional_bytes_problem(text)


def validate_reclaim(configuration: Configuration) -> Iterator[Note]:
    """Reject invalid durations and sizes in the `reclaim` section."""
    for path, name, text in _list_reclaim_options(configuration):
        if name in (*RECLAIM_DURATION_KEYS, "gracePeriod"):
            yield from _validate_duration(path, text)
        elif name == "above" and (problem := size_problem(text)) is not None:
            yield path, problem


def warn_about_reclaim(configuration: Configuration) -> Iterator[Note]:
    """Warn about reclaim options that have no effect or could delete data that is still in use."""
    steps = msgspec.to_builtins(configuration.reclaim)
    invalid = {path for path, _ in validate_reclaim(configuration)}
    for step in HOST_RECLAIM_STEPS:  # enabled by default, and what they remove can be rebuilt
        steps.pop(step, None)
    yield from warn_about_disabled_steps(configuration)
    any_enabled = False
    for step, options in steps.items():
        if not options.get("enabled", False):
            continue
        any_enabled = True
        yield from (
            note for note in _warn_about_aggressive_reclaim(step, options) if note[0] not in invalid
        )
    if any_enabled and profile_of(configuration).reclaim_steps is None:
        name = profile_of(configuration).defaults.profile
        scope = " under pressure" if configuration.reclaim.unused_images.enabled else ""
        text = f"has no effect{scope} in profile {name}, which uses its own reclaim steps"
        yield ("reclaim",), text


def warn_about_disabled_steps(configuration: Configuration) -> Iterator[Note]:
    """Warn about the opt-in steps that have options, but are not enabled."""
    for step, options in msgspec.to_builtins(configuration.reclaim).items():
        if step not in HOST_RECLAIM_STEPS and options and not options.get("enabled", False):
            yield ("reclaim", step), "has no effect unless you set enabled: true"


def _warn_about_aggressive_reclaim(step: str, options: dict[str, object]) -> Iterator[Note]:
    for name, value in options.items():
        if (
            name in RECLAIM_DURATION_KEYS
            and (seconds_of(str(value)) or 0.0) < RECLAIM_AGE_WARNING_SECONDS
        ):
            text = f"{value} is less than a day and could remove what a nightly job needs"
            yield ("reclaim", step, name), text
        elif name == "above" and (bytes_of(str(value)) or 0) < LOG_SIZE_WARNING_BYTES:
            unit = f"; did you mean {value}Mi?" if str(value).isdigit() else ""
            yield ("reclaim", step, name), f"{value} would truncate even very small logs{unit}"


def _validate_duration(path: KeyPath, text: str) -> Iterator[Note]:
    seconds = seconds_of(text)
    if seconds is None:
        unit = "d" if path[-1] in RECLAIM_DURATION_KEYS else "m"
        yield path, describe_invalid_duration(text, suggest_duration(text, unit))
    elif seconds < 0:
        yield path, "must not be negative"


def _list_reclaim_options(configuration: Configuration) -> Iterator[tuple[KeyPath, str, str]]:
    for step, options in msgspec.to_builtins(configuration.reclaim).items():
        for name, value in options.items():
            yield ("reclaim", step, name), name, str(value)
