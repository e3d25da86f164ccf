"""Containers as the engine lists and inspects them."""

from typing import Any

from msgspec import Struct, field

from evictd.core.workload_rules.programs import has_script
from evictd.core.workload_rules.roles import Traits, choose_program

STOPPING = "stopping"
"""Podman's status for a container that is in its grace period."""

NOT_READY_SUFFIXES = ("(Paused)", "(unhealthy)", "(health: starting)")
"""Suffixes of a status such as `Up 8 minutes` that mean the container is not ready."""


class Health(Struct, frozen=True, kw_only=True, rename="pascal"):
    """Health check status: `starting`, `healthy`, `unhealthy`, or empty without a health check."""

    status: str = ""

    @property
    def is_good(self) -> bool:
        """Whether the container is healthy or has no health check."""
        return self.status in ("healthy", "none", "")


class ContainerState(Struct, frozen=True, kw_only=True, rename="pascal"):
    """A container's state.

    `started_at` is kept verbatim because the instance UID derives from it.
    """

    status: str = ""
    reported_running: bool = field(default=False, name="Running")
    paused: bool = False
    restarting: bool = False
    pid: int = 0
    exit_code: int = 0
    error: str = ""
    """Why the latest start failed."""
    oom_killed: bool = field(default=False, name="OOMKilled")
    started_at: str = ""
    finished_at: str = ""
    health: Health | None = None

    @property
    def is_ready(self) -> bool:
        """Whether the container is healthy and neither paused nor restarting."""
        settled = not (self.paused or self.restarting)
        return settled and (self.health is None or self.health.is_good)

    @property
    def is_unhealthy(self) -> bool:
        """Whether its health check has failed. Docker also says so during a pause or a restart."""
        settled = not (self.paused or self.restarting)
        return settled and self.health is not None and self.health.status == "unhealthy"

    @property
    def has_health_check(self) -> bool:
        return self.health is not None and self.health.status not in ("none", "")

    @property
    def has_never_run(self) -> bool:
        """Whether the container was created but never started."""
        return self.status in ("created", "configured") or self.started_at.startswith("0001-")

    @property
    def running(self) -> bool:
        """Whether the container is running.

        Podman reports `Running: false` during the grace period, with the status `stopping` or,
        since 5.6, `running`.
        """
        return self.reported_running or self.status in ("running", STOPPING)


class HealthCheck(Struct, frozen=True, kw_only=True, rename="pascal"):
    """A container's health check. `("NONE",)` disables that of its image."""

    test: tuple[str, ...] | None = None


