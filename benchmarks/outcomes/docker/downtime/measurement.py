"""Run one scenario under one policy, and measure the outages.

The services have answered for at least 10 s when an incident begins, so that its first stop is not
part of a crash loop. A single incident ends once the leaking process has ended and every service
has answered for 3 s.
"""

import json
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import asdict
from pathlib import Path

from benchmarks.outcomes.docker.downtime.client import Client, run_client
from benchmarks.outcomes.docker.downtime.outages import find_outages, is_steady
from benchmarks.outcomes.docker.downtime.policies import Policy
from benchmarks.outcomes.docker.downtime.project import Project, count_stops
from benchmarks.outcomes.docker.downtime.report import Result
from benchmarks.outcomes.docker.downtime.scenarios import Scenario
from benchmarks.outcomes.docker.downtime.services import APP
from benchmarks.outcomes.docker.engine import is_running
from benchmarks.outcomes.host import Host, count_oom_kills

IDLE_SECONDS = 1
ESTABLISHED_SECONDS = 10
"""Docker and evictd take a failure this soon after a start for a crash loop."""
STEADY_SECONDS = 3
"""How long every service must answer after the fault's end before the run ends."""
POLL_SECONDS = 0.05


def measure(host: Host, project: Project, scenario: Scenario, policy: Policy, logs: Path) -> Result:
    with ExitStack() as stack:
        stack.enter_context(project.run(scenario.services, policy, logs))
        ports = {name: service.port for name, service in scenario.services.items()}
        client = stack.enter_context(run_client(ports, logs))
        client.wait_until_steady(0)
        established = time.monotonic() + ESTABLISHED_SECONDS
        # The ballast precedes the daemon, which would take it for growth.
        host.leave_available(scenario.available_mib + policy.daemon_mib)
        daemon = stack.enter_context(policy.run_daemon(project.engine, logs))
        stack.callback(host.remove_ballast)  # first, because the cleanup needs memory
        client.wait_until_steady(max(IDLE_SECONDS, established - time.monotonic()))
        host.leave_available(scenario.available_mib)

        start = {"unix_time": time.time(), "available_mib": round(host.available_mib())}
        earlier_kills, began = count_oom_kills(), time.monotonic()
        has_fault_ended = stack.enter_context(scenario.fault.inject(project.faults / APP))
        ended = _wait_for_recovery(client, has_fault_ended, began + scenario.seconds)
        stops, kills = count_stops(APP, logs), count_oom_kills() - earlier_kills

        warnings = []
        if not stops and not has_fault_ended():
            warnings.append("nothing ended the fault")
        if daemon is not None and not is_running(daemon):
            warnings.append("the daemon exited")
        probes = client.read_through(ended)
        outages = {name: find_outages(probes, name, began, ended) for name in scenario.services}
        result = Result(outages, stops, kills, ended - began, tuple(warnings))
        (logs / "outages.json").write_text(json.dumps({"start": start, **asdict(result)}, indent=1))
        return result


def _wait_for_recovery(
    client: Client, has_fault_ended: Callable[[], bool], deadline: float
) -> float:
    """Return the time at which the run ends, which is `deadline` at the latest."""
    faulty_at = time.monotonic()
    while (now := time.monotonic()) < deadline:
        if not has_fault_ended():
            faulty_at = now
        elif is_steady(client.read(), faulty_at, STEADY_SECONDS):
            return now
        time.sleep(POLL_SECONDS)
    return deadline
