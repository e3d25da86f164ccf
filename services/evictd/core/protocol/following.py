"""List the workloads that are evicted after a request's target in one of its annotations."""

from collections.abc import Iterable

from evictd_schemas import PodReference, Reason

FOLLOWING_ANNOTATION = "following"
"""Its value has comma-separated entries of the form `namespace/name/uid`."""


def format_following(following: Iterable[PodReference]) -> str:
    return ",".join(f"{pod.namespace}/{pod.name}/{pod.uid}" for pod in following)


def parse_following(reason: Reason | None) -> tuple[PodReference, ...]:
    text = "" if reason is None else reason.annotations.get(FOLLOWING_ANNOTATION, "")
    parts = (entry.split("/") for entry in text.split(","))
    return tuple(
        PodReference(namespace=part[0], name=part[1], uid=part[2])
        for part in parts
        if len(part) == len(("namespace", "name", "uid"))
    )
