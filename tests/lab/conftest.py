"""Lab fixtures: a private Docker Engine, a Kubernetes control plane and a memory-limited cgroup.

Teardown removes every engine, container, cgroup and mount. The fixtures need root. Without it the
tests fail, because a skip would hide that nothing was tested.

No fixture outlives a module, because the modules that share a process differ from run to run.
"""

from __future__ import annotations

import fcntl
import os
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO

import pytest
from tests import worker_processes
from tests.lab.control_plane import ControlPlane, run_control_plane
from tests.lab.timeouts import TIMEOUT_FACTOR

ENGINE_SCRIPT = Path(__file__).parent / "engine" / "engine.sh"
# Downloads and images persist here between runs.
ENGINE_CACHE = Path(os.environ.get("ENGINE_CACHE", "/var/tmp/evictd-engine"))  # noqa: S108  # owned by root
ENGINE_SLOTS = 4  # concurrent engines per host: one for each of three modules, and a second for one
PREPARATION_SECONDS = 900  # packages and base file system from a slow mirror
TEST_SECONDS = 180  # the default test timeout, applied without fixture time
CGROUPS = Path("/sys/fs/cgroup")
CAP_BYTES = 1 << 30  # fits a few workloads, yet fills quickly


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Exclude engine setup from the timeout of its tests."""
    for item in items:
        wants_engine = "docker_engine" in getattr(item, "fixturenames", ())
        if wants_engine and item.get_closest_marker("timeout") is None:
            item.add_marker(pytest.mark.timeout(TEST_SECONDS, func_only=True))


def until(condition: Callable[[], object], seconds: float = 10.0) -> None:
    """Wait for the condition, failing after `seconds` scaled for slow hosts."""
    worker_processes.until("the condition holds", condition, seconds * TIMEOUT_FACTOR)


@dataclass(frozen=True, kw_only=True)
class DockerEngine:
    """A private dockerd.

    `environment` is the complete client environment, including the Compose v2 plugin. `image` is
    preloaded and contains Python and a shell. Containers run under `cgroup`, which has a memory
    limit.
    """

    socket: Path
    cgroup: str
    environment: dict[str, str]
    image: str = "python:3.12-slim"

    @property
    def host(self) -> str:
        """The engine's address in `DOCKER_HOST` format."""
        return f"unix://{self.socket}"

    @property
    def containerd_root(self) -> Path:
        """The mount point for `ENGINE_CONTAINERD_MIB`, in dockerd's mount namespace."""
        return self.socket.parent / "containerd"

    def run(
        self,
        *command: str,
        seconds: float = 60,
        directory: Path | None = None,
        variables: dict[str, str] | None = None,
    ) -> str:
        """Run a program with this engine's client environment and return its stdout."""
        environment = {**self.environment, **(variables or {})}
        return run_program(*command, environment=environment, seconds=seconds, directory=directory)

    def docker(self, *arguments: str, seconds: float = 60) -> str:
        """Run the `docker` client against this engine."""
        return self.run("docker", *arguments, seconds=seconds)

    def inside(self, *command: str, seconds: float = 60) -> str:
        """Run a program in dockerd's network namespace, where published ports are reachable."""
        return self.run(str(ENGINE_SCRIPT), "inside", *command, seconds=seconds)

    def restart(self, network: str) -> None:
        """Restart dockerd with network `host` (for downloads) or `netns` (isolated).

        Removes containers, volumes and networks, but keeps images.
        """
        self.run(str(ENGINE_SCRIPT), "start", network)

    def reboot(self) -> None:
        """Restart dockerd but keep its containers, as a host reboot would."""
        self.run(str(ENGINE_SCRIPT), "reboot", "netns")


def run_program(
    *command: str, environment: dict[str, str], seconds: float, directory: Path | None = None
) -> str:
    """Run a program and return its stdout. A non-zero exit fails the test."""
    finished = subprocess.run(
        command,
        env=environment,
        cwd=directory,
        timeout=seconds,
        check=False,
        text=True,
        stdin=subprocess.DEVNULL,
        capture_output=True,
    )
    output = f"{finished.stdout}\n{finished.stderr}"
    assert finished.returncode == 0, f"{' '.join(command)}: {finished.returncode}\n{output}"
    return finished.stdout


def _acquire_slot() -> tuple[int, IO[str]]:
    """Lock the first unused engine slot. Closing the returned file releases it."""
    ENGINE_CACHE.mkdir(parents=True, exist_ok=True)
    for number in range(ENGINE_SLOTS):
        lock = (ENGINE_CACHE / f"engine-{number}.lock").open("w")
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            lock.close()
        else:
            return number, lock
    pytest.fail(f"{ENGINE_SLOTS} engines are already running in {ENGINE_CACHE}")


@pytest.fixture(scope="module")
def docker_engine() -> Iterator[DockerEngine]:
    """Run a network-isolated Docker Engine that holds the base images and nothing else."""
    with make_engine() as engine:
        for step in ("images", "reset"):
            engine.run(str(ENGINE_SCRIPT), step, seconds=PREPARATION_SECONDS)
        yield engine


@pytest.fixture(scope="module")
def control_plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    """Run an empty Kubernetes control plane. A module's tests use a `Namespace` each."""
    with run_control_plane(tmp_path_factory.mktemp("control-plane")) as cluster:
        yield cluster


