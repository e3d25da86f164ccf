"""Suggest the `workloads:` entries that `evictd init` adds, one for each service.

An *entry* is a name *pattern* with its settings, or *keys*. It opts the matching workloads in to
evictions, or protects them; they are then *listed*. Only the first match applies. An *auxiliary*
entry does neither: it has only options such as `restartAbove`, and *hides* any later entry that
also matches.

An *alias* is a further name by which patterns match a workload, such as that of its Compose
service. A *carrier* is a proxy, DNS server or VPN, which carries the traffic of other workloads.
"""

import json
import math
from collections.abc import Collection, Iterator, Sequence
from typing import Any

import msgspec
import yaml
from msgspec import Struct

from evictd.config.workload_entries import (
    find_entry,
    find_hidden_entry,
    is_auxiliary,
    is_protection,
)
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.signals.quantities import format_rounded
from evictd.core.workload_rules.classification import describe_protection, is_restarted_as_cause
from evictd.core.workload_rules.roles import (
    find_reload_command,
    guess_reload_command,
    guess_role,
    is_postgresql,
)
from evictd.core.workloads.identity import group_by_service, matches_name, name_entry, service_key
from evictd.core.workloads.kinds import is_build
from evictd.core.workloads.names import qualified_name
from evictd.core.workloads.pods import (
    OWN_COMPONENTS,
    has_built_in_protection,
    is_active,
    is_critical,
)
from evictd.core.workloads.policy import UNLESS_CAUSE
from evictd.interfaces.views.resources.workloads import memory_used
from evictd_schemas import Pod
from evictd_schemas.configuration import Configuration

type Keys = dict[str, Any]

BACKEND_COMMENT = "evictProcesses ends only the connection of a runaway query"
UNUSED_REPLICA_SUFFIX = "-0"
"""Forms the name of a hypothetical replica, to test whether a pattern covers future replicas.

Compose numbers replicas from 1, so a pattern for particular replicas does not match this name.
"""


class SuggestedEntry(Struct, frozen=True, kw_only=True):
    """An entry for `name`. Without `keys`, there is only a comment on why none is needed.

    `auxiliary_entry` is the existing pattern that matches these workloads without opting them in.
    The new entry repeats its settings and must precede it, because only the first match applies.
    """

    name: str
    comment: str
    keys: Keys | None = None
    auxiliary_entry: str | None = None


class _Unlisted(Struct, frozen=True, kw_only=True):
    """The replicas of one service that share a new entry. See `SuggestedEntry` for the names."""

    name: str
    auxiliary_entry: str | None
    pods: Sequence[Pod]


def suggest_entries(
    configuration: Configuration, pods: Sequence[Pod], *, runs_commands: bool
) -> Iterator[SuggestedEntry]:
    """Yield an entry for each service with a running replica that no entry opts in or protects.

    With `runs_commands`, the entry of a recognized nginx gets its `reloadCommand`.
    """
    running = [pod for pod in pods if is_active(pod)]
    services = group_by_service(running)
    # A high priority for an inferred dependency would make others yield when it is the cause.
    dependencies = {
        name for pod in running for name in pod.depends_on if name not in pod.inferred_dependencies
    }
    for service, replicas in sorted(services.items()):
        pods_to_list = [
            pod
            for pod in replicas
            if _needs_entry(configuration, pod) and not _has_alias_in(services, pod, service)
        ]
        for unlisted in _group_by_new_entry(configuration, pods_to_list):
            yield _suggest_entry(
                configuration, unlisted, replicas, dependencies, runs_commands=runs_commands
            )


def _needs_entry(configuration: Configuration, pod: Pod) -> bool:
    """Whether a workload is unlisted, and is neither a passing build nor a part of evictd."""
    is_exempt = is_build(pod) or pod.managed_by in OWN_COMPONENTS
    return not is_exempt and not _is_listed(configuration, pod)


def _is_listed(configuration: Configuration, pod: Pod) -> bool:
    pattern = find_entry(configuration, pod)
    return pattern is not None and not is_auxiliary(configuration.workloads[pattern])


def _has_alias_in(services: Collection[str], pod: Pod, own_service: str) -> bool:
    """Whether an alias names another of the `services`, whose entry then covers this workload."""
    return any(alias in services for alias in pod.aliases if alias != own_service)


