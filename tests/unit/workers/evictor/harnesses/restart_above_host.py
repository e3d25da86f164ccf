"""A host with one workload that grows toward its `restartAbove` level."""

from datetime import timedelta

from msgspec import structs
from tests.unit.workers.evictor.harnesses.default_host import MIB
from tests.unit.workers.evictor.harnesses.evictor import NODE, START, pod_of
from tests.unit.workers.evictor.harnesses.restore import RestoreHarness, only_order, restored_names

from evictd.config import load_text, rules_of
from evictd.core.workload_rules.restart_level import measure_memory_use
from evictd.core.workloads.policy import is_restarted
from evictd_schemas import MemoryStatistics, PodStatistics


class RestartAboveHost:
    """Samples `app` as often as the evaluator asks. Its curve gives Mi by an instance's age.

    It has a limit of 400Mi and a level of 80%, and exits `stop_seconds` after a soft request. With
    `swap`, it may swap that many Mi, and does so once it has reached its limit.
    """

    def __init__(self, curve, settings="mode: act", *, stop_seconds=0, memory=(), **fields):
        self.harness = RestoreHarness(rules_of(load_text(settings, "test").configuration, NODE))
        self.curve, self.stop_seconds, self.memory = curve, stop_seconds, dict(memory)
        self.swap = fields.pop("swap", None)
        self.fields = {"restart_above": "80%", "limits": {"memory": 400 * MIB}, **fields}
        self.instance, self.started, self.exit_seconds = 1, 0, None
        self.requests, self.events, self.lifetimes, self.downtimes = [], [], [], []
        self._polls = ()
        self.peak, self.interval, self._stopped = 0, 0, 0

    def run(self, until):
        harness = self.harness
        while harness.seconds < until:
            harness.pods = [] if self.started is None else [self._build_pod()]
            result = harness.observe("8Gi", after=self.interval, interval_seconds=10)
            self.interval = self._poll_until(harness.pressure.next_observation_seconds)
            self.events += result.event_data
            for request in result.requests:
                self.requests.append(spec := request.spec)
                if spec.intent == "Eviction" and not spec.dry_run:
                    wait = 0 if spec.grace_period_seconds == 0 else self.stop_seconds
                    self.exit_seconds = harness.seconds + wait
            if self.exit_seconds is not None and harness.seconds >= self.exit_seconds:
                self._stop()
            if self.started is None and (asked := harness.state.decision.next_observation_seconds):
                self.interval = min(self.interval, asked)
            if restored_names(result):
                harness.status(only_order(result), "Finished")
                self._start()
        return self

    def _poll_until(self, planned):
        """Return the seconds until the next sample, which the collector's polls can shorten."""
        use, self._polls = next(map(measure_memory_use, self.harness.pods), None), ()
        if use is None or use.headroom is None or use.usage > use.level:
            return planned
        age = self.harness.seconds - self.started
        for seconds in range(1, int(planned)):
            gain, rate = (
                MIB * (self.curve(age + seconds) - self.curve(age + earlier))
                for earlier in (0, seconds - 1)
            )
            polled = structs.replace(use, usage=use.usage + gain, headroom=use.headroom - gain)
            if polled.needs_sample(rate):
                return seconds
            self._polls += ((self.harness.seconds + seconds, int(polled.usage)),)
        return planned

    def messages(self, reason):
        return [data["message"] for data in self.events if data["reason"] == reason]

    def _build_pod(self):
        usage = self.curve(self.harness.seconds + self.interval - self.started)
        self.peak = max(self.peak, usage)
        memory = {"rss_bytes": int(usage * MIB), "working_set_bytes": 399 * MIB, **self.memory}
        pod = pod_of(
            "app",
            uid=f"{self.instance:08}-0000-4000-8000-000000000000",
            start_time=START + timedelta(seconds=self.started),
            **self.fields,
        )
        if self.swap is not None:
            swapped = max(0, memory["rss_bytes"] - 400 * MIB)
            memory |= {"rss_bytes": memory["rss_bytes"] - swapped, "swap_bytes": swapped}
        statistics = PodStatistics(
            memory=MemoryStatistics(**memory),
            swap_limit_bytes=self.swap and self.swap * MIB,
            polls=self._polls,
        )
        return structs.replace(pod, stats=statistics)

    def _stop(self):
        harness, (pod,), reason = self.harness, self.harness.pods, self.requests[-1].reason
        self.lifetimes.append(harness.seconds - self.started)
        self.started, self.exit_seconds, self._stopped = None, None, harness.seconds
        self.events += harness.answer("app").event_data
        if is_restarted(pod, reason):
            self._start()
        else:
            harness.record_stop(
                "app", used="200Mi", uid=pod.uid, signal=reason.signal, restore=pod.restore
            )

    def _start(self):
        self.instance, self.started, self.interval = self.instance + 1, self.harness.seconds, 1
        self.downtimes.append(self.started - self._stopped)
