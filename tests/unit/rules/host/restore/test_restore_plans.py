"""The restore rule: when a cause and other victims start again. Samples are 5 s apart."""

from datetime import timedelta

import pytest
from tests.unit.workers.evictor.harnesses.evictor import NODE, START, StepResult, uid_of
from tests.unit.workers.evictor.harnesses.restore import (
    RestoreHarness,
    only_order,
    restore_harness,
    restored_names,
)

from evictd.config import load_text, rules_of
from evictd.core.workloads.pods import pod_reference
from evictd.rules.eviction_manager.inputs import build_context
from evictd.rules.eviction_manager.selection import VictimChoice
from evictd.rules.host.restore.plans import plan_restores
from evictd_schemas import Cause, PodReference, Shortfall, TrackedProcess
from evictd_schemas.oom_kills import OomKill

MIB = 1 << 20
SPARE_MIB = 3_000
"""What is available while `app` has its normal usage."""


class RestoringHost:
    """A node with a hard threshold of 1Gi, on which the test carries out stops and starts."""

    def __init__(self, settings="", **fields):
        text = f"mode: act\ncandidates: all\nevictionHard: {{memory.available: 1Gi}}\n{settings}"
        self.harness = RestoreHarness(rules_of(load_text(text, "test").configuration, NODE))
        self.fields = {"app": {}, **fields}
        self.usage = dict.fromkeys(self.fields, 100)
        self.total = SPARE_MIB + sum(self.usage.values())
        self.instances = dict.fromkeys(self.fields, 1)
        self.stops, self.starts, self.processes = [], [], ()
        self.kills, self.events, self.annotations = (), [], {}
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
        while self.harness.state.victims.follower_queues:
            self._sample()

    def spike(self, name="app"):
        """Let a workload exhaust memory in one sample, and return how long it then stays down."""
        count = len(self.stops)
        self.usage[name] += 2_500
        self._sample()
        assert len(self.stops) > count, "nothing was evicted"
        return self.wait_for(name)

    def wait_for(self, name):
        while name not in self.usage:
            assert self.harness.seconds - dict(self.stops)[name] < 3_600, self.why()
            self._sample()
        return self.downtime(name)

    def downtime(self, name):
        """Return how long the workload's last stop lasted."""
        return dict(self.starts)[name] - dict(self.stops)[name]

    def why(self):
        return self.harness.state.decision.pending_restores[-1].why

    def _sample(self):
        harness = self.harness
        harness.pods = []
        for name, usage in self.usage.items():
            uid = uid_of(f"{name} {self.instances[name]}")
            harness.pod(name, uid=uid, uses=f"{usage}Mi", **self.fields[name])
        free = self.total - sum(self.usage.values())
        result = harness.observe(
            f"{free}Mi", after=5, tracked_processes=self.processes, oom_kills=self.kills
        )
        for request in result.requests:
            self._evict(request.spec.target.pod.name, request.spec.reason.annotations)
        for name in restored_names(result):
            harness.status(only_order(result), "Finished")
            self._start(name)

    def _evict(self, name, annotations):
        usage, fields = self.usage.pop(name), self.fields[name]
        self.stops.append((name, self.harness.seconds))
        self.annotations = annotations
        self.events += self.harness.answer(name).events
        if annotations.get("action", fields.get("action")) == "restart":
            self._start(name)
            return
        relations = {key: fields[key] for key in fields.keys() & {"depends_on", "group"}}
        instance = self.instances[name]
        self.events += self.harness.record_stop(
            name, instance=instance, last_usage=usage * MIB, **relations
        ).events

    def _start(self, name):
        self.instances[name] += 1
        self.usage[name] = 100
        self.starts.append((name, self.harness.seconds))


DEPENDENT = {"depends_on": ("shop/app",)}
GROUP = {"group": "shop"}
UNIT = {"runtime": "systemd"}


