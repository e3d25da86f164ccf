"""The shipped Compose stack, started with empty state for each run."""

import json
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from benchmarks.deployment import NODE
from lab.compose_stack import FULL, TOPICS, WORKERS, ComposeStack
from lab.docker_engine import DockerEngine
from lab.paths import ROOT

SERVICES = ("bus", "oom-guard", *WORKERS)
"""The services that keep running and do work."""
STATE_VOLUMES = ("bus-data", *(f"{worker}-state" for worker in WORKERS))
VOLUME_MARKER = ".prepared"
"""Written by `bus-init`, which does not run again."""


class Stack:
    """Creates the containers once, because `docker compose up` takes longer than an incident."""

    def __init__(self, engine: DockerEngine, checkout: Path) -> None:
        shutil.copytree(ROOT / "deploy", checkout / "deploy")
        shutil.copy(ROOT / FULL[0], checkout)
        self._engine = engine
        self._config = checkout / "deploy/evictd.local.yaml"
        self._config.write_text("{}")
        self._compose = ComposeStack(
            engine=engine, variables={"EVICTD_NODE": NODE}, project="evictd", checkout=checkout
        )
        self._compose.start()
        listing = self._compose.containers()
        self._ids = {service: listing[service].split()[-1] for service in SERVICES}
        names = (f"evictd_{volume}" for volume in STATE_VOLUMES)
        paths = engine.docker("volume", "inspect", "--format={{.Mountpoint}}", *names)
        self._volumes = list(map(Path, paths.splitlines()))
        self._compose.compose("kill")

    @contextmanager
    def run(self, settings: Mapping[str, object], logs: Path) -> Iterator[dict[str, int]]:
        """Start evictd, wait until it works, and yield the PID of each service.

        Its events are appended to `events.jsonl` in `logs`, and `evictd.log` is written on exit.
        """
        self._delete_state()
        self._config.write_text(json.dumps(settings))
        docker, ids = self._engine.docker, self._ids
        try:
            docker("start", *ids.values())
            self._compose.until("the evictor has decided", lambda: self._receive("decision"))
            with (logs / "events.jsonl").open("wb") as events:
                subscriber = subprocess.Popen(
                    self._subscribe_command("events/#"),
                    env=self._engine.environment,
                    stdout=events,
                    stderr=subprocess.DEVNULL,
                )
            self._compose.until("the workers are ready", self._are_workers_ready)
            pids = docker("inspect", "--format={{.State.Pid}}", *ids.values())
            yield dict(zip(ids, map(int, pids.split()), strict=True))
        finally:
            started = docker("inspect", "--format={{.State.StartedAt}}", ids["bus"]).strip()
            docker("stop", "--time=0", *ids.values())
            text = self._compose.compose("logs", "--no-color", "--timestamps", f"--since={started}")
            (logs / "evictd.log").write_text(text)
        subscriber.wait()

    def _delete_state(self) -> None:
        for path in (path for volume in self._volumes for path in volume.iterdir()):
            if path.is_dir():
                shutil.rmtree(path)
            elif path.name != VOLUME_MARKER:
                path.unlink()

    def _subscribe_command(self, topic: str, *options: str) -> tuple[str, ...]:
        client = ("docker", "exec", self._ids["bus"], "mosquitto_sub")
        return (*client, "-t", f"{TOPICS}/{NODE}/{topic}", *options)

    def _receive(self, topic: str, count: int = 1) -> list[str]:
        command = self._subscribe_command(topic, "-C", str(count), "-W", "10")
        return self._compose.attempt(*command).stdout.splitlines()

    def _are_workers_ready(self) -> bool:
        statuses = [json.loads(line)["status"] for line in self._receive("workers/#", len(WORKERS))]
        return statuses == ["ready"] * len(WORKERS)
