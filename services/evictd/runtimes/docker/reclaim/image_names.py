"""Read an image's tags and digests, and match them against the operator's patterns."""

from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatchcase

from evictd.core.disk.keep_entries import list_meant_images, matches_id
from evictd.runtimes.docker.models.images import Image, ImageSummary

DOCKER_HUB = "docker.io/"
PODMAN_LOCAL = "localhost/"
"""Podman puts this before the name of a local image that has no registry."""
IMPLICIT_PREFIXES = (f"{DOCKER_HUB}library/", DOCKER_HUB, PODMAN_LOCAL)


def normalize_id(image_id: str) -> str:
    """Add the algorithm to an image ID, which Podman omits in some fields."""
    return f"sha256:{image_id}" if image_id and ":" not in image_id else image_id


def tags_of(image: Image | ImageSummary) -> tuple[str, ...]:
    """Return the image's tags. Some engines list a pull by digest among them."""
    return tuple(name for name in _list_real(image.repo_tags) if "@" not in name)


def digests_of(image: Image | ImageSummary) -> tuple[str, ...]:
    """Return the image's repository digests."""
    names = (*_list_real(image.repo_digests), *_list_real(image.repo_tags))
    return tuple(dict.fromkeys(name for name in names if "@" in name))


def names_of(image: ImageSummary) -> tuple[str, ...]:
    """Return the image's tags, digests and ID, in that order (most readable first)."""
    return (*tags_of(image), *digests_of(image), image.id)


def references_of(image: Image | ImageSummary) -> tuple[str, ...]:
    """Return the references to delete to remove an image.

    A repository's digests are removed with its last tag, so only the others are listed.
    """
    tags = tags_of(image)
    tagged = set(map(repository_of, tags))
    return (*tags, *(name for name in digests_of(image) if repository_of(name) not in tagged))


def repository_of(name: str) -> str:
    """Strip the tag or digest from an image reference such as `registry:5000/app:1`."""
    plain = name.partition("@")[0]
    head, slash, last = plain.rpartition("/")
    return head + slash + last.partition(":")[0]


def matches_any(name: str, patterns: Iterable[str]) -> bool:
    """Return whether a glob pattern matches a reference or its repository.

    Docker lists `redis:7` where Podman lists `docker.io/library/redis:7`, and a pattern may use
    either form on either engine.
    """
    return any(
        fnmatchcase(subject, pattern)
        for pattern in patterns
        for spelling in _list_spellings(name, is_qualified=pattern.startswith(DOCKER_HUB))
        for subject in (spelling, repository_of(spelling))
    )


def keeps_image(entry: str, names: Iterable[str]) -> bool:
    """Return whether an entry of `keep` covers the image with these tags, digests and ID.

    In `app:1@sha256:...`, the digest alone identifies the image.
    """
    patterns = list_meant_images(entry)
    return any(
        matches_any(name, [pattern])
        or ("sha256:" in name and matches_id(pattern.rpartition("@")[2], name.rpartition("@")[2]))
        for name in names
        for pattern in patterns
    )


def iter_ancestors(image_id: str, parent_ids: Mapping[str, str]) -> Iterator[str]:
    """Yield the IDs of the local images that an image was built on, nearest first."""
    seen = {image_id}
    while (image_id := parent_ids.get(image_id, "")) in parent_ids and image_id not in seen:
        seen.add(image_id)
        yield image_id


def map_parents(images: Iterable[ImageSummary]) -> dict[str, str]:
    """Map each image's ID to that of its parent, or to an empty string."""
    return {image.id: normalize_id(image.parent_id) for image in images}


def _list_spellings(name: str, *, is_qualified: bool) -> Iterator[str]:
    yield name
    prefix = next((prefix for prefix in IMPLICIT_PREFIXES if name.startswith(prefix)), "")
    short = name.removeprefix(prefix)
    yield short
    first, slash, _ = short.partition("/")
    has_registry = bool(slash) and ("." in first or ":" in first)
    if is_qualified and prefix != PODMAN_LOCAL and not has_registry:
        yield DOCKER_HUB + short
        if not slash:
            yield f"{DOCKER_HUB}library/{short}"


def _list_real(names: Iterable[str] | None) -> Iterator[str]:
    return (name for name in names or () if not name.startswith("<none>"))
