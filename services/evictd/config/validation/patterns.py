"""Compare the `workloads` and `truncateLogs.keep` patterns with the workloads that are running.

A pattern that matches nothing is normal for a job that is not running now. It is reported if it
looks like a typo, and always if it is meant to protect a workload or its log.

Only the first matching entry under `workloads` applies. An *auxiliary* entry has only
`restartAbove` or a proxy's keys, and *hides* a later entry that would allow evictions.
"""

import glob
import re
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase

from evictd.config.errors import Note
from evictd.config.validation.container_names import container_name_warnings, find_meant_workload
from evictd.config.validation.ineffective import HIDING_MESSAGE, covers
from evictd.config.workload_entries import (
    find_entry,
    find_hidden_entry,
    is_auxiliary,
    is_protection,
    matches_entry,
    protects_container,
)
from evictd.core.disk.keep_entries import can_match, keeps_container
from evictd.core.text.spelling import did_you_mean
from evictd.core.workloads.identity import (
    group_by_service,
    is_container_name,
    is_deployment_name,
    is_pattern,
    matches_workload,
    name_entry,
    service_key,
)
from evictd.core.workloads.names import format_pod_names, qualified_name
from evictd.core.workloads.pods import is_active
from evictd_schemas import Observation, Pod
from evictd_schemas.configuration import Configuration
from evictd_schemas.values.orders import TRUNCATE_LOGS

NAMES_MAX = 5
LISTING_HINT = "; `evictd get workloads` lists the names"
DIGITS = re.compile(r"\d+")


def match_warnings(
    configuration: Configuration, observation: Observation, stopped: Sequence[Pod] = ()
) -> Iterator[Note]:
    """Warn about patterns that look misspelt or fail to protect a running workload.

    The workloads that evictd has `stopped` count as matches.
    """
    pods = observation.pods or ()
    known = (*pods, *stopped)
    yield from protection_warnings(configuration, observation, stopped)
    for pattern, workload in configuration.workloads.items():
        if is_protection(workload) or any(matches_workload(pattern, pod) for pod in known):
            continue
        if any(is_deployment_name(pattern, pod) for pod in known):
            continue  # `container_name_warnings` reports it.
        meant = _list_possibly_meant(configuration, pattern, pods)
        if not find_meant_workload(pattern, known) and (suggestion := _suggest(pattern, meant)):
            yield ("workloads", pattern), f"matches no running workload{suggestion}"
    yield from container_name_warnings(configuration, known)
    yield from coverage_warnings(configuration, pods)


def protection_warnings(
    configuration: Configuration, observation: Observation, stopped: Sequence[Pod]
) -> Iterator[Note]:
    """Warn about each entry that is meant to protect a workload or its log, but does not."""
    pods, entries = observation.pods or (), configuration.workloads
    for pattern in (key for key, workload in entries.items() if is_protection(workload)):
        path = ("workloads", pattern)
        matched = (pod for pod in pods if matches_entry(pattern, entries[pattern], pod))
        for pod in (pod for pod in matched if not pod.protected):
            # An entry for all workloads is a default, and the earlier entries are its exceptions.
            if pattern not in ("*", "*/*") and _find_protecting_entry(configuration, pod) is None:
                name, first = qualified_name(pod), find_entry(configuration, pod)
                yield path, f"does not protect {name}: {first!r} matches first; move this entry up"
        if not any(
            matches_workload(pattern, pod)
            or is_container_name(pattern, pod)
            or is_deployment_name(pattern, pod)
            for pod in (*pods, *stopped)
        ):
            yield path, _describe_unmatched_protection(configuration, pattern, observation)
    yield from _check_kept_logs(configuration, observation, stopped)


def _find_protecting_entry(configuration: Configuration, pod: Pod) -> str | None:
    entry = find_entry(configuration, pod)
    if entry is not None and is_protection(configuration.workloads[entry]):
        return entry
    return pod.runtime_name if protects_container(configuration, pod.runtime_name) else None


def _check_kept_logs(
    configuration: Configuration, observation: Observation, stopped: Sequence[Pod]
) -> Iterator[Note]:
    settings, pods = configuration.reclaim.truncate_logs, (*(observation.pods or ()), *stopped)
    names = [name for pod in pods for name in (qualified_name(pod), pod.name)]
    for index, pattern in enumerate(settings.keep if settings.enabled else ()):
        if not can_match(TRUNCATE_LOGS, pattern) or any(
            keeps_container(pattern, pod) for pod in pods
        ):
            continue
        remedy = (
            _suggest_by_container(pattern, pods)
            or did_you_mean(pattern, map(glob.escape, names))
            or LISTING_HINT
        )
        text = "matches no running workload, so it keeps no log"
        if observation.pods is None or not observation.pods_complete:
            text = "may keep no log: no match, but the workload list is incomplete"
        yield ("reclaim", "truncateLogs", "keep", index), f"{pattern!r} {text}{remedy}"


