"""Add containers to the engine double, and list them as workloads."""

from evictd.config import load_text
from evictd.core.workloads.names import qualified_name
from evictd.runtimes.docker import DockerRuntime, Engine
from evictd.runtimes.settings import build_settings_lookup

TASK = "k3j2h1g0f9e8d7c6b5a4z3y2x"


def add_service(double, number, name):
    labels = {"com_docker_compose_project": "shop", "com_docker_compose_service": name}
    double.add(number, f"shop-{name}-1", **labels)


def add_task(double, number, service="site_app", slot="1", **labels):
    name = f"{service}.{slot}.{TASK}{number}"
    swarm = {"com_docker_swarm_service_name": service, "com_docker_swarm_task_name": name}
    container = double.add(number, name, **swarm, **labels)
    double.listing.insert(0, double.listing.pop())  # The engine lists the newest first.
    return container


def configure(text):
    return load_text(text, "test").configuration


async def list_pods(double, text="{}"):
    settings_for = build_settings_lookup(configure(text))
    docker = DockerRuntime(Engine(double.address), settings_for=settings_for)
    listing = await docker.list()
    await docker.close()
    return {qualified_name(item.pod): item.pod for item in listing.workloads}
