"""A busy host: 15 services, two of which leak, with short jobs, deployments and log floods."""

import json
import sched
from pathlib import Path

from benchmarks.outcomes.docker.names import PROJECT
from lab.compose_stack import ComposeStack
from lab.docker_engine import DockerEngine

JOB_SECONDS, DEPLOYMENT_SECONDS, FLOOD_SECONDS = 7.4, 180, 990
"""The intervals, which give about 490 jobs, 20 deployments and four floods an hour."""
STEADY_SERVICES = 13
LEAK = """
import sys, time
held = [bytearray(50 << 20)]
for _ in range(2000):
    time.sleep(60 / int(sys.argv[1]))
    held.append(bytearray(1 << 20))
"""
"""Its argument is the rate in Mi per minute."""
FLOOD = "for _ in $(seq 120); do head -c 4M /dev/zero | base64 -w 8000; sleep 1; done >/proc/1/fd/1"
"""Logs 640Mi in two minutes."""


class BusyHost:
    """The Compose project and its recurring activity."""

    def __init__(self, engine: DockerEngine, directory: Path) -> None:
        self._engine = engine
        self._file = directory / "compose.yml"
        self._stack = ComposeStack(
            engine=engine,
            variables={},
            files=(self._file.name,),
            project=PROJECT,
            checkout=directory,
        )
        services: dict[str, dict[str, object]] = {
            "app": {"command": ["python3", "-c", LEAK, "55"]},
            "limited": {"command": ["python3", "-c", LEAK, "10"], "mem_limit": "160m"},
            **{f"service{n}": {"command": ["sleep", "1d"]} for n in range(STEADY_SERVICES)},
        }
        common = {"image": engine.image, "init": True, "restart": "unless-stopped"}
        self._file.write_text(
            json.dumps({"services": {name: common | keys for name, keys in services.items()}})
        )
        self._stack.start()

    def schedule(self, scheduler: sched.scheduler, seconds: float) -> None:
        """Add the activity of the next `seconds`."""
        for interval, action in (
            (JOB_SECONDS, self._run_job),
            (DEPLOYMENT_SECONDS, self._deploy),
            (FLOOD_SECONDS, self._flood),
        ):
            for number in range(round(seconds / interval)):
                scheduler.enter((number + 0.5) * interval, 1, action, (number,))

    def _run_job(self, number: int) -> None:
        self._engine.docker(
            "run", "--detach", "--rm", self._engine.image, "sleep", str(1 + number % 20)
        )

    def _deploy(self, number: int) -> None:
        service = f"service{1 + number % (STEADY_SERVICES - 1)}"
        self._stack.compose("up", "--detach", "--force-recreate", service)

    def _flood(self, _number: int) -> None:
        self._stack.attempt(
            "docker", "exec", "--detach", f"{PROJECT}-service0-1", "sh", "-c", FLOOD
        )
