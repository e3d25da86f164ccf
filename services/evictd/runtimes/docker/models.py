"""Typed Docker Engine API responses, limited to the fields that evictd reads.

Podman and older Docker versions omit many fields, so most are optional.
"""

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from msgspec import Struct, field

from evictd.core.workloads.roles import Traits, choose_program
from evictd.runtimes.cgroup.mounts import normalize_limit
from evictd_schemas import MemoryStatistics

NANOSECONDS = re.compile(r"(\.\d{6})\d+")
"""Matches fractional seconds beyond the microsecond precision of `datetime`."""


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
        return Traits(
            program=choose_program((self.path, *(self.args or ())), self.config.cmd or ()),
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


class TaskContainerSpec(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The container settings of a Swarm task. `stop_grace_period` is in nanoseconds."""

    stop_grace_period: int | None = None


class TaskSpec(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The `Spec` section of a Swarm task."""

    container_spec: TaskContainerSpec = TaskContainerSpec()


class SwarmTask(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `GET /tasks/{id}`."""

    spec: TaskSpec = TaskSpec()


class ServiceSpec(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The `Spec` section of a Swarm service. `labels` are a stack file's `deploy.labels`."""

    labels: dict[str, str] | None = None


class SwarmService(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `GET /services/{id}`."""

    spec: ServiceSpec = ServiceSpec()


class ImageConfig(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The labels with which an image was built, and its default command."""

    labels: dict[str, str] | None = None
    cmd: tuple[str, ...] | None = None


class HistoryEntry(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An entry of `GET /images/{id}/history`."""

    created_by: str = ""
    comment: str = ""


class ImageMetadata(Struct, frozen=True, kw_only=True, rename="pascal"):
    """Local image metadata: when the image was last tagged on this host."""

    last_tag_time: str = ""


class ImageIdentity(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An image's origin, as recent Docker releases report it for the containerd image store.

    `pull` has an entry for each repository that the image was pulled from or pushed to.
    """

    pull: tuple[dict[str, Any], ...] | None = None


class ImageLayers(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The `RootFS` section of an inspected image."""

    layers: tuple[str, ...] | None = None


class Image(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `GET /images/{id}/json`."""

    id: str = ""
    created: str | None = None
    config: ImageConfig | None = None
    metadata: ImageMetadata | None = None
    identity: ImageIdentity | None = None
    repo_tags: tuple[str, ...] | None = None
    repo_digests: tuple[str, ...] | None = None
    parent: str = ""
    comment: str = ""
    root_fs: ImageLayers | None = field(default=None, name="RootFS")

    @property
    def layer_count(self) -> int:
        return len((self.root_fs and self.root_fs.layers) or ())

    @property
    def labels(self) -> dict[str, str]:
        """The labels with which the image was built."""
        return (self.config and self.config.labels) or {}

    @property
    def last_tagged(self) -> datetime | None:
        """When the image was last tagged on this host, or None if the engine does not know."""
        return None if self.metadata is None else parse_timestamp(self.metadata.last_tag_time)

    @property
    def is_from_registry(self) -> bool:
        """Whether the engine reports a registry that has the image."""
        return bool(self.identity and self.identity.pull)


class ImageSummary(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An entry of `GET /images/json`. `size` includes layers shared with other images."""

    id: str
    parent_id: str = ""
    repo_tags: tuple[str, ...] | None = None
    repo_digests: tuple[str, ...] | None = None
    size: int = 0
    created: int = 0
    """The build time in seconds since the Unix epoch."""


class CacheRecord(Struct, frozen=True, kw_only=True, rename="pascal"):
    """A build cache record."""

    id: str = field(default="", name="ID")
    size: int = 0
    in_use: bool = False
    shared: bool = False
    """Whether an image has the same layer."""
    last_used_at: str | None = None


class ImageSize(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An image's size, of which other images have `shared_size` too; -1 if that is unknown."""

    size: int = 0
    shared_size: int = 0


class ContainerSize(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The size of a container's writable layer."""

    id: str
    size_rw: int = 0


class VolumeUsage(Struct, frozen=True, kw_only=True, rename="pascal"):
    """A volume's size; -1 unless its driver is `local`."""

    size: int = -1


class VolumeSize(Struct, frozen=True, kw_only=True, rename="pascal"):
    """A volume with its usage."""

    name: str
    usage_data: VolumeUsage | None = None


class UsageSummary[T](Struct, frozen=True, kw_only=True, rename="pascal"):
    """One type of object. The engine lists `items` only if `verbose` was requested."""

    total_size: int = 0
    items: tuple[T, ...] | None = None


class DiskUsage(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `GET /system/df`. API version 1.52 replaced the lists with summaries."""

    build_cache_usage: UsageSummary[CacheRecord] | None = None
    build_cache: tuple[CacheRecord, ...] | None = None
    image_usage: UsageSummary[ImageSize] | None = None
    images: tuple[ImageSize, ...] | None = None
    layers_size: int = 0
    container_usage: UsageSummary[ContainerSize] | None = None
    containers: tuple[ContainerSize, ...] | None = None
    volume_usage: UsageSummary[VolumeSize] | None = None
    volumes: tuple[VolumeSize, ...] | None = None

    @property
    def cache_records(self) -> tuple[CacheRecord, ...]:
        return _get_items(self.build_cache_usage, self.build_cache)

    @property
    def image_sizes(self) -> tuple[ImageSize, ...]:
        return _get_items(self.image_usage, self.images)

    @property
    def container_sizes(self) -> tuple[ContainerSize, ...]:
        return _get_items(self.container_usage, self.containers)

    @property
    def volume_sizes(self) -> tuple[VolumeSize, ...]:
        return _get_items(self.volume_usage, self.volumes)


def _get_items[T](summary: UsageSummary[T] | None, legacy: tuple[T, ...] | None) -> tuple[T, ...]:
    return (summary and summary.items) or legacy or ()


class EngineInfo(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `GET /info`.

    `memory_limit` is False if cgroup memory accounting is disabled. Only Podman reports
    `buildah_version` and `rootless`.
    """

    name: str = ""
    cgroup_driver: str = "cgroupfs"
    memory_limit: bool = True
    mem_total: int = 0
    rootless: bool = False
    buildah_version: str = ""
    cgroup_version: str = ""
    docker_root_dir: str = ""
    driver: str = ""
    driver_status: tuple[tuple[str, ...], ...] | None = None

    @property
    def has_containerd_images(self) -> bool:
        """Whether the engine uses the containerd image store."""
        return any(
            "io.containerd.snapshotter" in row[-1] for row in self.driver_status or () if row
        )

    @property
    def has_digests_for_all(self) -> bool:
        """Whether the engine also assigns repository digests to locally built images."""
        return self.is_podman or self.has_containerd_images

    @property
    def is_podman(self) -> bool:
        """Whether the engine is Podman."""
        return bool(self.buildah_version)

    @property
    def shares_groups(self) -> bool:
        """Whether all containers share one cgroup, and so have no statistics of their own.

        Rootless Podman on cgroup v1 reports the combined usage for each container.
        """
        return self.rootless and self.cgroup_version == "1"


class PrunedImage(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An entry of an image prune result. `deleted` is empty if an image was only untagged."""

    deleted: str = ""


class PruneResult(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The response to `POST /images/prune` or `POST /build/prune`."""

    space_reclaimed: int = 0
    images_deleted: tuple[PrunedImage, ...] | None = None
    caches_deleted: tuple[str, ...] | None = None

    @property
    def names(self) -> tuple[str, ...]:
        """The IDs of the deleted images and cache records, where the engine reports them."""
        images = tuple(image.deleted[:19] for image in self.images_deleted or () if image.deleted)
        return images + (self.caches_deleted or ())


class EventActor(Struct, frozen=True, kw_only=True, rename="pascal"):
    """The container or image that an event refers to."""

    id: str = field(default="", name="ID")
    attributes: dict[str, Any] | None = None

    @property
    def image(self) -> str:
        """The image name that the container was created with."""
        return str((self.attributes or {}).get("image", ""))

    @property
    def name(self) -> str:
        """The name of the container or image."""
        return str((self.attributes or {}).get("name", ""))

    @property
    def exit_code(self) -> str:
        """The exit code in a `die` event."""
        return str((self.attributes or {}).get("exitCode", ""))


class EngineEvent(Struct, frozen=True, kw_only=True, rename="pascal"):
    """An entry of `GET /events`. Events within the same second may arrive in any order."""

    type: str = ""
    action: str = ""
    actor: EventActor = EventActor()
    time_nano: int = field(default=0, name="timeNano")

    @property
    def container_id(self) -> str:
        """The container that has changed, or has joined or left a network."""
        joined = (self.actor.attributes or {}).get("container") if self.type == "network" else None
        return str(joined or self.actor.id)


def parse_timestamp(text: str) -> datetime | None:
    """Parse an engine timestamp with up to nanosecond precision. None if unset or invalid."""
    try:
        parsed = datetime.fromisoformat(NANOSECONDS.sub(r"\1", text))
    except ValueError:
        return None
    if parsed.year <= 1:  # Go's zero time means unset
        return None
    return parsed if parsed.tzinfo is not None else parsed.replace(tzinfo=UTC)


class ContainerMemoryStats(Struct, frozen=True, kw_only=True):
    """Container memory usage in bytes.

    `usage` is absent if memory accounting is disabled. Podman omits `stats`.
    """

    usage: int | None = None
    limit: int | None = None
    stats: dict[str, int] | None = None


class ContainerStats(Struct, frozen=True, kw_only=True):
    """The response to `GET /containers/{id}/stats`."""

    memory_stats: ContainerMemoryStats = ContainerMemoryStats()


def to_memory_statistics(
    stats: ContainerStats, information: EngineInfo, time: datetime
) -> MemoryStatistics | None:
    """Convert engine stats to `MemoryStatistics`, or None if memory accounting is disabled.

    Podman provides no breakdown, so its working set includes inactive page cache.
    """
    used = normalize_limit(stats.memory_stats.usage or 0)
    if used is None:
        return None
    counters = stats.memory_stats.stats or {}
    inactive = _first_counter(counters, "total_inactive_file", "inactive_file")
    working_set = max(0, used - (inactive or 0))
    limit = _limit_bytes(stats.memory_stats.limit, information.mem_total)
    return MemoryStatistics(
        time=time,
        usage_bytes=used,
        working_set_bytes=working_set,
        available_bytes=None if limit is None else max(0, limit - working_set),
        rss_bytes=_first_counter(counters, "total_rss", "anon", "rss"),
        shmem_bytes=_first_counter(counters, "total_shmem", "shmem"),
        swap_bytes=_first_counter(counters, "total_swap", "swap"),
        huge_pages_bytes=counters.get("hugetlb") or None,
        includes_cache=inactive is None,
    )


def _limit_bytes(limit: int | None, host_bytes: int) -> int | None:
    """Return the memory limit, or None if it is at least the host's memory (unlimited)."""
    bounded = normalize_limit(limit or 0)
    return None if bounded is None or 0 < host_bytes <= bounded else bounded


def _first_counter(counters: Mapping[str, int], *names: str) -> int | None:
    """Return the first counter present. List cgroup v1's hierarchical `total_*` names first."""
    return next((counters[name] for name in names if name in counters), None)
