"""The walkthrough against `evictd up`. The lab runs all of it, twice, in each deployment."""

import sys

import pytest
from tests.integration.deployment import Deployment
from tests.walkthrough import SECTIONS, Reader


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