@pytest.mark.parametrize("restart", [False, True])
def test_cause_is_restored_on_the_next_sample(restart):
    host = RestoringHost()
    host.leak()
    if restart:
        host.harness.restart_with_records()
    host.run(60)
    assert host.downtime("app") == 5
    assert not host.harness.state.evictions.failures, (
        "the restore was taken for an external restart"
    )
    host.run(600)
    assert not host.harness.state.decision.restore_plans


@pytest.mark.parametrize(("action", "downtime"), [("stop", 5), ("restart", 0)])
def test_recurring_leak_is_reported_but_never_backs_off(action, downtime):
    host = RestoringHost(app={"action": action}, other={})
    for _ in range(30):
        host.leak()
        assert host.wait_for("app") == downtime
    assert host.events == ["EvictionLoop"] * 28


def test_spikes_that_are_hours_apart_are_no_loop():
    host = RestoringHost(app={"lacks_restart_policy": True})
    for _ in range(8):
        assert host.spike() == 5
        for _ in range(18):
            host.run(5)
            host.harness.seconds += 595
    assert not host.events


def test_only_a_stop_without_a_back_off_is_announced_as_a_restart():
    host = RestoringHost(app=UNIT)
    host.spike()
    assert "returns_soon" in host.annotations
    host.spike()
    assert "returns_soon" not in host.annotations


@pytest.mark.parametrize("action", ["stop", "restart"])
def test_short_runs_back_off_until_ten_healthy_minutes_have_passed(action):
    host = RestoringHost(app={"action": action, **UNIT})
    host.spike()
    assert [host.spike() for _ in range(7)] == [10, 20, 40, 80, 160, 300, 300]
    assert host.annotations["back_off"] == "it ran for only 5 s"
    host.run(300)
    assert host.spike() <= 5
    assert host.spike() == 300
    host.run(600)
    assert host.spike() <= 5
    assert host.spike() == 10


def planned_wait(host):
    return host.harness.state.restores.plans["shop/app"].wait_seconds


@pytest.mark.parametrize("action", ["stop", "restart"])
def test_crash_loop_of_a_container_waits_as_under_docker(action):
    host, waits, notified = RestoringHost(app={"action": action, "runtime": "docker"}), [], []
    host.spike()
    for _ in range(14):
        host.spike()
        waits.append(planned_wait(host))
        notified.append("back_off" in host.annotations)
    assert waits == [0.1 * 2**count for count in range(12)] + [300, 300]
    assert notified == [False] * 7 + [True] * 7
    host.run(15)
    assert host.spike() <= 5
    host.run(600)
    host.spike()
    host.spike()
    assert planned_wait(host) == 0.1


@pytest.mark.parametrize(
    "fields", [UNIT, {"managed_by": "systemd unit app.service"}, {"lacks_restart_policy": True}]
)
def test_units_and_jobs_wait_ten_seconds_after_a_short_run(fields):
    host = RestoringHost(app=fields)
    assert [host.spike() for _ in range(3)] == [5, 10, 20]


def test_crash_loop_does_not_continue_a_wait_for_room():
    host = full_host()
    host.total = 3_100
    host.wait_for("app")
    host.spike()
    assert planned_wait(host) == 0.1


def test_short_wait_is_timed_from_the_stop_and_asks_for_a_sample_at_its_end():
    host = RestoringHost()
    host.spike()
    harness = host.harness
    harness.pods = []
    harness.pod("app", uid=uid_of("app 2"), uses="2600Mi")
    assert harness.observe("500Mi", after=5.7).requests
    assert harness.state.decision.next_observation_seconds == 0.1
    harness.answer("app")
    whole_second = harness.now.utc.replace(microsecond=0)
    harness.record_stop("app", instance=2, last_usage=2_600 * MIB, time=whole_second)
    harness.pods = []
    assert not restored_names(harness.observe("3Gi", after=0.04))
    assert harness.state.decision.next_observation_seconds == 0.06
    assert restored_names(harness.observe("3Gi", after=0.061)) == ["app"]


