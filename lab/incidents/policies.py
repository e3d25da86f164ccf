"""Run an eviction policy against a modeled host: one of evictd's profiles, or kill-the-largest.

All policies have the same candidates. `host` and `kubelet` are the profiles with their defaults, so
`kubelet` has no PID threshold. `largest` checks every second, and restores nothing.

Slow phases are sampled sparsely, so that an incident costs about a second of CPU. Fast incidents,
and the time after a stop or a newly met threshold, follow the collector's rules, except that memory
is polled once a second and that a breach does not itself trigger a sample.
"""

import re
from collections.abc import Callable
from functools import cache
from math import inf

from evictd.config import load_text, rules_of
from evictd.core.compiled_config import Rules
from evictd.core.effects import BusEffect, Emit, Publish, Tick, WakeAt
from evictd.core.protocol.annotations import read_annotations
from evictd.core.time import Now
from evictd.core.workloads.host_processes import PROCESS_NAMESPACE
from evictd.core.workloads.names import qualified_name
from evictd.interfaces.simulation.clock import VirtualTime
from evictd.interfaces.simulation.report import Timeline
from evictd.interfaces.simulation.runner import SimulatedExecutor
from evictd.rules.eviction_manager.inputs import is_hard_threshold
from evictd.workers.collector.schedule import DROP_FRACTION, delay_after_pressure
from evictd_schemas import (
    Decision,
    Event,
    EvictionRequest,
    EvictionRequestSpec,
    Order,
    Pod,
    Pressure,
)
from evictd_schemas.events import read_data
from evictd_schemas.events.warnings import LeakSuspected
from evictd_schemas.topics import Role
from lab.incidents.collector import INTERVALS, NODE, Collector, HostPods
from lab.incidents.controller import report_stop
from lab.incidents.generator import SYSTEM, Resource
from lab.incidents.host import STEP_SECONDS, Host
from lab.incidents.notifications import list_messages
from lab.incidents.patterns import MIB
from lab.incidents.pipeline import RestartablePipeline
from lab.incidents.scoring import Outcome

POLICIES = ("host", "kubelet", "largest")
RESTORE_SECONDS_MAX = 7200.0
"""How long a run waits for restores after the cause is gone."""
IDLE_SECONDS = 15.0
"""To save CPU time, a host without change for this long is sampled at the normal interval."""
ALERT_SECONDS = 45.0
"""After a stop or a newly met threshold, sparse sampling pauses for this long."""
DOWNTIME_SECONDS = 3.0
BASELINE_THRESHOLD = 0.1

Trace = Callable[[str], None]


def run_policy(
    policy: str, host: Host, trace: Trace | None = None, interval_max: float = inf
) -> Outcome:
    """Run the incident to its end, with at most `interval_max` seconds between sparse samples."""
    if policy == "largest":
        kill_largest(host)
        return Outcome()
    return ProfileRunner(default_rules(policy), host, trace, interval_max).run()


def kill_largest(host: Host) -> None:
    """Kill the largest candidate whenever a resource is low, and wait for its release."""
    incident = host.incident
    while host.has_cause:
        host.advance(host.seconds + host.step_seconds)
        free = {
            Resource.MEMORY: max(
                host.memory_free / incident.memory, host.swap_free / (incident.swap or inf)
            ),
            Resource.PIDS: host.pids_free / incident.pids,
            Resource.DISK: host.disk_free / incident.disk,
        }
        resource = min(free, key=free.__getitem__)
        if free[resource] >= BASELINE_THRESHOLD:
            continue
        sizes = {u.consumer.name: u.amount(resource) for u in host.running if u.consumer.evictable}
        if sizes:
            host.stop(max(sizes, key=sizes.__getitem__))
            host.advance(host.seconds + incident.release_seconds)


@cache
def default_rules(profile: str) -> Rules:
    loaded = load_text(f"{{profile: {profile}, mode: act, candidates: labelled}}", "benchmark")
    return rules_of(loaded.configuration, NODE)


