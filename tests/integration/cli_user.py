"""Run commands against a deployment."""

import itertools
import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from typing import Any

from tests.integration.deployment import TIMEOUT_SECONDS, Deployment, until
from tests.integration.scenarios.conftest import DEMO, ObservationFactory, pod, uid

DB = pod("db", usage_mib=2048, request_mib=256, critical=True)
ROOT = f"evictd/v1/{DEMO}"
NUMBERS = itertools.count(1)
CLI_WITH_LONG_REPLY_TIMEOUT = """
from evictd.interfaces.cli import main
from evictd.interfaces.operations import eviction_requests

eviction_requests.FIRST_STATUS_TIMEOUT_SECONDS *= 10
main()
"""


class CliUser:
    """Runs CLI subcommands against a deployment, using a workload name unique to the test."""

    def __init__(self, deployment: Deployment) -> None:
        self.deployment = deployment
        self.name = f"web-{next(NUMBERS)}"
        self.web = pod(self.name, usage_mib=512, request_mib=256, terminationGracePeriodSeconds=30)
        self.request = (
            f"{ROOT}/evictionrequests/evictd.io/cli/shop/{self.name}-{uid(self.name)[:8]}"
        )
        self.eviction = f"{ROOT}/evictions/shop/pod-1-{self.name}"

    def observe(self, *pods: dict[str, Any]) -> None:
        """Publish an observation and wait for its evaluation. Its time serves as the sequence."""
        factory = ObservationFactory()
        observation = factory.observation(0, 3000, *pods)
        del observation["sequence"]
        self.deployment.publish(factory.topic, observation, retain=True)
        until("the observation is evaluated", lambda: self._is_evaluated(observation["time"]))

    def _is_evaluated(self, time: str) -> bool:
        sequence = int(datetime.fromisoformat(time).timestamp() * 1000)
        pressure = self.deployment.subscriber.latest(f"{ROOT}/pressure")
        return pressure is not None and pressure["sequence"] >= sequence

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run a subcommand without checking its exit code."""
        return self.deployment.ends(*arguments)

    def request_and_await_reply(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run `request` without `--wait`, but let it outlast a stall of the controller."""
        return subprocess.run(
            [sys.executable, "-c", CLI_WITH_LONG_REPLY_TIMEOUT, "request", *arguments],
            env=self.deployment.environment,
            stdin=subprocess.DEVNULL,
            check=False,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )

    def run_json(self, *arguments: str) -> Any:
        """Run a subcommand with `-o json`, assert success and return the decoded output."""
        result = self.run(*arguments, "-o", "json")
        assert result.returncode == 0, result.stderr
        return json.loads(result.stdout)

    @contextmanager
    def spawn(self, *arguments: str) -> Iterator[subprocess.Popen[str]]:
        """Run a subcommand in the background, and kill it on exit if it is still running."""
        process = subprocess.Popen(
            [sys.executable, "-m", "evictd", *arguments],
            env=self.deployment.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        try:
            yield process
        finally:
            if process.poll() is None:
                process.kill()
            process.communicate()
