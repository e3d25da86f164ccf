"""Run one scenario under one policy on a virtual host of its own, and write `result.json`."""

import sys
import time
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

import msgspec

from benchmarks.outcomes.docker.client import run_client
from benchmarks.outcomes.docker.disk.host import raise_cpu_priority
from benchmarks.outcomes.docker.downtime.incident import Incident
from benchmarks.outcomes.docker.downtime.logs import add_log_counts
from benchmarks.outcomes.docker.downtime.policies import POLICIES
from benchmarks.outcomes.docker.downtime.project import run_project
from benchmarks.outcomes.docker.downtime.scenarios import SCENARIOS, Scenario
from benchmarks.outcomes.docker.downtime.scoring import Result, score
from benchmarks.outcomes.docker.downtime.services import PROXY_PORT
from benchmarks.outcomes.docker.downtime.store import count_lost_keys, store_keys
from benchmarks.outcomes.docker.downtime.template import install_template
from benchmarks.outcomes.docker.engine import is_running, start_dockerd
from benchmarks.outcomes.docker.suite import BaseRun, write_result
from benchmarks.outcomes.host import Host, count_oom_kills, enter_host
from lab.cgroups import CGROUPS, MEMORY_CGROUPS

CPU_STALL_MAX = 0.25
SETUP_CPU_SHARES = 8 * 1024
"""Above the rest of the machine, but below the hosts that are being measured."""
MEMINFO_PERIOD_SECONDS = 0.05
"""Twice as often as earlyoom reads the file. The default costs each host a tenth of a core."""


@dataclass(frozen=True)
class Run(BaseRun):
    """The arguments of this program, which it receives as JSON."""

    can_thrash: bool


def measure(run: Run) -> None:
    host = enter_host(MEMINFO_PERIOD_SECONDS)
    host.mount_shared_memory()
    host.publish_vmstat()
    scenario, policy, logs = SCENARIOS[run.scenario], POLICIES[run.policy], Path(run.logs)
    data_root = install_template(Path(run.template), can_thrash=run.can_thrash)
    if run.can_thrash:
        host.drop_caches()
    engine, _ = start_dockerd(host.name, logs, data_root)
    raise_cpu_priority(host.name, SETUP_CPU_SHARES)
    # The client and earlyoom inherit this cgroup, and so get the host's priority.
    (CGROUPS / "cpu" / host.name / "cgroup.procs").write_text("0")
    targets = {
        name: f"{PROXY_PORT}/{name}/" for name, item in scenario.services.items() if item.location
    }
    with ExitStack() as stack:
        stack.enter_context(run_project(engine, scenario.services, policy, logs))
        client = stack.enter_context(run_client(targets, logs))
        client.wait_until_steady(2)
        store_keys()
        # The ballast precedes the daemon, which would take it for growth.
        host.leave_available(scenario.available_mib + policy.daemon_mib)
        daemon = stack.enter_context(policy.run_daemon(engine, logs))
        stack.callback(host.remove_ballast)  # first, because the cleanup needs memory
        raise_cpu_priority(host.name)
        client.wait_until_steady(policy.idle_seconds)
        host.leave_available(scenario.available_mib)
        (MEMORY_CGROUPS / "cgroup.procs").write_text("0")  # so as not to stall with the host
        result = _play(host, scenario, Incident(engine, client, logs), daemon)
    result = add_log_counts(result, logs)
    write_result(logs, result)


def _play(host: Host, scenario: Scenario, incident: Incident, daemon: int | None) -> Result:
    began, earlier_stall = time.monotonic(), host.read_cpu_stall_seconds()
    scenario.play(incident)
    incident.wait_for_recovery()
    ended = time.monotonic()
    if (stall := (host.read_cpu_stall_seconds() - earlier_stall) / (ended - began)) > CPU_STALL_MAX:
        incident.warnings.append(f"waited for a core {stall:.0%} of the time; use fewer --jobs")
    if daemon is not None and not is_running(daemon):
        incident.warnings.append("the daemon exited")
    probes = [item for item in incident.client.read_through(ended) if began <= item.time < ended]
    result = score(probes, incident.list_stops(), count_oom_kills(), incident.warnings)
    return replace(result, lost_keys=count_lost_keys(), has_lost_job=incident.has_lost_job)


if __name__ == "__main__":
    measure(msgspec.json.decode(sys.argv[1], type=Run))
