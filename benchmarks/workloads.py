"""Start benchmark workloads under each runtime. They end with the sandbox or guest."""

import os
import subprocess
import sys
import tempfile
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any

from tests.worker_processes import until

from benchmarks.sandbox import MEMORY_CGROUPS

IDLE = ("sleep", "infinity")
EMPTY_TAR = bytes(1024)


class Launcher(ABC):
    """Runs commands as workloads of one runtime."""

    settings: dict[str, Any]
    """The value of `sources.runtimes` that makes evictd manage these workloads."""

    @abstractmethod
    def prefix(self, name: str) -> list[str]:
        """Return a command prefix that runs a workload attached to standard input and output."""

    @abstractmethod
    def start_idle(self, name: str) -> None:
        """Start a workload that only sleeps."""


class CgroupLauncher(Launcher):
    def __init__(self, parent: str) -> None:
        self._parent = MEMORY_CGROUPS / parent
        self.settings = {"docker": {"enabled": False}, "cgroup": {"parent": f"/{parent}"}}

    def prefix(self, name: str) -> list[str]:
        (self._parent / name).mkdir()
        return ["sh", "-ec", 'echo 0 >"$0/cgroup.procs"; exec "$@"', str(self._parent / name)]

    def start_idle(self, name: str) -> None:
        os.posix_spawnp("sh", [*self.prefix(name), *IDLE], os.environ)


class DockerLauncher(Launcher):
    """Starts a private engine. Its containers mount the host's programs into an empty image."""

    def __init__(self, parent: str) -> None:
        directory = tempfile.mkdtemp()
        socket = Path(directory, "docker.sock")
        Path(directory, "daemon.json").write_text("{}")
        command = (
            *("dockerd", f"--host=unix://{socket}", f"--config-file={directory}/daemon.json"),
            *(f"--data-root={directory}/data", f"--cgroup-parent=/{parent}"),
            *("--bridge=none", "--iptables=false"),
        )
        subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        until("dockerd listens", socket.exists)
        docker = ("docker", f"--host=unix://{socket}")
        subprocess.check_output([*docker, "import", "-", "empty"], input=EMPTY_TAR)
        paths = {"/usr", "/lib", "/lib64", "/etc/ld.so.cache", sys.base_prefix}
        volumes = (f"--volume={path}:{path}:ro" for path in paths if Path(path).exists())
        self._run = (*docker, "run", "--network=host", *volumes)
        self.settings = {"docker": {"socket": str(socket)}}

    def prefix(self, name: str) -> list[str]:
        return [*self._run, f"--name={name}", "--interactive", "empty"]

    def start_idle(self, name: str) -> None:
        subprocess.check_output([*self._run, f"--name={name}", "--detach", "empty", *IDLE])


class SystemdLauncher(Launcher):
    """Starts transient services. For use in the guest only."""

    def __init__(self) -> None:
        self.settings = {"docker": {"enabled": False}, "systemd": {"units": ["idle-*", "hog-*"]}}

    def prefix(self, name: str) -> list[str]:
        return ["systemd-run", "--quiet", f"--unit={name}", "--pipe"]

    def start_idle(self, name: str) -> None:
        subprocess.run(["systemd-run", "--quiet", f"--unit={name}", *IDLE], check=True)
