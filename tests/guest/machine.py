"""The guest as a whole: its memory, swap, kernel log and host processes."""

import ctypes
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.guest.units import systemctl, unit_property

from lab.docker_engine import run_program

PROC = Path("/proc")
MEMORY_USER = Path(__file__).with_name("memory_user.py")
CALL_SECONDS = 600
"""The longest call is `docker compose up`, which takes minutes under emulation."""
SWAP_FILE = Path("/var/lib/docker/swap")
ZRAM = Path("/sys/block/zram0")


def run(*command: str | Path, directory: Path | None = None) -> str:
    """Run a program, assert that it succeeds, and return its stdout."""
    return run_program(
        *map(str, command), environment=dict(os.environ), seconds=CALL_SECONDS, directory=directory
    )


def read_mib(file: Path, key: str) -> int:
    """Return a field of a file like /proc/meminfo, or 0 if the field or its process is gone."""
    with suppress(FileNotFoundError, ProcessLookupError):
        if match := re.search(rf"^{key}:\s+(\d+) kB", file.read_text(), re.MULTILINE):
            return int(match[1]) >> 10
    return 0


def available_mib() -> int:
    return read_mib(PROC / "meminfo", "MemAvailable")


def size_mib(pid: int) -> int:
    """Return the resident and swapped memory of a process, by which the OOM killer chooses."""
    return sum(read_mib(PROC / str(pid) / "status", key) for key in ("VmRSS", "VmSwap"))


def is_running(pid: int) -> bool:
    """Return whether a process still has an address space, even if none of it is resident."""
    with suppress(FileNotFoundError, ProcessLookupError):
        return "VmSize:" in (PROC / str(pid) / "status").read_text()
    return False


def oom_score_adj(pid: int) -> int | None:
    """Return None if the process is gone."""
    with suppress(FileNotFoundError, ProcessLookupError):
        return int((PROC / str(pid) / "oom_score_adj").read_text())
    return None


def open_files(pid: int) -> list[Path]:
    """Return the files that a process has open, without those that it closes meanwhile."""
    files = []
    for descriptor in (PROC / str(pid) / "fd").iterdir():
        with suppress(FileNotFoundError):
            files.append(descriptor.readlink())
    return files


def raised_scores() -> dict[int, int]:
    """Return every positive `oom_score_adj` by PID."""
    pids = (int(entry.name) for entry in PROC.glob("[0-9]*"))
    return {pid: score for pid in pids if (score := oom_score_adj(pid) or 0) > 0}


def count_oom_kills() -> int:
    """Return the kills since boot. This starts no program, which takes minutes while thrashing."""
    return int(re.findall(r"oom_kill (\d+)", (PROC / "vmstat").read_text())[0])


def oom_victims() -> list[int]:
    """Return the PIDs that the kernel has killed since its log was last cleared."""
    return [int(pid) for pid in re.findall(r"Killed process (\d+)", run("dmesg"))]


def oom_victim_cgroups() -> set[str]:
    """Return the cgroups of `oom_victims`. The kernel logs at most ten of them in five seconds."""
    return set(re.findall(r"task_memcg=([^,]+),", run("dmesg")))


def cgroup_of(pid: int) -> str:
    return (PROC / str(pid) / "cgroup").read_text().strip().removeprefix("0::")


def limit_reads(pid: int, disk: str, mib_per_second: int) -> None:
    """Throttle the cgroup of a process. The guest's engine does not apply its own read limits."""
    device = Path(disk).stat().st_rdev
    limit = f"{os.major(device)}:{os.minor(device)} rbps={mib_per_second << 20}"
    Path(f"/sys/fs/cgroup{cgroup_of(pid)}/io.max").write_text(limit)


def find_oldest_process(command: str) -> int | None:
    """Return the oldest process whose command line starts with `command`, or None."""
    search = ("pgrep", "--oldest", "--full", f"^{command}")
    found = subprocess.run(search, check=False, capture_output=True).stdout
    return int(found) if found else None


def apparmor_denials() -> list[str]:
    """Return the denials since the kernel's log was last cleared."""
    return re.findall(r'apparmor="DENIED".*', run("dmesg"))


@contextmanager
def swap_enabled(kind: str, mebibytes: int) -> Iterator[None]:
    """Provide swap of the kind `disk`, `zram` or `none`."""
    if kind == "none":
        yield
        return
    if kind == "zram":
        run("modprobe", "zram")
        (ZRAM / "disksize").write_text(f"{mebibytes}M")
        device = Path("/dev", ZRAM.name)
    else:
        device = SWAP_FILE
        device.touch(0o600)
        run("fallocate", f"--length={mebibytes}M", device)
    run("mkswap", device)
    run("swapon", device)
    try:
        yield
    finally:
        run("swapoff", device)
        if kind == "zram":
            (ZRAM / "reset").write_text("1")
        else:
            device.unlink()


@contextmanager
def host_process(name: str, program: str, mebibytes: int) -> Iterator[int]:
    """Run a `memory_user` program as an ordinary user in its own unit, and yield its PID."""
    command = ("python3", "-I", "-S", MEMORY_USER, program, str(mebibytes))
    run("systemd-run", f"--unit={name}", "--uid=nobody", "--service-type=exec", *command)
    try:
        yield int(unit_property(name, "MainPID"))
    finally:
        subprocess.run(["systemctl", "stop", name], check=False, capture_output=True)  # may be gone
        systemctl("reset-failed")


def lock_own_code() -> None:
    """Keep this interpreter and its libraries in memory, for every process that runs them."""
    mlock = ctypes.CDLL(None, use_errno=True).mlock
    mlock.argtypes = (ctypes.c_size_t, ctypes.c_size_t)
    read_only_files = r"^(\w+)-(\w+) r-.p \S+ \S+ \d+ +(/.*)$"
    mappings = (PROC / "self/maps").read_text()
    for start, end, file in re.findall(read_only_files, mappings, re.MULTILINE):
        if mlock(int(start, 16), int(end, 16) - int(start, 16)) != 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), file)
