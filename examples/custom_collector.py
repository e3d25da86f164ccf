"""A collector with its own stop. Its workloads are directories in a cache of 100 MiB.

    .venv/bin/python examples/custom_collector.py mqtt://operator:PASSWORD@127.0.0.1:18830 cache-1

It prints the path of a new, temporary cache. See docs/guides/replacing-a-worker.md.
"""

import asyncio
import shutil
import sys
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path
from uuid import uuid4

from evictd.client import Cache, connect
from evictd_schemas import (
    ContainerStatistics,
    Eviction,
    FileSystemStatistics,
    Observation,
    OrderStatus,
    Pod,
    PodStatistics,
    Report,
    SignalReading,
    topics,
)

CAPACITY_BYTES = 100 << 20
INTERVAL_SECONDS = 1
LAST_RESPONDER = "imperative-eviction.k8s.io/evictor"
"""Every Eviction ends with this responder, which stops the workload."""

uids: dict[Path, str] = {}
"""A UID identifies one instance, so a directory that is created again gets a new one."""


def sample(root: Path, node: str) -> Observation:
    """Report the cache as `nodefs`, and each directory as a pod with one container."""
    pods, free_bytes = [], CAPACITY_BYTES
    for directory in filter(Path.is_dir, root.iterdir()):
        used_bytes = sum(path.lstat().st_size for path in directory.rglob("*"))
        free_bytes -= used_bytes
        uid = uids.setdefault(directory, str(uuid4()))
        usage = FileSystemStatistics(used_bytes=used_bytes)
        stats = PodStatistics(containers=(ContainerStatistics(name="files", rootfs=usage),))
        pods.append(Pod(namespace="cache", name=directory.name, uid=uid, stats=stats))

    reading = SignalReading(available=max(free_bytes, 0), capacity=CAPACITY_BYTES)
    return Observation(
        node=node,
        time=datetime.now(UTC),
        sequence=time.time_ns() // 1_000_000,  # It must also increase across restarts.
        interval_seconds=INTERVAL_SECONDS,
        signals={"nodefs.available": reading},
        pods=tuple(pods),
    )


def stop(cache: Cache, node: str, eviction: Eviction) -> None:
    """Delete the target, and report that. A dry run and a newer instance are left alone."""
    target, is_real = eviction.spec.target.pod, not eviction.status.dry_run
    for directory, uid in tuple(uids.items()):
        if is_real and target and uid == target.uid:
            shutil.rmtree(directory)
            del uids[directory]

    metadata, now = eviction.metadata, datetime.now(UTC)
    report = Report(eviction_uid=metadata.uid, completion_time=now, target_gone=is_real)
    names = {"namespace": metadata.namespace, "name": metadata.name}
    cache.publish(topics.REPORT, report, node, **names, **topics.levels(LAST_RESPONDER))


async def main(root: Path, broker: str, node: str) -> None:
    async with (
        connect(broker, node, worker="collector") as collector,
        connect(broker, node, worker="responder") as responder,
    ):
        while True:
            for entry in responder.objects(topics.EVICTION):
                chain = entry.message.status.target_responders
                if any(item.name == LAST_RESPONDER and item.state == "Active" for item in chain):
                    stop(responder, node, entry.message)
            for order in responder.objects(topics.ORDER):  # There are no images to reclaim first.
                status = OrderStatus(order_uid=order.message.uid, state="Finished")
                responder.publish(topics.ORDER_STATUS, status, node, **order.parsed_topic.names)

            collector.publish(topics.OBSERVATION, sample(root, node), node)
            await asyncio.sleep(INTERVAL_SECONDS)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as cache_directory:
        print(cache_directory, flush=True)
        asyncio.run(main(Path(cache_directory), *sys.argv[1:]))
