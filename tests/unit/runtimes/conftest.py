"""Fixtures for fake container engines and a Docker runtime connected to one."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from tests.unit.runtimes.docker.engine_double import EngineDouble
from tests.unit.runtimes.docker.image_engine import ImageEngine

from evictd.runtimes.docker import DockerRuntime, Engine, runtime


@pytest.fixture
async def double(tmp_path: Path) -> AsyncIterator[EngineDouble]:
    async with EngineDouble(tmp_path / "docker.sock") as double:
        yield double


@pytest.fixture
async def store(tmp_path: Path) -> AsyncIterator[ImageEngine]:
    async with ImageEngine(tmp_path / "docker.sock") as store:
        yield store


@pytest.fixture
async def docker(double: EngineDouble, tmp_path: Path) -> AsyncIterator[DockerRuntime]:
    paths = runtime.DockerPaths(cgroup=tmp_path, proc=tmp_path, own_process=tmp_path)
    docker = DockerRuntime(Engine(double.address), paths=paths)
    yield docker
    await docker.close()
