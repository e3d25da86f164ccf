"""Start benchmark workloads under each runtime. They end with the sandbox or guest."""

import os
import subprocess
import sys
import tempfile
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any

from benchmarks.sandbox import MEMORY_CGROUPS

ENGINE_SCRIPT = Path(__file__).parents[1] / "tests/lab/engine/engine.sh"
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
        variables = {"ENGINE_FOLDER": directory, "ENGINE_CGROUP": parent}
        subprocess.run([ENGINE_SCRIPT, "start", "host"], env=os.environ | variables, check=True)
        docker = ("docker", f"--host=unix://{directory}/docker.sock")
        subprocess.check_output([*docker, "import", "-", "empty"], input=EMPTY_TAR)
        paths = {"/usr", "/lib", "/lib64", "/etc/ld.so.cache", sys.base_prefix}
        volumes = (f"--volume={path}:{path}:ro" for path in paths if Path(path).exists())
        self._run = (*docker, "run", "--network=host", *volumes)
        self.settings = {"docker": {"socket": f"{directory}/docker.sock"}}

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