def coverage_warnings(configuration: Configuration, pods: Sequence[Pod]) -> Iterator[Note]:
    """Warn about running workloads that miss an entry which seems to be meant for them."""
    yield from _check_hidden_entries(configuration, pods)
    for replicas in group_by_service(filter(is_active, pods)).values():
        if len(replicas) > 1:
            yield from _check_replica_protection(configuration, replicas)


def _check_hidden_entries(configuration: Configuration, pods: Sequence[Pod]) -> Iterator[Note]:
    """Find the entries that an auxiliary one hides, unless the file alone already shows that."""
    hidden: dict[tuple[str, str], list[Pod]] = {}
    for pod in pods:
        if (later := find_hidden_entry(configuration, pod)) is not None:
            hidden.setdefault((find_entry(configuration, pod) or "", later), []).append(pod)
    for (first, later), affected in hidden.items():
        is_reported = covers(later, first) or covers(first, later)
        if not (is_reported or is_protection(configuration.workloads[later])):
            yield ("workloads", first), HIDING_MESSAGE.format(later=later, name=_list(affected))


def _check_replica_protection(
    configuration: Configuration, replicas: Sequence[Pod]
) -> Iterator[Note]:
    """Warn if entries protect single replicas, and the service's other replicas have no entry.

    A wildcard that does not spell out the service's name was not written for them.
    """
    service, entries = service_key(replicas[0]), configuration.workloads
    protecting, missed = None, []
    for pod in replicas:
        entry = find_entry(configuration, pod)
        if (found := _find_protecting_entry(configuration, pod)) is not None:
            protecting = found
        elif not pod.protected and (
            entry is None
            or is_auxiliary(entries[entry])
            or (is_pattern(entry) and service.rpartition("/")[2] not in entry)
        ):
            missed.append(pod)
    if protecting is None or not missed:
        return
    remedy = f"the entry {glob.escape(service)!r} covers every replica"
    if not matches_workload(glob.escape(service), missed[0]):
        remedy = "use a pattern that covers every replica"
    yield (
        ("workloads", protecting),
        f"protects only part of its service, and not {_list(missed)}; {remedy}",
    )


def _list(pods: Sequence[Pod]) -> str:
    return format_pod_names(pods, NAMES_MAX)


def _list_possibly_meant(
    configuration: Configuration, pattern: str, pods: Sequence[Pod]
) -> list[Pod]:
    """Return the workloads for which an unmatched `pattern` may be a typo.

    A workload that has an entry under its exact name is left out, since the pattern then more
    likely names a stopped workload. It stays only if its name is similar and its entry does not
    protect it.
    """
    name = pattern.rpartition("/")[2]
    return [
        pod
        for pod in pods
        if is_pattern(entry := find_entry(configuration, pod) or "*")
        or (did_you_mean(name, (pod.name,)) and not is_protection(configuration.workloads[entry]))
    ]


def _describe_unmatched_protection(
    configuration: Configuration, pattern: str, observation: Observation
) -> str:
    pods = _list_possibly_meant(configuration, pattern, observation.pods or ())
    remedy = (
        _suggest_by_container(pattern, observation.pods or ())
        or _suggest(pattern, pods)
        or did_you_mean(pattern, (glob.escape(qualified_name(pod)) for pod in pods))
        or LISTING_HINT
    )
    if observation.pods is None or not observation.pods_complete:
        return f"may protect nothing: no match, but the workload list is incomplete{remedy}"
    return f"matches no running workload, so it protects nothing{remedy}"


def _suggest_by_container(pattern: str, pods: Sequence[Pod]) -> str:
    """Suggest the workload for a pattern such as `shop-db-*`, which fits only its container."""
    name = pattern.rpartition("/")[2]
    meant = {
        name_entry(pod) for pod in pods if pod.runtime_name and fnmatchcase(pod.runtime_name, name)
    }
    return f"; did you mean {meant.pop()}?" if len(meant) == 1 and name != "*" else ""


def _name(pod: Pod, pattern: str) -> str:
    """Return the form of the workload's name that the pattern is matched against."""
    return qualified_name(pod) if "/" in pattern else pod.name


def _suggest(pattern: str, pods: Sequence[Pod]) -> str:
    """Suggest a similar name. One that differs only in digits is another replica, not a typo."""
    stem = DIGITS.sub("", pattern)
    names = (_name(pod, pattern) for pod in pods)
    return did_you_mean(
        pattern, (glob.escape(name) for name in names if DIGITS.sub("", name) != stem)
    )
