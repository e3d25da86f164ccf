"""Build a `Pod` from an inspected container, its `evictd.*` labels and the configuration.

A `Pod` is evictd's description of any workload. `settings` and `entry` refer to the matching entry
of the configuration's `workloads:` section. `protect: unless-cause` protects a container except
from a restart when it causes the pressure itself. A *manager* is an orchestrator, a systemd unit or
evictd itself, to which the container belongs.
"""

from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime

from evictd.core import structs
from evictd.core.workload_rules.roles import assign_role
from evictd.core.workloads.kinds import apply_kind
from evictd.core.workloads.label_hashes import hash_labels
from evictd.core.workloads.pods import is_one_off
from evictd.core.workloads.policy import UNLESS_CAUSE
from evictd.runtimes.cgroup.mounts import normalize_limit
from evictd.runtimes.docker import naming, protection
from evictd.runtimes.docker.labels import COMMAND_ROLE, PROTECT, ROLE, LabelSettings, parse_labels
from evictd.runtimes.docker.models.containers import (
    ContainerConfig,
    ContainerDetails,
    ContainerSummary,
    HostConfig,
)
from evictd.runtimes.docker.models.engine import parse_timestamp
from evictd.runtimes.docker.naming import Replicas, WorkloadName
from evictd.runtimes.docker.one_off_runs import limit_restore
from evictd.runtimes.docker.protection import OwnComponents
from evictd.runtimes.docker.swarm import SwarmSpec, apply_swarm_spec
from evictd.runtimes.docker.systemd_units import ContainerUnit
from evictd.runtimes.interface import instance_uid
from evictd.runtimes.label_problems import limit_problems
from evictd.runtimes.settings import SettingsFor, WorkloadSettings, apply_settings, find_settings
from evictd_schemas import Pod, PodReference, Resources
from evictd_schemas.values.observation import EvictionAction, ImplicitProtection, RestorePolicy

DOCKER = "docker"
PODMAN = "podman"
DNS_PORT = "53"
ENGINE_GRACE_SECONDS = 10
"""The usual grace period of a container without a stop timeout.

Docker's `default-stop-timeout` changes it, but the engine does not report that setting.
"""
INDEFINITE_GRACE_SECONDS = 120
"""Replaces a stop timeout of "wait indefinitely", because an eviction has to finish."""
STOP_TIMEOUT_SECONDS_MAX = 2**31 - 1
"""Larger values, such as -1 stored in an unsigned field, also mean "wait indefinitely"."""
AUTO_REMOVE_REASON = (
    "started with --rm, so a stop would delete it and its anonymous volumes"
    f" (opt in with the label {PROTECT}=false or `protect: false`)"
)


def container_uid(container: ContainerDetails) -> str:
    """Return the instance UID, derived from the container's ID and latest start time."""
    return instance_uid(container.id, container.state.started_at)


def grace_seconds(container: ContainerDetails, label_settings: LabelSettings, product: str) -> int:
    """Return the container's termination grace period. A label or Swarm overrides its stop timeout.

    Podman reports 0 for containers that Docker's CLI or Compose created without a stop timeout.
    That is treated as unset, to avoid killing them immediately.
    """
    if container.is_build_step:
        return 0  # A step that handles SIGTERM could succeed, and its incomplete layer be cached.
    timeout = label_settings.grace_seconds
    if timeout is None:
        timeout = container.config.stop_timeout
        if timeout == 0 and product == PODMAN:
            timeout = None
    if timeout is not None and not 0 <= timeout <= STOP_TIMEOUT_SECONDS_MAX:
        return INDEFINITE_GRACE_SECONDS
    return ENGINE_GRACE_SECONDS if timeout is None else timeout


def has_default_grace_period(container: ContainerDetails, label_settings: LabelSettings) -> bool:
    """Return whether the container's stop timeout is left to the engine."""
    timeouts = (label_settings.grace_seconds, container.config.stop_timeout)
    return timeouts == (None, None) and not container.is_build_step


def parse_container_labels(
    container: ContainerDetails,
    image_labels: dict[str, str],
    name: WorkloadName,
    swarm: SwarmSpec | None = None,
) -> LabelSettings:
    """Parse the `evictd.*` labels of an inspected container, and those of its Swarm service."""
    settings = parse_labels(container.labels, image_labels, name.namespace)
    return settings if swarm is None else apply_swarm_spec(settings, swarm, container.labels)


