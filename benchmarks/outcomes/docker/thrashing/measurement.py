"""Run one scenario under one policy on a virtual host of its own, and write `result.json`."""

import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

import msgspec
import yaml

from benchmarks.outcomes.docker.client import Client, run_client
from benchmarks.outcomes.docker.container_events import CONTAINER_LOG, WATCH_CONTAINERS
from benchmarks.outcomes.docker.disk.host import raise_cpu_priority, run_engine
from benchmarks.outcomes.docker.disk.scoring import OperatorAction, find_stops
from benchmarks.outcomes.docker.disk.template import DISK_IMAGE
from benchmarks.outcomes.docker.names import APP, DB, WORKER
from benchmarks.outcomes.docker.outages import Outage, find_outages
from benchmarks.outcomes.docker.single_container import CONFIGURATION, run_single_container
from benchmarks.outcomes.docker.suite import EVICTD, BaseRun, write_result
from benchmarks.outcomes.docker.thrashing import database
from benchmarks.outcomes.docker.thrashing.project import DATABASE_FILES, Project
from benchmarks.outcomes.docker.thrashing.recording import Row, read_row, write_rows
from benchmarks.outcomes.docker.thrashing.scenarios import SCENARIOS, Scenario
from benchmarks.outcomes.docker.thrashing.scoring import Load, Result, parse_load
from benchmarks.outcomes.host import Host, enter_host
from benchmarks.outcomes.runs import run_logged
from benchmarks.reaction.compose import IN_SINGLE

LEAD_SECONDS = 15
"""Under load before the incident, and recorded with negative times."""
EVICTD_MIB = 70


@dataclass(frozen=True)
class Run(BaseRun):
    """The arguments of this program, which it receives as JSON."""

    settings: dict[str, Any]


def measure(run: Run) -> None:
    host = enter_host()
    host.mount_shared_memory()
    scenario, template, logs = SCENARIOS[run.scenario], Path(run.template), Path(run.logs)
    scratch = Path(tempfile.mkdtemp())  # removed with the sandbox
    files = (template / DISK_IMAGE, template / DATABASE_FILES)
    subprocess.run(["cp", "--archive", *files, scratch], check=True)
    with ExitStack() as stack:
        engine = stack.enter_context(run_engine(host.name, scratch / DISK_IMAGE, logs))
        project = Project(engine, scratch)
        project.write_archive(scenario.archive_mib)
        database.drop_from_cache(scratch)
        project.start(scenario.worker_limit_mib)
        host.drop_caches()
        raise_cpu_priority(host.name)
        client = stack.enter_context(run_client({DB: f"{database.PORT}:{database.REQUEST}"}, logs))
        project.warm_database()
        stack.enter_context(database.run_load(scenario.clients, scenario.requests_per_second, logs))
        client.wait_until_steady(2)
        if run.policy == EVICTD:
            # The ballast precedes the daemon, which would take it for growth.
            host.leave_available(scenario.available_mib + EVICTD_MIB)
            stack.enter_context(run_single_container(engine, logs))
            _configure_evictd(project, logs / CONFIGURATION, run.settings)
        host.leave_available(scenario.available_mib)
        stack.callback(host.remove_ballast)  # first, because the cleanup needs memory
        project.warm_database()
        project.throttle_reads()
        stack.enter_context(run_logged(WATCH_CONTAINERS, logs / CONTAINER_LOG, engine.environment))
        result = _record(host, project, scenario, client, logs)
        write_result(logs, result)


def _configure_evictd(project: Project, file: Path, settings: dict[str, Any]) -> None:
    project.engine.docker(*IN_SINGLE, "init", "--update")
    acting = {"mode": "act", "lastResort": "evict"}  # the sandbox has its own PID namespace
    file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | acting | settings))
    project.engine.docker(*IN_SINGLE, "reload")


def _sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.monotonic()))


def _play(project: Project, scenario: Scenario, began: float) -> list[OperatorAction]:
    _sleep_until(began)
    if scenario.app_job is not None:
        project.order(APP, scenario.app_job)
    project.order(WORKER, scenario.job)
    if scenario.release_at is not None:
        _sleep_until(began + scenario.release_at)
        project.order(WORKER, "release 0")
    if scenario.cold_start_at is None:
        return []
    _sleep_until(began + scenario.cold_start_at)
    project.engine.docker("stop", project.ids[DB])
    database.drop_from_cache(project.directory / DATABASE_FILES)
    project.engine.docker("start", project.ids[DB])
    project.throttle_reads()
    return [OperatorAction("restarted db", scenario.cold_start_at, time.monotonic() - began, DB)]


def _record(host: Host, project: Project, scenario: Scenario, client: Client, logs: Path) -> Result:
    began, began_unix_time = time.monotonic() + LEAD_SECONDS, time.time() + LEAD_SECONDS
    ended = began + scenario.seconds
    rows = []
    with ThreadPoolExecutor() as executor:
        actions = executor.submit(_play, project, scenario, began)
        for second in range(-LEAD_SECONDS, scenario.seconds):
            _sleep_until(began + second)
            rows.append({"time": round(time.monotonic() - began, 2)} | read_row(host, project))
    outages = find_outages(client.read_through(ended), DB, began, ended)
    load = parse_load((logs / database.LOAD_LOG).read_text(), began_unix_time)
    rows = [row | _describe_database(row["time"], load, outages) for row in rows]
    write_rows(rows, logs / "recording.csv")
    latencies = [item.latency_ms for item in load if item.time > 0 and item.per_second]
    *events, _partial_line = (logs / CONTAINER_LOG).read_text().split("\n")
    return Result(
        is_harmful=scenario.is_harmful,
        is_recurring=scenario.job.endswith("repeats"),
        seconds=scenario.seconds,
        outages=tuple(outages),
        stops=tuple(find_stops(events, began_unix_time, actions.result())),
        median_latency_ms=median(latencies),
        worst_latency_ms=max(latencies),
        least_available_mib=min(row["host.available_mib"] for row in rows),
    )


def _describe_database(moment: float, load: Sequence[Load], outages: Sequence[Outage]) -> Row:
    """Return the columns for the second that ends at `moment`."""
    down = sum(max(0, min(item.end, moment) - max(item.start, moment - 1)) for item in outages)
    row = {"db.down": round(down, 2)}
    for item in load:
        if abs(item.time - moment) <= 0.5:
            row["db.per_second"], row["db.skipped"] = item.per_second, item.skipped
            if item.per_second:
                row["db.latency_ms"] = round(item.latency_ms, 1)
    return row


if __name__ == "__main__":
    measure(msgspec.json.decode(sys.argv[1], type=Run))
