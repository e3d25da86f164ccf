"""Run one scenario under one policy on the Docker host, and judge what is left running.

A run is right if Redis has its data once memory is freed, no other container or daemon has stopped,
and the kernel has killed only where the scenario allows it. It ends 3 s after the leaker or Redis
has ended, or 30 s after the first kill if both survive it.

Each run starts evictd's containers with empty state, 2 s before the leak. Kills are counted for the
whole machine, because a container's counter disappears with it.
"""

import json
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from benchmarks.outcomes.docker.engine import SERVICE, WEB, WORKER, Neighbors, is_running
from benchmarks.outcomes.docker.leak import find_leaker, prepare_engine, run_leaker
from benchmarks.outcomes.docker.scenarios import LEAKER, KernelKills, Scenario
from benchmarks.outcomes.docker.stack import Stack
from benchmarks.outcomes.host import Host, count_oom_kills
from benchmarks.outcomes.runs import earlyoom_command, run_logged
from lab.docker_engine import DockerEngine
from lab.worker_processes import until

EVICTD_POLICIES = {"evictd": {}, "evictd-evict": {"lastResort": "evict"}}
"""Each with the settings that differ from the defaults."""
POLICIES = (*EVICTD_POLICIES, "earlyoom", "none")
SOFT_LEVEL_MIB, HARD_LEVEL_MIB = 205, 102
STACK_MIB = 235
"""Left free for the start of the Compose stack."""
IDLE_SECONDS = 2
INCIDENT_SECONDS_MAX = 120
RESPAWN_SECONDS = 30
"""How long a leaker that survives kills is watched after the first one."""
AFTERMATH_SECONDS = 3
"""How long after the leaker's end a bystander's stop still counts."""
RECOVERY_SECONDS_MAX = 20
"""How long a replacement or the report of a kill is awaited."""


@dataclass(frozen=True)
class Outcome:
    """How an incident ended. `faults` lists why it is wrong."""

    faults: tuple[str, ...]
    has_service_survived: bool
    bystanders_lost: int
    oom_kills: int
    has_leaker_ended: bool
    lowest_mib: float
    seconds: float

    @property
    def is_right(self) -> bool:
        return not self.faults


class DockerHost:
    """What all runs share."""

    def __init__(self, host: Host, engine: DockerEngine, directory: Path) -> None:
        self.host, self.engine, self._directory = host, engine, directory
        self.neighbors = Neighbors(engine)

    @cached_property
    def stack(self) -> Stack:
        return Stack(self.engine, self._directory / "checkout")


