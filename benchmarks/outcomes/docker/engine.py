"""The virtual host's Docker engine, and the healthy containers that run on it.

The engine and all that it runs are inside the host's cgroup. A cgroup namespace gives containers
the usual names of cgroup v1, such as `/docker/ID`. The base images are the lab's stand-ins.
"""

import os
import subprocess
import tempfile
from pathlib import Path

from benchmarks.outcomes.host import Host, enter_host
from benchmarks.reaction.compose import ARCHIVE_VARIABLE, build_images
from benchmarks.workloads import EMPTY_TAR
from lab.docker_engine import ENGINE_CACHE, PREPARATION_SECONDS, DockerEngine
from lab.paths import PROGRAMS
from lab.worker_processes import until

SOCKET = Path("/run/docker.sock")
"""The default, which the Compose file mounts. The sandbox has its own `/run`."""
LAUNCHER = Path(__file__).resolve().with_name("dockerd.sh")
SERVICE, WORKER, WEB = "redis", "worker", "web"
SERVICE_DATA_MIB = 896
"""Redis takes about 950Mi to hold it."""
WEB_MIB = 20
HOST_PATHS = ("/usr", "/bin", "/lib", "/lib64", "/etc/ld.so.cache", PROGRAMS)


def enter_docker_host(images: Path | None) -> tuple[Host, DockerEngine, Path]:
    """Rerun this program in the sandbox, and there return its host, engine and scratch directory.

    `images` is the archive of `build_images`.
    """
    build_images(images)
    host = enter_host()
    host.mount_shared_memory()
    directory = Path(tempfile.mkdtemp())  # removed with the sandbox
    return host, start_engine(host, directory), directory


def start_engine(host: Host, directory: Path) -> DockerEngine:
    """Start dockerd and load the images. It runs until the sandbox ends."""
    engine, _ = start_dockerd(host.name, directory, directory / "data")
    load_images(engine, directory)
    host.drop_caches()
    return engine


def start_dockerd(
    cgroup: str, directory: Path, data_root: Path
) -> tuple[DockerEngine, subprocess.Popen[bytes]]:
    client = directory / "client"
    client.mkdir()
    (client / "cli-plugins").symlink_to(ENGINE_CACHE / "client/cli-plugins")
    (directory / "daemon.json").write_text("{}")
    options = (f"--config-file={directory}/daemon.json", f"--data-root={data_root}")
    with (directory / "dockerd.log").open("wb") as log:
        dockerd = subprocess.Popen([LAUNCHER, cgroup, *options], stdout=log, stderr=log)
    until("dockerd listens", lambda: SOCKET.exists() or dockerd.poll() is not None)
    if dockerd.poll() is not None:
        raise RuntimeError(f"dockerd exited: {(directory / 'dockerd.log').read_text()}")
    variables = {"DOCKER_HOST": f"unix://{SOCKET}", "DOCKER_CONFIG": str(client)}
    environment = {**os.environ, **variables}
    return DockerEngine(socket=SOCKET, cgroup=cgroup, environment=environment), dockerd


def load_images(engine: DockerEngine, directory: Path) -> None:
    """Load the archive of `build_images`, and add the image `empty`."""
    engine.docker("load", f"--input={os.environ[ARCHIVE_VARIABLE]}", seconds=PREPARATION_SECONDS)
    (directory / "empty.tar").write_bytes(EMPTY_TAR)
    engine.docker("import", str(directory / "empty.tar"), "empty")


def is_running(pid: int) -> bool:
    """Return whether the process exists and has not released its memory."""
    return bool(read_command(pid))


def read_command(pid: int) -> bytes:
    """Return the NUL-separated command line, which is empty once the process is exiting."""
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    except FileNotFoundError, ProcessLookupError:
        return b""


class Neighbors:
    """Redis and the bystanders. They run the host's programs, and are kept between runs."""

    def __init__(self, engine: DockerEngine) -> None:
        self._engine = engine
        self._commands: dict[str, str] = {}
        self.pids: dict[str, int] = {}

    def ensure_running(self, worker_mib: int) -> None:
        """Replace the containers that have ended or have another size, and wait for them."""
        commands = {
            SERVICE: f"redis {SERVICE_DATA_MIB}",
            WORKER: f"python {worker_mib}",
            WEB: f"python {WEB_MIB}",
        }
        for name, command in commands.items():
            if self._commands.get(name) != command or not is_running(self.pids[name]):
                self._replace(name, command)
        self._commands = commands
        for name, pid in self.pids.items():
            until(f"{name} is ready", Path(f"/proc/{pid}/cwd/{name}.ready").exists)

    def _replace(self, name: str, command: str) -> None:
        docker = self._engine.docker
        docker("rm", "--force", name)
        docker(
            *("run", "--detach", f"--name={name}", f"--env=WORKLOAD={name}", "--workdir=/data"),
            *(f"--volume={path}:{path}:ro" for path in HOST_PATHS if Path(path).exists()),
            *("empty", str(PROGRAMS / "run.sh"), *command.split()),
        )
        self.pids[name] = int(docker("inspect", "--format={{.State.Pid}}", name))

    def is_service_answering(self) -> bool:
        socket = f"/proc/{self.pids[SERVICE]}/cwd/{SERVICE}.socket"
        check = ("timeout", "10", "redis-cli", "-s", socket, "exists", "item:0")
        return subprocess.run(check, capture_output=True, check=False).stdout == b"1\n"
