"""Build a `Pod` from an inspected container, its `evictd.*` labels and the configuration.

An invalid label is reported and ignored, unless it may have been meant to protect the container. In
that case the container is protected.
"""

import re
from collections.abc import Mapping, Sequence
from datetime import datetime
from difflib import get_close_matches

from msgspec import Struct, structs

from evictd.core.observations import PRIORITY_MAX
from evictd.core.restart_level import RestartLevelError, parse_restart_level
from evictd.core.workload_kinds import apply_kind
from evictd.core.workload_policy import (
    PRIORITIES,
    EvictionAction,
    RestorePolicy,
    parse_priority,
    qualify_names,
)
from evictd.runtimes.cgroup.mounts import normalize_limit
from evictd.runtimes.docker import naming, protection
from evictd.runtimes.docker.models import ContainerDetails, HostConfig, parse_timestamp
from evictd.runtimes.docker.naming import Replicas, WorkloadName
from evictd.runtimes.docker.protection import OwnComponents
from evictd.runtimes.docker.systemd_units import ContainerUnit
from evictd.runtimes.interface import instance_uid
from evictd.runtimes.settings import (
    SettingsFor,
    WorkloadSettings,
    apply_settings,
    find_settings,
    parse_responders,
)
from evictd_schemas import DeclaredResponder, Pod, PodReference, Resources

PREFIX = "evictd."
ENABLE = "evictd.enable"
ACTION = "evictd.action"
PRIORITY = "evictd.priority"
PROTECT = "evictd.protect"
RESTORE = "evictd.restore"
DEPENDS_ON = "evictd.depends-on"
GROUP = "evictd.group"
RESPONDERS = "evictd.responders"
RESTART_ABOVE = "evictd.restart-above"
ROLE = "evictd.role"
OPT_IN_LABELS = (PRIORITY, PROTECT, ENABLE, ACTION, GROUP, DEPENDS_ON, RESTORE, RESPONDERS)
KNOWN_LABELS = (*OPT_IN_LABELS, RESTART_ABOVE, ROLE)
NOT_FROM_IMAGES = (PROTECT, ENABLE, ACTION, RESPONDERS, RESTART_ABOVE)
"""Labels that are ignored when inherited from an image. Only the operator may set them."""

COMMAND_ROLE = "command"
ROLES = ("broker", "proxy", "evictd", COMMAND_ROLE)
RESTORE_POLICIES = (RestorePolicy.AUTO, RestorePolicy.MANUAL, RestorePolicy.NEVER)
BOOLEANS = {"true": True, "yes": True, "on": True, "1": True, "": True} | dict.fromkeys(
    ("false", "no", "off", "0"), False
)
NEAR_PREFIX = re.compile(r"\s*(?:io\.)?evictd(?:\.io)?[-_./]", re.IGNORECASE)
"""Spellings of the prefix that are borrowed from environment variables or Kubernetes labels."""
SIMILARITY = 0.75
"""From this `difflib` ratio on, a name counts as a misspelling. `project` is excluded by name."""

DOCKER = "docker"
PODMAN = "podman"
ENGINE_GRACE_SECONDS = 10
"""The engine's default grace period for containers without a stop timeout."""
INDEFINITE_GRACE_SECONDS = 120
"""Replaces a stop timeout of "wait indefinitely", because an eviction has to finish."""
STOP_TIMEOUT_SECONDS_MAX = 2**31 - 1
"""Larger values, such as -1 stored in an unsigned field, also mean "wait indefinitely"."""
AUTO_REMOVE_REASON = (
    "started with --rm, so a stop would delete it and its anonymous volumes"
    f" (opt in with the label {PROTECT}=false or `protect: false`)"
)


class LabelSettings(Struct, frozen=True, kw_only=True):
    """Parsed `evictd.*` labels. `labelled` is True if any of `OPT_IN_LABELS` is set."""

    labelled: bool = False
    priority: int | None = None
    enable: bool | None = None
    protect: bool | None = None
    restore: str = "auto"
    action: str = EvictionAction.STOP
    depends_on: tuple[str, ...] | None = None
    group: str | None = None
    restart_above: str = ""
    role: str | None = None
    responders: tuple[DeclaredResponder, ...] = ()
    problems: tuple[str, ...] = ()


