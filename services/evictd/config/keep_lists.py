"""Validate the `keep` lists of the `reclaim` section.

Such a list names what a disk cleanup step must not delete. An entry that can never match does not
make the file unusable, since that would end all protection at the next start. It fails `config
check`, and *suspends* its step, which then deletes nothing.
"""

from collections.abc import Iterator

from evictd.config.errors import Note
from evictd.core.disk.keep_entries import can_match, explain_suspension
from evictd_schemas.reclaim import DeadContainers, Reclaim, TruncateLogs, UnusedImages
from evictd_schemas.values.orders import DEAD_CONTAINERS, TRUNCATE_LOGS, UNUSED_IMAGES

FIELDS = {
    UNUSED_IMAGES: "unused_images",
    DEAD_CONTAINERS: "dead_containers",
    TRUNCATE_LOGS: "truncate_logs",
}


def get_keep_sections(reclaim: Reclaim) -> dict[str, UnusedImages | DeadContainers | TruncateLogs]:
    """Return the settings of each step that has a `keep` list."""
    return {step: getattr(reclaim, field) for step, field in FIELDS.items()}


def validate_keep_lists(reclaim: Reclaim) -> Iterator[Note]:
    """Reject the entries that can never match."""
    for step, section in get_keep_sections(reclaim).items():
        noun, example = "a container", "[shop/db, job-*]"
        if step == UNUSED_IMAGES:
            noun, example = "an image", "[shop/web:1.2, tools/*]"
        remedy = f"write one name, pattern or ID per entry, as in {example}"
        for index, entry in enumerate(section.keep):
            if not can_match(step, entry):
                path = ("reclaim", step, "keep", index)
                yield path, f"{entry!r} can never match {noun}; {remedy}"


def describe_suspensions(reclaim: Reclaim) -> str:
    """Say which enabled steps are suspended, and why; empty if none is."""
    sections = get_keep_sections(reclaim).items()
    reasons = (explain_suspension(step, item.keep) for step, item in sections if item.enabled)
    return "; ".join(filter(None, reasons))
