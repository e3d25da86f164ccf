"""Combine a response of the kubelet's Summary API with the node's pods."""

from collections.abc import Iterable

import msgspec
from msgspec import Struct, field

from evictd.core import structs
from evictd.core.signals import kubelet_summary
from evictd.core.signals.filesystems import CONTAINERFS, IMAGEFS, NODEFS, detect_layout
from evictd.core.signals.kubelet_summary import NodeSummary, RuntimeFileSystems, Summary
from evictd.core.time import Now
from evictd.workers.collector.observation import Readings
from evictd_schemas import Layout, Pod, PodStatistics, ProcessStatistics, Timestamp

SUMMARY_ENDPOINT = "stats/summary"


class _Model(Struct, frozen=True, rename="camel"):
    """Pod statistics are reduced to what rankings use, which keeps observations small."""


class _Memory(_Model, frozen=True):
    working_set_bytes: int | None = None


class _Disk(_Model, frozen=True):
    name: str = ""
    time: Timestamp | None = None
    used_bytes: int | None = None
    inodes_used: int | None = None
    pvc_ref: dict[str, str] | None = None


class _Container(_Model, frozen=True):
    name: str = ""
    memory: _Memory | None = None
    rootfs: _Disk | None = None
    logs: _Disk | None = None


class _PodReference(_Model, frozen=True):
    uid: str
    namespace: str = "default"
    name: str = ""


class _Pod(_Model, frozen=True):
    pod_ref: _PodReference
    memory: _Memory | None = None
    containers: tuple[_Container, ...] | None = None
    volume: tuple[_Disk, ...] = ()
    ephemeral_storage: _Disk | None = field(default=None, name="ephemeral-storage")
    process_stats: ProcessStatistics | None = field(default=None, name="process_stats")


class SummaryResponse(Summary, frozen=True, kw_only=True):
    """The statistics of a node and its pods."""

    pods: tuple[_Pod, ...] | None = None


def build_readings(
    summary: SummaryResponse, pods: Iterable[Pod], now: Now, *, complete: bool
) -> Readings:
    """Attach statistics to pods by UID, so that a recreated pod never gets its predecessor's."""
    statistics = {entry.pod_ref.uid: _convert_statistics(entry) for entry in summary.pods or ()}
    return Readings(
        now=now,
        signals=kubelet_summary.readings(summary),
        layout=_infer_layout(summary.node),
        pods=tuple(structs.replace(pod, stats=statistics.get(pod.runtime_id)) for pod in pods),
        pods_complete=complete,
    )


def _convert_statistics(entry: _Pod) -> PodStatistics:
    entry = structs.replace(entry, containers=entry.containers or ())
    return msgspec.json.decode(msgspec.json.encode(entry), type=PodStatistics)


def _infer_layout(node: NodeSummary) -> Layout | None:
    """Tell file systems apart by their size, because the Summary does not name their devices."""
    if node.fs is None:
        return None
    runtime = node.runtime or RuntimeFileSystems()
    images = runtime.image_fs or node.fs
    systems = {NODEFS: node.fs, IMAGEFS: images, CONTAINERFS: runtime.container_fs or images}
    return detect_layout({name: str(system.capacity_bytes) for name, system in systems.items()})