def parse_labels(
    labels: Mapping[str, str], image_labels: Mapping[str, str], namespace: str
) -> LabelSettings:
    """Parse all `evictd.*` labels, ignoring those that must not be inherited from the image."""
    evictd_labels = {
        name: value.strip(" \t\"'")  # Compose's list form keeps the quotes of name="value"
        for name, value in labels.items()
        if name.startswith(PREFIX)
        and not (name in NOT_FROM_IMAGES and value == image_labels.get(name))
    }
    problems: list[str] = []
    misspelt = _find_misspelt_protection(labels, image_labels)
    for name, intended in misspelt.items():
        evictd_labels.pop(name, None)
        problems.append(f"unknown label {name} is treated as protection; did you mean {intended}?")
    return LabelSettings(
        labelled=any(name in evictd_labels for name in OPT_IN_LABELS),
        priority=_parse_priority_label(evictd_labels, problems),
        enable=_parse_boolean(evictd_labels, ENABLE, problems),
        protect=True if misspelt else _parse_boolean(evictd_labels, PROTECT, problems),
        restore=_parse_choice(evictd_labels, RESTORE, RESTORE_POLICIES, problems),
        action=_parse_choice(evictd_labels, ACTION, tuple(EvictionAction), problems),
        depends_on=qualify_names(namespace, evictd_labels[DEPENDS_ON].split(","))
        if DEPENDS_ON in evictd_labels
        else None,
        group=evictd_labels.get(GROUP) or None,
        restart_above=_parse_restart_above(evictd_labels, problems),
        role=_parse_role(evictd_labels, problems),
        responders=_parse_responders(evictd_labels, problems),
        problems=(*problems, *_report_unknown_labels(evictd_labels)),
    )


def _find_misspelt_protection(
    labels: Mapping[str, str], image_labels: Mapping[str, str]
) -> dict[str, str]:
    """Find labels that look like typos of `evictd.protect=true` or `evictd.enable=false`.

    Returns the intended label name for each.
    """
    intended = {}
    for name, value in labels.items():
        prefix = NEAR_PREFIX.match(name)
        if prefix is None or name in KNOWN_LABELS or value == image_labels.get(name):
            continue
        # Compose reads the list item "evictd.protect: true" as a name without a value.
        text, _, inline_value = name[prefix.end() :].lower().partition(":")
        switch = BOOLEANS.get((value or inline_value).strip(" \t\"'").lower())
        matches = get_close_matches(text, ("protect", "enable", "project"), 1, SIMILARITY)
        if (matches == ["protect"] and switch is not False) or (
            matches == ["enable"] and not switch
        ):
            intended[name] = PREFIX + matches[0]
    return intended


def _parse_priority_label(evictd_labels: Mapping[str, str], problems: list[str]) -> int | None:
    text = evictd_labels.get(PRIORITY)
    if text is None:
        return None
    try:
        number = parse_priority(text)
    except ValueError:
        choices = ", ".join(PRIORITIES)
        problems.append(f"label {PRIORITY}={text}: expected an integer or one of {choices}")
        return None
    clamped = max(-PRIORITY_MAX - 1, min(number, PRIORITY_MAX))
    if clamped != number:
        problems.append(f"label {PRIORITY}={text}: does not fit 32 bits; using {clamped}")
    return clamped


def _parse_boolean(evictd_labels: Mapping[str, str], name: str, problems: list[str]) -> bool | None:
    """Parse a boolean label. An invalid value is read as whichever protects the workload."""
    text = evictd_labels.get(name)
    if text is None:
        return None
    value = BOOLEANS.get(text.lower())
    if value is None:
        value = name == PROTECT
        fallback = "true" if value else "false"
        problems.append(f"label {name}={text}: expected true or false; using {fallback}")
    return value


def _parse_choice(
    evictd_labels: Mapping[str, str], name: str, choices: Sequence[str], problems: list[str]
) -> str:
    """Parse a label that has a fixed set of values. The first choice is the default."""
    text = evictd_labels.get(name, choices[0]).lower()
    if text in choices:
        return text
    problems.append(f"label {name}={text}: expected one of {', '.join(choices)}")
    return choices[0]


def _parse_restart_above(evictd_labels: Mapping[str, str], problems: list[str]) -> str:
    text = evictd_labels.get(RESTART_ABOVE)
    try:
        return text if text is not None and parse_restart_level(text) else ""
    except RestartLevelError as error:
        problems.append(f"label {RESTART_ABOVE}: {error}")
        return ""


def _parse_role(evictd_labels: Mapping[str, str], problems: list[str]) -> str | None:
    """Parse `evictd.role`. Even an unknown role marks the container as an evictd component."""
    text = evictd_labels.get(ROLE) or None
    if text is not None and text not in ROLES:
        problems.append(f"label {ROLE}={text}: expected one of {', '.join(ROLES)}; using evictd")
    return text


def _parse_responders(
    evictd_labels: Mapping[str, str], problems: list[str]
) -> tuple[DeclaredResponder, ...]:
    responders, invalid = parse_responders(evictd_labels.get(RESPONDERS, ""))
    problems.extend(f"label {RESPONDERS}: {text}" for text in invalid)
    return responders