class ContainerConfig(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The `Config` section of an inspected container. `stop_timeout` is in seconds."""

    hostname: str = ""
    image: str = ""
    labels: dict[str, str] | None = None
    stop_timeout: int | None = None
    stop_signal: str | int | None = None
    healthcheck: HealthCheck | None = None
    attach_stdout: bool | None = None
    cmd: tuple[str, ...] | None = None
    exposed_ports: dict[str, object] | None = None


class LogConfig(Struct, frozen=True, kw_only=True, rename="pascal"):
    """A container's logging driver and its options, including the engine's defaults."""

    type: str = ""
    config: dict[str, Any] | None = None


class RestartPolicy(Struct, frozen=True, kw_only=True, rename="pascal"):
    """A container's restart policy, such as `always`."""

    name: str = ""


class HostConfig(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The `HostConfig` section of an inspected container.

    Memory is in bytes and CPU in billionths of a core. Zero and huge values both mean unlimited.
    """

    memory: int | None = None
    memory_reservation: int | None = None
    nano_cpus: int | None = None
    cgroup_parent: str | None = None
    network_mode: str = ""
    pid_mode: str | None = None
    ipc_mode: str | None = None
    log_config: LogConfig | None = None
    auto_remove: bool | None = None
    restart_policy: RestartPolicy | None = None

    @property
    def has_log_rotation(self) -> bool:
        """Whether the log has a `max-size`, which the `local` driver has by default."""
        log = self.log_config or LogConfig()
        return log.type == "local" or bool((log.config or {}).get("max-size"))

    @property
    def always_restarts(self) -> bool:
        """Whether the engine starts the container again after any exit but a requested stop."""
        policy = self.restart_policy
        return policy is not None and policy.name in ("always", "unless-stopped")

    @property
    def lacks_restart_policy(self) -> bool:
        """Whether the engine is known to leave the container stopped when it exits."""
        return self.restart_policy is not None and self.restart_policy.name in ("", "no")


class StorageDriver(Struct, frozen=True, kw_only=True, rename="pascal"):
    """Storage driver details. Overlay drivers report the writable layer as `UpperDir`."""

    data: dict[str, str] | None = None


class Mount(Struct, frozen=True, kw_only=True, rename="pascal"):
    """A container mount. `source` is a host path; only volumes have a `name`."""

    source: str = ""
    type: str = ""
    name: str = ""
    destination: str = ""
    is_writable: bool = field(default=False, name="RW")

    @property
    def is_volume(self) -> bool:
        """Whether the mount is a volume managed by the engine."""
        return self.type == "volume"


class PortBinding(Struct, frozen=True, kw_only=True):
    """A host address and port forwarded to a container."""

    host_ip: str = field(default="", name="HostIp")
    host_port: str = field(default="", name="HostPort")


class StaticAddresses(Struct, frozen=True, kw_only=True):
    """The addresses that were requested for a container on one network."""

    ipv4: str | None = field(default=None, name="IPv4Address")
    ipv6: str | None = field(default=None, name="IPv6Address")


class NetworkAttachment(Struct, frozen=True, kw_only=True):
    """A container's addresses on one network."""

    address: str = field(default="", name="IPAddress")
    gateway: str = field(default="", name="Gateway")
    aliases: tuple[str, ...] | None = field(default=None, name="Aliases")
    names: tuple[str, ...] | None = field(default=None, name="DNSNames")
    ipv6_address: str | None = field(default=None, name="GlobalIPv6Address")
    static: StaticAddresses | None = field(default=None, name="IPAMConfig")

    @property
    def main_address(self) -> str:
        """The IPv4 address, or else the IPv6 address; empty if there is neither."""
        return self.address or self.ipv6_address or ""

    @property
    def is_static(self) -> bool:
        """Whether the container gets the same `main_address` at every start."""
        return bool(self.static and (self.static.ipv4 if self.address else self.static.ipv6))

    @property
    def addresses(self) -> frozenset[str]:
        """The IP address, aliases and DNS names of the container on this network."""
        candidates = (self.address, *(self.aliases or ()), *(self.names or ()))
        return frozenset(name for name in candidates if name)


class Networking(Struct, frozen=True, kw_only=True, rename="pascal"):
    """A container's networks and ports. Unpublished ports have no bindings."""

    ports: dict[str, tuple[PortBinding, ...] | None] | None = None
    networks: dict[str, NetworkAttachment | None] | None = None


class ContainerDetails(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `GET /containers/{id}/json`."""

    id: str
    name: str = ""
    created: str = ""
    image: str = ""
    path: str = ""
    args: tuple[str, ...] | None = None
    state: ContainerState = ContainerState()
    config: ContainerConfig = ContainerConfig()
    host_config: HostConfig = HostConfig()
    log_path: str = ""
    graph_driver: StorageDriver | None = None
    network_settings: Networking | None = None
    mounts: tuple[Mount, ...] | None = None
    exec_ids: tuple[str, ...] | None = field(default=None, name="ExecIDs")
    restart_count: int = 0
    """The restarts by its restart policy. Any other start resets it."""

    size_rw: int | None = None

    @property
    def labels(self) -> dict[str, str]:
        """The container's labels, including those inherited from its image."""
        return self.config.labels or {}

    @property
    def networks(self) -> dict[str, NetworkAttachment]:
        """The networks on which the container has an address of its own, by name."""
        attached = (self.network_settings and self.network_settings.networks) or {}
        return {name: item for name, item in attached.items() if item and item.main_address}

    @property
    def dynamic_addresses(self) -> dict[str, str]:
        """The addresses that the engine chose, by network name."""
        networks = self.networks.items()
        return {name: item.main_address for name, item in networks if not item.is_static}

    @property
    def static_networks(self) -> tuple[str, ...]:
        """The networks that `dynamic_addresses` omits."""
        return tuple(name for name, item in self.networks.items() if item.is_static)

    @property
    def published_ports(self) -> set[str]:
        """The numbers of the published ports, both in the container and on the host."""
        ports = (self.network_settings and self.network_settings.ports) or {}
        return {
            number
            for port, bindings in ports.items()
            for binding in bindings or ()
            for number in (port.partition("/")[0], binding.host_port)
        }

    @property
    def traits(self) -> Traits:
        """Its program and its TCP ports, from which its role is guessed."""
        bindings = (self.network_settings and self.network_settings.ports) or {}
        ports = {*bindings, *(self.config.exposed_ports or ())}
        numbers = {port: port.removesuffix("/tcp") for port in ports}
        command = (self.path, *(self.args or ()))
        return Traits(
            program=choose_program(command, self.config.cmd or ()),
            is_only_program=not has_script(command),
            exposed_ports=frozenset(numbers.values()),
            published_ports=frozenset(numbers[port] for port in bindings if bindings[port]),
        )

    @property
    def is_build_step(self) -> bool:
        """Whether Docker's legacy builder runs the container.

        It sets no label, but always names the image by its ID, and disables logs and health checks.
        """
        check, logs = self.config.healthcheck, self.host_config.log_config
        return (
            self.config.image.startswith("sha256:")
            and (check is not None and check.test == ("NONE",))
            and (logs is not None and logs.type == "none")
        )

    def lends_network(self, network_mode: str) -> bool:
        """Return whether `network_mode` is `container:` followed by this container's ID or name.

        The modes of PID and IPC namespaces have the same form.
        """
        kind, _, other = network_mode.partition(":")
        own_name = self.name.strip("/")
        matches = self.id.startswith(other) or other.strip("/") == own_name
        return kind == "container" and bool(other) and matches

    @property
    def volumes(self) -> tuple[Mount, ...]:
        """The container's volume mounts."""
        return tuple(mount for mount in self.mounts or () if mount.is_volume)


class SummaryHostConfig(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The part of `HostConfig` that the container list includes."""

    network_mode: str = ""


class SummaryNetworking(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The networks of a container in the list, which a stopped one keeps."""

    networks: dict[str, object] | None = None


class ContainerSummary(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An entry of `GET /containers/json`. Older engines report paused containers as running."""

    id: str
    names: tuple[str, ...] | None = None
    labels: dict[str, str] | None = None
    state: str = ""
    status: str = ""
    image: str = ""
    image_id: str = field(default="", name="ImageID")
    host_config: SummaryHostConfig | None = None
    network_settings: SummaryNetworking | None = None

    @property
    def may_be_running(self) -> bool:
        return self.state in ("running", "paused", "restarting", STOPPING, "")

    @property
    def is_troubled(self) -> bool:
        """Whether the status text shows the container as paused or not healthy.

        Old engines report this nowhere else.
        """
        return bool(self.trouble)

    @property
    def trouble(self) -> str:
        """The entry of `NOT_READY_SUFFIXES` in the status text, if any."""
        return next((suffix for suffix in NOT_READY_SUFFIXES if suffix in self.status), "")
