"""One-off samples of the host, as taken by `init` and `config check`."""

import json
import time

from tests.integration.fake_cgroups import create_cgroups

from evictd.app.host_sample import sample_host
from evictd.collector.sources import workloads
from evictd.config import load_text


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
