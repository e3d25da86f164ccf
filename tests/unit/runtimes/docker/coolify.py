"""Deploy a Coolify application on the engine double."""

from tests.unit.runtimes.docker.listings import list_pods
from tests.unit.workers.evictor.harnesses.default_host import DefaultHost

from evictd.core import structs

UUID = "k4w8c0sg"
OLD, NEW = f"{UUID}-231500123456", f"{UUID}-20260908T141530"


def deploy(double, number, name, service=None, *, project=UUID, kind="application"):
    labels = {"coolify_managed": "true", "coolify_type": kind} if kind else {}
    labels |= {"com_docker_compose_project": project, "com_docker_compose_service": service or name}
    container = double.add(number, name, **labels)
    double.listing.insert(0, double.listing.pop())  # The engine lists the newest first.
    return container


class DeployedHost(DefaultHost):
    """Gives its workloads the identities in `listed`, by container name."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.listed = {}

    async def read_names(self, double):
        self.listed = {pod.runtime_name: pod for pod in (await list_pods(double)).values()}

    def _build_pod(self, name, usage, seconds):
        pod = super()._build_pod(name, usage, seconds)
        if (listed := self.listed.get(name)) is None:
            return pod
        return structs.replace(listed, stats=pod.stats, start_time=pod.start_time)
