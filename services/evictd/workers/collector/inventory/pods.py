"""Gather the consumers of disk space from pod statistics alone, as the kubelet reports them."""

from collections.abc import Iterable, Iterator

from evictd.core.signals.filesystems import CONTAINERFS, IMAGEFS, NODEFS
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import local_volumes
from evictd.workers.collector.inventory.accounting import DiskConsumer, Survey
from evictd.workers.collector.inventory.remedies import add_remedy
from evictd.workers.collector.observation import Readings
from evictd.workers.collector.sources.disk import FileSystem
from evictd_schemas import DiskItem, FileSystemStatistics, Layout, Moment, Pod, VolumeStatistics
from evictd_schemas.values.observation import ItemKind, ItemState

PROBLEM = "the kubelet reports only running pods, so images are part of the rest"


def survey_pods(readings: Readings) -> Survey:
    """Return the layers, logs and local volumes of the pods in a sample."""
    layout = readings.layout or Layout()
    images = IMAGEFS if layout.dedicated_image_fs else NODEFS
    # The kubelet supports a dedicated containerfs only on the disk of nodefs.
    layers = NODEFS if layout.dedicated_container_fs else images

    file_systems = {}
    for name, device in ((NODEFS, NODEFS), (IMAGEFS, images), (CONTAINERFS, layers)):
        inodes = readings.signals.get(f"{name}.inodesFree")
        if (space := readings.signals.get(f"{name}.available")) is not None:
            file_systems[name] = FileSystem(
                device=device,
                available_bytes=int(min(space.available, space.capacity)),
                capacity_bytes=int(space.capacity),
                inodes_free=0 if inodes is None else int(inodes.available),
                inodes=0 if inodes is None else int(inodes.capacity),
            )

    return Survey(
        moment=Moment(time=readings.now.utc),
        file_systems=file_systems,
        consumers=[*_list_consumers(pod, layers) for pod in readings.pods],
        problems=(PROBLEM,),
    )


def _list_consumers(pod: Pod, layers: str) -> Iterator[DiskConsumer]:
    if pod.stats is None:
        return
    name = qualified_name(pod)
    containers = pod.stats.containers
    yield from _sum(pod, ItemKind.LAYER, name, layers, (one.rootfs for one in containers))
    yield from _sum(pod, ItemKind.LOGS, name, NODEFS, (one.logs for one in containers))
    for volume in pod.stats.volume:
        if volume.name in local_volumes(pod):
            yield from _sum(pod, ItemKind.VOLUME, f"{name}/{volume.name}", NODEFS, (volume,))


def _sum(
    pod: Pod,
    kind: ItemKind,
    name: str,
    file_system: str,
    parts: Iterable[FileSystemStatistics | VolumeStatistics | None],
) -> Iterator[DiskConsumer]:
    """Yield one consumer for the sum of the parts, or none if no part is known."""
    if known := [part for part in parts if part is not None]:
        item = DiskItem(
            kind=kind,
            used_bytes=sum(part.used_bytes or 0 for part in known),
            inodes_used=sum(part.inodes_used or 0 for part in known),
            name=name,
            workloads=(qualified_name(pod),),
            state=ItemState.RUNNING,
            time=max((part.time for part in known if part.time is not None), default=None),
        )
        yield DiskConsumer(file_system=file_system, item=add_remedy(item))