def _group_by_new_entry(configuration: Configuration, pods: Sequence[Pod]) -> list[_Unlisted]:
    """Group a service's unlisted replicas. One with an auxiliary entry of its own stays apart."""
    groups: dict[tuple[str, str | None], list[Pod]] = {}
    for pod in pods:
        auxiliary = find_entry(configuration, pod)  # Any other match would have listed it.
        if auxiliary is None or _is_for_service(auxiliary, pod):
            name = name_entry(pod)
        else:
            name = f"{pod.namespace}/{pod.replica_name or pod.name}"
        groups.setdefault((name, auxiliary), []).append(pod)
    return [
        _Unlisted(name=name, auxiliary_entry=auxiliary, pods=members)
        for (name, auxiliary), members in groups.items()
    ]


def _suggest_entry(
    configuration: Configuration,
    unlisted: _Unlisted,
    replicas: Sequence[Pod],
    dependencies: Collection[str],
    *,
    runs_commands: bool,
) -> SuggestedEntry:
    """Choose the keys and comment of one entry. `replicas` are all those of the service."""
    pods = unlisted.pods
    auxiliary = unlisted.auxiliary_entry
    auxiliary_keys = (
        {} if auxiliary is None else msgspec.to_builtins(configuration.workloads[auxiliary])
    )
    if why_needless := next(filter(None, map(_describe_own_settings, pods)), None):
        comment = why_needless + _suggest_reload(pods[0], auxiliary_keys)
        return SuggestedEntry(name=unlisted.name, comment=comment)

    keys, reason = _copy_keys(configuration, pods, replicas) or _guess_keys(
        pods, dependencies, evicts_processes=configuration.evict_processes
    )
    if runs_commands and (command := find_reload_command(pods[0])):
        keys = {**keys, "reloadCommand": keys.get("reloadCommand", command)}
    keys = json.loads(json.dumps(keys | auxiliary_keys))  # with lists for tuples, as in the file

    comment = "; ".join(filter(None, (_describe_usage(pods), reason)))
    comment += _suggest_reload(pods[0], keys)
    return SuggestedEntry(name=unlisted.name, comment=comment, keys=keys, auxiliary_entry=auxiliary)


def list_outdated_carriers(configuration: Configuration, pods: Sequence[Pod]) -> list[str]:
    """Name the proxies, DNS servers and VPNs whose entry lacks `protect: unless-cause`."""
    names = set()
    for pod in filter(is_active, pods):
        role = guess_role(pod)
        is_carrier = role is not None and role.carries_traffic
        # No setting can change a built-in protection.
        lacks_setting = not (pod.restarts_as_cause or has_built_in_protection(pod))
        if is_carrier and lacks_setting and _is_listed(configuration, pod):
            names.add(name_entry(pod))
    return sorted(names)


def list_partly_protected(configuration: Configuration, pods: Sequence[Pod]) -> Iterator[str]:
    """Yield the services whose current replicas are protected, but whose next one would not be."""
    for service, replicas in group_by_service(filter(is_active, pods)).items():
        can_have_service_entry = name_entry(replicas[0]) == service
        if (
            can_have_service_entry
            and _are_protected_individually(configuration, replicas)
            and not _protects_future_replica(configuration, service)
        ):
            yield service


def _are_protected_individually(configuration: Configuration, replicas: Sequence[Pod]) -> bool:
    """Whether each replica is protected, by a pattern that does not cover the whole service."""
    patterns = (find_entry(configuration, pod) for pod in replicas)
    return all(
        pattern is not None
        and is_protection(configuration.workloads[pattern])
        and not _is_for_service(pattern, replicas[0])
        for pattern in patterns
    )


def _protects_future_replica(configuration: Configuration, service: str) -> bool:
    namespace, _, name = service.partition("/")
    replica = Pod(namespace=namespace, name=name + UNUSED_REPLICA_SUFFIX, uid="", service=name)
    pattern = find_entry(configuration, replica)
    return pattern is not None and is_protection(configuration.workloads[pattern])


def _is_for_service(pattern: str, pod: Pod) -> bool:
    """Whether the pattern matches the workload's service, a replica of any number, or an alias."""
    service = service_key(pod)
    names = (service, service + UNUSED_REPLICA_SUFFIX, *pod.aliases)
    return any(matches_name(pattern, name) for name in names)


