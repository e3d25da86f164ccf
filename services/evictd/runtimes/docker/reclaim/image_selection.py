"""Decide which images disk cleanup may remove, in which order, and why it keeps the others.

A *dangling* image has no tag. An image is *matched* if all of its names match the operator's
`remove` patterns, which waives the conditions that it was pulled and has long been unused.

`find_reason_to_keep` holds the whole rule. Nothing here calls the engine or reads a clock.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from math import inf

from msgspec import Struct

from evictd.runtimes.docker.reclaim.image_names import (
    iter_ancestors,
    keeps_image,
    matches_any,
    repository_of,
)
from evictd.runtimes.settings import UnusedImages
from evictd_schemas import Kept
from evictd_schemas.values.orders import DANGLING_IMAGES, UNUSED_IMAGES, KeepReason


class ImageFacts(Struct, frozen=True, kw_only=True):
    """What is known about one image. Durations are in seconds, and infinite if unknown."""

    id: str
    parent_id: str = ""
    references: tuple[str, ...] = ()
    """The tags, and the digests of repositories in which the image has no tag."""
    digests: tuple[str, ...] = ()
    size: int = 0
    is_dangling: bool = False
    is_needed: bool = False
    """A container uses the image or one built on it, or an evicted workload will."""
    is_unreadable: bool = False
    is_pulled: bool = False
    """The image is known to come from a registry."""
    unused_seconds: float = inf
    """For how long the image is known to have been unused."""
    idle_seconds: float = inf
    """The time since it was last seen being used, pulled, built or tagged."""
    arrived_seconds: float = inf
    """The time since it was last seen being pulled, built or tagged."""
    tagged_seconds: float | None = None
    """The time since it was last tagged according to the engine; None if that is not reported."""
    created_seconds: float = inf
    watched_seconds: float = inf
    """For how long every use or arrival would have been seen."""


EXPLANATIONS = {
    KeepReason.IN_USE: ("that containers or evicted workloads need", None),
    KeepReason.IN_PROGRESS: (
        "that a build or deployment may still need (wait, or lower {})",
        "gracePeriod",
    ),
    KeepReason.DELIBERATE: ("made on purpose without a tag (see `evictd get disk`)", None),
    KeepReason.UNREADABLE: ("that the engine failed to inspect", None),
    KeepReason.DISABLED: ("that no container uses (set {})", "enabled"),
    KeepReason.KEEP_PATTERN: ("listed in {}", "keep"),
    KeepReason.NEWEST: ("among the newest of a repository (lower {})", "keepNewest"),
    KeepReason.PARTLY_MATCHED: ("with a further name that does not match (add it to {})", "remove"),
    KeepReason.NOT_PULLED: ("not known to come from a registry (add a pattern to {})", "remove"),
    KeepReason.RECENTLY_USED: ("not yet unused for long enough (lower {})", "unusedFor"),
    KeepReason.RECENTLY_ADDED: ("not yet on this host for long enough (lower {})", "minimumAge"),
    KeepReason.GRACE_PERIOD: (
        "just pulled, built, used or found (wait, or lower {})",
        "gracePeriod",
    ),
    KeepReason.BASE: ("on which kept images are built", None),
}
"""For each reason, its description and the step's setting that releases the images."""


class ImageSelection(Struct, frozen=True, kw_only=True):
    """The images that may be removed, in removal order, and the others with their reason."""

    removable: tuple[ImageFacts, ...]
    kept: tuple[tuple[ImageFacts, KeepReason], ...]


