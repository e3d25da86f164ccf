"""The walkthrough against `evictd up`. The lab runs all of it, twice, in each deployment."""

import sys

import pytest
import yaml
from tests.integration.deployment import Deployment
from tests.walkthrough import SECTIONS, Reader

from lab.paths import ROOT
from lab.worker_processes import until


@pytest.mark.timeout(600)
def test_output_is_as_shown_whatever_the_hosts_own_settings(tmp_path):
    settings = {
        "mode": "observe",
        "evictionHard": {"memory.available": "100Mi"},
        "evictionPressureTransitionPeriod": "2m",
        "sources": {"runtimes": {"docker": {"enabled": False}}},
    }
    with Deployment(directory=tmp_path, settings=settings).running("up") as deployment:
        command = f"{sys.executable} -m evictd"
        reader = Reader(directory=tmp_path, environment=deployment.environment, evictd=command)
        reader.follow([title for title in reversed(SECTIONS) if title != "Garbage collection"])


SOFT_THRESHOLD = {
    "evictionHard": {},
    "evictionSoft": {"memory.available": "1Gi"},
    "evictionSoftGracePeriod": {"memory.available": "2s"},
}


@pytest.mark.parametrize("changes", [{}, SOFT_THRESHOLD], ids=["hard", "soft"])
def test_own_settings_evict_after_a_single_observation(tmp_path, changes):
    walkthrough = (ROOT / "docs/walkthrough.md").read_text()
    example = walkthrough.partition("### Use your own settings")[2].split("```")[1]
    (entry,) = yaml.safe_load(example.removeprefix("yaml"))["nodes"]
    settings = {
        "nodes": [entry | changes],
        "sources": {"runtimes": {"docker": {"enabled": False}}},
    }
    observation = (ROOT / "examples/messages/memory-pressure.json").read_bytes()

    with Deployment(directory=tmp_path, settings=settings).running("up") as deployment:
        deployment.publish("evictd/v1/demo-8/observation", observation)

        until("a pod is evicted", lambda: deployment.subscriber.events("demo-8", "Evicted"))
