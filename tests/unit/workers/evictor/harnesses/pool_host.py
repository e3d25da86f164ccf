"""A host whose workload `web` has a pool of workers, seen through the collector's real tracker."""

from pathlib import Path
from unittest.mock import patch

from tests.unit.workers.evictor.harnesses.default_host import MIB, DefaultHost, flat

from evictd.core.workload_rules.processes import Scope
from evictd.runtimes import WorkloadPaths
from evictd.runtimes.processes import TICKS_PER_SECOND
from evictd.workers.collector.workload_processes import tracker
from evictd.workers.collector.workload_processes.growth import Member

MASTER = 10


class PoolHost(DefaultHost):
    """Plays the workers, their master, and the procfs that shows them.

    `workers` has each one's curve. `successor` returns the curve of a worker that is started at a
    given time, or is None if the master replaces none. `other` is memory that no worker holds.
    `titles` has those of PostgreSQL's processes other than client backends, by PID.
    """

    def __init__(
        self, workers, *, settings="evictProcesses: true", fields=None, program="gunicorn"
    ):
        self.workers = {pid: (0, curve) for pid, curve in enumerate(workers, MASTER + 1)}
        self.successor, self.other, self.obeys = lambda _start: flat(100), flat(0), True
        self.titles = {}
        self._program, self._tracker, self._last_pid = program, None, max(self.workers)
        curves = {"web": self._measure, "batch": flat(4_000)}
        fields = {"web": fields or {}, "batch": {"priority": -1}}
        super().__init__(3_000, curves, fields, settings)

    def run(self, until, step=1):
        """Sample until the time `until`, or until a whole workload is evicted."""
        while self.harness.seconds < until:
            is_checking = self.harness.state.victims.processes and self._is_pending()
            result = self._sample(min(step, 0.5) if is_checking else step)
            self.record(result)
            for name in dict.fromkeys(result.victims):
                if name in self.curves:
                    return self.victims
                if self.obeys:
                    self._end(name)
        return self.victims

    @property
    def victims(self):
        return list(dict.fromkeys(super().victims))

    def add_worker(self, curve):
        self._last_pid += 1
        self.workers[self._last_pid] = self.harness.seconds, curve

    def restart_collector(self):
        self._tracker = None

    def record(self, result):
        self.requests += result.requests
        self.events += result.event_data

    def find_events(self, reason):
        return [data for data in self.events if data["reason"] == reason]

    def _is_pending(self):
        return any(item.outcome == "Pending" for item in self.harness.state.victims.processes)

    def _end(self, name):
        pid = int(name.rpartition("-")[2])
        del self.workers[pid]
        for other, title in self.titles.items():
            if title.endswith(f"for PID {pid - MASTER + 1} "):
                del self.workers[other]
        if self.successor:
            self.add_worker(self.successor(self.harness.seconds))
        self.record(self.harness.answer(name))

    def _measure(self, seconds):
        return 20 + self.other(seconds) + sum(curve(seconds) for _, curve in self.workers.values())

    def _observe(self, **fields):
        web = next((pod for pod in self.harness.pods if pod.name == "web"), None)
        if web is None:
            return super()._observe(workload_processes=(), **fields)
        self._seconds = seconds = self.harness.seconds + fields["after"]
        sample = tracker.WorkloadSample(
            paths=WorkloadPaths(),
            scope=Scope.SERVERS,
            usage=web.stats.memory.working_set_bytes,
            per_second=max(0, self._measure(seconds) - self._measure(seconds - 1)) * MIB,
            seconds=seconds,
            evictions=self.harness.state.victims.processes,
        )
        if self._tracker is None:
            with patch.object(tracker, "ProcessFiles", lambda _proc: self):
                self._tracker = tracker.WorkloadTracker(Path("/nonexistent"), "one", web.uid)
        self._tracker.scan(sample)
        processes, replacements = self._tracker.processes, self._tracker.replacements
        return super()._observe(workload_processes=processes, replacements=replacements, **fields)

    def read_members(self, _pids):
        return {
            pid: Member(
                pid=pid,
                namespace_pid=pid - MASTER + 1,
                parent_pid=1 if pid == MASTER else MASTER,
                start_ticks=int(start * TICKS_PER_SECOND),
                name=self._program,
                is_fork=pid != MASTER,
                memory_bytes=int(curve(self._seconds) * MIB),
            )
            for pid, (start, curve) in {MASTER: (0, flat(20)), **self.workers}.items()
        }

    def read_executable(self, _pid):
        return self._program

    def read_title(self, pid):
        return self.titles.get(pid, "postgres: app shop [local] SELECT")

    def reads_pipe_from(self, _pid, _writers):
        return False

    def list_listeners(self, _pid):
        return {"socket:[1]"}