@contextmanager
def make_engine(**extra: str) -> Iterator[DockerEngine]:
    """Run a private engine, passing `extra` to engine.sh as environment variables.

    `ENGINE_CONTAINERD_STORE="1"` selects the recent engine. `ENGINE_CONTAINERD_MIB` also does, and
    puts its images and layers on their own file system, `DockerEngine.containerd_root`.
    """
    number, lock = _acquire_slot()
    with lock, _run_engine(str(number), "netns", extra) as engine:
        yield engine


@contextmanager
def run_builder() -> Iterator[DockerEngine]:
    """Wait for the engine that builds images, and run it on the host's network.

    No test runs on it, so it keeps its build cache between modules and between runs.
    """
    ENGINE_CACHE.mkdir(parents=True, exist_ok=True)
    with (ENGINE_CACHE / "engine-builder.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with _run_engine("builder", "host", {}) as engine:
            yield engine


@contextmanager
def _run_engine(slot: str, network: str, extra: dict[str, str]) -> Iterator[DockerEngine]:
    directory = ENGINE_CACHE / f"engine-{slot}"
    cgroup = f"evictd-lab-{slot}"
    settings = {"ENGINE_CACHE": ENGINE_CACHE, "ENGINE_FOLDER": directory, "ENGINE_CGROUP": cgroup}
    environment = {**os.environ, **{name: str(value) for name, value in settings.items()}, **extra}
    printed = run_program(str(ENGINE_SCRIPT), "environment", environment=environment, seconds=60)
    environment.update(line.partition("=")[::2] for line in printed.splitlines())
    engine = DockerEngine(socket=directory / "docker.sock", cgroup=cgroup, environment=environment)
    try:
        for step in (("packages",), ("base",), ("start", network)):
            engine.run(str(ENGINE_SCRIPT), *step, seconds=PREPARATION_SECONDS)
        yield engine
    finally:
        engine.run(str(ENGINE_SCRIPT), "stop")


@dataclass(frozen=True, kw_only=True)
class CappedCgroup:
    """A cgroup that acts as a small host, created in each relevant hierarchy.

    On cgroup v1 and hybrid layouts, `memory` and `pids` are v1 directories and `unified` is the v2
    directory, if any. On cgroup v2 all three are the same.
    """

    name: str
    memory: Path
    pids: Path
    unified: Path | None

    @property
    def directories(self) -> list[Path]:
        """The distinct directories of this cgroup."""
        return list(dict.fromkeys(f for f in (self.memory, self.pids, self.unified) if f))

    def child(self, name: str) -> CappedCgroup:
        """Create a child cgroup for one workload."""
        child = CappedCgroup(
            name=f"{self.name}/{name}",
            memory=self.memory / name,
            pids=self.pids / name,
            unified=self.unified and self.unified / name,
        )
        for directory in child.directories:
            directory.mkdir()
        return child

    def add(self, process: int) -> None:
        """Put a process into this cgroup, in every hierarchy."""
        for directory in self.directories:
            (directory / "cgroup.procs").write_text(str(process))

    def processes(self) -> set[int]:
        """Every process in this cgroup and below it."""
        pids: set[int] = set()
        for directory in self.directories:
            for listing in directory.rglob("cgroup.procs"):
                pids |= {int(line) for line in listing.read_text().split()}
        return pids

    def remove(self) -> None:
        """Kill all processes and remove the cgroup with its descendants."""
        until(self.kill_processes)
        for directory in self.directories:
            for below in sorted(directory.rglob("*/"), reverse=True):
                below.rmdir()
            directory.rmdir()

    def kill_processes(self) -> bool:
        """Send SIGKILL to every process in the cgroup. Return True if it was already empty."""
        remaining = self.processes()
        for process in remaining:
            try:
                os.kill(process, signal.SIGKILL)
            except ProcessLookupError:
                continue
        return not remaining


@pytest.fixture
def capped_cgroup() -> Iterator[CappedCgroup]:
    """Provide a cgroup limited to `CAP_BYTES` of memory, and remove it afterwards."""
    cgroup = make_capped_cgroup(f"evictd-test-{os.getpid()}")
    try:
        yield cgroup
    finally:
        cgroup.remove()


def make_capped_cgroup(name: str) -> CappedCgroup:
    """Create a cgroup limited to `CAP_BYTES` of memory. The caller must remove it."""
    if (CGROUPS / "memory").is_dir():
        unified = CGROUPS / "unified"
        cgroup = CappedCgroup(
            name=name,
            memory=CGROUPS / "memory" / name,
            pids=CGROUPS / "pids" / name,
            unified=unified / name if unified.is_dir() else None,
        )
        limit = "memory.limit_in_bytes"
    else:
        _enable_controllers(CGROUPS)
        cgroup = CappedCgroup(
            name=name, memory=CGROUPS / name, pids=CGROUPS / name, unified=CGROUPS / name
        )
        limit = "memory.max"
    for directory in cgroup.directories:
        directory.mkdir()
    if limit == "memory.max":
        _enable_controllers(cgroup.memory)
    (cgroup.memory / limit).write_text(str(CAP_BYTES))
    return cgroup


def _enable_controllers(group: Path) -> None:
    """Enable the memory and pids controllers for the children of a v2 cgroup."""
    (group / "cgroup.subtree_control").write_text("+memory +pids")