def _describe_own_settings(pod: Pod) -> str | None:
    """Describe the labels or built-in protection that make an entry needless; None if none do."""
    if is_restarted_as_cause(pod):
        return "is restarted only if it causes the pressure, by its label"
    if pod.protected or is_critical(pod):
        reason = describe_protection(pod) if pod.protected else "critical"
        return f"is never evicted: {reason}"
    if pod.label_problems and not pod.labelled:
        return f"is not listed until its label is corrected: {pod.label_problems[0]}"
    return f"is opted in by its labels; priority {pod.priority or 0}" if pod.labelled else None


def _copy_keys(
    configuration: Configuration, pods: Sequence[Pod], replicas: Sequence[Pod]
) -> tuple[Keys, str] | None:
    """Copy the keys of an existing entry for `pods`. Return them with a reason, or else None.

    The source is the entry that an auxiliary one hides from `pods`, or else the entry of the
    service's other `replicas`. If the possible sources differ, only a protecting one is copied.
    """
    entries = configuration.workloads
    sources = list(filter(None, (find_hidden_entry(configuration, pod) for pod in pods)))
    if not sources:
        found = filter(None, (find_entry(configuration, pod) for pod in replicas))
        sources = [pattern for pattern in found if not is_auxiliary(entries[pattern])]
    if any(entries[pattern] != entries[sources[0]] for pattern in sources):
        sources = [pattern for pattern in sources if is_protection(entries[pattern])]
    if not sources:
        return None
    keys = msgspec.to_builtins(entries[sources[0]]) or {"priority": "normal"}
    return keys, f"as for {sources[0]}"


def _guess_keys(
    pods: Sequence[Pod], dependencies: Collection[str], *, evicts_processes: bool
) -> tuple[Keys, str]:
    """Suggest a priority or protection for a service, based on its role and dependents.

    Returns the keys and the reason, which is empty if nothing special applies.
    """
    if (guess := guess_role(pods[0])) is not None:
        if not guess.needs_protection:
            return {"priority": "low"}, guess.reason
        if guess.carries_traffic:
            return {"protect": UNLESS_CAUSE}, guess.reason
        # The entry would override the label `evictd.evict-processes=false`.
        is_wanted = evicts_processes and all(pod.evict_processes is None for pod in pods)
        if is_wanted and is_postgresql(pods[0]):
            return {"protect": True, "evictProcesses": True}, f"{guess.reason}; {BACKEND_COMMENT}"
        return {"protect": True}, guess.reason
    if any(qualified_name(pod) in dependencies for pod in pods):
        return {"priority": "high"}, "other workloads depend on it"
    return {"priority": pods[0].priority or "normal"}, ""


def _suggest_reload(pod: Pod, keys: Keys) -> str:
    """Return a comment suffix that suggests a `reloadCommand` for a proxy that lacks one, or ""."""
    follows_addresses = "reloadCommand" in keys or keys.get("resolvesNames")
    command = None if follows_addresses else guess_reload_command(pod)
    return f"; without a DNS resolver, add reloadCommand: {command}" if command else ""


def _describe_usage(pods: Sequence[Pod]) -> str:
    known = [used for used in map(memory_used, pods) if used is not None]
    if not known:
        return "usage unknown"
    total = format_rounded(MEMORY_AVAILABLE, sum(known))
    return f"uses {total}" if len(pods) == 1 else f"{len(pods)} replicas use {total}"


def format_keys(keys: Keys) -> str:
    """Return an entry's settings on one line, even if a command has line breaks."""
    text = yaml.safe_dump(keys, default_flow_style=True, sort_keys=False, width=math.inf).strip()
    return json.dumps(keys, ensure_ascii=False) if "\n" in text else text


def describe_effect(keys: Keys) -> str:
    """Say what a new entry allows."""
    protect = keys.get("enable") is False or keys.get("protect")
    if protect == UNLESS_CAUSE:
        effect = "protected, but may restart if it causes the pressure"
    elif protect:
        effect = "protected"
    else:
        effect = f"may be stopped, priority {keys.get('priority', 'normal')}"
    return effect + (", reloaded if an address changes" if "reloadCommand" in keys else "")
