"""Lab fixtures: a private Docker Engine, a Kubernetes control plane and a memory-limited cgroup.

Teardown removes every engine, container, cgroup and mount. The fixtures need root. Without it the
tests fail, because a skip would hide that nothing was tested.

No fixture outlives a module, because the modules that share a process differ from run to run.
"""

import os
from collections.abc import Callable, Iterator

import pytest

from lab import worker_processes
from lab.cgroups import CappedCgroup, make_capped_cgroup
from lab.docker_engine import ENGINE_SCRIPT, PREPARATION_SECONDS, DockerEngine, make_engine
from lab.kubernetes.control_plane import ControlPlane, run_control_plane
from lab.timeouts import TIMEOUT_FACTOR

TEST_SECONDS = 180  # the default test timeout, applied without fixture time


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Exclude engine setup from the timeout of its tests."""
    for item in items:
        wants_engine = {"docker_engine", "recent_engine"} & set(getattr(item, "fixturenames", ()))
        if wants_engine and item.get_closest_marker("timeout") is None:
            item.add_marker(pytest.mark.timeout(TEST_SECONDS, func_only=True))


def until(condition: Callable[[], object], seconds: float = 10.0) -> None:
    """Wait for the condition, failing after `seconds` scaled for slow hosts."""
    worker_processes.until("the condition holds", condition, seconds * TIMEOUT_FACTOR)


@pytest.fixture(scope="module")
def docker_engine() -> Iterator[DockerEngine]:
    """Run the host's version of Docker Engine."""
    yield from _run_clean_engine()


@pytest.fixture(scope="module")
def recent_engine() -> Iterator[DockerEngine]:
    """Run Docker 28.5 or later, with the containerd image store."""
    yield from _run_clean_engine(ENGINE_CONTAINERD_STORE="1")


def _run_clean_engine(**options: str) -> Iterator[DockerEngine]:
    """Run a network-isolated Docker Engine that holds the base images and nothing else."""
    with make_engine(**options) as engine:
        for step in ("images", "reset"):
            engine.run(str(ENGINE_SCRIPT), step, seconds=PREPARATION_SECONDS)
        yield engine


@pytest.fixture(scope="module")
def control_plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    """Run an empty Kubernetes control plane. A module's tests use a `Namespace` each."""
    with run_control_plane(tmp_path_factory.mktemp("control-plane")) as cluster:
        yield cluster


@pytest.fixture
def capped_cgroup() -> Iterator[CappedCgroup]:
    """Provide a cgroup limited to `CAP_BYTES` of memory, and remove it afterwards."""
    cgroup = make_capped_cgroup(f"evictd-test-{os.getpid()}")
    try:
        yield cgroup
    finally:
        cgroup.remove()
