"""Find out what the reclaim steps keep, so that the disk inventory does not advise deleting it.

The reclaim steps free disk space by removing images, containers and logs. The disk inventory is
what `evictd get disk` shows, with advice on each item. A `Retention` gives the reasons why one
container and its log are kept.
"""

from collections.abc import Sequence

from evictd.core import structs
from evictd.core.disk.keep_entries import explain_suspension
from evictd.runtimes.docker.container_to_pod import identify_listed
from evictd.runtimes.docker.models.containers import ContainerDetails, ContainerSummary
from evictd.runtimes.docker.naming import WorkloadName
from evictd.runtimes.docker.reclaim.dead_containers import ProtectionCheck, find_removal_obstacle
from evictd.runtimes.docker.reclaim.reclaimer import EngineReclaimer
from evictd.runtimes.storage import CleanupPolicy, Retention
from evictd_schemas import Pod
from evictd_schemas.values.orders import DEAD_CONTAINERS, TRUNCATE_LOGS, UNUSED_IMAGES


class RetentionReader:
    """Combines the `keep` lists with what the inspections of containers have shown."""

    def __init__(self, reclaimer: EngineReclaimer, check_protection: ProtectionCheck) -> None:
        self._reclaimer = reclaimer
        self._check_protection = check_protection
        self._inspected: dict[str, Retention] = {}

    async def record(self, name: WorkloadName, container: ContainerDetails) -> None:
        obstacle = None
        if not container.state.running:
            obstacle = await find_removal_obstacle(name, container, self._check_protection)
        self._inspected[container.id] = Retention(
            container=obstacle or "", has_log_rotation=container.host_config.has_log_rotation
        )

    async def build_policy(self, summaries: Sequence[ContainerSummary]) -> CleanupPolicy:
        """Describe the recorded containers, and forget those that are no longer listed."""
        pods = identify_listed(summaries)
        self._inspected = {key: item for key, item in self._inspected.items() if key in pods}
        return CleanupPolicy(
            enabled=frozenset(self._reclaimer.steps),
            has_kept_images=bool(self._reclaimer.options.get_keep_list(UNUSED_IMAGES).patterns),
            held_images=_count_held_images(summaries),
            deliberate_images=await self._reclaimer.list_deliberate_images(),
            retention={
                pods[key].runtime_name: structs.replace(
                    item,
                    container=item.container or self._explain_keep(DEAD_CONTAINERS, pods[key]),
                    log=self._explain_keep(TRUNCATE_LOGS, pods[key]),
                )
                for key, item in self._inspected.items()
            },
        )

    def _explain_keep(self, step: str, pod: Pod) -> str:
        kept = self._reclaimer.options.get_keep_list(step)
        if kept.covers(pod):
            return f"reclaim.{step}.keep lists it"
        return explain_suspension(step, kept.patterns)


def _count_held_images(summaries: Sequence[ContainerSummary]) -> int:
    """Count the images that only exited containers use."""
    exited = {item.image_id for item in summaries if item.image_id and item.state == "exited"}
    return len(exited - {item.image_id for item in summaries if item.may_be_running})
