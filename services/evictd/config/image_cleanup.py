"""Validate and compile the settings that select images and start their garbage collection."""

from collections.abc import Iterator

from evictd.config.errors import Note
from evictd.core.disk.image_gc import (
    DEFAULT_HIGH_PERCENT,
    DEFAULT_LOW_PERCENT,
    DISABLED_PERCENT,
    ImageGCPolicy,
)
from evictd_schemas.configuration import Configuration

HIGH, LOW = "imageGCHighThresholdPercent", "imageGCLowThresholdPercent"
SECTION = ("reclaim", "unusedImages")


def compile_image_gc(configuration: Configuration) -> ImageGCPolicy | None:
    """Return the thresholds of image garbage collection, or None if it is off."""
    policy = _read_thresholds(configuration)
    is_enabled = configuration.reclaim.unused_images.enabled
    return policy if is_enabled and policy.high_percent != DISABLED_PERCENT else None


def validate_image_cleanup(configuration: Configuration) -> Iterator[Note]:
    """Reject thresholds that the kubelet rejects, and patterns that can match no image."""
    yield from _validate_thresholds(configuration)
    images = configuration.reclaim.unused_images
    if images.keep_newest < 0:
        yield (*SECTION, "keepNewest"), "must not be negative"
    for index, pattern in enumerate(images.remove):
        if (
            pattern.split() != [pattern]
            or "," in pattern
            or pattern.count("[") > pattern.count("]")
        ):
            text = "use one pattern per entry, such as shop/* or registry.local:5000/web"
            yield (*SECTION, "remove", index), f"{pattern!r} matches no image; {text}"


def warn_about_image_cleanup(configuration: Configuration, *, kubelet: bool) -> Iterator[Note]:
    """Warn about settings that have no effect, or that could remove an image before its start."""
    images = configuration.reclaim.unused_images
    if not (images.enabled or kubelet):
        for key in _list_written_thresholds(configuration):
            yield (key,), "has no effect unless you set reclaim.unusedImages.enabled: true"
    if images.enabled and images.remove and images.keep_newest == 0:
        text = "0 leaves no image to roll back to, or to start a removed container from"
        yield (*SECTION, "keepNewest"), text


def _validate_thresholds(configuration: Configuration) -> Iterator[Note]:
    policy = _read_thresholds(configuration)
    high, low = policy.high_percent, policy.low_percent
    invalid = [(key, value) for key, value in ((HIGH, high), (LOW, low)) if value not in range(101)]
    for key, value in invalid:
        yield (key,), f"{value} must be between 0 and 100"
    if invalid or low < high:
        return
    if LOW in _list_written_thresholds(configuration):
        yield (LOW,), f"{low} must be less than {HIGH}, which is {high}"
    else:
        yield (HIGH,), f"{high} must be greater than {LOW}, which defaults to {low}; set both"


def _list_written_thresholds(configuration: Configuration) -> list[str]:
    values = {
        HIGH: configuration.image_gc_high_threshold_percent,
        LOW: configuration.image_gc_low_threshold_percent,
    }
    return [key for key, value in values.items() if value is not None]


def _read_thresholds(configuration: Configuration) -> ImageGCPolicy:
    high = configuration.image_gc_high_threshold_percent
    low = configuration.image_gc_low_threshold_percent
    return ImageGCPolicy(
        high_percent=DEFAULT_HIGH_PERCENT if high is None else high,
        low_percent=DEFAULT_LOW_PERCENT if low is None else low,
    )
