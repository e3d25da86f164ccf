"""Run one scenario under one policy, and judge what is left running.

A run is right if the service still answers, every bystander is running, every culprit has ended, a
configured responder has run, and the kernel has killed nothing. One kernel kill is allowed if the
culprit is a host process or an unlisted workload, unless `lastResort` is `evict`.
"""

import json
import re
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from benchmarks.outcomes.host import Host
from benchmarks.outcomes.runs import earlyoom_command
from benchmarks.outcomes.scenarios import SERVICE, Part, Scenario
from lab.paths import PROGRAMS
from lab.worker_processes import until

POLICIES = ("evictd", "earlyoom", "none")
RUN = str(PROGRAMS / "run.sh")
EVICTD = (sys.executable, "-m", "evictd")
RESPONDER = "example.com/drain"
DAEMON_MIB = 70
"""Left free for the daemon's start, so that it does not begin under pressure."""
IDLE_SECONDS = 3
SETUP_SECONDS = 120


@dataclass(frozen=True)
class Outcome:
    """How an incident ended. `ended` says by name what ended a workload or one of its processes."""

    scenario: Scenario
    ended: dict[str, str]
    is_service_answering: bool
    oom_kills: int
    was_responder_skipped: bool
    lowest_mib: float

    @property
    def bystanders_lost(self) -> int:
        return len(self.ended.keys() & self.scenario.names(Part.BYSTANDER) - {SERVICE})

    @property
    def has_service_survived(self) -> bool:
        return self.is_service_answering and SERVICE not in self.ended

    @property
    def is_right(self) -> bool:
        """Whether exactly the culprits ended, after any responder and before the kernel acted."""
        return (
            self.has_service_survived
            and not self.bystanders_lost
            and self.scenario.names(Part.CULPRIT) <= self.ended.keys()
            and self.oom_kills <= self.scenario.oom_kills_allowed
            and not self.was_responder_skipped
        )


class Incident:
    """One run, with its files and logs in `directory`."""

    def __init__(self, host: Host, scenario: Scenario, policy: str, directory: Path) -> None:
        self._host, self._scenario, self._policy = host, scenario, policy
        self._directory = directory
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._owners: dict[int, str] = {}

    def run(self) -> Outcome:
        self._host.prepare()
        try:
            self._set_up()
            return self._judge(self._watch())
        finally:
            self._host.clean_up()

    def _cgroup(self, name: str) -> str:
        return name if self._scenario.workloads[name].is_host_process else f"jobs/{name}"

    def _start(self, name: str) -> None:
        command = [RUN, *self._scenario.workloads[name].command.split()]
        self._processes[name] = self._host.start(self._cgroup(name), command, self._directory)

    def _run_client(self, *command: str) -> subprocess.Popen[bytes]:
        return self._host.start("clients", list(command), self._directory)

    def _read_log(self, name: str) -> str:
        path = self._directory / name
        return path.read_text() if path.exists() else ""

    def _set_up(self) -> None:
        scenario = self._scenario
        for name, workload in scenario.workloads.items():
            if workload.start_seconds is None:
                self._start(name)
        for name in self._processes:
            until(f"{name} is ready", (self._directory / f"{name}.ready").exists, SETUP_SECONDS)
        if scenario.disk_mib_per_second is not None:
            self._host.throttle_reads(self._directory, scenario.disk_mib_per_second)
        self._host.leave_available(scenario.available_mib + DAEMON_MIB)
        if self._policy == "evictd":
            self._start_evictd()
        elif self._policy == "earlyoom":
            self._host.start("daemon", earlyoom_command(SERVICE, "postgres"), self._directory)
        self._host.leave_available(scenario.available_mib)
        time.sleep(IDLE_SECONDS)

    def _start_evictd(self) -> None:
        """Start `evictd up` in `act` mode, with the default thresholds."""
        scenario, root = self._scenario, f"/{self._host.name}"
        drain = {"name": RESPONDER, "command": ["sleep", "120"], "selector": {}}
        settings = {
            "mode": "act",
            "node": "bench",
            "stateFolder": str(self._directory / "state"),
            "gateway": {"enabled": False},
            "workloads": {
                name: {"protect": True} if name == SERVICE else {"priority": workload.priority}
                for name, workload in scenario.workloads.items()
                if workload.is_listed and not workload.is_host_process
            },
            "lastResort": scenario.last_resort,
            "responders": [drain] if scenario.has_responder else [],
            "sources": {
                "memory": {"cgroup": root},
                "runtimes": {"docker": {"enabled": False}, "cgroup": {"parent": f"{root}/jobs"}},
            },
        }
        (self._directory / "evictd.yaml").write_text(json.dumps(settings))
        self._host.start("daemon", [*EVICTD, "up", "--config", "evictd.yaml"], self._directory)
        until("evictd is connected", lambda: '"connected"' in self._read_log("daemon.log"))
        if scenario.held is not None:
            hold = (*EVICTD, "hold", "1h", scenario.held, "--config", "evictd.yaml")
            until("the hold is in force", lambda: self._run_client(*hold).wait() == 0)

    def _watch(self) -> float:
        """Start the incident and wait for its end. Return the lowest available memory in MiB."""
        scenario, host = self._scenario, self._host
        (self._directory / "started").touch()
        if scenario.client is not None:
            self._run_client(RUN, scenario.client)
        culprits, lowest_mib = scenario.names(Part.CULPRIT), host.available_mib()
        began, end_seconds = time.monotonic(), scenario.seconds
        while (seconds := time.monotonic() - began) < end_seconds:
            for name, workload in scenario.workloads.items():
                if name not in self._processes and seconds >= (workload.start_seconds or 0):
                    self._start(name)
            running = {
                pid: name for name in self._processes for pid in host.pids(self._cgroup(name))
            }
            self._owners |= running
            lowest_mib = min(lowest_mib, host.available_mib())
            have_run = culprits and culprits <= set(self._owners.values())
            if have_run and culprits.isdisjoint(running.values()):
                end_seconds = min(end_seconds, seconds + scenario.aftermath_seconds)
            time.sleep(0.05)
        return lowest_mib

    def _judge(self, lowest_mib: float) -> Outcome:
        scenario, host = self._scenario, self._host
        if self._policy != "none" and not host.pids("daemon") and not host.oom_kills("daemon"):
            raise RuntimeError(f"{self._policy} exited: {self._read_log('daemon.log')}")
        signalled = re.findall(r"sending SIG\w+ to process (\d+)", self._read_log("daemon.log"))
        victims = {self._owners.get(int(pid)) for pid in signalled}
        ended = {}
        for name, process in self._processes.items():
            if host.oom_kills(self._cgroup(name)):
                ended[name] = "kernel"
            elif process.poll() is not None or name in victims:
                ended[name] = self._policy
        check = f"check-{scenario.workloads[SERVICE].command.split()[0]}"
        events = self._read_log("state/events.jsonl").splitlines()
        was_drained = any("ResponderActive" in line and RESPONDER in line for line in events)
        expects_drain = scenario.has_responder and self._policy == "evictd"
        return Outcome(
            scenario=scenario,
            ended=ended,
            oom_kills=sum(map(host.oom_kills, host.cgroups())),
            is_service_answering=self._run_client("timeout", "10", RUN, check).wait() == 0,
            was_responder_skipped=expects_drain and not was_drained,
            lowest_mib=lowest_mib,
        )
