"""A node on an engine whose data root is a small file system."""

import io
import os
import tarfile
from pathlib import Path
from typing import Any

from tests.lab.projects import main_process

from lab.docker_engine import AS_BUILT, ENGINE_SCRIPT
from lab.node import Node
from lab.worker_processes import until

DISK_MIB = 96
THRESHOLD_MIB = 30
IMAGE = "bare"
IDLE = "trap 'exit 0' TERM; while :; do sleep 0.2; done"


class Machine:
    """Controls the engine and accesses its filesystem from the host."""

    def __init__(self, engine: Any, directory: Path) -> None:
        self.engine = engine
        self.directory = directory
        self.data = engine.socket.parent / "small"
        self.images = 0

    @property
    def disk(self) -> Path:
        """The engine's data root, reached through dockerd's mount namespace."""
        process = (self.engine.socket.parent / "dockerd.pid").read_text()
        return Path(f"/proc/{process}/root{self.data}")

    def run(
        self, name: str, *command: str, volume: str = "", stop_timeout: int = 1, **labels: str
    ) -> None:
        """Start a container from the empty image, with the host's /usr mounted."""
        arguments = [f"--label=evictd.{key}={value}" for key, value in labels.items()]
        arguments += [f"--volume={volume}"] if volume else []
        self.engine.docker(
            *("run", "--detach", "--network=none", f"--name={name}"),
            f"--stop-timeout={stop_timeout}",
            *("--volume=/usr:/usr:ro", *arguments, IMAGE, *command),
        )

    def run_idle(self, name: str, mebibytes: int) -> None:
        """Start a container that writes a file and then idles, and wait for the file."""
        self.run(name, "sh", "-c", f"head -c {mebibytes}M /dev/zero > /held; {IDLE}")
        file = Path(f"/proc/{main_process(self.engine, name)}/root/held")
        until(f"{name} is idle", lambda: file.exists() and file.stat().st_size == mebibytes << 20)

    def image(self, mebibytes: int, *tag: str) -> str:
        """Import an image of this size and return its ID. Without a tag it is a leftover."""
        self.images += 1
        file = self.directory / "image.tar"
        with tarfile.open(file, "w") as archive:
            for link in ("bin", "lib", "lib64"):
                entry = tarfile.TarInfo(link)
                entry.type, entry.linkname = tarfile.SYMTYPE, f"usr/{link}"
                archive.addfile(entry)
            entry = tarfile.TarInfo(f"content-{self.images}")
            entry.size = mebibytes << 20
            archive.addfile(entry, io.BytesIO(os.urandom(entry.size)))
        return str(self.engine.docker("import", AS_BUILT, str(file), *tag)).strip()

    def running(self) -> list[str]:
        """Return the names of the running containers."""
        return sorted(self.engine.docker("ps", "--format={{.Names}}").split())

    def wait_until_running(self, *names: str) -> None:
        """Wait until only these containers run. A direct stop ends before the engine notices."""
        until(f"only {names} run", lambda: self.running() == sorted(names))

    def available_mib(self) -> int:
        stats = os.statvfs(self.disk)
        return int(stats.f_bavail * stats.f_frsize) >> 20

    def fill(self) -> None:
        """Breach the threshold with a file that belongs to no container."""
        (self.disk / "foreign").write_bytes(bytes((self.available_mib() - THRESHOLD_MIB + 5) << 20))

    def clear(self) -> None:
        """Remove the filler files, all containers and dangling images."""
        (self.disk / "foreign").unlink(missing_ok=True)
        names = self.engine.docker("ps", "--all", "--quiet").split()
        if names:
            self.engine.docker("rm", "--force", *names)
        for file in self.disk.glob("**/recording-*"):
            file.unlink()
        self.engine.docker("image", "prune", "--force")


def node_on(machine: Machine, thresholds: dict[str, str], **extra: Any) -> Node:
    """Build a node that runs in the engine's mount namespace with these hard thresholds."""
    settings = {
        "mode": "act",
        "candidates": "all",
        "evictionHard": thresholds,
        "sources": {
            "intervalSeconds": 0.5,
            "fileSystems": {"nodefs": str(machine.data)},
            "pids": {"cgroup": f"/{machine.engine.cgroup}"},
            "runtimes": {"docker": {"socket": str(machine.engine.socket)}},
        },
        **extra,
    }
    environment = machine.engine.environment
    beside = ["env", *(f"{key}={environment[key]}" for key in environment if "ENGINE_" in key)]
    return Node(
        directory=machine.directory,
        settings=settings,
        beside=(*beside, str(ENGINE_SCRIPT), "beside"),
    )


BYTES = {"nodefs.available": f"{THRESHOLD_MIB}Mi"}
