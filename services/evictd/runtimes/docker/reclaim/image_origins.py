"""Distinguish deliberately untagged images from the leftovers of builds and pulls.

An engine records no such intent, so it is derived from an image's last history entry and its names.
"""

import re
from collections.abc import Iterable
from enum import StrEnum

from evictd.runtimes.docker.models.images import HistoryEntry, Image, ImageSummary
from evictd.runtimes.docker.reclaim.image_names import digests_of, repository_of, tags_of

BUILDKIT_COMMENT = "buildkit."
IMPORT_COMMENT = "imported from"
METADATA_STEP = "#(nop)"
RUN_STEP = re.compile(r"(\|\d+ .*)?/bin/(ba)?sh .*-c ", re.DOTALL)
"""How the legacy builder and Podman record `RUN`. The prefix lists the build arguments."""


class Origin(StrEnum):
    """How an untagged image was made on purpose."""

    COMMIT = "commit"
    IMPORT = "import"
    PIN = "pinned by digest"


def has_successor(image: ImageSummary, images: Iterable[ImageSummary]) -> bool:
    """Return whether a newer image has a tag in its repository, as after pulling that tag again."""
    repositories = set(map(repository_of, digests_of(image)))
    return any(
        other.created >= image.created and repository_of(tag) in repositories
        for other in images
        for tag in tags_of(other)
    )


def find_local_origin(image: Image, last: HistoryEntry) -> Origin | None:
    """Return whether an image is a commit or an import, or None if a builder made it.

    An image that may be a commit counts as one.
    """
    comment = last.comment.casefold()
    if comment.startswith(BUILDKIT_COMMENT):
        return None
    if comment.startswith(IMPORT_COMMENT):
        return Origin.IMPORT

    # A commit has its container's image as a parent. Without one, the image came from elsewhere.
    if not image.parent:
        is_import = bool(comment) and image.layer_count == 1 and not last.created_by
        return Origin.IMPORT if is_import else None

    # A commit records its container's command, which can look like a `RUN` step.
    command = " ".join((image.config and image.config.cmd) or ())
    is_run_step = RUN_STEP.match(last.created_by) and last.created_by != command
    return None if is_run_step or METADATA_STEP in last.created_by else Origin.COMMIT