def test_back_off_survives_a_restart_and_asks_for_a_sample_at_its_end():
    host = RestoringHost(app=UNIT)
    assert [host.spike() for _ in range(3)] == [5, 10, 20]
    host.usage["app"] += 2_500
    host.run(10)
    host.harness.restart_with_records()
    host.run(5)
    assert host.why() == "backing off because it ran for only 5 s; 30 s left"
    assert host.harness.state.decision.next_observation_seconds == 30
    assert host.wait_for("app") == 40
    assert host.harness.state.decision.next_observation_seconds == 0.25
    host.run(5)
    assert host.harness.state.decision.next_observation_seconds is None


@pytest.mark.parametrize(("healthy_seconds", "back_off"), [(60, 120), (700, 0)])
def test_stalling_the_host_is_harm_if_the_cause_is_evicted_again(healthy_seconds, back_off):
    host = RestoringHost()
    host.spike()
    host.run(healthy_seconds)
    harness, (pod,) = host.harness, host.harness.pods
    cause = Cause(pod=pod_reference(pod), before=1, usage=9, seconds=60)
    shortfall = Shortfall(deficit=1, evictable=9, rule="Cause", cause=cause)
    choice = VictimChoice(unit=(pod,), shortfall=shortfall)
    context = build_context(harness.rules, harness.evaluate("3Gi"), harness.layout, {}, harness.now)
    state = plan_restores(context, harness.state, choice, "psi.memory.full.avg10")
    assert state.restores.plans["shop/app"].wait_seconds == back_off


def test_job_backs_off_when_it_is_evicted_again():
    host = RestoringHost(app={"lacks_restart_policy": True})
    for seconds in (5, 10, 20, 40):
        host.leak()
        assert host.wait_for("app") == seconds


@pytest.mark.parametrize(
    ("victim", "limit", "age", "downtime"),
    [
        ("db", "host", 0, 120),
        ("db", "workload", 0, 5),
        ("app", "host", 0, 5),
        ("db", "host", 90, 5),
    ],
)
def test_cause_backs_off_for_minutes_after_the_kernel_killed_another(victim, limit, age, downtime):
    host = RestoringHost()
    pod = PodReference(namespace="shop", name=victim, uid=uid_of(victim))
    host.kills = (OomKill(pod=pod, time=host.harness.now.utc, limit=limit),)
    host.run(age)
    assert host.spike() == downtime


@pytest.mark.parametrize(("inferred", "is_restored"), [(("shop/db",), True), ((), False)])
def test_cause_waits_for_an_unready_dependency_only_if_that_is_explicit(inferred, is_restored):
    needs = {"depends_on": ("shop/db",), "inferred_dependencies": inferred}
    host = RestoringHost(app=needs, db={})
    host.leak()
    host.fields["db"] = {"ready": False}
    host.run(5)
    assert ("app" in host.usage) == is_restored


@pytest.mark.parametrize(("delay", "is_restored"), [(5, False), (20, False), (60, True)])
def test_dependent_waits_a_while_for_the_record_of_its_stopped_dependency(delay, is_restored):
    host = RestoringHost(web=DEPENDENT)
    record_stop = host.harness.record_stop
    host.harness.record_stop = lambda name, **fields: (
        StepResult(()) if name == "app" else record_stop(name, **fields)
    )

    host.leak()
    host.run(delay)
    assert [name for name, _ in host.stops] == ["web", "app"]
    assert ("web" in host.usage) == is_restored


def test_dependent_waits_for_a_stopped_dependency_that_a_late_list_still_has():
    host = RestoringHost(web=DEPENDENT)
    host.leak()
    host.usage["app"] = 100  # The next sample lists the instance that has stopped.
    host.run(5)
    assert "web" not in host.usage

    host.run(15)
    assert [name for name, _ in host.starts] == ["app", "web"]


def test_stopped_instance_in_a_late_list_does_not_stand_in_for_a_dependency():
    harness = restore_harness()
    harness.record_stop("app", restore="manual")
    harness.record_stop("web", used="100Mi", depends_on=("shop/app",))
    harness.pod("app", uid=uid_of("app 1"))
    assert restored_names(harness.observe_healthy(after=600)) == []
    assert restored_names(harness.observe_healthy()) == []

    harness.clear_record("app")
    harness.pods = []
    harness.pod("app", uid=uid_of("app 2"))
    assert restored_names(harness.observe_healthy()) == ["web"]


