"""The sandboxed host on which an incident runs: its cgroups, memory and processes.

It has its own PID and network namespaces. Every daemon sees the same available memory: the limit
minus the usage, plus file pages. The kernel kills as soon as the cgroup is full.
"""

import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from benchmarks.sandbox import enter_sandbox
from lab.cgroups import CGROUPS, IS_CGROUP_V1, MEMORY_CGROUPS

MIB = 1 << 20
CAPACITY_MIB = 2048
SHARED_MEMORY = Path("/dev/shm")  # noqa: S108 - a private tmpfs
BALLAST = SHARED_MEMORY / "ballast"
MEMINFO_PERIOD_SECONDS = 0.005
VMSTAT_PERIOD_SECONDS = 0.05


def read_counters(path: Path) -> dict[str, int]:
    return {name: int(value) for name, value in map(str.split, path.read_text().splitlines())}


def count_oom_kills() -> int:
    """Return the count in `/proc/vmstat`, since a cgroup's disappears with its container."""
    return read_counters(Path("/proc/vmstat"))["oom_kill"]


def _cover_proc_file(name: str) -> None:
    Path("/run", name).touch()
    subprocess.run(["mount", "--bind", f"/run/{name}", f"/proc/{name}"], check=True)


class Host:
    """The sandbox's cgroup `name`, in the memory, block I/O and unified (for PSI) hierarchies."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.memory = MEMORY_CGROUPS / name
        self._unified, self._io = CGROUPS / "unified" / name, CGROUPS / "blkio" / name
        self._children: list[subprocess.Popen[bytes]] = []

    def available_mib(self) -> float:
        """Return the limit minus the usage, counting file pages as available."""
        statistics = read_counters(self.memory / "memory.stat")
        cache = statistics["total_active_file"] + statistics["total_inactive_file"]
        usage = int((self.memory / "memory.usage_in_bytes").read_text())
        return max(0, CAPACITY_MIB - (usage - cache) / MIB)

    def read_cpu_stall_seconds(self) -> float:
        """Return for how long the host has had work to do, but no core."""
        return int((self._unified / "cpu.pressure").read_text().rpartition("=")[2]) / 1e6

    def publish_meminfo(self, period_seconds: float) -> None:
        """Make `/proc/meminfo` agree with `available_mib`. lxcfs counts shared memory as free."""
        _cover_proc_file("meminfo")
        threading.Thread(target=self._rewrite_meminfo, args=[period_seconds], daemon=True).start()

    def hide_vmstat(self) -> None:
        """Hide the kernel's count of OOM kills, which includes those outside the sandbox."""
        _cover_proc_file("vmstat")

    def publish_vmstat(self) -> None:
        """Make `/proc/vmstat` count only the OOM kills in this host's Docker containers."""
        _cover_proc_file("vmstat")
        threading.Thread(target=self._rewrite_vmstat, daemon=True).start()

    def _rewrite_vmstat(self) -> None:
        os.nice(-10)  # applies to this thread
        descriptor = os.open("/run/vmstat", os.O_WRONLY)
        kills: dict[int, int] = {}  # by inode, since a restart creates a cgroup of the same name
        while True:
            with suppress(OSError):  # a cgroup has just been removed
                for path in self.memory.glob("docker/*/memory.oom_control"):
                    kills[path.stat().st_ino] = read_counters(path)["oom_kill"]
            os.pwrite(descriptor, b"oom_kill %d\n" % sum(kills.values()), 0)
            time.sleep(VMSTAT_PERIOD_SECONDS)

    def _rewrite_meminfo(self, period_seconds: float) -> None:
        os.nice(-10)  # applies to this thread
        descriptor = os.open("/run/meminfo", os.O_WRONLY)
        while True:
            sizes = {"MemTotal": CAPACITY_MIB, "MemAvailable": self.available_mib()}
            sizes |= {"SwapTotal": 0, "SwapFree": 0}
            text = "".join(f"{name}: {int(mib * 1024):12} kB\n" for name, mib in sizes.items())
            os.pwrite(descriptor, text.encode(), 0)
            time.sleep(period_seconds)

    def prepare(self) -> None:
        self._io.mkdir()
        self.mount_shared_memory()

    def mount_shared_memory(self) -> None:
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", SHARED_MEMORY], check=True)

    def start(self, cgroup: str, command: list[str], directory: Path) -> subprocess.Popen[bytes]:
        """Start a command in a child cgroup, logging to a file named after that cgroup."""
        directories = (self.memory / cgroup, self._unified / cgroup, self._io)
        for path in directories:
            path.mkdir(parents=True, exist_ok=True)
        script = 'for _ in 1 2 3; do echo 0 >"$1/cgroup.procs"; shift; done; exec "$@"'
        name = Path(cgroup).name
        with (directory / f"{name}.log").open("ab") as log:
            child = subprocess.Popen(
                ["sh", "-ec", script, name, *directories, *command],
                cwd=directory,
                env={**os.environ, "WORKLOAD": name},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self._children.append(child)
        return child

    def leave_available(self, mib: float) -> None:
        """Resize a file in memory so that `mib` are left, whatever the daemon's own size."""
        with BALLAST.open("ab") as ballast:
            size = ballast.tell() + int((self.available_mib() - mib) * MIB)
            if size <= 0:
                raise RuntimeError(f"the workloads leave less than {mib} MiB")
            ballast.truncate(size)
            os.posix_fallocate(ballast.fileno(), 0, size)

    def drop_caches(self) -> None:
        """Free the page cache, and the kernel's caches, which `available_mib` counts as used."""
        os.sync()
        (self.memory / "memory.force_empty").write_text("0")

    def remove_ballast(self) -> None:
        BALLAST.unlink(missing_ok=True)

    def throttle_reads(self, path: Path, mib_per_second: int) -> None:
        device = path.stat().st_dev
        rule = f"{os.major(device)}:{os.minor(device)} {mib_per_second * MIB}"
        (self._io / "blkio.throttle.read_bps_device").write_text(rule)

    def pids(self, cgroup: str) -> list[int]:
        return list(map(int, (self.memory / cgroup / "cgroup.procs").read_text().split()))

    def oom_kills(self, cgroup: str) -> int:
        return read_counters(self.memory / cgroup / "memory.oom_control")["oom_kill"]

    def cgroups(self) -> list[str]:
        """Return the child cgroups, innermost first."""
        paths = (path for path in self.memory.rglob("*") if path.is_dir())
        return sorted((str(path.relative_to(self.memory)) for path in paths), reverse=True)

    def clean_up(self) -> None:
        """Kill every process in the child cgroups, and undo `prepare` and `start`."""
        cgroups = self.cgroups()
        while pids := [pid for cgroup in cgroups for pid in self.pids(cgroup)]:
            for pid in pids:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            time.sleep(0.1)
        while self._children:
            self._children.pop().wait()
        subprocess.run(["umount", SHARED_MEMORY], check=True)
        for cgroup in cgroups:
            (self.memory / cgroup).rmdir()
            with suppress(FileNotFoundError):
                (self._unified / cgroup).rmdir()
        for path in (self._unified, self._io):
            path.rmdir()


def require_host(programs: Iterable[str], packages: str) -> None:
    """Exit unless this machine has the hybrid cgroup layout and the programs."""
    if not IS_CGROUP_V1 or not (CGROUPS / "unified").is_dir():
        sys.exit("this benchmark needs the hybrid cgroup layout: v1 controllers beside a v2 tree")
    if not all(map(shutil.which, programs)):
        sys.exit(f"run `apt-get install {packages}` first")


def enter_host(meminfo_period_seconds: float = MEMINFO_PERIOD_SECONDS) -> Host:
    """Rerun this program in the sandbox, and there return its host."""
    host = Host(enter_sandbox(CAPACITY_MIB).removesuffix("/jobs"))
    host.publish_meminfo(meminfo_period_seconds)
    return host