def identify_container(container: ContainerDetails, name: WorkloadName, replicas: Replicas) -> Pod:
    """Return a `Pod` that has only the container's IDs, and what settings are matched against."""
    return Pod(
        namespace=name.namespace,
        name=name.name,
        uid=container_uid(container),
        runtime_id=container.id,
        runtime_name=container.name.removeprefix("/"),
        service=naming.find_service(container, name),
        replica_name=naming.find_replica_name(container, name, replicas),
        labels=hash_labels(container.labels, container.id),
        aliases=naming.list_aliases(container, name),
    )


def identify_listed(summaries: Sequence[ContainerSummary]) -> dict[str, Pod]:
    """Identify all of an engine's containers, by ID, without inspecting them."""
    names = naming.assign_names(summaries)
    replicas = naming.group_replicas((names[item.id] for item in summaries), summaries)
    containers = (
        ContainerDetails(
            id=item.id, name=naming.container_name(item), config=ContainerConfig(labels=item.labels)
        )
        for item in summaries
    )
    return {item.id: identify_container(item, names[item.id], replicas) for item in containers}


def build_pod(
    container: ContainerDetails,
    name: WorkloadName,
    label_settings: LabelSettings,
    settings_for: SettingsFor,
    components: OwnComponents,
    *,
    product: str,
    replicas: Replicas | None = None,
    lasting_names: Iterable[str] = (),
    unit: ContainerUnit | None = None,
) -> Pod:
    """Build a container's `Pod`.

    Configuration overrides labels; built-in protection overrides both.
    """
    replicas = {} if replicas is None else replicas
    named = structs.replace(
        identify_container(container, name, replicas),
        similar_names=naming.list_similar_names(container, lasting_names),
    )
    settings = find_settings(settings_for, named)
    enable = (
        label_settings.enable if settings is None or settings.enable is None else settings.enable
    )
    is_unless_cause = label_settings.protect == UNLESS_CAUSE and enable is not False
    inferred: tuple[str, ...] = ()
    if label_settings.depends_on is None:
        inferred = naming.parse_compose_dependencies(container.labels, name.namespace)
    published_ports = container.published_ports
    result = structs.replace(
        named,
        runtime=product,
        image=container.config.image,
        priority=label_settings.priority,
        protected=bool(label_settings.protect) or enable is False,
        restarts_as_cause=is_unless_cause,
        action=EvictionAction.RESTART if is_unless_cause else label_settings.action,
        labelled=label_settings.labelled,
        ready=container.state.is_ready,
        has_health_check=container.state.has_health_check,
        unhealthy=container.state.is_unhealthy,
        restarting=container.state.restarting,
        start_time=_parse_start_time(container.state.started_at),
        termination_grace_period_seconds=grace_seconds(container, label_settings, product),
        has_default_grace_period=has_default_grace_period(container, label_settings),
        group=label_settings.group,
        restart_above=label_settings.restart_above,
        evict_processes=label_settings.evict_processes,
        depends_on=label_settings.depends_on or inferred,
        inferred_dependencies=naming.expand_replicas(inferred, replicas),
        restore=label_settings.restore or RestorePolicy.AUTO,
        requests=_build_requests(container.host_config),
        addresses=container.dynamic_addresses,
        static_networks=container.static_networks,
        publishes_port=bool(published_ports),
        publishes_dns_port=DNS_PORT in published_ports,
        limits=_build_limits(container.host_config),
        eviction_responders=label_settings.responders,
        lacks_restart_policy=unit is None and container.host_config.lacks_restart_policy,
        follows_crash=container.restart_count > 0 or bool(unit and unit.follows_crash),
        has_log_rotation=container.host_config.has_log_rotation,
    )
    result = assign_role(result, container.traits)
    result = apply_kind(apply_settings(result, settings), naming.find_kind(container))
    problems = (*label_settings.problems, _check_webhook_action(result, settings))
    result = structs.replace(
        result,
        depends_on=naming.expand_replicas(result.depends_on, replicas),
        label_problems=limit_problems(filter(None, problems)),
    )
    result = _note_inherited_labels(result, label_settings, settings)

    manager = protection.find_manager(container, name, label_settings.role, components)
    if manager is None and product == PODMAN and protection.is_imageless_infra(container):
        manager = protection.PODMAN_POD
    if manager is None and unit is not None:
        if unit.is_stoppable:  # stopped and restored through its unit
            return structs.replace(result, managed_by=unit.manager, runtime_id=unit.name)
        manager = unit.manager
    if manager is not None:
        reason = f"managed by {manager}"
        return structs.replace(result, protected=True, managed_by=manager, protected_reason=reason)

    own_settings = find_settings(settings_for, structs.replace(named, aliases=()))
    result = limit_restore(container, result, label_settings, own_settings)
    # Only an explicit `protect: false`, as a label or in the entry, exposes a `--rm` container.
    is_opted_in = False in (label_settings.protect, settings and settings.protect)
    if container.host_config.auto_remove and not is_opted_in:
        return _protect_auto_remove(result)
    return result