def test_cause_does_not_wait_for_the_previous_restore():
    host = RestoringHost(other={"ready": False})
    assert (host.spike("other"), host.spike()) == (5, 5)


def test_restart_with_a_manual_restore_becomes_a_stop_only_the_third_time():
    host = RestoringHost(app={"action": "restart", "restore": "manual"})
    assert [host.spike() > 0 for _ in range(3)] == [False, False, True]


def full_host(**fields):
    """Return a host without a cause, which has just evicted `app` for a lack of 10Mi."""
    host = RestoringHost(app=fields)
    host.total = 1_300
    host.run(600)
    host.total = 1_114
    host.run(5)
    assert [name for name, _ in host.stops] == ["app"]
    return host


def test_victim_of_a_full_host_returns_once_it_has_fitted_for_half_a_minute():
    host = full_host()
    for _ in range(60):
        host.total = 1_300
        host.run(25)
        host.total = 1_200
        host.run(15)
    assert not host.starts
    host.total = 1_300
    host.run(35)
    assert "app" in host.usage


def test_victim_does_not_flap_with_a_host_that_is_full_every_two_minutes():
    host = full_host()
    for _ in range(30):
        host.total = 1_300
        host.run(100)
        host.total = 1_114
        host.run(20)
    assert len(host.stops) == 3


def test_restart_that_did_not_relieve_a_full_host_is_not_repeated():
    host = full_host(action="restart")
    host.run(600)
    assert (len(host.stops), len(host.starts)) == (2, 1)


@pytest.mark.parametrize(
    "fields",
    [
        {"web": DEPENDENT, "api": DEPENDENT, "job": DEPENDENT},
        {"app": GROUP, "web": GROUP, "api": GROUP},
        {"app": {**GROUP, "depends_on": ("shop/db",)}, "db": GROUP},
    ],
)
def test_workloads_stopped_with_the_cause_are_back_within_a_minute(fields):
    host = RestoringHost(**fields)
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
    host = RestoringHost(settings)
    host.leak()
    host.run(seconds - 40)
    assert host.why() == "MemoryPressure is active until its transition period ends; 40 s left"
    host.run(60)
    assert host.downtime("app") == seconds


def test_cause_waits_until_its_earlier_usage_fits():
    host = RestoringHost()
    host.leak()
    host.total = 1_200
    host.run(2_000)
    assert host.why() == (
        "not enough headroom for the 100Mi that it is expected to use, "
        "since 1.1Gi must remain available"
    )
    host.total = 1_250
    host.run(5)
    assert [name for name, _ in host.starts] == ["app"]


def yielding_host(settings="", usage=1_500, **fields):
    """Return a host on which `app` has just yielded to the protected `db`."""
    host = RestoringHost(settings, db={"protected": True}, **fields)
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
def test_workload_that_yielded_is_restored_as_soon_as_the_cause_ends(end, restart):
    host = yielding_host()
    host.run(20)
    assert host.why() == (
        "not enough headroom for the 1.5Gi that it is expected to use, "
        "since 1.1Gi must remain available"
    )
    if restart:
        host.harness.restart_with_records()
    end(host)
    host.run(60)
    assert host.downtime("app") == 25


def test_workload_that_yields_repeatedly_does_not_back_off():
    host = yielding_host()
    free_growth(host)
    host.run(30)
    host.usage["app"] = 1_500
    host.run(600)
    host.leak("db")
    free_growth(host)
    host.run(30)
    assert (len(host.stops), host.downtime("app")) == (2, 5)


def test_workload_that_yielded_to_a_candidate_is_restored_when_that_is_evicted():
    host = RestoringHost(batch={"priority": -10})
    host.usage["batch"] = 1_500
    host.run(4_000)
    while len(host.stops) < 2:
        host.usage["app"] += 10
        host.run(5)
    host.run(60)
    assert [name for name, _ in host.stops] == ["batch", "app"]
    assert dict(host.starts)["batch"] - dict(host.stops)["app"] <= 20
    assert host.wait_for("app") == 5
    assert "back_off" not in host.annotations


