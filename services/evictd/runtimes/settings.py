"""Convert the `workloads:` and `reclaim:` configuration sections into runtime settings.

Workload settings override container labels. Disabled disk cleanup steps are omitted, so that no
MQTT message can trigger them.

An *entry* is an item of `workloads:`, of which the first match applies. An *auxiliary* entry has
only options such as `restartAbove`, and does not opt its workloads in to evictions. A *release* is
one deployed version of a Coolify or Kamal application, and its *shortened name* lacks the version.
"""

import re
from collections.abc import Callable, Iterator

import msgspec
from msgspec import Struct, field

from evictd.config import bytes_of, seconds_of
from evictd.config.keep_lists import get_keep_sections
from evictd.config.profiles import profile_of
from evictd.config.workload_entries import (
    covers_shortened_name,
    is_auxiliary,
    list_related_protections,
    names_namespace,
    protects_container,
)
from evictd.core import structs
from evictd.core.disk.keep_entries import keeps_container
from evictd.core.workloads.identity import (
    find_shortened_name,
    is_deployment_name,
    is_pattern,
    list_names,
    matches_name,
)
from evictd.core.workloads.policy import UNLESS_CAUSE, Protect, parse_priority, qualify_names
from evictd.messages.validation.declared_responders import declared_responder_problems
from evictd.rules.eviction_requests.responders import REGISTERED_PRIORITY
from evictd_schemas import DeclaredResponder, Pod, Resources
from evictd_schemas.configuration import Configuration, Requests, Workload
from evictd_schemas.reclaim import UnusedImages as UnusedImagesSection
from evictd_schemas.values.observation import EvictionAction
from evictd_schemas.values.orders import DEAD_CONTAINERS, TRUNCATE_LOGS, UNUSED_IMAGES

BUILD_CACHE_SECONDS = 86_400.0
"""How long profile `kubelet` keeps unused build cache by default."""
IMAGE_GRACE_SECONDS = 120.0
"""The default time between an image's arrival and its removal, as the kubelet's minimum age."""
DANGLING_GRACE_SECONDS = 300.0
"""The default for the longest silence of a build or deployment, such as while it pulls an image."""


class KeepList(Struct, frozen=True, kw_only=True):
    """The names, patterns and IDs that a reclaim step must spare."""

    patterns: tuple[str, ...] = ()

    def covers(self, container: Pod) -> bool:
        return any(keeps_container(entry, container) for entry in self.patterns)


class UnusedImages(Struct, frozen=True, kw_only=True):
    """Which images may be removed. Those that match `patterns` need not be old or pulled."""

    unused_seconds: float
    minimum_age_seconds: float
    kept: KeepList = field(default_factory=KeepList)
    patterns: tuple[str, ...] = ()
    keep_newest: int = 0
    grace_seconds: float = 0.0


class DeadContainers(Struct, frozen=True, kw_only=True):
    """How long after exiting a container may be removed."""

    exited_seconds: float
    kept: KeepList = field(default_factory=KeepList)


class LongLogs(Struct, frozen=True, kw_only=True):
    """The size above which a container's log may be truncated."""

    above_bytes: int
    kept: KeepList = field(default_factory=KeepList)


class ReclaimOptions(Struct, frozen=True, kw_only=True):
    """Settings of the reclaim steps. None or False disables a step."""

    unused_images: UnusedImages | None = None
    dead_containers: DeadContainers | None = None
    long_logs: LongLogs | None = None
    build_cache: bool = True
    build_cache_seconds: float = 0.0
    dangling_images: bool = True
    dangling_grace_seconds: float = DANGLING_GRACE_SECONDS
    keep_lists: dict[str, KeepList] = {}
    """The lists that have entries, by step. Advice respects those of disabled steps too."""

    def get_keep_list(self, step: str) -> KeepList:
        return self.keep_lists.get(step, KeepList())


