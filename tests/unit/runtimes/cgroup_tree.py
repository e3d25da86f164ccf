"""A fake cgroup tree for the cgroup runtime."""

from pathlib import Path

from evictd.runtimes import Listing
from evictd.runtimes.cgroup.runtime import CgroupPaths, CgroupRuntime

STAT = "{pid} (a ) name) S 1 1 1 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 {ticks} 0 0"


class Tree:
    """A fake procfs and cgroup v2 tree in a directory."""

    def __init__(self, root: Path) -> None:
        self.paths = CgroupPaths(cgroup=root / "cgroup", proc=root / "proc", run=root / "run")
        self.paths.cgroup.mkdir()
        (self.paths.cgroup / "cgroup.controllers").write_text("memory pids\n")
        (root / "proc" / "sys" / "kernel" / "random").mkdir(parents=True)
        (root / "proc" / "sys" / "kernel" / "random" / "boot_id").write_text("boot\n")
        (root / "proc" / "stat").write_text("cpu 1\nbtime 1764489600\n")

    def group(self, path: str, *pids: int, ticks: int = 100, **files: str) -> Path:
        """Create a cgroup with the given processes and control files."""
        directory = self.paths.cgroup / path
        directory.mkdir(parents=True, exist_ok=True)
        (directory / "cgroup.procs").write_text("".join(f"{pid}\n" for pid in pids))
        for name, text in files.items():
            (directory / name.replace("_", ".", 1)).write_text(text)
        for pid in pids:
            (self.paths.proc / str(pid)).mkdir(exist_ok=True)
            stat = self.paths.proc / str(pid) / "stat"
            stat.write_text(STAT.format(pid=pid, ticks=ticks + pid))
        return directory

    def runtime(self, parent: str = "/pods", own: int = 1) -> CgroupRuntime:
        return CgroupRuntime(parent, own_process_id=own, paths=self.paths)


def listed(runtime: CgroupRuntime) -> Listing:
    """Read a listing synchronously."""
    return runtime._read_listing()