@pytest.mark.parametrize(("total", "restored"), [(3_600, 2), (3_000, 1)])
def test_two_that_yielded_follow_each_other_if_both_fit(total, restored):
    host = yielding_host(usage=1_100, batch={})
    host.leak("db")
    exit_cause(host)
    host.total = total
    host.run(30)
    assert len(host.starts) == restored


@pytest.mark.parametrize("is_tracked", [True, False])
def test_workload_that_yielded_to_the_host_is_restored_when_that_growth_ends(is_tracked):
    host = RestoringHost(app={"priority": -10})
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
    assert host.why().startswith("not enough headroom")
    host.total, host.processes = total, ()
    host.run(60)
    assert host.downtime("app") == 25


def test_partial_dip_of_the_cause_is_not_its_end():
    host = yielding_host()
    peak = host.usage["db"]
    host.usage["db"] = peak // 2
    host.run(5)
    host.usage["db"] = peak
    host.run(100)
    assert not host.starts


def test_workload_that_yielded_waits_for_room_while_the_cause_keeps_its_memory():
    host = yielding_host()
    host.run(3_000)
    assert not host.starts
    host.total += 8_000
    assert host.wait_for("app") == 3_015


@pytest.mark.parametrize("settings", ["evictionPressureTransitionPeriod: 5m", "profile: kubelet"])
def test_configured_transition_period_and_kubelet_profile_delay_a_bystander(settings):
    host = yielding_host(settings)
    free_growth(host)
    host.run(400)
    assert host.downtime("app") == 300


@pytest.mark.parametrize("settings", ["", "evictionPressureTransitionPeriod: 10m"])
@pytest.mark.parametrize(("own", "other"), [({}, DEPENDENT), (GROUP, GROUP)])
@pytest.mark.slow
def test_workloads_stopped_with_a_restarted_one_follow_it_every_time(settings, own, other):
    host = RestoringHost(settings, app={"action": "restart", **own}, web=other, api=other)
    for _ in range(3):
        host.leak()
        host.run(4_000)
        assert max(host.downtime("web"), host.downtime("api")) <= 20
    assert len(host.starts) == len(host.stops) == 9


def test_dependents_follow_a_restarted_workload_that_was_not_the_cause():
    host = RestoringHost(app={"action": "restart"}, web=DEPENDENT, db={"protected": True})
    host.usage["app"] = 1_500
    host.run(4_000)
    host.leak("db")
    host.run(60)
    assert host.downtime("web") <= 20


@pytest.mark.parametrize(
    ("action", "downtimes"), [("stop", [30, 60, 120, 240]), ("restart", [0, 0, 30, 60])]
)
@pytest.mark.parametrize("profile", ["host", "kubelet"])
def test_with_a_transition_period_every_repeated_stop_backs_off(profile, action, downtimes):
    settings = f"profile: {profile}\nevictionPressureTransitionPeriod: 30s"
    host = RestoringHost(settings, app={"action": action})
    for seconds in downtimes:
        host.leak()
        assert host.wait_for("app") == seconds


@pytest.mark.parametrize(("age_seconds", "is_restored"), [(0, False), (3_600, True)])
def test_victim_that_was_still_starting_waits_for_room_for_its_last_usage(age_seconds, is_restored):
    """Four workloads grow together, as after a reboot. Only the victim's median would fit."""
    started = {"start_time": START - timedelta(seconds=age_seconds)}
    host = RestoringHost(app={"priority": -1, **started}, b=started, c=started, d=started)
    host.run(120)
    while not host.stops:
        host.usage = {name: usage + 100 for name, usage in host.usage.items()}
        host.run(5)
    host.run(120)
    assert [name for name, _ in host.stops] == ["app"]
    assert ("app" in host.usage) is is_restored
    host.usage["b"] = 100
    host.run(40)
    assert "app" in host.usage
