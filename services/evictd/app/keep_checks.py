"""Check the `keep` lists for `config check`, `doctor`, `reload` and the startup log.

A `keep` list names the images or containers that a disk cleanup step must not delete, so a mistyped
entry could lose data. `truncateLogs.keep` is compared with the running workloads in
`config.validation.patterns` instead.
"""

import asyncio

import anyio

from evictd.app.host_discovery import engine_address
from evictd.config import ConfigProblem, Loaded
from evictd.config.errors import Note
from evictd.config.keep_lists import get_keep_sections, validate_keep_lists
from evictd.config.validation.settings import locate_problem
from evictd.core.disk.keep_entries import can_match, keeps_container
from evictd.core.errors import EvictdError
from evictd.core.text.spelling import did_you_mean
from evictd_schemas.values.orders import DEAD_CONTAINERS, UNUSED_IMAGES

# These are large, and most configurations have no entry to check.
lazy from evictd.runtimes.docker import Engine, container_to_pod
lazy from evictd.runtimes.docker.reclaim import image_names

TIMEOUT_SECONDS = 3.0
"""Per list. Kept short, because it delays the start."""


def find_keep_errors(loaded: Loaded) -> tuple[ConfigProblem, ...]:
    """Locate the entries that can never match."""
    notes = validate_keep_lists(loaded.configuration.reclaim)
    return tuple(locate_problem(note, loaded.locations) for note in notes)


def find_keep_warnings(loaded: Loaded) -> tuple[ConfigProblem, ...]:
    """Locate the entries that match none of the engine's images or containers. Blocks."""
    notes: list[Note] = []
    for step in (UNUSED_IMAGES, DEAD_CONTAINERS):
        section = get_keep_sections(loaded.configuration.reclaim)[step]
        if not (section.enabled and section.keep):
            continue
        path = ("reclaim", step, "keep")
        try:
            problems = asyncio.run(
                _compare(engine_address(loaded.configuration), step, section.keep)
            )
        except (EvictdError, TimeoutError) as error:
            notes.append((path, f"was not checked: {str(error) or 'the engine is too slow'}"))
            continue
        notes += [
            ((*path, index), f"{entry!r} {problems[entry]}")
            for index, entry in enumerate(section.keep)
            if entry in problems and can_match(step, entry)
        ]
    return tuple(locate_problem(note, loaded.locations) for note in notes)


async def _compare(address: str | None, step: str, entries: tuple[str, ...]) -> dict[str, str]:
    """Return a message for each entry that matches nothing."""
    if address is None:
        raise EvictdError("no container engine was found")
    engine = Engine(address)
    try:
        with anyio.fail_after(TIMEOUT_SECONDS):
            images = await engine.images() if step == UNUSED_IMAGES else ()
            containers = await engine.containers() if step == DEAD_CONTAINERS else ()
    finally:
        await engine.close()
    references = [*image_names.names_of(image) for image in images]
    pods = container_to_pod.identify_listed(containers).values()
    names = {*references, *map(image_names.repository_of, references)}
    names |= {pod.runtime_name for pod in pods}
    noun = "image" if step == UNUSED_IMAGES else "container"
    return {
        entry: f"matches no {noun}, so it keeps nothing{did_you_mean(entry, names)}"
        for entry in entries
        if not image_names.keeps_image(entry, references)
        and not any(keeps_container(entry, pod) for pod in pods)
    }
