"""Start benchmark workloads under each runtime. They end with the sandbox or guest."""

import os
import signal
import subprocess
import sys
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from lab.cgroups import MEMORY_CGROUPS
from lab.worker_processes import until

IDLE = ("sleep", "infinity")
BUSY = ("/usr/bin/sh", "-c", "while :; do :; done")
EMPTY_TAR = bytes(1024)
PREFORK = """
use IO::Socket::INET;
my $socket = IO::Socket::INET->new(LocalAddr => "127.0.0.1", Listen => 1) or die $!;
for (2 .. shift) { fork or last }
"""
CHANGE_USAGE = """
while (1) { my $block = "x"; $block x= 500_000 + rand 500_000; sleep 1; undef $block }
"""
RETURN_MEMORY = ("/usr/bin/env", "MALLOC_MMAP_THRESHOLD_=131072")
"""Makes glibc unmap each large block that is freed."""
HEALTH_CHECK = ("--health-cmd=true", "--health-interval=10s")


def build_idle_command(processes: int, *, is_active: bool) -> Sequence[str]:
    """Return a command that sleeps or, if it is active, changes its usage without growing.

    Several processes share a socket, like a server's workers.
    """
    if processes == 1 and not is_active:
        return IDLE
    script = (PREFORK if processes > 1 else "") + (CHANGE_USAGE if is_active else "sleep")
    return (*RETURN_MEMORY, "/usr/bin/perl", "-e", script, str(processes))


class Launcher(ABC):
    """Runs commands as workloads of one runtime."""

    settings: dict[str, Any]
    """The value of `sources.runtimes` that makes evictd manage these workloads."""

    @abstractmethod
    def prefix(self, name: str) -> list[str]:
        """Return a command prefix that runs a workload attached to standard input and output."""

    @abstractmethod
    def start(self, name: str, command: Sequence[str] = IDLE) -> None:
        """Start a workload in the background. By default it only sleeps."""

    @abstractmethod
    def remove(self, name: str) -> None:
        """Kill a workload that `start` started, if it still runs, and free its name."""


class CgroupLauncher(Launcher):
    def __init__(self, parent: str) -> None:
        self._parent = MEMORY_CGROUPS / parent
        self._pids: dict[str, int] = {}
        self.settings = {"docker": {"enabled": False}, "cgroup": {"parent": f"/{parent}"}}

    def prefix(self, name: str) -> list[str]:
        (self._parent / name).mkdir()
        return ["sh", "-ec", 'echo 0 >"$0/cgroup.procs"; exec "$@"', str(self._parent / name)]

    def start(self, name: str, command: Sequence[str] = IDLE) -> None:
        self._pids[name] = os.posix_spawnp("sh", [*self.prefix(name), *command], os.environ)

    def remove(self, name: str) -> None:
        pid = self._pids.pop(name)
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
        (self._parent / name).rmdir()


class DockerLauncher(Launcher):
    """Starts a private engine. Its containers mount the host's programs into an empty image."""

    def __init__(
        self, parent: str, restart_policy: str = "no", options: Sequence[str] = ()
    ) -> None:
        directory = tempfile.mkdtemp()
        socket = Path(directory, "docker.sock")
        Path(directory, "daemon.json").write_text("{}")
        command = (
            *("dockerd", f"--host=unix://{socket}", f"--config-file={directory}/daemon.json"),
            *(f"--data-root={directory}/data", f"--cgroup-parent=/{parent}"),
        )
        subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        until("dockerd listens", socket.exists)
        self._docker = docker = ("docker", f"--host=unix://{socket}")
        subprocess.check_output([*docker, "import", "-", "empty"], input=EMPTY_TAR)
        python = os.path.realpath(sys.base_prefix)  # Workloads run the interpreter's real path.
        paths = {"/bin", "/usr", "/lib", "/lib64", "/etc/ld.so.cache", python}
        volumes = (f"--volume={path}:{path}:ro" for path in paths if Path(path).exists())
        self._run = (
            *docker,
            "run",
            "--network=host",
            f"--restart={restart_policy}",
            *options,
            *volumes,
        )
        self.settings = {"docker": {"socket": str(socket)}}

    def prefix(self, name: str) -> list[str]:
        return [*self._run, f"--name={name}", "--interactive", "empty"]

    def start(self, name: str, command: Sequence[str] = IDLE) -> None:
        subprocess.check_output([*self._run, f"--name={name}", "--detach", "empty", *command])

    def remove(self, name: str) -> None:
        subprocess.check_output([*self._docker, "rm", "--force", name])


class SystemdLauncher(Launcher):
    """Starts transient services. For use in the guest only."""

    def __init__(self) -> None:
        self.settings = {"docker": {"enabled": False}, "systemd": {"units": ["idle-*", "hog-*"]}}

    def prefix(self, name: str) -> list[str]:
        return ["systemd-run", "--quiet", f"--unit={name}", "--pipe"]

    def start(self, name: str, command: Sequence[str] = IDLE) -> None:
        subprocess.run(["systemd-run", "--quiet", f"--unit={name}", *command], check=True)

    def remove(self, name: str) -> None:
        subprocess.run(["systemctl", "kill", "--signal=KILL", name], check=False)
        subprocess.run(["systemctl", "reset-failed", name], check=False)
