"""A listing that reuses inspections and pods equals one that is built from nothing."""

import random

import pytest

from evictd.runtimes.docker import DockerRuntime, Engine, listing, naming, swarm
from evictd.runtimes.docker.systemd_units import LABEL
from evictd.runtimes.settings import WorkloadSettings


def replica(project, service, number, **labels):
    compose = {naming.PROJECT: project, naming.SERVICE: service, naming.NUMBER: str(number)}
    return f"{project}-{service}-{number}", compose | labels


CONTAINERS = {
    "1": replica("data", "db", 1),
    "2": replica("data", "db", 2),
    "3": replica("shop", "web", 1, **{"evictd.depends-on": "data/db"}),
    "4": replica("data", "backup", 1, **{naming.DEPENDS_ON: "db:service_started"}),
    "5": ("blog-web-abc1234", {"service": "blog", "role": "web", "destination": ""}),
    "6": ("blog-web-def5678", {}),
    "7": ("plain", {"evictd.depends-on": "data/db-1"}),
    "8": ("quadlet", {LABEL: "quadlet.service"}),
    "9": (
        "app.1.task",
        {
            naming.SWARM_SERVICE_LABEL: "app",
            swarm.TASK_ID_LABEL: "task",
            "com.docker.swarm.service.id": "app",
        },
    ),
}


@pytest.fixture(autouse=True)
def _without_delays(monkeypatch):
    monkeypatch.setattr(listing, "SUBSCRIBE_SECONDS", 0)
    monkeypatch.setattr(swarm, "REFRESH_SECONDS", 0)


def add(double, number):
    name, labels = CONTAINERS[number]
    container_id = double.add(number, name)
    double.listing[-1]["Labels"].update(labels)
    return container_id


def change_container(double, generator, step):
    """Create, change or remove a container, and return its ID."""
    number = generator.choice(list(CONTAINERS))
    if (details := double.inspections.get(number * 64)) is None:
        return add(double, number)
    (summary,) = (item for item in double.listing if item["Id"] == details["Id"])
    match generator.choice(("remove", "remove", "rename", "toggle", "limit", "share", "sicken")):
        case "remove":
            double.listing.remove(summary)
            del double.inspections[details["Id"]]
        case "rename":
            details["Name"] = f"/renamed-{step}"
            summary["Names"] = [details["Name"]]
        case "toggle":
            runs = not details["State"]["Running"]
            details["State"] |= {"Running": runs, "StartedAt": f"2026-12-01T00:00:{step:02}Z"}
            summary["State"] = "running" if runs else "exited"
        case "limit":
            details["HostConfig"]["Memory"] = (step + 10) << 20
        case "share":
            details["HostConfig"]["NetworkMode"] = f"container:{'1' * 64}"
        case "sicken":
            details["State"]["Health"] = {"Status": "unhealthy"}
            summary["Status"] = "Up 1 minute (unhealthy)"
    return details["Id"]


@pytest.mark.parametrize("seed", range(3))
async def test_cached_listing_equals_a_fresh_one(double, seed):
    generator = random.Random(seed)  # noqa: S311 - not a secret
    settings = {}

    def open_runtime():
        return DockerRuntime(
            Engine(double.address), settings_for=lambda _, name: settings.get(name)
        )

    for number in CONTAINERS:
        add(double, number)
    double.swarm["tasks/task"] = {"Spec": {}}
    cached = open_runtime()
    cached._discovery.set_following(following=True)
    try:
        for step in range(40):
            cached._discovery.invalidate(change_container(double, generator, step))
            protect = generator.choice(("true", "false"))
            double.swarm["services/app"] = {"Spec": {"Labels": {"evictd.protect": protect}}}
            if generator.random() < 0.15:
                name = generator.choice(("db-1", "web", "plain"))
                settings[name] = WorkloadSettings(priority=step, depends_on=("data/db",))
                cached.drop_cached_settings()
            fresh = open_runtime()
            try:
                assert await cached.list() == await fresh.list(), step
            finally:
                await fresh.close()
    finally:
        await cached.close()


async def test_only_the_dependents_of_a_scaled_service_are_rebuilt(double, docker):
    for number in "136":
        add(double, number)
    before = {item.pod.name: item.pod for item in (await docker.list()).workloads}
    add(double, "2")
    after = {item.pod.name: item.pod for item in (await docker.list()).workloads}
    assert before["web"].depends_on == ("data/db",)
    assert after["web"].depends_on == ("data/db-1", "data/db-2")
    assert after["blog-web-def5678"] is before["blog-web-def5678"]


async def test_preload_inspects_only_new_instances(double, docker):
    _, restarted = add(double, "1"), add(double, "6")
    await docker.list()
    started = add(double, "7")
    double.inspections[restarted]["State"] = double.after_start
    collector = DockerRuntime(Engine(double.address))
    try:
        observed = (await collector.list()).workloads
    finally:
        await collector.close()
    double.calls.clear()
    await docker.preload([item.reference for item in observed])
    inspected = {key for key in double.inspections if f"GET containers/{key}/json" in double.calls}
    assert inspected == {restarted, started}
    assert [await docker.find(item.reference) for item in observed] == [
        item.pod for item in observed
    ]
