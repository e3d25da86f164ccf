"""Run a benchmark on a small virtual host. Needs root and Debian's lxcfs.

The host is a memory-limited cgroup with its own PID, mount and network namespaces, and a
`/proc/meminfo` that describes the cgroup. A low-memory killer inside it can therefore see and
signal only the benchmark's processes, and the kernel kills all of them when the benchmark exits.
"""

import ctypes
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from lab.cgroups import CGROUPS, IS_CGROUP_V1, MEMORY_CGROUPS
from lab.worker_processes import until

CGROUP_VARIABLE = "BENCHMARK_CGROUP"
PROCESS_NAME = "benchmark"
"""Tells the benchmark apart from its Python workloads."""
CLONE_NEWNS = 0x20000
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
DIE_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL")
INIT = """
echo 0 >"$1/cgroup.procs"
mount --bind "$2" /proc/meminfo
ip link set lo up
shift 2
"$@" &
wait $!
"""
"""The virtual host's process 1, which stays to reap orphans."""


def enter_sandbox(memory_mib: int) -> str:
    """Rerun this program on a virtual host, and there return the parent cgroup for workloads.

    The original process does not return: it cleans up and exits with the program's exit code.
    """
    if os.getppid() == 1 and CGROUP_VARIABLE in os.environ:
        Path("/proc/self/comm").write_text(PROCESS_NAME)
        return f"{os.environ[CGROUP_VARIABLE]}/jobs"
    if os.geteuid() != 0 or not all(map(shutil.which, ("lxcfs", "earlyoom", "ip"))):
        sys.exit("run as root, after `apt-get install lxcfs earlyoom iproute2`")
    for number in STOP_SIGNALS:
        signal.signal(number, lambda received, _frame: sys.exit(128 + received))
    with ExitStack() as stack:
        try:
            sys.exit(_start_host(stack, memory_mib).wait())
        finally:
            signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)


def _start_host(stack: ExitStack, memory_mib: int) -> subprocess.Popen[bytes]:
    directory = stack.enter_context(tempfile.TemporaryDirectory())
    Path(directory).chmod(0o711)  # the managed broker runs as another user
    meminfo = _mount_lxcfs(stack)
    name = f"evictd-bench-{os.getpid()}"
    stack.callback(until, f"cgroup {name} is removed", lambda: _try_remove_cgroup(name))
    cgroup = _create_cgroup(name, memory_mib)
    unshare = ("unshare", "--pid", "--net", "--mount-proc", "--kill-child")
    program = (sys.executable, "-u", *sys.orig_argv[1:])
    host = subprocess.Popen(
        [*DIE_WITH_PARENT, *unshare, "sh", "-ec", INIT, "init", cgroup, meminfo, *program],
        env={**os.environ, CGROUP_VARIABLE: name, "TMPDIR": directory},
    )
    stack.enter_context(host)
    stack.callback(host.kill)
    return host


def make_mounts_private() -> None:
    """Give this process its own mount namespace, so that its mounts end with it."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
        sys.exit(f"cannot create a mount namespace: {os.strerror(ctypes.get_errno())}")
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)


def _mount_lxcfs(stack: ExitStack) -> Path:
    """Mount lxcfs in a private `/run`, which also hides the host's sockets. Return its meminfo."""
    make_mounts_private()
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
    mount = Path("/run/virtual")
    mount.mkdir()
    lxcfs = subprocess.Popen(
        [*DIE_WITH_PARENT, "nice", "-n-20", "lxcfs", "--foreground", "--disable-swap", mount],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    stack.enter_context(lxcfs)
    stack.callback(lxcfs.kill)
    until("lxcfs is mounted", (mount / "proc/meminfo").exists)
    return mount / "proc/meminfo"


def _create_cgroup(name: str, memory_mib: int) -> Path:
    """Create the limited cgroup and return the directory that process 1 joins."""
    cgroup = MEMORY_CGROUPS / name
    (cgroup / "jobs").mkdir(parents=True)
    if IS_CGROUP_V1:
        (cgroup / "memory.limit_in_bytes").write_text(f"{memory_mib}M")
        return cgroup
    (cgroup / "memory.max").write_text(f"{memory_mib}M")
    for parent in (cgroup, cgroup / "jobs"):
        (parent / "cgroup.subtree_control").write_text("+memory")
    # On v2 only leaves hold processes. lxcfs reports the parent of a leaf with this name.
    (cgroup / "init.scope").mkdir()
    return cgroup / "init.scope"


def _try_remove_cgroup(name: str) -> bool:
    """Remove the cgroup from every hierarchy. Return False while its processes are exiting."""
    try:
        for root in (CGROUPS / name, *CGROUPS.glob(f"*/{name}")):
            for directory, _, _ in os.walk(root, topdown=False):
                Path(directory).rmdir()
    except OSError:
        return False
    return True
