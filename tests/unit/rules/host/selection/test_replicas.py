"""Replicas are one service: in the choice of victim, in holds, and across scaling."""

from datetime import timedelta

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs
from tests.unit.workers.evictor.harnesses.default_host import (
    HARD,
    HOUR,
    MIB,
    MINUTE,
    DefaultHost,
    flat,
    leak,
    ramp,
)
from tests.unit.workers.evictor.harnesses.evictor import NODE, START, uid_of
from tests.unit.workers.evictor.harnesses.restore import (
    RestoreHarness,
    restore_harness,
    restored_names,
)

from evictd.config import load_text, rules_of
from evictd.core.workloads.identity import refers_to
from evictd.core.workloads.pods import COMPOSE_SERVICE_LABEL, pod_reference
from evictd.workers.evictor.inputs import CommandUpdate
from evictd_schemas import OperatorCommand, Pod

SERVICES = st.fixed_dictionaries(
    {
        "api": st.tuples(st.sampled_from([0, 160, 560, 1300]), st.sampled_from([0, 1000])),
        "db": st.tuples(st.sampled_from([0, 140, 520, 1440]), st.sampled_from([0, 1000])),
        "web": st.tuples(st.sampled_from([300, 690, 1900]), st.sampled_from([-1000, 0, 1000])),
    }
)
"""What each service gains in an hour, and its priority. No two tie, and none can yield."""


