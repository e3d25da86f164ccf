"""The names and settings of Swarm tasks, and of containers that build images."""

import pytest
from tests.unit.runtimes.docker.listings import add_task, configure, list_pods

from evictd.config.workload_entries import find_entry
from evictd.core.effects import StopResult


def add_step(double, number, **changes):
    container = double.add(number, f"flamboyant_spence{number}")
    fields = {"image": f"sha256:{'c' * 64}", "logs": "none", "test": ["NONE"]} | changes
    details = double.inspections[container]
    details["Config"] |= {"Image": fields["image"], "Healthcheck": {"Test": fields["test"]}}
    details["HostConfig"] = {"LogConfig": {"Type": fields["logs"], "Config": {}}}


@pytest.mark.parametrize(
    ("fields", "name"),
    [
        ({}, "_/site_app"),
        ({"slot": "3"}, "_/site_app-3"),
        ({"slot": "n0d3n0d3n0d3n0d3n0d3n0d3n"}, "_/site_app"),
        ({"service": "srv-captain--a.2"}, "_/srv-captain--a.2"),
        ({"com_docker_stack_namespace": "site"}, "site/app"),
        ({"com_docker_compose_project": "p", "com_docker_compose_service": "s"}, "_/site_app"),
    ],
)
async def test_task_is_an_unlisted_workload_named_after_its_service(double, fields, name):
    add_task(double, "1", **fields)
    pod = (await list_pods(double))[name]
    assert (pod.protected, pod.labelled, pod.kind, pod.restore) == (
        False,
        False,
        "SwarmTask",
        "never",
    )


async def test_container_of_a_compose_image_is_not_a_replica_of_its_service(double):
    image = {
        "com_docker_compose_project": "shop",
        "com_docker_compose_service": "db",
        "com_docker_compose_version": "2.26.1",
    }
    double.add("1", "psql", **image)
    service = double.add("2", "shop-db-1", com_docker_compose_oneoff="False", **image)
    pods = await list_pods(double, "workloads: {shop/db: {protect: true}}")
    assert (pods["shop/db"].runtime_id, pods["shop/db"].protected) == (service, True)
    assert (pods["_/psql"].aliases, pods["_/psql"].protected) == (("shop/db",), True)


async def test_entry_of_a_compose_service_covers_its_replicas_but_no_one_off_command(double):
    service = {"com_docker_compose_project": "shop", "com_docker_compose_service": "db"}
    for number in "12":
        double.add(number, f"shop-db-{number}", **service)
        for labels in (double.listing[-1], double.inspections[number * 64]["Config"]):
            labels["Labels"]["com.docker.compose.container-number"] = number
    double.add("3", "shop-db-run", com_docker_compose_oneoff="True", **service)
    pods = await list_pods(double, "workloads: {shop/db: {protect: true}}")
    assert {name: pod.protected for name, pod in pods.items()} == {
        "shop/db-1": True,
        "shop/db-2": True,
        "shop/shop-db-run": False,
    }


async def test_oldest_running_task_has_the_name(double):
    exited, old, new = (add_task(double, number) for number in "132")
    double.listing[-1]["State"] = "exited"
    double.inspections[exited]["State"]["Running"] = False
    ids = {name: pod.runtime_id for name, pod in (await list_pods(double)).items()}
    assert ids == {"_/site_app": old, f"_/site_app-{new[:12]}": new}


@pytest.mark.parametrize(
    "pattern", ["site/app", "site/app-2", "app", "site_app", "_/site_app", "site_app.*", "_/*.2.*"]
)
async def test_first_entry_that_matches_any_name_of_a_task_applies(double, pattern):
    add_task(double, "1", slot="2", com_docker_stack_namespace="site")
    text = f"workloads: {{'{pattern}': {{protect: true}}, '*': {{priority: low}}}}"
    (pod,) = (await list_pods(double, text)).values()
    assert (pod.protected, pod.priority) == (True, None)
    assert find_entry(configure(f"workloads: {{'{pattern}': {{}}}}"), pod) == pattern


async def test_task_is_stopped_gracefully_and_never_restarted(double, docker):
    task = add_task(double, "1", evictd_action="restart")
    (workload,) = (await docker.list()).workloads
    assert (workload.pod.labelled, workload.pod.action) == (True, "stop")
    assert (await docker.stop(workload.reference, None)).result is StopResult.GONE
    assert f"POST containers/{task}/stop" in double.calls


async def test_steps_of_the_legacy_builder_are_builds(double):
    add_step(double, "1")
    add_step(double, "2")
    pods = await list_pods(double, "workloads: {build/legacy: {}}")
    assert list(pods) == ["build/legacy", f"build/legacy-{'1' * 12}"]
    for pod in pods.values():
        assert (pod.kind, pod.priority, pod.labelled) == ("Build", -1000, True)
        assert pod.termination_grace_period_seconds == 0


@pytest.mark.parametrize("change", [{"image": "web:1"}, {"logs": "json-file"}, {"test": None}])
async def test_container_that_only_resembles_a_step_is_no_build(double, change):
    add_step(double, "1", **change)
    assert (await list_pods(double))["_/flamboyant_spence1"].kind == ""


async def test_buildx_builder_is_a_build_and_keeps_the_entry_for_its_container_name(double):
    double.add("1", "buildx_buildkit_ci0")
    assert (await list_pods(double))["build/buildx-ci0"].priority == -1000
    pods = await list_pods(double, "workloads: {'_/buildx_*': {priority: 5}}")
    assert pods["build/buildx-ci0"].priority == 5
