"""The settings that Swarm keeps in a task and its service, instead of in the container."""

import re
from pathlib import Path

import pytest
from tests.unit.runtimes.docker.listings import add_task

from evictd.core.effects import StopResult
from evictd.interfaces.doctor.checks.engine import check_labels
from evictd.interfaces.doctor.checks.findings import Severity
from evictd.interfaces.doctor.probes.engine_api import EngineProbe
from evictd.runtimes.docker import client, swarm

PROXY = Path(__file__).parents[4] / "deploy/compose.socket-proxy.yml"


def add_replica(double, number="1", *, grace=60, service_labels=None, **labels):
    ids = {"com_docker_swarm_task_id": f"task{number}", "com_docker_swarm_service_id": "app"}
    container_spec = {} if grace is None else {"StopGracePeriod": int(grace * 10**9)}
    double.swarm[f"tasks/task{number}"] = {"Spec": {"ContainerSpec": container_spec}}
    double.swarm["services/app"] = {"Spec": {"Labels": service_labels}}
    return add_task(double, number, slot=number, **ids, **labels)


def count_swarm_calls(double):
    return sum(call.startswith(("GET tasks/", "GET services/")) for call in double.calls)


@pytest.mark.parametrize(("grace", "seconds"), [(60, 60), (0.5, 1), (0, 0), (None, 10), (-1, 120)])
async def test_task_gets_its_own_grace_period(double, docker, grace, seconds):
    task = add_replica(double, grace=grace)
    listing = await docker.list()
    (workload,) = listing.workloads
    assert (workload.pod.termination_grace_period_seconds, listing.problems) == (seconds, ())
    double.refused = {"GET tasks", "GET services"}
    assert (await docker.stop(workload.reference, None)).result is StopResult.GONE
    query = "" if grace is None else f"?t={seconds}"  # Without one, the engine's default applies.
    assert f"POST containers/{task}/stop{query}" in double.calls


@pytest.mark.parametrize("is_refused", [False, True])
async def test_listings_do_not_repeat_their_calls(double, docker, is_refused):
    for number in "123":
        add_replica(double, number)
    double.refused = {"GET tasks", "GET services"} if is_refused else set()
    for _ in range(3):
        await docker.list()
    assert count_swarm_calls(double) == 4


@pytest.mark.parametrize("fault", ["refused", "hanging"])
async def test_unreadable_task_gets_the_default_with_a_warning(double, docker, monkeypatch, fault):
    monkeypatch.setattr(client, "SWARM_SECONDS", 0.05)
    add_replica(double)
    getattr(double, fault).update({"GET tasks", "GET services", "tasks", "services"})
    listing = await docker.list()
    assert listing.complete
    assert listing.workloads[0].pod.termination_grace_period_seconds == 10
    assert listing.problems == (str(listing.unread_labels),)
    (finding,) = check_labels(EngineProbe(), (), listing.unread_labels)
    assert finding.state is Severity.NOTE
    assert "evictd.stop-grace-period" in finding.remedy


async def test_label_gives_the_grace_period_on_a_worker_node(double, docker):
    task = add_replica(double, evictd_stop__grace__period="1m")
    double.refused = {"GET tasks", "GET services"}
    listing = await docker.list()
    await docker.stop(listing.workloads[0].reference, None)
    assert f"POST containers/{task}/stop?t=60" in double.calls
    assert listing.problems == ()


@pytest.mark.parametrize(
    ("name", "value", "protected"),
    [
        ("evictd.protect", "true", True),
        ("evictd.protect", "ture", True),
        ("evictd.protected", "true", True),
        ("evictd.enable", "false", True),
        ("evictd.protect", "false", False),
        ("evictd.priority", "low", False),
        ("evictd.restart-above", "1Gi", False),
    ],
)
async def test_service_label_can_only_protect_and_is_reported(
    double, docker, name, value, protected
):
    add_replica(double, service_labels={name: value, "traefik.enable": "true"})
    pod = (await docker.list()).workloads[0].pod
    assert (pod.protected, pod.labelled, pod.restart_above) == (protected, False, "")
    (problem,) = pod.label_problems
    assert problem.startswith(f"move {name} from the Swarm service's deploy.labels")


async def test_label_in_both_places_is_not_reported(double, docker):
    add_replica(double, service_labels={"evictd.protect": "true"}, evictd_protect="true")
    assert (await docker.list()).problems == ()


async def test_service_that_was_just_protected_is_not_stopped(double, docker):
    add_replica(double, evictd_priority="low")
    (workload,) = (await docker.list()).workloads
    double.swarm["services/app"] = {"Spec": {"Labels": {"evictd.protect": "true"}}}
    assert (await docker.stop(workload.reference, 0)).result is StopResult.REFUSED


async def test_protection_is_read_again_and_outlasts_a_failure(double, docker, monkeypatch):
    monkeypatch.setattr(swarm, "REFRESH_SECONDS", 0.0)
    add_replica(double)
    double.refused = {"GET services"}
    assert not (await docker.list()).workloads[0].pod.protected
    double.refused = set()
    double.swarm["services/app"] = {"Spec": {"Labels": {"evictd.protect": "true"}}}
    (workload,) = (await docker.list()).workloads
    assert workload.pod.protected
    double.refused = {"GET services"}
    assert (await docker.stop(workload.reference, 0)).result is StopResult.REFUSED


async def test_malformed_id_is_not_sent_to_the_engine(double, docker):
    add_task(double, "1", com_docker_swarm_task_id="a/b", com_docker_swarm_service_id="")
    assert len((await docker.list()).workloads) == 1
    assert count_swarm_calls(double) == 0


@pytest.mark.parametrize("path", ["/v1.41/tasks/k3j2", "/v1.41/services/k3j2"])
def test_both_socket_proxies_allow_the_calls(path):
    rules = re.findall(r"- -allowGET=(.*)", PROXY.read_text())
    assert [bool(re.fullmatch(rule, path)) for rule in rules] == [True, True]
    assert not any(re.fullmatch(rule, f"{path}/logs") for rule in rules)