def _report_unknown_labels(evictd_labels: Mapping[str, str]) -> tuple[str, ...]:
    problems = []
    for name in evictd_labels:
        if name not in KNOWN_LABELS:
            matches = get_close_matches(name, KNOWN_LABELS, n=1)
            suggestion = f"; did you mean {matches[0]}?" if matches else ""
            problems.append(f"unknown label {name}{suggestion}")
    return tuple(problems)


def container_uid(container: ContainerDetails) -> str:
    """Return the instance UID, derived from the container's ID and latest start time."""
    return instance_uid(container.id, container.state.started_at)


def grace_seconds(container: ContainerDetails, product: str) -> int:
    """Return the container's termination grace period.

    Podman reports 0 for containers that Docker's CLI or Compose created without a stop timeout.
    That is treated as unset, to avoid killing them immediately.
    """
    if container.is_build_step:
        return 0  # A step that handles SIGTERM could succeed, and its incomplete layer be cached.
    timeout = container.config.stop_timeout
    if timeout is not None and not 0 <= timeout <= STOP_TIMEOUT_SECONDS_MAX:
        return INDEFINITE_GRACE_SECONDS
    is_unset = timeout is None or (timeout == 0 and product == PODMAN)
    return ENGINE_GRACE_SECONDS if timeout is None or is_unset else timeout


def parse_container_labels(
    container: ContainerDetails, image_labels: dict[str, str], name: WorkloadName
) -> LabelSettings:
    """Parse the `evictd.*` labels of an inspected container."""
    return parse_labels(container.labels, image_labels, name.namespace)


def build_pod(
    container: ContainerDetails,
    name: WorkloadName,
    label_settings: LabelSettings,
    settings_for: SettingsFor,
    components: OwnComponents,
    *,
    product: str,
    replicas: Replicas | None = None,
    unit: ContainerUnit | None = None,
) -> Pod:
    """Build a container's `Pod`.

    Configuration overrides labels; built-in protection overrides both.
    """
    named = Pod(
        namespace=name.namespace,
        name=name.name,
        uid=container_uid(container),
        service=naming.find_service(container, name),
        replica_name=naming.find_replica_name(name, replicas or {}),
        aliases=naming.list_aliases(container, name),
    )
    settings = find_settings(settings_for, named)
    enable = (
        label_settings.enable if settings is None or settings.enable is None else settings.enable
    )
    inferred: tuple[str, ...] = ()
    if label_settings.depends_on is None:
        inferred = naming.parse_compose_dependencies(container.labels, name.namespace)
    result = structs.replace(
        named,
        runtime=product,
        runtime_id=container.id,
        runtime_name=container.name.removeprefix("/"),
        image=container.config.image,
        priority=label_settings.priority,
        protected=label_settings.protect or enable is False,
        action=label_settings.action,
        labelled=label_settings.labelled,
        ready=container.state.is_ready,
        start_time=_parse_start_time(container.state.started_at),
        termination_grace_period_seconds=grace_seconds(container, product),
        labels=container.labels,
        group=label_settings.group,
        restart_above=label_settings.restart_above,
        depends_on=label_settings.depends_on or inferred,
        inferred_dependencies=naming.expand_replicas(inferred, replicas or {}),
        restore=RestorePolicy.NEVER
        if naming.is_one_off(container.labels)
        else label_settings.restore,
        requests=_build_requests(container.host_config),
        limits=_build_limits(container.host_config),
        eviction_responders=label_settings.responders,
        lacks_restart_policy=unit is None and container.host_config.lacks_restart_policy,
    )
    result = apply_kind(apply_settings(result, settings), naming.find_kind(container))
    result = structs.replace(
        result, depends_on=naming.expand_replicas(result.depends_on, replicas or {})
    )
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
    if container.host_config.auto_remove:  # the stop deletes it
        result = structs.replace(result, restore=RestorePolicy.NEVER)
    opted_in = label_settings.protect is False or (
        settings is not None and settings.protect is False
    )
    is_owner_protected = result.protected and not result.restart_above
    if container.host_config.auto_remove and not (is_owner_protected or opted_in):
        return structs.replace(result, protected=True, protected_reason=AUTO_REMOVE_REASON)
    return result


def is_own_command(
    container: ContainerDetails, image_labels: Mapping[str, str], components: OwnComponents
) -> bool:
    """Return whether the container runs a one-off command of evictd, and so is not a workload.

    An image cannot hide its containers with the label. A one-off container of evictd's own image
    needs no label, unless evictd itself runs in it.
    """
    if container.labels.get(ROLE) == COMMAND_ROLE != image_labels.get(ROLE):
        return True
    is_one_off = naming.is_one_off(container.labels) or container.host_config.auto_remove
    is_sibling = container.image == components.image and container.id != components.container_id
    return bool(is_one_off) and is_sibling


def check_webhook_action(pod: Pod, settings: WorkloadSettings | None) -> str | None:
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
