"""Run one scenario under one policy on a virtual host of its own, and write `result.json`."""

import fcntl
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec

from benchmarks.outcomes.docker.client import Client, run_client
from benchmarks.outcomes.docker.container_events import CONTAINER_LOG, WATCH_CONTAINERS
from benchmarks.outcomes.docker.disk import host
from benchmarks.outcomes.docker.disk.incident import Incident
from benchmarks.outcomes.docker.disk.project import SITE_PORT, Project
from benchmarks.outcomes.docker.disk.recorders import (
    DatabaseClient,
    LeastAvailable,
    repeat,
    run_webhook,
)
from benchmarks.outcomes.docker.disk.scenarios import SCENARIOS, Scenario
from benchmarks.outcomes.docker.disk.scoring import Notification, Result
from benchmarks.outcomes.docker.disk.settings import edit_configuration
from benchmarks.outcomes.docker.disk.template import DISK_IMAGE, STARTER_CONFIGURATION
from benchmarks.outcomes.docker.outages import find_outages
from benchmarks.outcomes.docker.single_container import CONFIGURATION, run_single_container
from benchmarks.outcomes.docker.suite import EVICTD, NO_DAEMON, BaseRun, write_result
from benchmarks.outcomes.runs import run_logged
from lab.docker_engine import DockerEngine

SITE = "site"
IDLE_SECONDS = 10
"""Lets evictd take its first measurements, and make its first reclaim on a disk that starts low."""
RESTORE_SECONDS = 420


@dataclass(frozen=True)
class Run(BaseRun):
    """The arguments of this program, which it receives as JSON."""

    waits_for_restore: bool


def measure(run: Run) -> None:
    cgroup = host.enter_disk_host()
    scenario, template, logs = SCENARIOS[run.scenario], Path(run.template), Path(run.logs)
    scratch = Path(tempfile.mkdtemp())  # removed with the sandbox
    with ExitStack() as stack:
        # Only the setup needs much CPU, so parallel runs take turns at it.
        with (template / "setup.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            subprocess.run(["cp", "--sparse=always", template / DISK_IMAGE, scratch], check=True)
            engine = stack.enter_context(host.run_engine(cgroup, scratch / DISK_IMAGE, logs))
            project = Project(engine, scratch / "project")
            stack.enter_context(project.run())
            # The ballast precedes the daemon, which would take it for growth.
            host.add_ballast(scenario.available_mib, scenario.available_inodes)
            notifications = []
            if run.policy == EVICTD:
                notifications = _start_evictd(stack, engine, scenario, template, logs)
        host.raise_cpu_priority(cgroup)
        stack.callback(host.release_ballast)  # first, because the cleanup needs space
        stack.enter_context(run_logged(WATCH_CONTAINERS, logs / CONTAINER_LOG, engine.environment))
        client = stack.enter_context(run_client({SITE: SITE_PORT}, logs))
        client.wait_until_steady(0)
        time.sleep(IDLE_SECONDS)
        result = _play(run, project, client, notifications)
        write_result(logs, result)


def _start_evictd(
    stack: ExitStack, engine: DockerEngine, scenario: Scenario, template: Path, logs: Path
) -> list[Notification]:
    """Return the list that collects its notifications."""
    webhook, notifications = stack.enter_context(run_webhook())
    starter = (template / STARTER_CONFIGURATION).read_text()
    (logs / CONFIGURATION).parent.mkdir()
    (logs / CONFIGURATION).write_text(
        edit_configuration(starter, webhook, has_image_cleanup=scenario.has_image_cleanup)
    )
    stack.enter_context(run_single_container(engine, logs))
    return notifications


def _play(run: Run, project: Project, client: Client, notifications: list[Notification]) -> Result:
    scenario, database, least = SCENARIOS[run.scenario], DatabaseClient(), LeastAvailable()
    incident = Incident(project, database, Path(run.logs, CONTAINER_LOG), scenario.seconds)
    with repeat(database.write), repeat(least.sample):
        scenario.play(incident)
        incident.wait()
        if run.waits_for_restore:
            incident.seconds += RESTORE_SECONDS
            incident.wait(lambda: all(stop.started for stop in incident.read_stops()))
    began, ended = incident.began, time.monotonic()
    failed_at, error = database.failures[0] if database.failures else (None, None)
    warnings = [f"the operator {item.description}" for item in incident.actions if item.has_failed]
    if run.policy == NO_DAEMON and least.mib and least.inodes:
        warnings.append("the incident did not fill the disk")
    return Result(
        expectation=scenario.expectation,
        seconds=ended - began,
        writes=database.writes,
        failed_writes=len(database.failures),
        first_failure=None if failed_at is None else failed_at - began,
        first_error=error,
        outages=tuple(find_outages(client.read_through(ended), SITE, began, ended)),
        stops=tuple(incident.read_stops()),
        least_available_mib=least.mib,
        least_available_inodes=least.inodes,
        notifications=tuple(replace(item, time=item.time - began) for item in notifications),
        actions=tuple(incident.actions),
        warnings=tuple(warnings),
    )


if __name__ == "__main__":
    measure(msgspec.json.decode(sys.argv[1], type=Run))