class ScalingHost(DefaultHost):
    """Renames workloads as scaling does. `names` maps a curve's name to the present one."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.names = {}

    def _build_pod(self, name, usage, seconds):
        pod, new_name = super()._build_pod(name, usage, seconds), self.names.get(name, name)
        replica_name = f"{name}-1" if pod.service == new_name else ""
        return structs.replace(pod, name=new_name, replica_name=replica_name)

    def run(self, until, step=None):
        self.curves |= {new: lambda _seconds: None for new in self.names.values()}
        return super().run(until, step)


def build_host(services, split=(), count=1):
    curves, fields = {}, {}
    for service, (gain, priority) in services.items():
        parts = count if service in split else 1
        for number in range(1, parts + 1):
            name = f"{service}-{number}" if parts > 1 else service
            curves[name] = leak(60 / parts, gain / parts, HOUR, HOUR)
            fields[name] = {"service": service, "priority": priority}
    return ScalingHost(HARD + sum(gain for gain, _ in services.values()), curves, fields)


def run_to_eviction(host):
    (victim,) = host.run(3 * HOUR, step=5 * MINUTE)
    return victim.partition("-")[0]


@settings(max_examples=25)
@given(SERVICES, st.integers(2, 8))
def test_splitting_into_replicas_never_moves_the_eviction(services, count):
    victim = run_to_eviction(build_host(services))
    for split in ({victim}, set(services) - {victim}, set(services)):
        assert run_to_eviction(build_host(services, split, count)) == victim


@settings(max_examples=25)
@given(SERVICES, st.sampled_from(["api", "db", "web"]), st.lists(st.integers(1, 118), max_size=3))
def test_renaming_never_moves_the_eviction(services, name, minutes):
    host = build_host(services)
    for minute in sorted(minutes):
        assert host.run(minute // 5 * 5 * MINUTE, step=5 * MINUTE) == []
        host.names = {} if host.names else {name: f"{name}-1"}
    assert run_to_eviction(host) == run_to_eviction(build_host(services))


@pytest.mark.parametrize(
    "fields",
    [{"service": "web"}, {"labels": {COMPOSE_SERVICE_LABEL: "web"}}, {"owner": "ReplicaSet/web"}],
)
def test_heaviest_replica_of_a_shared_leak_is_evicted_and_not_the_database(fields):
    web = {f"web-{n}": leak(100, 200 + 10 * n, HOUR, HOUR) for n in range(1, 7)}
    curves = {"db": leak(2000, 520, HOUR, HOUR), **web}
    host = DefaultHost(HARD + 1900, curves, dict.fromkeys(web, fields))
    assert host.run(3 * HOUR) == ["web-6"]
    assert "one of 6 replicas" in host.requests[0].spec.reason.message


def hold(host, target):
    command = OperatorCommand(verb="Hold", target=target, include_hard=True)
    host.harness.deliver(CommandUpdate(topic="wishes/one", command=command))


@pytest.mark.parametrize(
    ("target", "victims"), [("shop/web-2", ["web-1"]), ("shop/web", []), ("shop/*", [])]
)
def test_hold_covers_one_replica_a_service_or_a_pattern(target, victims):
    web = {"web-1": leak(100, 400, HOUR, HOUR), "web-2": leak(100, 600, HOUR, HOUR)}
    host = DefaultHost(
        HARD + 900, {"db": flat(2000), **web}, {name: {"service": "web"} for name in web}
    )
    hold(host, target)
    assert host.run(2.2 * HOUR) == victims


def test_hold_on_the_first_replica_covers_it_once_it_is_the_only_one():
    host = ScalingHost(
        HARD + 900, {"web": leak(100, 1000, HOUR, HOUR)}, {"web": {"service": "web"}}
    )
    hold(host, "shop/web-1")
    assert host.run(2.2 * HOUR) == []


def test_recreated_first_replica_keeps_the_baseline_of_its_other_name():
    fields = {"web": {"service": "web"}}
    curves = {"web": flat(3000), "app": leak(100, 400, 2 * HOUR, HOUR)}
    host = ScalingHost(HARD + 300, curves, fields)
    host.run(2.7 * HOUR)
    host.redeploy("web", flat(3000))
    host.names = {"web": "web-1"}
    assert host.run(3 * HOUR, step=MINUTE) == ["app"]


def test_one_warning_reports_a_slow_leak_that_replicas_share():
    web = {f"web-{n}": leak(100, 500, HOUR, 12 * HOUR) for n in range(1, 7)}
    host = DefaultHost(HARD + 3000, web, {name: {"service": "web"} for name in web})
    host.run(11 * HOUR)
    assert [data["reason"] for _, data in host.events] == ["LeakSuspected"]


def test_full_host_compares_the_total_rise_of_a_service():
    web = {f"web-{n}": ramp(300, 20, HOUR, 1) for n in range(1, 5)}
    curves = {"db": ramp(300, 50, HOUR, 1), **web}
    host = DefaultHost(HARD + 100, curves, {name: {"service": "web"} for name in web})
    assert host.run(2 * HOUR)[0] in web


def test_hold_on_an_unknown_name_is_in_force_with_a_warning():
    node = restore_harness()
    node.pod("web-1", service="web")
    node.observe_healthy()
    (typo,) = node.command("Hold", "shop/wbe").event_data
    assert (typo["wish"]["state"], "shop/wbe" in typo["warning"]) == ("InForce", True)
    (known,) = node.command("Hold", "shop/web").event_data
    assert "warning" not in known


def test_hold_on_a_service_keeps_its_stopped_replica_stopped():
    node = restore_harness()
    node.command("Hold", "shop/web")
    node.record_stop("web-2", service="web")
    assert not any(restored_names(node.observe_healthy()) for _ in range(60))
    node.command(None)
    assert ["web-2"] in [restored_names(node.observe_healthy()) for _ in range(6)]


def test_stopped_workload_that_scaling_starts_under_another_name_is_restored():
    node = restore_harness()
    node.record_stop("web", service="web", replica_name="web-1")
    node.pod("web-1", service="web")
    assert node.observe_healthy().events == ["Restored"]


def test_back_off_keeps_doubling_across_scaling():
    node, waits = (
        RestoreHarness(
            rules_of(load_text("{mode: act, candidates: all}", "test").configuration, NODE)
        ),
        [],
    )
    node.observe_healthy()
    for number, name in enumerate(("web", "web-1", "web")):
        fields = {"service": "web", "replica_name": "web-1" if name == "web" else ""}
        fields |= {"uid": uid_of(str(number)), "start_time": node.now.utc}
        node.pod(name, uses="10Mi", **fields)
        node.observe("8Gi", after=1)
        node.gone(name)
        node.pod(name, uses="8Gi", **fields)
        assert node.observe("500Mi", after=1).victims == [name]
        (plan,) = node.state.restores.plans.values()
        waits.append(plan.wait_seconds)
        node.gone(name)
        node.answer(name)
        node.observe_healthy(samples=7)
    assert waits == [0.1, 0.2, 0.4]


@pytest.mark.parametrize(
    ("name", "is_same"), [("web", True), ("web-1", True), ("web-0123456789ab", True), ("db", False)]
)
def test_reference_follows_an_instance_only_within_its_service(name, is_same):
    pod = Pod(namespace="shop", name="web-1", uid=uid_of("web"), service="web")
    assert refers_to(structs.replace(pod_reference(pod), name=name), pod) is is_same
    assert not refers_to(structs.replace(pod_reference(pod), uid=uid_of("other")), pod)


class Replicas:
    """Three replicas at 520Mi, above a level of 500Mi."""

    def __init__(self, **fields):
        self.node, self.fields = restore_harness(), {"service": "web"} | fields
        for number in "123":
            self.start(f"web-{number}", f"{520 + int(number)}Mi", age=HOUR)

    def start(self, name, uses, *, age=0, uid=None, **fields):
        self.node.gone(name)
        start_time = START + timedelta(seconds=self.node.seconds - age)
        fields = {"restart_above": "500Mi", "start_time": start_time, **self.fields, **fields}
        return self.node.pod(name, uses=uses, uid=uid or uid_of(f"{name} {start_time}"), **fields)

    def change(self, name, uses, **fields):
        pod = next(pod for pod in self.node.pods if pod.name == name)
        self.start(name, uses, uid=pod.uid, start_time=pod.start_time, **fields)

    def stop(self, name):
        self.node.gone(name)
        self.node.answer(name)

    def run(self, seconds):
        self.results = [self.node.observe("8Gi", after=1) for _ in range(seconds)]
        return [name for result in self.results for name in result.victims]


def test_replicas_are_restarted_one_at_a_time_once_the_previous_one_is_ready():
    service = Replicas()
    assert service.run(120) == ["web-3"]
    service.stop("web-3")
    assert service.run(20) == []
    service.start("web-3", "100Mi", ready=False)
    assert service.run(100) == []
    service.change("web-3", "100Mi")
    assert service.run(1) == ["web-2"]
    service.stop("web-2")
    service.start("web-2", "100Mi")
    assert (service.run(4), service.run(1)) == ([], ["web-1"])


@pytest.mark.parametrize(("is_replaced", "seconds"), [(False, 60), (True, 300)])
def test_wait_for_a_replacement_is_bounded(is_replaced, seconds):
    service = Replicas()
    assert service.run(31) == ["web-3"]
    service.stop("web-3")
    if is_replaced:
        service.start("web-3", "100Mi", ready=False)
    assert (service.run(seconds - 1), service.run(1)) == ([], ["web-2"])


def test_replica_that_is_about_to_reach_its_limit_does_not_wait():
    service = Replicas(limits={"memory": 700 * MIB})
    assert service.run(31) == ["web-3"]
    victims = {}
    for usage in range(540, 640, 20):
        service.change("web-1", f"{usage}Mi")
        victims[usage] = service.run(1)
    assert victims == {540: [], 560: [], 580: [], 600: ["web-1"], 620: []}


def test_held_replica_does_not_keep_the_others_waiting():
    service = Replicas()
    assert service.run(31) == ["web-3"]
    service.node.command("Hold", "shop/web-3")
    assert service.run(3) == ["web-2"]


def test_different_services_do_not_wait_for_each_other():
    assert sorted(Replicas(service="").run(31)) == ["web-1", "web-2", "web-3"]


def test_replacement_pod_that_needs_more_than_the_level_is_left_running():
    service = Replicas(service="", owner="ReplicaSet/web", restore="never")
    service.node.gone("web-1")
    service.node.gone("web-2")
    assert service.run(31) == ["web-3"]
    service.stop("web-3")
    service.start("web-4", "520Mi")
    assert service.run(120) == []
    assert [event for result in service.results for event in result.events] == [
        "RestartAboveIgnored"
    ]


def test_request_for_a_held_victim_says_that_it_returns_after_the_hold():
    host = DefaultHost(HARD + 900, {"web": leak(100, 1000, HOUR, HOUR)})
    command = OperatorCommand(verb="Hold", target="shop/web")
    host.harness.deliver(CommandUpdate(topic="wishes/one", command=command))
    assert host.run(3 * HOUR) == ["web"]
    assert host.requests[0].spec.reason.annotations["restore"].startswith("after its hold")
