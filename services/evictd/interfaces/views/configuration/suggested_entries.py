"""Suggest the `workloads:` entries that `evictd init` adds, one for each service.

An entry opts the workloads that its pattern matches in to evictions, or protects them. Only the
first match applies. An *auxiliary* entry does neither: it has only options such as `restartAbove`,
and *hides* any later entry that also matches. A *carrier* is a proxy, DNS server or VPN, which
carries the traffic of other workloads.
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


class SuggestedEntry(Struct, frozen=True, kw_only=True):
    """An entry for `name`. Without `keys`, there is only a comment on why none is needed.

    `auxiliary_entry` is the existing pattern that matches these workloads without opting them in.
    The new entry repeats its settings and must precede it, because only the first match applies.
    """

    name: str
    comment: str
    keys: Keys | None = None
    auxiliary_entry: str | None = None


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
        # The replicas that need an entry, by the new entry's name and their auxiliary entry.
        unlisted: dict[tuple[str, str | None], list[Pod]] = {}
        for pod in replicas:
            entry = find_entry(configuration, pod)
            is_listed = entry is not None and not is_auxiliary(configuration.workloads[entry])
            is_other_service = any(name in services for name in pod.aliases if name != service)
            is_own = pod.managed_by in OWN_COMPONENTS
            # A build is running by chance, and the entry for an alias covers this workload too.
            if not (is_listed or is_other_service or is_build(pod) or is_own):
                name = name_entry(pod)
                if entry is not None and not _is_for_service(entry, pod):
                    name = f"{pod.namespace}/{pod.replica_name or pod.name}"
                unlisted.setdefault((name, entry), []).append(pod)
        for (name, entry), members in unlisted.items():
            written = {} if entry is None else msgspec.to_builtins(configuration.workloads[entry])
            if exemption := next(filter(None, map(_describe_own_settings, members)), None):
                comment = exemption + _suggest_reload(members[0], written)
                yield SuggestedEntry(name=name, comment=comment)
                continue
            keys, reason = _copy_keys(configuration, members, replicas) or _guess_keys(
                members, dependencies, evicts_processes=configuration.evict_processes
            )
            if runs_commands and (command := find_reload_command(members[0])):
                keys = {**keys, "reloadCommand": keys.get("reloadCommand", command)}
            keys = json.loads(json.dumps(keys | written))  # with lists for tuples, as in the file
            comment = "; ".join(filter(None, (_describe_usage(members), reason)))
            comment += _suggest_reload(members[0], keys)
            yield SuggestedEntry(name=name, comment=comment, keys=keys, auxiliary_entry=entry)


def list_outdated_carriers(configuration: Configuration, pods: Sequence[Pod]) -> list[str]:
    """Name the proxies, DNS servers and VPNs whose entry lacks `protect: unless-cause`."""
    names = set()
    for pod in filter(is_active, pods):
        entry = find_entry(configuration, pod)
        guess = guess_role(pod)
        is_listed = entry is not None and not is_auxiliary(configuration.workloads[entry])
        is_settled = pod.restarts_as_cause or has_built_in_protection(pod)
        if is_listed and guess is not None and guess.carries_traffic and not is_settled:
            names.add(name_entry(pod))
    return sorted(names)


def list_partly_protected(configuration: Configuration, pods: Sequence[Pod]) -> Iterator[str]:
    """Yield the services whose current replicas are protected, but whose next one would not be."""
    for service, replicas in group_by_service(filter(is_active, pods)).items():
        entries = [find_entry(configuration, pod) for pod in replicas]
        namespace, _, name = service.partition("/")
        new_replica = Pod(namespace=namespace, name=f"{name}-0", uid="", service=name)
        if (
            name_entry(replicas[0]) == service
            and all(_protects(configuration, entry) for entry in entries)
            and not any(_is_for_service(entry or "", replicas[0]) for entry in entries)
            and not _protects(configuration, find_entry(configuration, new_replica))
        ):
            yield service


def _protects(configuration: Configuration, entry: str | None) -> bool:
    return entry is not None and is_protection(configuration.workloads[entry])


def _is_for_service(pattern: str, pod: Pod) -> bool:
    """Whether the pattern matches the workload's service, or a replica of any number."""
    service = service_key(pod)
    return any(matches_name(pattern, name) for name in (service, f"{service}-0", *pod.aliases))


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
    is_settled = "reloadCommand" in keys or keys.get("resolvesNames")
    command = None if is_settled else guess_reload_command(pod)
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