def select_images(images: Sequence[ImageFacts], settings: UnusedImages) -> ImageSelection:
    """Divide the images into removable and kept ones.

    The least recently used come first, but an image never precedes one that is built on it.
    Unnamed intermediate images are in neither group, because they go with their last child.
    """
    parent_ids = {image.id: image.parent_id for image in images}
    parents = set(parent_ids.values())
    visible = [image for image in images if image.references or image.id not in parents]
    newest = _find_newest(visible, settings)
    reasons = {image.id: find_reason_to_keep(image, settings, newest) for image in visible}
    ancestors = {image.id: tuple(iter_ancestors(image.id, parent_ids)) for image in visible}
    unused = {image.id: image.unused_seconds for image in images}

    # A base image counts as used whenever an image on top of it is, and stays if that one stays.
    for image in visible:
        for ancestor in ancestors[image.id]:
            unused[ancestor] = min(unused[ancestor], image.unused_seconds)
            if reasons[image.id] is not None and reasons.get(ancestor) is None:
                reasons[ancestor] = KeepReason.BASE
    removable = sorted(
        (image for image in visible if reasons[image.id] is None),
        key=lambda image: (unused[image.id], len(ancestors[image.id]), _age(image)),
        reverse=True,
    )
    return ImageSelection(
        removable=tuple(removable),
        kept=tuple((image, reason) for image in visible if (reason := reasons[image.id])),
    )


def find_reason_to_keep(
    image: ImageFacts, settings: UnusedImages, newest: Collection[str]
) -> KeepReason | None:
    """Return why an image must stay, or None if it may be removed."""
    if image.is_needed:
        return KeepReason.IN_USE
    if image.is_unreadable:
        return KeepReason.UNREADABLE
    names = (*image.references, *image.digests, image.id)
    if any(keeps_image(entry, names) for entry in settings.kept.patterns):
        return KeepReason.KEEP_PATTERN
    if image.id in newest:
        return KeepReason.NEWEST
    matches = [matches_any(name, settings.patterns) for name in image.references]
    is_matched = bool(matches) and all(matches)
    if not (is_matched or image.is_dangling) and (reason := _check_long_unused(image, settings)):
        return KeepReason.PARTLY_MATCHED if any(matches) else reason
    # Engines do not date every pull or build, so one may have happened just before evictd started.
    idle_seconds = min(image.idle_seconds, inf if image.is_dangling else image.watched_seconds)
    return KeepReason.GRACE_PERIOD if idle_seconds < settings.grace_seconds else None


def summarize_kept(kept: Iterable[tuple[ImageFacts, KeepReason]]) -> tuple[Kept, ...]:
    """Add up the kept images by reason, largest first."""
    sizes: dict[KeepReason, list[int]] = defaultdict(list)
    for image, reason in kept:
        sizes[reason].append(image.size)
    summaries = (_summarize(reason, group) for reason, group in sizes.items())
    return tuple(sorted(summaries, key=lambda summary: (-summary.listed_bytes, summary.reason)))


def _summarize(reason: KeepReason, sizes: Sequence[int]) -> Kept:
    description, key = EXPLANATIONS[reason]
    step = DANGLING_IMAGES if reason is KeepReason.IN_PROGRESS else UNUSED_IMAGES
    setting = None if key is None else f"reclaim.{step}.{key}"
    noun = "image" if len(sizes) == 1 else "images"
    return Kept(
        reason=str(reason),
        count=len(sizes),
        listed_bytes=sum(sizes),
        message=f"{len(sizes)} {noun} {description.format(setting)}",
        setting=setting,
    )


def _check_long_unused(image: ImageFacts, settings: UnusedImages) -> KeepReason | None:
    """Apply the rule for images that the operator has not opted in by name."""
    if not image.is_pulled:
        return KeepReason.NOT_PULLED
    if image.unused_seconds < settings.unused_seconds:
        return KeepReason.RECENTLY_USED
    age = image.unused_seconds if image.tagged_seconds is None else image.tagged_seconds
    return KeepReason.RECENTLY_ADDED if age < settings.minimum_age_seconds else None


def _find_newest(images: Iterable[ImageFacts], settings: UnusedImages) -> set[str]:
    """Return the IDs of the newest matching images of each repository, used or not."""
    repositories: dict[str, dict[str, None]] = defaultdict(dict)
    for image in sorted(images, key=_age):
        for name in image.references:
            if matches_any(name, settings.patterns):
                repositories[repository_of(name)][image.id] = None
    return {*list(ids)[: settings.keep_newest] for ids in repositories.values()}


def _age(image: ImageFacts) -> tuple[float, float]:
    """Order by arrival on this host, since a rollback pulls an image that was built long ago."""
    tagged = inf if image.tagged_seconds is None else image.tagged_seconds
    return image.arrived_seconds, min(tagged, image.created_seconds)
