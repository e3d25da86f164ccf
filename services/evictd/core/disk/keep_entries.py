"""Match the entries of the reclaim steps' `keep` lists, and find those that can never match.

A `keep` list names the images, containers or logs that a disk cleanup step must not delete. An
entry that can never match is probably a mistyped protection, so its step is *suspended* until the
operator corrects it.
"""

import re
from collections.abc import Sequence
from fnmatch import fnmatchcase

from evictd.core.workloads.identity import is_container_name, matches_workload
from evictd.core.workloads.names import qualified_name
from evictd_schemas import Pod
from evictd_schemas.values.orders import UNUSED_IMAGES

ID_PREFIX = re.compile(r"(?:sha256:)?([0-9a-f]{4,64})")
"""The start of an ID. Shorter ones would be confused with names such as `db`."""
WILDCARD = re.compile(r"\?|\[[^\]]+\]")
"""Validation replaces these with `*`."""
WORD = r"[\w*][\w*.-]*"
CONTAINER_PATTERN = re.compile(rf"{WORD}(/{WORD})?", re.ASCII)
IMAGE_PATTERN = re.compile(rf"{WORD}([/:@]{WORD})*", re.ASCII)
IMAGE_PATH = r"[a-z0-9][a-z0-9_.-]*(?<![_.-])"
IMAGE_REFERENCE = re.compile(
    rf"({WORD}(:\d+)?/)?{IMAGE_PATH}(/{IMAGE_PATH})*(:{WORD})?(@\w+:[0-9a-f]+)?", re.ASCII
)


def matches_id(entry: str, full_id: str) -> bool:
    """Whether the entry is an ID or digest, in full or shortened."""
    prefix = ID_PREFIX.fullmatch(entry)
    return prefix is not None and full_id.removeprefix("sha256:").startswith(prefix[1])


def keeps_container(entry: str, pod: Pod) -> bool:
    """Whether an entry of `truncateLogs.keep` or `deadContainers.keep` covers the pod.

    Unlike in `workloads`, a wildcard also matches the slash, so `shop*` covers `shop/web`.
    """
    return (
        matches_workload(entry, pod)
        or is_container_name(entry, pod)
        or matches_id(entry, pod.runtime_id)
        or fnmatchcase(qualified_name(pod), entry)
    )


def can_match(step: str, entry: str) -> bool:
    """Whether the entry has the form of a name or ID of what the step deletes."""
    text = WILDCARD.sub("*", entry)
    image_grammar = IMAGE_PATTERN if "*" in text else IMAGE_REFERENCE
    return bool((image_grammar if step == UNUSED_IMAGES else CONTAINER_PATTERN).fullmatch(text))


def explain_suspension(step: str, entries: Sequence[str]) -> str:
    """Say why the step must not run with this `keep` list; empty if it may."""
    for entry in entries:
        if not can_match(step, entry):
            return (
                f"reclaim.{step} is suspended until you correct its keep entry {entry[:80]!r}, "
                "which can never match"
            )
    return ""


def list_meant_images(entry: str) -> list[str]:
    """Return a valid entry itself, or else the names and IDs within it.

    `danglingImages` honors `unusedImages.keep` too, and goes on while that step is suspended.
    """
    if can_match(UNUSED_IMAGES, entry):
        return [entry]
    return [found[0].rstrip(".") for found in IMAGE_PATTERN.finditer(entry.lower())]
