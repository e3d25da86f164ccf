"""Recognize containers that must not be stopped.

evictd's own components and containers of other orchestrators are protected regardless of labels and
configuration. The broker and socket proxy are recognized by container address or published port,
which does not work for containers on the host network.
"""

import re
import socket
from ipaddress import ip_address
from urllib.parse import urlsplit

from msgspec import Struct

from evictd.core import structs
from evictd.runtimes.docker.models.containers import ContainerDetails, Networking
from evictd.runtimes.docker.naming import SERVICE, WorkloadName

LOCAL_HOST_NAMES = (
    "localhost",
    "ip6-localhost",
    "host.docker.internal",
    "host.containers.internal",
)
"""Names that refer to the local host, from the host itself or from a container."""
DEFAULT_PORTS = {"mqtt": 1883, "mqtts": 8883, "tcp": 2375, "http": 2375, "https": 2376}

HOME_ASSISTANT = "Home Assistant Supervisor"
PODMAN_POD = "its Podman pod"
ORCHESTRATOR_LABELS: tuple[tuple[str, str], ...] = (
    ("io.kubernetes.pod.name", "kubelet"),
    ("io.kubernetes.pod.uid", "kubelet"),
    ("com.hashicorp.nomad.alloc_id", "Nomad"),
    ("com.amazonaws.ecs.task-arn", "ECS"),
    ("io.balena.service-id", "balena Supervisor"),
    ("io.resin.service-id", "balena Supervisor"),
    ("supervisor_managed", HOME_ASSISTANT),
    ("io.rancher.container.uuid", "Rancher"),
)
"""Labels of other orchestrators, which would restart a stopped container or lose track of it."""
PROXY_IMAGES = re.compile(r"(^|/)(docker-)?socket-proxy([:@]|$)")
"""Matches Docker socket proxy images. Without its proxy, evictd could stop no container."""
INFRA_IMAGES = re.compile(r"(^|/)podman-pause([:@]|$)")
"""Matches the image of a Podman infra container, which holds its pod's network namespace."""
OWN_ROLES = {"broker": "evictd's broker", "proxy": "the socket proxy", "evictd": "evictd"}
"""Maps each value of the `evictd.role` label to the component's display name."""


class Address(Struct, frozen=True, kw_only=True):
    """A host and port. `is_local` is True if the address is known to be on this host."""

    host: str
    port: int
    is_local: bool = False


def parse_address(url: str) -> Address | None:
    """Return a URL's host and port, or None if either cannot be determined."""
    parsed = urlsplit(url)
    try:
        port = parsed.port or DEFAULT_PORTS.get(parsed.scheme)
    except ValueError:
        return None
    if parsed.hostname is None or port is None:
        return None
    return Address(host=parsed.hostname, port=port)


def mark_if_local(endpoint: Address | None, host_name: str) -> Address | None:
    """Return the address with `is_local` set if it refers to this host. Never queries DNS."""
    if endpoint is None:
        return None
    names = {socket.gethostname().lower(), host_name.lower()} - {""}
    return structs.replace(endpoint, is_local=_is_local_host(endpoint.host.lower(), names))


def serves_address(container: ContainerDetails, endpoint: Address) -> bool:
    """Return whether connections to the address reach this container."""
    settings = container.network_settings or Networking()
    networks = [network for network in (settings.networks or {}).values() if network is not None]
    if any(endpoint.host in network.addresses for network in networks):
        return True
    gateway = any(endpoint.host == network.gateway for network in networks)
    return any(
        binding.host_port == str(endpoint.port)
        and (endpoint.is_local or gateway or binding.host_ip == endpoint.host)
        for bindings in (settings.ports or {}).values()
        for binding in bindings or ()
    )


def _is_local_host(host: str, names: set[str]) -> bool:
    if host in LOCAL_HOST_NAMES or host.partition(".")[0] in {
        name.partition(".")[0] for name in names
    }:
        return True
    try:
        ip = ip_address(host)
    except ValueError:
        return False
    return ip.is_loopback or _can_bind(host, is_version_6=ip.version == 6)


def _can_bind(host: str, *, is_version_6: bool) -> bool:
    """Test whether an IP address is local by binding to it. No packet is sent."""
    family = socket.AF_INET6 if is_version_6 else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as unused:
            unused.bind((host, 0))
    except OSError:
        return False
    return True


class OwnComponents(Struct, frozen=True, kw_only=True):
    """Identifies the containers that evictd itself depends on.

    `container_id` and `image` are evictd's own. `names` holds configured container names, Compose
    services or `namespace/name` pairs. `broker` and `engine` are the addresses evictd connects to.
    """

    container_id: str | None = None
    image: str | None = None
    names: frozenset[str] = frozenset()
    broker: Address | None = None
    engine: Address | None = None


def find_manager(
    container: ContainerDetails, name: WorkloadName, role: str | None, components: OwnComponents
) -> str | None:
    """Return the orchestrator or evictd component that the container belongs to, or None."""
    if (component := _match_own_component(container, name, role, components)) is not None:
        return component
    if PROXY_IMAGES.search(container.config.image):
        return OWN_ROLES["proxy"]
    if INFRA_IMAGES.search(container.config.image):
        return PODMAN_POD
    # The host starts the Supervisor itself, so that container lacks `supervisor_managed`.
    if container.labels.get("io.hass.type") == "supervisor":
        return HOME_ASSISTANT
    return next(
        (orchestrator for label, orchestrator in ORCHESTRATOR_LABELS if label in container.labels),
        None,
    )


def is_imageless_infra(container: ContainerDetails) -> bool:
    """Return whether a Podman container may be a pod's infra container.

    Since Podman 5.5 these run from a root file system instead of a pause image. Their names are
    configurable, so every container without an image counts.
    """
    return not container.config.image


def _match_own_component(
    container: ContainerDetails, name: WorkloadName, role: str | None, components: OwnComponents
) -> str | None:
    if role is not None:
        return OWN_ROLES.get(role, "evictd")
    if container.id == components.container_id:
        return "evictd"
    if components.image is not None and container.image == components.image:
        return "evictd"
    aliases = {
        container.name.strip("/"),
        f"{name.namespace}/{name.name}",
        container.labels.get(SERVICE, ""),
    }
    if aliases & components.names:
        return "evictd"
    if components.broker is not None and serves_address(container, components.broker):
        return OWN_ROLES["broker"]
    if components.engine is not None and serves_address(container, components.engine):
        return OWN_ROLES["proxy"]
    return None