def compile_reclaim_settings(configuration: Configuration) -> ReclaimOptions:
    """Convert the validated `reclaim:` section to seconds and bytes."""
    reclaim = configuration.reclaim
    kept = {step: KeepList(patterns=item.keep) for step, item in get_keep_sections(reclaim).items()}
    images, dead, logs = reclaim.unused_images, reclaim.dead_containers, reclaim.truncate_logs
    return ReclaimOptions(
        dangling_images=reclaim.dangling_images.enabled,
        dangling_grace_seconds=_compile_dangling_grace(configuration),
        build_cache=reclaim.build_cache.enabled,
        build_cache_seconds=_compile_build_cache_age(configuration),
        unused_images=_compile_unused_images(images, kept[UNUSED_IMAGES])
        if images.enabled
        else None,
        dead_containers=DeadContainers(
            exited_seconds=seconds_of(dead.exited_for) or 0.0, kept=kept[DEAD_CONTAINERS]
        )
        if dead.enabled
        else None,
        long_logs=LongLogs(above_bytes=bytes_of(logs.above) or 0, kept=kept[TRUNCATE_LOGS])
        if logs.enabled
        else None,
        keep_lists={step: item for step, item in kept.items() if item.patterns},
    )


def _compile_dangling_grace(configuration: Configuration) -> float:
    images = configuration.reclaim.unused_images
    inherited = images.grace_period if images.enabled else None
    period = configuration.reclaim.dangling_images.grace_period or inherited
    return DANGLING_GRACE_SECONDS if period is None else seconds_of(period) or 0.0


def _compile_build_cache_age(configuration: Configuration) -> float:
    if (unused_for := configuration.reclaim.build_cache.unused_for) is not None:
        return seconds_of(unused_for) or 0.0
    return BUILD_CACHE_SECONDS if profile_of(configuration).reclaim_steps is None else 0.0


def _compile_unused_images(section: UnusedImagesSection, kept: KeepList) -> UnusedImages:
    unused_seconds = seconds_of(section.unused_for) or 0.0
    grace_seconds = min(IMAGE_GRACE_SECONDS, unused_seconds)
    if section.grace_period is not None:
        grace_seconds = seconds_of(section.grace_period) or 0.0
    return UnusedImages(
        unused_seconds=unused_seconds,
        minimum_age_seconds=seconds_of(section.minimum_age) or 0.0,
        kept=kept,
        patterns=section.remove,
        keep_newest=section.keep_newest,
        grace_seconds=grace_seconds,
    )


class WorkloadSettings(Struct, frozen=True, kw_only=True):
    """Configured overrides for one workload. None keeps the runtime's value.

    These fields describe how the entry matched:

    - `named`: an entry that is not auxiliary matches, which marks the pod `labelled`.
    - `position`: the entry's index, or the number of entries if none matches.
    - `is_pattern`, `names_namespace`: the entry's key has a wildcard, or has the namespace.
    - `protects_container`: some entry, which need not be this one, protects a container with the
      name that was looked up.
    - `related_protections`: the protecting keys that may name another release of that container.
    - `covers_shortened_name`: if false, `fallback` applies instead to a release's shortened name.

    The others are the overrides. `enable=False` protects the workload. `requests` overrides each
    resource separately. `webhooks` lists the webhook responders that serve the workload's
    namespace.
    """

    named: bool = True
    position: int = 0
    is_pattern: bool = False
    protects_container: Protect = False
    related_protections: tuple[str, ...] = ()
    covers_shortened_name: bool = True
    names_namespace: bool = True
    fallback: WorkloadSettings | None = None
    priority: int | None = None
    enable: bool | None = None
    protect: Protect | None = None
    restore: str | None = None
    action: str | None = None
    group: str | None = None
    depends_on: tuple[str, ...] | None = None
    restart_above: str | None = None
    evict_processes: bool | None = None
    reload_command: tuple[str, ...] | None = None
    resolves_names: bool = False
    requests: Resources = {}
    responders: tuple[DeclaredResponder, ...] | None = None
    webhooks: tuple[DeclaredResponder, ...] = ()

    @property
    def evict_protected_processes(self) -> bool | None:
        """`evict_processes` as it applies to a protected workload.

        A wildcard entry can enable it only if that entry also sets the protection.
        """
        is_own_entry = not self.is_pattern or self.protect or self.enable is False
        return self.evict_processes if is_own_entry or not self.evict_processes else None


type SettingsFor = Callable[[str, str], WorkloadSettings | None]
"""Looks up a workload's settings by namespace and name; returns None if it has none."""


