"""A host that deploys images onto a real engine whose storage is a small tmpfs."""

import os
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.lab.podman.service import podman_service
from tests.rigs.images.registry import Registry, build_layer

from evictd.core.disk.image_gc import usage_percent
from lab.docker_engine import AS_BUILT, DockerEngine, make_engine
from lab.node import Node

STORES = ("classic", "containerd", "podman")
DISK_MIB = 200
IDLE = ("sh", "-c", "trap 'exit 0' TERM; sleep 3000 & wait")


@dataclass(kw_only=True)
class Host:
    """An engine's client and storage, and a directory for the test's files."""

    docker: Callable[..., str]
    socket: Path
    disk: Path
    directory: Path

    def usage_percent(self) -> int:
        stats = os.statvfs(self.disk)
        return usage_percent(stats.f_bavail, stats.f_blocks)

    def available_bytes(self) -> int:
        stats = os.statvfs(self.disk)
        return stats.f_bavail * stats.f_frsize

    def load(self, size: int, *name: str) -> None:
        """Import an image, which no registry has."""
        (self.directory / "layer.tar").write_bytes(build_layer(size))
        self.docker("import", AS_BUILT, str(self.directory / "layer.tar"), *name)

    def start(self, name: str, image: str) -> None:
        """Run a workload that evictd may evict."""
        options = ("--network=none", "--volume=/usr:/usr:ro", "--label=evictd.priority=low")
        self.docker("run", "--detach", f"--name={name}", *options, image, *IDLE)

    def replace(self, number: int, image: str) -> None:
        """Start a release, and remove the previous one after checking that it still runs."""
        self.start(f"web-{number}", image)
        if number > 1:
            assert f"web-{number - 1}" in self.list_running()
            self.docker("rm", "--force", f"web-{number - 1}")

    def list_running(self) -> list[str]:
        return sorted(self.docker("ps", "--format={{.Names}}").split())

    def list_tags(self) -> set[str]:
        """Return the tags of all images, without the repository."""
        return set(self.docker("images", "--format={{.Tag}}").split()) - {"<none>"}

    def build_node(self, **settings: Any) -> Node:
        """Build evictd for this host, in act mode and with the default eviction thresholds."""
        sources = {
            "intervalSeconds": 1,
            "fileSystems": {"nodefs": str(self.disk)},
            "runtimes": {"docker": {"socket": str(self.socket)}},
        }
        self.directory.chmod(0o711)
        directory = Path(tempfile.mkdtemp(dir=self.directory))
        return Node(directory=directory, settings={"mode": "act", "sources": sources, **settings})


def connect(engine: DockerEngine, directory: Path) -> Host:
    """Wrap a Docker Engine that was started with `ENGINE_DATA_MIB`."""
    process = (engine.socket.parent / "dockerd.pid").read_text()
    disk = Path(f"/proc/{process}/root{engine.socket.parent}/small")
    return Host(docker=engine.docker, socket=engine.socket, disk=disk, directory=directory)


@contextmanager
def run_host(store: str, registry: Registry, directory: Path) -> Iterator[Host]:
    """Run an engine with one of the `STORES`."""
    if store == "podman":
        options = {"PODMAN_DATA_MIB": str(DISK_MIB), "PODMAN_REGISTRY": registry.address}
        with podman_service("root", DOCKER_BUILDKIT="0", **options) as podman:
            root = podman.socket.parents[2]
            disk = Path(f"/proc/{(root / 'service.pid').read_text().strip()}/root{root}/storage")
            yield Host(docker=podman.docker, socket=podman.socket, disk=disk, directory=directory)
        return
    options = {"ENGINE_CONTAINERD_STORE": "1"} if store == "containerd" else {}
    with make_engine(ENGINE_DATA_MIB=str(DISK_MIB), **options) as engine:
        engine.restart("host")  # to reach the registry
        status = engine.docker("info", "--format={{.DriverStatus}}")
        assert ("io.containerd.snapshotter" in status) == (store == "containerd")
        yield connect(engine, directory)