class ProfileRunner:
    """Connects the production evaluator and evictor to a host through the simulator.

    Slow phases are sampled at the host's pace, around each surge, and whenever free memory reaches
    a clear new low.
    """

    def __init__(self, rules: Rules, host: Host, trace: Trace | None, interval_max: float) -> None:
        self._host, self._trace, self._interval_max = host, trace, interval_max
        self._outcome = Outcome()
        self._restarts = list(host.incident.restarts)
        self._alert_until = 0.0
        self._met: set[str | None] = set()
        self._lowest_free = inf
        self._interval = INTERVALS.interval_seconds
        self._time = VirtualTime()
        self._events: list[Event] = []
        self._requests: dict[str, EvictionRequestSpec] = {}
        pods = HostPods(host, self._report_stop)
        self._collector = Collector(host, pods, self._time)
        self._pipeline = RestartablePipeline(rules, self._perform)
        self._executor = SimulatedExecutor(self._pipeline, pods, Timeline(), self._time)
        self._wakes: dict[Role, float] = {}
        self._sample_at = 0.0
        self._stopped_for_disk: set[str] = set()
        self._last_message = ""

    def run(self) -> Outcome:
        """Run until the cause is gone and the victims are back."""
        host = self._host
        while (host.has_cause and not self._are_writers_stopped) or self._executor.due_seconds:
            self._step()
        self._log(f"the cause is gone; time of exhaustion: {host.exhausted_at:.1f}")
        deadline = host.seconds + RESTORE_SECONDS_MAX
        while host.seconds < deadline and any(
            host.usages[name].stopped_at is not None for name in self._restorable
        ):
            self._step()
        self._outcome.restorable = self._restorable
        self._outcome.notifications = list_messages(self._events, self._pipeline.problem_lists)
        return self._outcome

    @property
    def _are_writers_stopped(self) -> bool:
        """Whether every source of growth was stopped for good at least five minutes ago."""
        host = self._host
        return (
            bool(host.stops)
            and host.seconds > host.changed_at + 300
            and all(
                name in self._stopped_for_disk
                for name, usage in host.usages.items()
                if usage.growth
            )
        )

    @property
    def _restorable(self) -> set[str]:
        return {stop.name for stop in self._host.stops} - self._stopped_for_disk

    @property
    def _pace_seconds(self) -> float:
        if self._host.seconds < self._alert_until or self._executor.due_seconds:
            return INTERVALS.interval_seconds
        return min(self._host.pace_seconds, self._interval_max)

    @property
    def _is_sparse(self) -> bool:
        return self._pace_seconds > INTERVALS.interval_seconds

    @property
    def _free(self) -> float:
        return max(0, self._host.memory_free) + self._host.swap_free

    def _step(self) -> None:
        """Advance to the next memory poll, sample, timer or exit, and process it."""
        host, exits = self._host, self._executor.due_seconds
        step_seconds = host.step_seconds if self._is_sparse else STEP_SECONDS
        restarts = [restart.seconds for restart in self._restarts[:1] if not exits]
        timers = (self._sample_at, *exits, *restarts, *self._wakes.values())
        host.advance(min(host.seconds + step_seconds, *timers))
        if any(due <= host.seconds for due in restarts):
            self._restart()
        self._time.advance(host.seconds)
        if any(due <= host.seconds for due in exits):
            self._executor.finish_due_stops()
            self._log(f"{host.stops[-1].name} exited")
            self._alert_until, self._lowest_free = host.seconds + ALERT_SECONDS, inf
            self._met.clear()
            self._sample_at = host.seconds + INTERVALS.minimum_seconds
        for role in [role for role, due in self._wakes.items() if due <= host.seconds]:
            del self._wakes[role]
            step = self._pipeline.evaluate if role is Role.EVALUATOR else self._pipeline.decide
            step(Tick(), self._time.now)
        if self._sample_at <= host.seconds or self._is_triggered:
            self._sample()
        self._executor.settle()

    @property
    def _is_triggered(self) -> bool:
        if self._is_sparse:
            return self._free < self._lowest_free * (1 - DROP_FRACTION)
        return self._collector.is_triggered

    def _restart(self) -> None:
        is_crash, host = self._restarts.pop(0).is_crash, self._host
        self._log("evictd crashed" if is_crash else "evictd was restarted")
        host.advance(host.seconds + DOWNTIME_SECONDS)
        self._time.advance(host.seconds)
        self._wakes.clear()
        self._pipeline.restart(self._time.now, is_crash=is_crash)
        self._sample_at = host.seconds

    def _sample(self) -> None:
        host, pace = self._host, self._pace_seconds
        # Announcing the longer interval keeps the evaluator from taking it for a gap.
        observation = self._collector.sample(max(pace, self._interval))
        self._pipeline.observe(observation, self._time.now)
        if (pressure := self._pipeline.pressure) is None:
            raise RuntimeError("the evaluator rejected the benchmark's observation")
        self._note_thresholds(pressure)
        self._lowest_free = min(self._lowest_free, self._free)
        self._interval = delay = self._pace_seconds
        is_idle = host.seconds > host.changed_at + IDLE_SECONDS and not host.stall
        has_candidates = any(usage.consumer.evictable for usage in host.running)
        if has_candidates and not (is_idle or self._is_sparse):
            delay = delay_after_pressure(pressure, INTERVALS)
        edges = (consumer.surge.next_edge(host.seconds) for consumer in host.incident.consumers)
        self._sample_at = min(host.seconds + delay, *edges)

    def _note_thresholds(self, pressure: Pressure) -> None:
        seconds, met = self._host.seconds, [item for item in pressure.thresholds if item.met]
        if names := {item.name for item in met} - self._met:
            self._met |= names
            self._alert_until = seconds + ALERT_SECONDS
        if seconds >= self._host.incident.onset and any(map(is_hard_threshold, met)):
            self._outcome.breached_at = min(self._outcome.breached_at, seconds)

    def _perform(self, role: Role, effect: BusEffect, now: Now) -> None:
        match effect:
            case Publish(message=Decision() as decision):
                self._log(f"{decision.action}: {decision.reason}")
            case Publish(topic=topic, message=EvictionRequest(spec=spec) as request):
                if spec.target.pod and spec.reason and "fs." in (spec.reason.signal or ""):
                    self._stopped_for_disk.add(spec.target.pod.name)
                self._requests |= {spec.target.pod.uid: spec} if spec.target.pod else {}
                self._executor.request(topic, request)
            case Publish(message=Order() as order):
                self._executor.order(order, lambda _signal: 0, self._sample)
            case Emit(event=event):
                self._events.append(event)
                data = read_data(event)
                if isinstance(data, LeakSuspected) and (pod := data.pod):
                    name = SYSTEM if pod.namespace == PROCESS_NAMESPACE else pod.name
                    self._outcome.warnings.append((self._host.seconds, name))
                self._log(f"{data.reason}: {data.message}")
            case WakeAt(boot_seconds=due) if due > now.boot_seconds:
                self._wakes[role] = self._time.seconds_of(due)
            case _:
                pass

    def _report_stop(self, pod: Pod) -> None:
        spec = self._requests.pop(pod.uid)
        if read_annotations(spec.reason).cause == qualified_name(pod):
            self._outcome.blamed[pod.name] += 1
        self._events += report_stop(self._pipeline.rules, spec, pod, self._time.now)

    def _log(self, message: str) -> None:
        """Trace a message, unless it differs from the previous one only in its numbers."""
        if self._trace is None or (words := re.sub(r" [\d.]+", "", message)) == self._last_message:
            return
        self._last_message, host = words, self._host
        self._trace(
            f"{host.seconds:7.1f}s memory={host.memory_free / MIB:.0f}Mi "
            f"swap={host.swap_free / MIB:.0f}Mi stall={host.stall:.0%} "
            f"pids={host.pids_free:.0f} disk={host.disk_free / MIB:.0f}Mi {message}"
        )