def _note_inherited_labels(pod: Pod, labels: LabelSettings, entry: WorkloadSettings | None) -> Pod:
    """Record that only the image's labels protect the pod, or that their opt-in was ignored."""
    is_confirmed = entry is not None and (entry.protect or entry.enable is False)
    if pod.protected and labels.is_protection_inherited and not is_confirmed:
        return structs.replace(pod, implicit_protection=ImplicitProtection.IMAGE)
    if pod.labelled or pod.protected:
        return pod
    return structs.replace(pod, ignored_opt_ins=labels.ignored_opt_ins)


def _protect_auto_remove(pod: Pod) -> Pod:
    """Keep every setting from stopping a container that the stop would delete."""
    allows_stop = pod.restart_above or pod.evict_processes or pod.restarts_as_cause
    if pod.protected and not allows_stop:
        return pod
    implicit = pod.implicit_protection if pod.protected else ImplicitProtection.AUTO_REMOVE
    return structs.replace(
        pod, protected=True, protected_reason=AUTO_REMOVE_REASON, implicit_protection=implicit
    )


def is_own_command(
    container: ContainerDetails, image_labels: Mapping[str, str], components: OwnComponents
) -> bool:
    """Return whether the container runs a one-off command of evictd, and so is not a workload.

    The label `evictd.role=command` marks such a container, unless it comes from the image, which
    must not be able to hide its containers. A one-off container of evictd's own image needs no
    label, unless this process runs in it.
    """
    if container.labels.get(ROLE) == COMMAND_ROLE and image_labels.get(ROLE) != COMMAND_ROLE:
        return True
    is_single_run = is_one_off(container.labels) or container.host_config.auto_remove
    is_sibling = container.image == components.image and container.id != components.container_id
    return bool(is_single_run) and is_sibling


def _check_webhook_action(pod: Pod, settings: WorkloadSettings | None) -> str | None:
    """Return a warning if a pod is to be evicted by webhook but none is configured."""
    if pod.action != EvictionAction.WEBHOOK or (settings is not None and settings.webhooks):
        return None
    return (
        "action is webhook, but no webhook under `responders:` serves this workload; only "
        "a hard eviction would stop it"
    )


def _build_requests(host: HostConfig) -> Resources:
    amount = normalize_limit(host.memory_reservation or 0)
    return {} if amount is None else {"memory": amount}


def _build_limits(host: HostConfig) -> Resources:
    limits: Resources = {}
    if (amount := normalize_limit(host.memory or 0)) is not None:
        limits["memory"] = amount
    if host.nano_cpus is not None and host.nano_cpus > 0:
        limits["cpu"] = host.nano_cpus / 1e9
    return limits


def _parse_start_time(text: str) -> datetime | None:
    """Parse an engine timestamp to whole seconds, or return None if it is invalid."""
    parsed = parse_timestamp(text)
    return None if parsed is None else parsed.replace(microsecond=0)


def is_instance_running(pod: PodReference, container: ContainerDetails | None) -> bool:
    """Return whether the container is running, and has not been restarted since `pod` was read."""
    return container is not None and container.state.running and container_uid(container) == pod.uid
