"""Make a service misbehave. Each function returns once its fault has ended."""

import select
import socket
import time
from contextlib import suppress
from pathlib import Path

from benchmarks.outcomes.docker.downtime.incident import FAULT_SECONDS_MAX, Incident
from benchmarks.outcomes.docker.downtime.project import name_container
from benchmarks.outcomes.docker.downtime.services import JOBS, PROXY_PORT
from benchmarks.outcomes.docker.downtime.store import connect_to_redis
from benchmarks.outcomes.docker.names import DB, FAULTS
from benchmarks.outcomes.host import MIB
from benchmarks.outcomes.runs import run_logged

ORDER_SECONDS = 2
"""Enough for every running process to read an order."""
PEAK_SECONDS = 5
QUERY_PAUSE_SECONDS = 10
RUNAWAY_QUERY = """
SELECT array_length(array_agg(repeat(repeat(md5(n::text), 128), 768) || pg_sleep(0.1)), 1)
FROM generate_series(1, 600) AS n"""
"""Collects 3Mi ten times a second."""


def send_request(incident: Incident, path: str) -> None:
    """Send one request that allocates until its process ends. It is not counted."""
    with socket.create_connection(("127.0.0.1", PROXY_PORT)) as connection:
        connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
        incident.wait_for_end(lambda: select.select([connection], [], [], 0)[0])


def leak_once(incident: Incident, service: str, mib_per_second: int) -> None:
    """Make the running processes leak until their container exits."""
    order = _order_leak(incident, service, mib_per_second)
    time.sleep(ORDER_SECONDS)
    order.unlink()
    incident.wait_for_end(lambda: service in incident.list_stops())


def keep_leaking(incident: Incident, service: str, mib_per_second: int, seconds: int) -> None:
    """Make each of the service's processes leak, including those that start meanwhile."""
    _order_leak(incident, service, mib_per_second)
    time.sleep(seconds)
    _order_leak(incident, service, 0)


def _order_leak(incident: Incident, service: str, mib_per_second: int) -> Path:
    draft = incident.directory / FAULTS / "draft"
    draft.write_text(str(mib_per_second))
    return draft.rename(draft.with_name(service))


def run_query_twice(incident: Incident) -> None:
    """Run a query that cannot fit, and retry it after the services have recovered."""
    _run_query(incident, "first-query.log")
    incident.wait_for_recovery()
    time.sleep(QUERY_PAUSE_SECONDS)
    _run_query(incident, "second-query.log")


def _run_query(incident: Incident, log: str) -> None:
    command = ("docker", "exec", name_container(DB), "psql", f"--command={RUNAWAY_QUERY}")
    with run_logged(command, incident.directory / log, incident.engine.environment) as psql:
        incident.wait_for_end(lambda: psql.poll() is not None)


def fill_redis(_incident: Incident, mib: int, mib_per_second: int) -> None:
    """Store `mib` in Redis and then delete them, unless Redis ends before that."""
    with suppress(ConnectionError), connect_to_redis(FAULT_SECONDS_MAX) as call:
        call(f"SETRANGE item {MIB - 4096} x")
        for number in range(mib):
            due = time.monotonic() + 1 / mib_per_second
            call(f"COPY item item:{number}")
            time.sleep(max(0, due - time.monotonic()))
        time.sleep(PEAK_SECONDS)
        call("FLUSHDB SYNC")
        call("MEMORY PURGE")


def run_large_job(incident: Incident, mib: int, seconds: int) -> None:
    """Run a job that needs `mib` for `seconds`, and note whether it is killed."""
    script = f"import time; held = b'x' * {mib * MIB}; time.sleep({seconds})"
    command = ("docker", "exec", name_container(JOBS), "python3", "-c", script)
    with run_logged(command, incident.directory / "job.log", incident.engine.environment) as job:
        incident.wait_for_end(lambda: job.poll() is not None)
        incident.has_lost_job = job.returncode != 0
