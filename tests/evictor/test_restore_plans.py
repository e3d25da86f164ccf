"""When a stopped cause, and what was stopped with a cause or a restart, is started again."""

import pytest
from tests.evictor.harness import NODE, uid_of
from tests.evictor.restore_harness import RestoreHarness, only_order, restored_names

from evictd.config import load_text, rules_of
from evictd_schemas import TrackedProcess

MIB = 1 << 20
SPARE_MIB = 3_000
"""What is available while `app` has its normal usage."""


class Host:
    """A node with a hard threshold of 1Gi, on which the test carries out stops and starts."""

    def __init__(self, settings="", **fields):
        text = f"mode: act\ncandidates: all\nevictionHard: {{memory.available: 1Gi}}\n{settings}"
        self.harness = RestoreHarness(rules_of(load_text(text, "test").configuration, NODE))
        self.fields = {"app": {}, **fields}
        self.usage = dict.fromkeys(self.fields, 100)
        self.total = SPARE_MIB + sum(self.usage.values())
        self.instances = dict.fromkeys(self.fields, 1)
        self.stops, self.starts, self.processes = [], [], ()
        self.run(60)

    def run(self, seconds):
        for _ in range(seconds // 5):
            self._sample()

    def leak(self, name="app"):
        """Let a workload grow until something is evicted, and then let the rest follow."""
        count = len(self.stops)
        while len(self.stops) == count:
            assert self.usage[name] < self.total, "nothing was evicted"
            self.usage[name] += 200
            self._sample()
        while self.harness.state.following:
            self._sample()

    def downtime(self, name):
        """Return how long the workload's last stop lasted."""
        return dict(self.starts)[name] - dict(self.stops)[name]

    def why(self):
        return self.harness.state.decision.absent[-1].why

    def _sample(self):
        harness = self.harness
        harness.pods = []
        for name, usage in self.usage.items():
            uid = uid_of(f"{name} {self.instances[name]}")
            harness.pod(name, uid=uid, uses=f"{usage}Mi", **self.fields[name])
        free = self.total - sum(self.usage.values())
        result = harness.observe(f"{free}Mi", after=5, tracked_processes=self.processes)
        for request in result.requests:
            self._evict(request.spec.target.pod.name, request.spec.reason.annotations)
        for name in restored_names(result):
            harness.status(only_order(result), "Finished")
            self._start(name)

    def _evict(self, name, annotations):
        usage, fields = self.usage.pop(name), self.fields[name]
        self.stops.append((name, self.harness.seconds))
        self.harness.answer(name)
        if annotations.get("action", fields.get("action")) == "restart":
            self._start(name)
            return
        relations = {key: fields[key] for key in fields.keys() & {"depends_on", "group"}}
        instance = self.instances[name]
        self.harness.record_stop(name, instance=instance, last_usage=usage * MIB, **relations)

    def _start(self, name):
        self.instances[name] += 1
        self.usage[name] = 100
        self.starts.append((name, self.harness.seconds))


DEPENDENT = {"depends_on": ("shop/app",)}
GROUP = {"group": "shop"}


@pytest.mark.parametrize("restart", [False, True])
def test_cause_is_restored_after_half_a_minute(restart):
    host = Host()
    host.leak()
    if restart:
        host.harness.restart_with_records()
    host.run(10)
    assert host.why() == "the pressure ended only recently; 20 s left"
    host.run(60)
    assert host.downtime("app") == 30
    assert not host.harness.state.failed, "the restore was taken for an external restart"
    assert not host.harness.state.decision.restore_plans


@pytest.mark.parametrize(
    "fields",
    [
        {"web": DEPENDENT, "api": DEPENDENT, "job": DEPENDENT},
        {"app": GROUP, "web": GROUP, "api": GROUP},
        {"app": {**GROUP, "depends_on": ("shop/db",)}, "db": GROUP},
    ],
)
def test_workloads_stopped_with_the_cause_are_back_within_a_minute(fields):
    host = Host(**fields)
    host.leak()
    host.run(90)
    assert len(host.stops) == len(host.fields)
    assert all(host.downtime(name) <= 60 for name in host.fields)


@pytest.mark.parametrize(
    ("settings", "seconds"),
    [
        ("evictionPressureTransitionPeriod: 2m", 120),
        ("evictionPressureTransitionPeriod: 5m", 300),
        ("profile: kubelet", 300),
    ],
)
def test_configured_transition_period_and_kubelet_profile_delay_the_cause(settings, seconds):
    host = Host(settings)
    host.leak()
    host.run(seconds - 40)
    assert host.why() == "MemoryPressure is active until its transition period ends; 40 s left"
    host.run(60)
    assert host.downtime("app") == seconds


def test_repeated_cause_backs_off():
    host = Host()
    for seconds in (30, 60, 120):
        host.leak()
        host.run(200)
        assert host.downtime("app") == seconds


def test_cause_waits_until_its_earlier_usage_fits():
    host = Host()
    host.leak()
    host.total = 1_200
    host.run(2_000)
    assert host.why() == "not enough headroom for the 100Mi that it is expected to use"
    host.total = 1_250
    host.run(5)
    assert [name for name, _ in host.starts] == ["app"]


def yielding_host(settings="", usage=1_500, **fields):
    """Return a host on which `app` has just yielded to the protected `db`."""
    host = Host(settings, db={"protected": True}, **fields)
    host.total += 2 * usage * len(fields)
    host.usage |= dict.fromkeys(("app", *fields), usage)
    host.run(600)
    host.leak("db")
    return host


def free_growth(host):
    host.usage["db"] = 150


def exit_cause(host):
    del host.usage["db"]


def restart_cause(host):
    host.instances["db"] += 1
    host.usage["db"] = 100


@pytest.mark.parametrize("end", [free_growth, exit_cause, restart_cause])
@pytest.mark.parametrize("restart", [False, True])
def test_workload_that_yielded_is_restored_soon_after_the_cause_ends(end, restart):
    host = yielding_host()
    host.run(20)
    assert host.why() == "it yielded to shop/db, which must end or stop growing; 5 min left"
    if restart:
        host.harness.restart_with_records()
    end(host)
    host.run(60)
    assert host.downtime("app") == 35


def test_workload_that_yields_repeatedly_does_not_back_off():
    host = yielding_host()
    restart_cause(host)
    host.run(30)
    host.usage["app"] = 1_500
    host.run(600)
    host.leak("db")
    restart_cause(host)
    host.run(30)
    assert (len(host.stops), host.downtime("app")) == (2, 15)


def test_workload_that_yielded_to_a_candidate_is_restored_when_that_is_evicted():
    host = Host(batch={"priority": -10})
    host.usage["batch"] = 1_900
    host.run(4_000)
    while len(host.stops) < 2:
        host.usage["app"] += 10
        host.run(5)
    host.run(60)
    assert [name for name, _ in host.stops] == ["batch", "app"]
    assert dict(host.starts)["batch"] - dict(host.stops)["app"] <= 20
    assert host.downtime("app") == 30


@pytest.mark.parametrize(("total", "restored"), [(3_600, 2), (3_000, 1)])
def test_two_that_yielded_follow_each_other_if_both_fit(total, restored):
    host = yielding_host(usage=1_100, batch={})
    host.leak("db")
    exit_cause(host)
    host.total = total
    host.run(30)
    assert len(host.starts) == restored


@pytest.mark.parametrize(
    ("is_tracked", "name"), [(True, "host/job-7"), (False, "usage outside all workloads")]
)
def test_workload_that_yielded_to_the_host_is_restored_when_that_growth_ends(is_tracked, name):
    host = Host(app={"priority": -10})
    host.usage["app"] = 1_500
    host.run(600)
    total = host.total
    while not host.stops and host.total > 2_000:
        host.total -= 10
        used = (total - host.total) * MIB
        process = TrackedProcess(name="job", pid=7, uid=uid_of("job"), memory_bytes=used)
        host.processes = (process,) if is_tracked else ()
        host.run(5)
    host.run(20)
    assert host.why().startswith(f"it yielded to {name}, ")
    host.total, host.processes = total, ()
    host.run(60)
    assert host.downtime("app") == 35


def test_dip_of_the_cause_is_not_its_end():
    host = yielding_host()
    peak = host.usage["db"]
    free_growth(host)
    host.run(5)
    host.usage["db"] = peak
    host.run(100)
    assert not host.starts


def test_workload_that_yielded_waits_until_the_cause_stops_growing():
    host = yielding_host()
    host.total += 8_000
    for _ in range(10):
        host.usage["db"] += 200
        host.run(200)
    assert not host.starts
    host.run(110)
    assert host.downtime("app") == 2_105


def test_pause_of_a_slow_cause_is_not_the_end_of_its_growth():
    host = Host(db={"protected": True})
    host.usage["app"] = 1_500
    host.run(600)
    while not host.stops:
        host.usage["db"] += 100
        host.run(600)
    host.total += 8_000
    for _ in range(3):
        host.usage["db"] += 100
        host.run(600)
    assert not host.starts


@pytest.mark.parametrize("settings", ["evictionPressureTransitionPeriod: 5m", "profile: kubelet"])
def test_configured_transition_period_and_kubelet_profile_delay_a_bystander(settings):
    host = yielding_host(settings)
    free_growth(host)
    host.run(400)
    assert host.downtime("app") == 300


def test_new_workload_that_is_too_large_is_not_restored_early():
    host = Host()
    host.fields["huge"], host.instances["huge"] = {"start_time": host.harness.now.utc}, 1
    host.usage["huge"] = 2_500
    host.run(400)
    assert host.downtime("huge") == 300


@pytest.mark.parametrize(("samples", "downtime"), [(1, 300), (6, 30)])
def test_first_sample_of_a_starting_cause_is_not_its_normal_usage(samples, downtime):
    host = Host()
    host.fields["huge"], host.instances["huge"] = {"start_time": host.harness.now.utc}, 1
    host.usage["huge"] = 4
    host.run(5 * samples)
    host.usage["huge"] = 2_500
    host.run(400)
    assert host.downtime("huge") == downtime


@pytest.mark.parametrize("settings", ["", "evictionPressureTransitionPeriod: 10m"])
@pytest.mark.parametrize(("own", "other"), [({}, DEPENDENT), (GROUP, GROUP)])
def test_workloads_stopped_with_a_restarted_one_follow_it_every_time(settings, own, other):
    host = Host(settings, app={"action": "restart", **own}, web=other, api=other)
    for _ in range(3):
        host.leak()
        host.run(4_000)
        assert max(host.downtime("web"), host.downtime("api")) <= 20
    assert len(host.starts) == len(host.stops) == 9


def test_dependents_follow_a_restarted_workload_that_was_not_the_cause():
    host = Host(app={"action": "restart"}, web=DEPENDENT, db={"protected": True})
    host.usage["app"] = 1_500
    host.run(4_000)
    host.leak("db")
    host.run(60)
    assert host.downtime("web") <= 20


def test_third_restart_of_a_dependency_within_an_hour_becomes_a_stop():
    host = Host(app={"action": "restart"}, web=DEPENDENT)
    downtimes = []
    for _ in range(3):
        host.leak()
        host.run(200)
        downtimes.append(host.downtime("app"))
    assert downtimes == [0, 0, 30]
    assert set(host.usage) == {"app", "web"}
