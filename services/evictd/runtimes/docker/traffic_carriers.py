"""Add to the listed workloads what evictd must know before it restarts a proxy or VPN.

Such a *traffic carrier* has `protect: unless-cause`, and so is restarted if it causes the pressure.
Two things can make that restart fail:

- A proxy may not start while one of its *upstreams*, the services that it forwards to, is stopped,
  because their names do not resolve.
- A sidecar VPN has no network while the *owner* of its network namespace is stopped.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence

from evictd.core import structs
from evictd.core.errors import PeerError
from evictd.core.workload_rules.addresses import list_resolving_networks
from evictd.core.workload_rules.roles import keeps_addresses
from evictd.core.workloads.identity import service_key
from evictd.core.workloads.kinds import is_replaced
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import is_one_off
from evictd.runtimes.docker import naming
from evictd.runtimes.docker.models.containers import ContainerDetails, ContainerSummary
from evictd.runtimes.docker.models.engine import parse_timestamp
from evictd.runtimes.docker.naming import WorkloadName
from evictd.runtimes.interface import Workload
from evictd_schemas import Pod
from evictd_schemas.values.observation import EvictionAction

INSPECTED_MAX = 20
"""How many stopped containers are inspected for one proxy. The engine lists the newest first."""

Inspect = Callable[[str], Awaitable[ContainerDetails | None]]


async def add_restart_conditions(
    workloads: Sequence[Workload],
    summaries: Sequence[ContainerSummary],
    names: Mapping[str, WorkloadName],
    inspect: Inspect,
) -> tuple[Workload, ...]:
    """Set each proxy's `stopped_upstreams`, and make each owner restart instead of staying down."""
    pods = [workload.pod for workload in workloads]
    owners = {*pod.attached_to for pod in pods if pod.restarts_as_cause}

    result = []
    for workload in workloads:
        pod = workload.pod
        is_owner = bool(owners) and qualified_name(pod) in owners and not is_replaced(pod)
        if is_owner and pod.action == EvictionAction.STOP:
            pod = structs.replace(pod, action=EvictionAction.RESTART)
        if pod.restarts_as_cause and keeps_addresses(pod):
            upstreams = await _list_stopped_upstreams(pod, pods, summaries, names, inspect)
            pod = structs.replace(pod, stopped_upstreams=upstreams)
        result.append(workload if pod is workload.pod else structs.replace(workload, pod=pod))
    return tuple(result)


async def _list_stopped_upstreams(
    proxy: Pod,
    pods: Sequence[Pod],
    summaries: Sequence[ContainerSummary],
    names: Mapping[str, WorkloadName],
    inspect: Inspect,
) -> tuple[str, ...]:
    """Name the services on the proxy's networks that it may have resolved, and now could not."""
    networks = list_resolving_networks(proxy, pods)
    running = {service_key(pod) for pod in pods if not pod.restarting}
    existing = {"/".join(name.key) for name in names.values()}
    # Start with the declared dependencies that have no container at all.
    stopped = set(proxy.depends_on) - existing - running

    neighbors = [item for item in summaries if _is_stopped_neighbor(item, networks)]
    for summary in neighbors[:INSPECTED_MAX]:
        name = names[summary.id]
        try:
            container = await inspect(summary.id)
        except PeerError:
            stopped.add("/".join(name.key))
            continue
        if container is not None and _may_be_upstream(proxy, container, "/".join(name.key)):
            stopped.add(f"{name.namespace}/{naming.find_service(container, name)}")
    return tuple(sorted(stopped - running)[:INSPECTED_MAX])


def _is_stopped_neighbor(summary: ContainerSummary, networks: set[str]) -> bool:
    attached = (summary.network_settings and summary.network_settings.networks) or {}
    is_stopped = summary.state not in ("running", "paused")
    is_single_run = is_one_off(summary.labels or {})
    return is_stopped and not is_single_run and not networks.isdisjoint(attached)


def _may_be_upstream(proxy: Pod, container: ContainerDetails, name: str) -> bool:
    # The proxy has already started once without whatever was stopped by then.
    finished = parse_timestamp(container.state.finished_at)
    if finished is not None and proxy.start_time is not None and finished < proxy.start_time:
        return False
    is_completed_job = container.host_config.lacks_restart_policy and not container.state.exit_code
    return name in proxy.depends_on or not is_completed_job