def no_settings(namespace: str, name: str) -> None:
    """Return None for every workload. This is the default settings lookup."""
    del namespace, name


def find_settings(settings_for: SettingsFor, pod: Pod) -> WorkloadSettings | None:
    """Return the first entry that matches the workload, its service or an alias.

    An entry for the container's name, or for another deployment of it, adds its protection, and
    nothing else.
    """
    found, shortened = [], find_shortened_name(pod)
    for name in list_names(pod):
        entry = settings_for(*name.split("/", 1))
        if name == shortened and entry is not None and not entry.covers_shortened_name:
            entry = entry.fallback
        if name == shortened and entry is not None and not entry.names_namespace:
            # The entry may have been written for a workload of that name in another namespace, so
            # drop the settings that would restart this one or end its processes.
            entry = structs.replace(
                entry,
                restart_above=None,
                evict_processes=False if entry.evict_processes is False else None,
            )
        found.append(entry)
    if pod.replica_name and (entry := settings_for(pod.namespace, pod.replica_name)):
        found.append(None if entry.is_pattern else entry)
    # Take the earliest entry. If it matches several names, prefer a match that has kept
    # `restart_above` and `evict_processes`.
    first = min(
        filter(None, found),
        key=lambda item: (item.position, not (item.restart_above or item.evict_processes)),
        default=None,
    )
    by_container = settings_for(pod.namespace, pod.runtime_name) if pod.runtime_name else None
    if by_container is not None and (
        by_container.protects_container
        or any(is_deployment_name(key, pod) for key in by_container.related_protections)
    ):
        first = first or WorkloadSettings(named=False)
        # The stricter of the two entries decides.
        protect = by_container.protects_container is True or first.protect
        return structs.replace(
            first,
            protect=protect or by_container.protects_container or True,
            evict_processes=first.evict_protected_processes,
            is_pattern=False,
        )
    return first


def apply_settings(pod: Pod, settings: WorkloadSettings | None) -> Pod:
    """Return the pod with its configured overrides applied.

    Runtimes apply their built-in protection afterwards, so configuration cannot remove it.
    """
    if settings is None:
        return pod

    own_protection = UNLESS_CAUSE if pod.restarts_as_cause else pod.protected
    protect = settings.enable is False or _prefer(settings.protect, own_protection)
    is_unless_cause = protect == UNLESS_CAUSE
    is_entry = settings.named or bool(settings.protect)
    configured = structs.replace(
        pod,
        labelled=pod.labelled or settings.named,
        priority=_prefer(settings.priority, pod.priority),
        has_own_entry=is_entry and not settings.is_pattern,
        protected=bool(protect),
        restarts_as_cause=is_unless_cause,
        resolves_names=settings.resolves_names,
        restore=_prefer(settings.restore, pod.restore),
        action=EvictionAction.RESTART if is_unless_cause else _prefer(settings.action, pod.action),
        group=_prefer(settings.group, pod.group),
        restart_above=_prefer(settings.restart_above, pod.restart_above),
        evict_processes=_prefer(_merge_evict_processes(pod, settings), pod.evict_processes),
        eviction_responders=_prefer(settings.responders, pod.eviction_responders),
        requests={**pod.requests, **settings.requests},
    )
    if settings.depends_on is not None:
        depends_on = tuple(dict.fromkeys((*settings.depends_on, *pod.attached_to)))
        configured = structs.replace(configured, depends_on=depends_on, inferred_dependencies=())
    return _with_webhooks(configured, settings.webhooks)


def _prefer[T](setting: T | None, current: T) -> T:
    return current if setting is None else setting


def _merge_evict_processes(pod: Pod, settings: WorkloadSettings) -> bool | None:
    """Return the entry's `evictProcesses` for this pod, or None to keep the pod's own value.

    An entry that sets `action` or `restore` turns the top-level setting off, because an operator
    who has chosen how a workload stops or returns expects it to be stopped whole.
    """
    is_protected = pod.protected and settings.protect is not False
    own = settings.evict_protected_processes if is_protected else settings.evict_processes
    if own is None and (settings.action or settings.restore):
        return bool(pod.evict_processes)
    return own


