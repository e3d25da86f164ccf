"""One-off samples of the host, as taken by `init` and `config check`."""

import asyncio
import json
import time

from tests.integration.fake_cgroups import create_cgroups
from tests.unit.runtimes.docker.engine_double import EngineDouble

from evictd.app.host_sample import sample_host
from evictd.config import load_text
from evictd.workers.collector.background_reader import DEADLINE_SECONDS
from evictd.workers.collector.sources import workloads


def test_sample_includes_workloads_that_are_slow_to_measure(tmp_path, monkeypatch):
    measure = workloads.measure

    def measure_slowly(*arguments):
        time.sleep(0.4)
        return measure(*arguments)

    monkeypatch.setattr(workloads, "measure", measure_slowly)
    with create_cgroups(tmp_path) as cgroups:
        cgroups.start("batch")
        configuration = load_text(json.dumps({"sources": cgroups.sources}), "test").configuration
        sample = sample_host(configuration, "edge", with_workloads=True, seconds=20)
    assert [pod.name for pod in sample.observation.pods] == ["batch"]


async def test_sample_waits_for_an_engine_whose_first_listing_times_out(tmp_path, monkeypatch):
    def take_sample():
        configuration = load_text("{}", "test").configuration
        return sample_host(configuration, "edge", with_workloads=True, seconds=60)

    async with EngineDouble(tmp_path / "engine.sock") as engine:
        monkeypatch.setenv("DOCKER_HOST", engine.address)
        engine.add("1", "web")
        engine.delays = {"info": DEADLINE_SECONDS + 1.5}
        sample = await asyncio.to_thread(take_sample)
    assert sample.observation.pods_complete
    assert [workload.pod.name for workload in sample.workloads] == ["web"]
