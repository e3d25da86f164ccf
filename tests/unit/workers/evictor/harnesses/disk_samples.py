"""Pods and samples that put an `EvictorHarness` under disk pressure."""

from collections.abc import Iterator

from tests.unit.workers.evictor.harnesses.evictor import (
    EvictorHarness,
    StepResult,
    amount,
    pod_of,
    rules_of,
)

from evictd_schemas import (
    Container,
    ContainerStatistics,
    FileSystemStatistics,
    Pod,
    PodStatistics,
    Volume,
    VolumeStatistics,
)
from evictd_schemas.values.decision import Mode

DISK = "nodefs.available<2Gi"
MIB = 1 << 20


def writer(name: str, wrote: str, logs: str = "0") -> Pod:
    """Build a pod with the given writable layer and log sizes."""
    entry = ContainerStatistics(
        name="c",
        rootfs=FileSystemStatistics(used_bytes=amount(wrote)),
        logs=FileSystemStatistics(used_bytes=amount(logs)),
    )
    return pod_of(name, stats=PodStatistics(containers=(entry,)))


def host(mode: Mode = Mode.ACT) -> EvictorHarness:
    """Create a host without reclaim steps, with an idle pod `big` and a writer `small`."""
    harness = EvictorHarness(rules_of(DISK, reclaim_steps=(), mode=mode))
    harness.pods = [writer("big", "9Gi"), writer("small", "1Mi")]
    return harness


def observe_disk(
    harness: EvictorHarness, nodefs: str, small: str, *, logs: str = "0", after: float = 30
) -> StepResult:
    """Observe `nodefs` free space and the given layer size of the pod `small`."""
    harness.pods = [pod for pod in harness.pods if pod.name != "small"]
    harness.pods.append(writer("small", small, logs))
    return harness.observe(signals={"nodefs.available": nodefs}, after=after)


def observe_second_writer(harness: EvictorHarness) -> Iterator[StepResult]:
    """Yield the steps during which a second workload fills the disk."""
    for size, left in (("3000Mi", "900Mi"), ("3300Mi", "600Mi"), ("3600Mi", "300Mi")):
        harness.pods = [writer("big", "9Gi"), writer("other", size)]
        yield harness.observe(signals={"nodefs.available": left}, after=30)


def limited(name: str, used: str, limit: str, **fields: object) -> Pod:
    """Build a pod with an emptyDir volume of the given usage and size limit."""
    volume = Volume(name="scratch", kind="emptyDir", size_limit=amount(limit))
    entry = VolumeStatistics(name="scratch", used_bytes=amount(used))
    return pod_of(
        name,
        stats=PodStatistics(volume=(entry,)),
        volumes=(volume,),
        containers=(Container(name="c"),),
        **fields,
    )


def with_volume(
    name: str,
    used: int | None,
    written: int | None = None,
    *,
    shared: bool = False,
    file_system: str = "nodefs",
) -> Pod:
    """Build a pod with an empty volume and one of `used` bytes. The pod `db` is protected."""
    volumes = (
        VolumeStatistics(name="empty", used_bytes=0, file_system="nodefs"),
        VolumeStatistics(name="data", used_bytes=used, file_system=file_system, shared=shared),
    )
    return pod_of(
        name, protected=name == "db", stats=PodStatistics(volume=volumes, written_bytes=written)
    )