def parse_responders(listed: str) -> tuple[tuple[DeclaredResponder, ...], list[str]]:
    """Parse a list such as `acme.io/drain, acme.io/move:20000` into valid entries and problems."""
    responders: tuple[DeclaredResponder, ...] = ()
    problems = []
    for text in filter(None, map(str.strip, listed.split(","))):
        name, _, number = text.partition(":")
        if name.count("/") != 1 or (number and not re.fullmatch("[0-9]{1,18}", number)):
            problems.append(f"{text[:80]!r}: expected domain/name or domain/name:priority")
            continue
        priority = int(number) if number else REGISTERED_PRIORITY
        extended = (*responders, DeclaredResponder(name=name, priority=priority))
        violation = next(declared_responder_problems(extended, None, field=""), None)
        if violation is None:
            responders = extended
        else:
            problems.append(f"{text[:80]!r}: {violation.reason}")
    return responders, problems


def _with_webhooks(pod: Pod, webhooks: tuple[DeclaredResponder, ...]) -> Pod:
    """Add the configured webhooks to the eviction responders of a pod with `action: webhook`.

    A pod that already names one of those webhooks is returned unchanged.
    """
    if pod.action != EvictionAction.WEBHOOK:
        return pod
    declared = pod.eviction_responders
    webhook_names = {webhook.name for webhook in webhooks}
    if any(responder.name in webhook_names for responder in declared):
        return pod
    return structs.replace(pod, eviction_responders=(*declared, *webhooks))


def build_settings_lookup(configuration: Configuration) -> SettingsFor:
    """Return a lookup of a workload's first matching `workloads:` entry and its webhooks."""

    def list_matches(namespace: str, name: str) -> Iterator[WorkloadSettings]:
        webhooks = _find_webhooks(configuration, namespace)
        related = list_related_protections(configuration, name)
        for position, (pattern, workload) in enumerate(configuration.workloads.items()):
            if matches_name(pattern, f"{namespace}/{name}"):
                yield structs.replace(
                    _build_settings(workload, namespace, webhooks),
                    position=position,
                    is_pattern=is_pattern(pattern),
                    protects_container=protects_container(configuration, name),
                    related_protections=related,
                    covers_shortened_name=covers_shortened_name(pattern, workload, namespace),
                    names_namespace=names_namespace(pattern, namespace),
                )
        if webhooks or related:
            yield WorkloadSettings(
                named=False,
                position=len(configuration.workloads),
                webhooks=webhooks,
                related_protections=related,
            )

    def settings_for(namespace: str, name: str) -> WorkloadSettings | None:
        matches = list_matches(namespace, name)
        if (first := next(matches, None)) is None or first.covers_shortened_name:
            return first
        fallback = next((item for item in matches if item.covers_shortened_name), None)
        return structs.replace(first, fallback=fallback)

    return settings_for


def _build_settings(
    workload: Workload, namespace: str, webhooks: tuple[DeclaredResponder, ...]
) -> WorkloadSettings:
    dependencies = workload.depends_on
    return WorkloadSettings(
        named=not is_auxiliary(workload),
        restart_above=workload.restart_above,
        priority=None if workload.priority is None else parse_priority(workload.priority),
        evict_processes=workload.evict_processes,
        enable=workload.enable,
        reload_command=workload.reload_command,
        resolves_names=bool(workload.resolves_names),
        protect=workload.protect,
        restore=workload.restore,
        action=workload.action,
        group=workload.group,
        depends_on=None if dependencies is None else qualify_names(namespace, dependencies),
        requests=_parse_requests(workload.request),
        responders=workload.responders,
        webhooks=webhooks,
    )


def _find_webhooks(configuration: Configuration, namespace: str) -> tuple[DeclaredResponder, ...]:
    return tuple(
        DeclaredResponder(name=responder.name, priority=responder.priority or REGISTERED_PRIORITY)
        for responder in configuration.responders
        if responder.webhook is not None
        and (not responder.namespaces or namespace in responder.namespaces)
    )


def _parse_requests(requests: Requests | None) -> Resources:
    """Convert validated resource requests to bytes."""
    quantities = {} if requests is None else msgspec.to_builtins(requests)
    amounts = ((name, bytes_of(text)) for name, text in quantities.items())
    return {name: amount for name, amount in amounts if amount is not None}
