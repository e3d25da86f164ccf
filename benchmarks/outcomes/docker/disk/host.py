"""A virtual Docker host whose `/var/lib` is a small ext4 file system on a loop device.

The mount exists only in the sandbox, so the kernel releases it and the device when that ends.
"""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks.outcomes.docker.engine import start_dockerd
from benchmarks.outcomes.host import MIB
from benchmarks.sandbox import enter_sandbox
from lab.cgroups import CGROUPS
from lab.docker_engine import DockerEngine

MEMORY_MIB = 4096
"""Enough that memory plays no part."""
CPU_SHARES = 32 * 1024
DISK = Path("/var/lib")
BALLAST = DISK / "ballast"


def enter_disk_host() -> str:
    """Rerun this program in the sandbox, and there return its cgroup."""
    return enter_sandbox(MEMORY_MIB).removesuffix("/jobs")


def format_disk(image: Path) -> None:
    """Create 4Gi with ext4's defaults: 262,144 inodes, and 5% of the blocks reserved for root."""
    subprocess.run(["mkfs.ext4", "-q", image, "4G"], check=True, stdout=subprocess.DEVNULL)


@contextmanager
def run_engine(cgroup: str, image: Path, logs: Path) -> Iterator[DockerEngine]:
    """Mount `image`, and run dockerd with its default data root. A clean exit leaves it intact."""
    subprocess.run(["mount", "-o", "loop", image, DISK], check=True)
    engine, dockerd = start_dockerd(cgroup, logs, DISK / "docker")
    yield engine
    dockerd.terminate()
    dockerd.wait(60)
    subprocess.run(["umount", DISK], check=True)


def raise_cpu_priority(cgroup: str, shares: int = CPU_SHARES) -> None:
    """Keep other work on the machine, such as the setup of other runs, from starving this host."""
    (CGROUPS / "cpu" / cgroup / "cpu.shares").write_text(str(shares))


def read_available() -> tuple[int, int]:
    """Return the MiB and the inodes that a user other than root can still take."""
    statistics = os.statvfs(DISK)
    return statistics.f_bavail * statistics.f_frsize // MIB, statistics.f_favail


def add_ballast(available_mib: int, available_inodes: int | None) -> None:
    """Fill the disk until so much is left. None leaves the inodes as they are."""
    BALLAST.mkdir()
    if available_inodes is not None:
        for number in range(read_available()[1] - available_inodes):
            os.mknod(f"{BALLAST}/{number}")
    with (BALLAST / "space").open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, (read_available()[0] - available_mib) * MIB)


def release_ballast() -> None:
    """Free the ballast's space and a few inodes, which the engine needs to remove containers."""
    for path in (BALLAST / "space", *(BALLAST / str(number) for number in range(1000))):
        path.unlink(missing_ok=True)
