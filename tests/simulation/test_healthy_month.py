"""A month of nightly backups, deployments, short jobs and a reboot raises no alarm."""

import math
from random import Random

import pytest

from evictd.config import load_text, rules_of
from evictd.core.effects import Emit
from evictd.interfaces.simulation.clock import VirtualTime
from evictd.interfaces.simulation.pods import build_pod
from evictd_schemas import Layout, Observation, SignalReading
from lab.incidents.notifications import deliver_events
from lab.incidents.patterns import DAY, GIB, HOUR, MIB, MINUTE
from lab.incidents.pipeline import RestartablePipeline

pytestmark = [pytest.mark.slow, pytest.mark.looptime]


class HealthyHost:
    """A shop on 4Gi of memory and an 80Gi disk, of which 26Gi are free. Amounts are in Mi."""

    def __init__(self):
        loaded = load_text("{mode: act, candidates: all, lastResort: evict}", "test")
        self.events, self.time, self.random = [], VirtualTime(), Random(1)  # noqa: S311
        self.pipeline = RestartablePipeline(rules_of(loaded.configuration, "edge-7"), self._record)
        self.starts = dict.fromkeys(("db", "web", "cache", "backup"), -DAY)
        self.archive, self.images, self.job, self.sequence = 0, 0, {}, 0

    def run_day(self, day, archive_size):
        self.wait_until(day * DAY + 2 * HOUR)
        self.back_up(archive_size * self.random.uniform(0.98, 1.02) + 20 * day)
        for hour in (7, 13, 19):
            self.wait_until(day * DAY + hour * HOUR)
            self.run_job(f"job-{day}-{hour}")
            if hour == 13 and day % 7 < 5:
                self.images = 0 if day % 7 == 4 else self.images + self.random.uniform(100, 300)
                self.start("web")
        if day == 17:
            self.time.advance(self.time.seconds + 90)
            self.time.reboot()
            self.pipeline.restart(self.time.now, is_crash=False)
            self.start(*self.starts)

    def wait_until(self, seconds):
        while (left := seconds - self.time.seconds) > 0:
            self.sample(min(left, HOUR))

    def back_up(self, size):
        for tenth in (*range(11), 10, 10, 0):
            self.archive = size * tenth / 10
            self.sample(MINUTE)

    def run_job(self, name):
        for memory in (200, 500, 800, 0):
            self.job = {name: (memory, memory / 2)} if memory else {}
            self.sample(20)

    def start(self, *names):
        self.starts |= dict.fromkeys(names, self.time.seconds)
        for seconds in (10, 20, 60, 120):
            self.sample(seconds)

    def measure(self):
        """Return each workload's memory and disk usage. The log of `web` is rotated daily."""
        now = self.time.seconds
        load = 1 - math.cos(2 * math.pi * now / DAY) + self.random.random() / 4
        warm = {name: 1 - 0.8 * math.exp((at - now) / 300) for name, at in self.starts.items()}
        return self.job | {
            "db": ((1_000 + 80 * load) * warm["db"], 2_000 + 50 * now / DAY),
            "web": ((300 + 100 * load) * warm["web"], 1 + 200 * (now % DAY) / DAY),
            "cache": (255 * warm["cache"], 1),
            "backup": (150 if self.archive else 10, 1 + self.archive),
        }

    def sample(self, after):
        self.time.advance(self.time.seconds + after)
        usage, moment = self.measure(), self.time.moment
        fields = {"db": {"protected": True}, "cache": {"limits": {"memory": 256 * MIB}}}
        pods = tuple(
            build_pod(
                {"name": name, "uses": {"memory": int(memory * MIB), "layer": int(disk * MIB)}}
                | fields.get(name, {}),
                int(self.starts.get(name, 0)),
            )
            for name, (memory, disk) in usage.items()
        )
        memory, disk = (int(sum(part) * MIB) for part in zip(*usage.values(), strict=True))
        free = 28 * GIB - disk - int(self.images * MIB)
        self.sequence += 1
        observation = Observation(
            node="edge-7",
            time=moment.time,
            sequence=self.sequence,
            boot_id=moment.boot_id,
            uptime_seconds=moment.uptime_seconds,
            layout=Layout(),
            signals={
                "memory.available": SignalReading(available=3_600 * MIB - memory, capacity=4 * GIB),
                "nodefs.available": SignalReading(available=free, capacity=80 * GIB),
            },
            pods=pods,
        )
        self.pipeline.observe(observation, self.time.now)

    def _record(self, _role, effect, _now):
        if isinstance(effect, Emit):
            self.events.append(effect.event)


@pytest.mark.timeout(600)
async def test_only_the_first_two_nights_of_a_large_backup_are_mentioned():
    host = HealthyHost()
    for day in range(30):
        host.run_day(day, 14_600)
    assert {event.data["reason"] for event in host.events} == {"DiskFilling"}
    messages = await deliver_events(host.events, lists=host.pipeline.problem_lists)
    assert [(item.seconds // DAY, item.severity) for item in messages] == [
        (0, "warning"),
        (1, "warning"),
    ]

    host.events.clear()
    host.back_up(24_000)
    (message,) = await deliver_events(host.events)
    assert (message.title, message.is_urgent) == ("default/backup is filling the disk (vps)", True)
