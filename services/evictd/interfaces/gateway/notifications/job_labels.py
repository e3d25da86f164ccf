"""Identify an unnamed job by its image, since its name changes with each run.

An unnamed job is a container whose name the engine has generated. Its image lets notifications
treat all of its runs as the same workload.
"""

from collections.abc import Iterable

from evictd.core.bounded import store_recent
from evictd.core.workloads.identity import is_unnamed_job
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.gateway.notifications.notices import NAME_LENGTH_MAX
from evictd_schemas import Pod

JOBS_MAX = 1_000


class JobLabels:
    """Remembers the images of unnamed jobs, whose events can arrive after they are gone."""

    def __init__(self) -> None:
        self._images: dict[tuple[str, str], str] = {}

    def observe(self, node: str, pods: Iterable[Pod]) -> None:
        for pod in filter(is_unnamed_job, pods):
            key = node, qualified_name(pod)
            store_recent(self._images, key, pod.image[:NAME_LENGTH_MAX], JOBS_MAX)

    def identify(self, node: str, name: str) -> str:
        """Return what all runs of a job are called, or the name of any other workload."""
        return f"a container of {image}" if (image := self._images.get((node, name))) else name
