"""The runtime contract for Docker against a fake engine. `tests/lab` uses a real engine."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from tests.unit.runtimes.docker.lifecycle_engine import LifecycleEngine
from tests.unit.runtimes.runtime_contract import RuntimeContract

from evictd.runtimes.docker import DockerPaths, DockerRuntime, Engine


class DockerBench:
    """Runs workloads as containers of the fake engine."""

    def __init__(self, engine: LifecycleEngine, directory: Path) -> None:
        self.engine = engine
        paths = DockerPaths(cgroup=directory, proc=directory, own_process=directory)
        self.runtime = DockerRuntime(Engine(engine.address), paths=paths)

    async def start(self, name: str, *, deaf: bool = False, protected: bool = False) -> None:
        labels = {"evictd_protect": "true"} if protected else {}
        self.engine.run(name, deaf=deaf, **labels)

    async def end(self, name: str) -> None:
        self.engine.remove(name)


class TestDockerRuntime(RuntimeContract):
    @pytest.fixture
    async def bench(self, tmp_path: Path) -> AsyncIterator[DockerBench]:
        engine = LifecycleEngine(tmp_path / "docker.sock")
        await engine.open()
        bench = DockerBench(engine, tmp_path)
        yield bench
        await bench.runtime.close()
        await engine.close()