class Incident:
    """One run, with its files and logs in `directory`."""

    def __init__(self, shared: DockerHost, scenario: Scenario, policy: str, directory: Path):
        self._shared, self._scenario, self._policy = shared, scenario, policy
        self._host, self._neighbors, self._directory = shared.host, shared.neighbors, directory
        self._earlier_kills = 0
        self._lowest_mib = 0.0

    def run(self) -> Outcome:
        scenario, engine = self._scenario, self._shared.engine
        self._host.remove_ballast()
        self._neighbors.ensure_running(scenario.worker_mib)
        with ExitStack() as stack:
            stack.enter_context(prepare_engine(engine, scenario))
            # The ballast precedes the daemon, which would take it for growth.
            self._resize_ballast(STACK_MIB if self._policy in EVICTD_POLICIES else 0)
            daemons = stack.enter_context(self._run_daemon())
            self._resize_ballast(0)
            time.sleep(IDLE_SECONDS)
            self._earlier_kills, self._lowest_mib = count_oom_kills(), self._host.available_mib()
            stack.enter_context(run_leaker(engine, scenario, self._directory))
            until("the leaker is running", find_leaker)
            leaker, began = find_leaker() or 0, time.monotonic()
            self._watch(leaker)
            seconds = time.monotonic() - began
            self._wait_for_aftermath(leaker)
            return self._judge(leaker, daemons, seconds)

    def _resize_ballast(self, reserved_mib: int) -> None:
        if self._scenario.available_mib is not None:
            self._host.leave_available(self._scenario.available_mib + reserved_mib)

    @contextmanager
    def _run_daemon(self) -> Iterator[dict[str, int]]:
        """Yield the PIDs of the policy's processes."""
        if self._policy in EVICTD_POLICIES:
            workloads = {SERVICE: {"protect": True}, WORKER: {"priority": "low"}, WEB: {}}
            if self._scenario.is_listed:
                workloads[LEAKER] = {}
            settings = {"mode": "act", "workloads": workloads, **EVICTD_POLICIES[self._policy]}
            with self._shared.stack.run(settings, self._directory) as pids:
                yield pids
        elif self._policy == "earlyoom":
            with run_logged(
                earlyoom_command(SERVICE), self._directory / "earlyoom.log"
            ) as earlyoom:
                yield {"earlyoom": earlyoom.pid}
        else:
            yield {}

    def _read_log(self, name: str) -> str:
        path = self._directory / name
        return path.read_text() if path.exists() else ""

    def _count_kills(self) -> int:
        return count_oom_kills() - self._earlier_kills

    def _has_earlyoom_acted(self) -> bool:
        return " to process " in self._read_log("earlyoom.log")

    def _is_service_running(self) -> bool:
        return is_running(self._neighbors.pids[SERVICE])

    def _watch(self, leaker: int) -> None:
        """Wait until the leaker or Redis has ended, or kills have failed to end the leak."""
        deadline = time.monotonic() + INCIDENT_SECONDS_MAX
        while is_running(leaker) and self._is_service_running() and time.monotonic() < deadline:
            self._lowest_mib = min(self._lowest_mib, self._host.available_mib())
            if self._count_kills() or self._has_earlyoom_acted():
                deadline = min(deadline, time.monotonic() + RESPAWN_SECONDS)
            time.sleep(0.05)

    def _wait_for_aftermath(self, leaker: int) -> None:
        if is_running(leaker):
            return
        deadline = time.monotonic() + RECOVERY_SECONDS_MAX
        time.sleep(AFTERMATH_SECONDS)
        kills = self._count_kills()
        # A restarted leaker may reach its limit again.
        while self._list_pending() and time.monotonic() < deadline and kills == self._count_kills():
            time.sleep(0.2)

    def _list_pending(self) -> list[str]:
        """Return what should follow the leaker's end, but has not happened."""
        pending = []
        if self._scenario.is_replaced and find_leaker() is None:
            pending.append("the leaker is not running again")
        needs_report = self._scenario.kernel_kills is KernelKills.AT_LIMIT
        if needs_report and self._policy in EVICTD_POLICIES and not self._is_kill_reported():
            pending.append("no event explains the kill")
        return pending

    def _is_kill_reported(self) -> bool:
        lines = self._read_log("events.jsonl").split("\n")[:-1]
        return any(
            event["data"]["reason"] == "SystemOOM"
            and event["subject"] == f"_/{LEAKER}"
            and event["data"].get("limit") == "workload"
            and not event["data"].get("likely")
            for event in map(json.loads, lines)
        )

    def _are_kills_allowed(self) -> bool:
        if self._scenario.kernel_kills is KernelKills.UNLESS_EVICTING:
            return self._policy != "evictd-evict"
        return self._scenario.kernel_kills is KernelKills.AT_LIMIT

    def _judge(self, leaker: int, daemons: dict[str, int], seconds: float) -> Outcome:
        kills, has_leaker_ended = self._count_kills(), not is_running(leaker)
        self._host.remove_ballast()  # The client could not start while the host still thrashes.
        has_survived = self._neighbors.is_service_answering()
        others = self._neighbors.pids | daemons
        lost = [name for name, pid in others.items() if name != SERVICE and not is_running(pid)]
        faults = [f"{name} ended" for name in lost]
        if not has_survived:
            faults.insert(0, f"{SERVICE} ended")
        elif has_leaker_ended:
            faults += self._list_pending()
        elif seconds >= INCIDENT_SECONDS_MAX:
            faults.append("nothing ended the leak")
        if kills and not self._are_kills_allowed():
            faults.append("the kernel had to kill")
        if self._scenario.available_mib is None:
            if self._lowest_mib < HARD_LEVEL_MIB:
                faults.append("the host had no room")
        elif self._lowest_mib > SOFT_LEVEL_MIB and not self._has_earlyoom_acted():
            faults.append("the leak ended before memory was low")
        return Outcome(
            faults=tuple(faults),
            has_service_survived=has_survived,
            bystanders_lost=len(lost),
            oom_kills=kills,
            has_leaker_ended=has_leaker_ended,
            lowest_mib=self._lowest_mib,
            seconds=seconds,
        )
