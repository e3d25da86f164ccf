"""Compare the `workloads` patterns with the workloads that are running.

A pattern that matches nothing is normal for a job that is not running now. It is reported if it
looks like a typo, and always if it is meant to protect a workload.
"""

import glob
import re
from collections.abc import Iterator, Sequence

from evictd.config.errors import Note, did_you_mean
from evictd.core.formatting import qualified_name
from evictd.core.identity import matches_workload
from evictd_schemas import Observation, Pod
from evictd_schemas.configuration import Configuration, Workload

DIGITS = re.compile(r"\d+")


def match_warnings(configuration: Configuration, observation: Observation) -> Iterator[Note]:
    """Warn about `workloads:` patterns that look misspelt or fail to protect a running workload."""
    pods = observation.pods or ()
    first_match: dict[str, str] = {}
    for pattern, workload in configuration.workloads.items():
        path = ("workloads", pattern)
        matched = [pod for pod in pods if matches_workload(pattern, pod)]
        for pod in matched:
            name = qualified_name(pod)
            first = first_match.setdefault(name, pattern)
            is_protected = pod.protected or _is_protection(configuration.workloads[first])
            if _is_protection(workload) and not is_protected:
                yield path, f"does not protect {name}: {first!r} matches first; move this entry up"
        if matched:
            continue
        if _is_protection(workload):
            yield path, _describe_unmatched_protection(pattern, observation)
        elif suggestion := _suggest(pattern, pods):
            yield path, f"matches no running workload{suggestion}"


def has_entry(configuration: Configuration, pod: Pod) -> bool:
    """Return whether any `workloads` pattern matches the workload."""
    return find_entry(configuration, pod) is not None


def find_entry(configuration: Configuration, pod: Pod) -> str | None:
    """Return the first `workloads` pattern that matches the workload, if any does."""
    patterns = configuration.workloads
    return next((item for item in patterns if matches_workload(item, pod)), None)


def _describe_unmatched_protection(pattern: str, observation: Observation) -> str:
    pods = observation.pods or ()
    remedy = (
        _suggest(pattern, pods)
        or did_you_mean(pattern, (glob.escape(qualified_name(pod)) for pod in pods))
        or "; `evictd get workloads` lists the names"
    )
    if observation.pods is None or not observation.pods_complete:
        return f"may protect nothing: no match, but the workload list is incomplete{remedy}"
    return f"matches no running workload, so it protects nothing{remedy}"


def _is_protection(workload: Workload) -> bool:
    return workload.protect is True or workload.enable is False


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
