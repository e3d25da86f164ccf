"""Validate the `workloads` section."""

import re
from collections.abc import Iterator

import msgspec

from evictd.config.errors import Note
from evictd.config.profiles import bytes_of
from evictd.config.validation.commands import command_problems
from evictd.config.validation.reclaim import size_problem
from evictd.core.signals.quantities import MIB
from evictd.core.workload_rules.restart_level import RestartLevelError, parse_restart_level
from evictd.core.workloads.policy import PRIORITIES, UNLESS_CAUSE, parse_priority
from evictd.messages.validation.declared_responders import declared_responder_problems
from evictd_schemas.configuration import Configuration, Workload
from evictd_schemas.topics import segment_problem
from evictd_schemas.values.observation import EvictionAction, RestorePolicy

RELOAD_EXAMPLE = "[nginx, -s, reload]"
DEPENDENCY_NAME = re.compile(r"[^/\s]+(/[^/\s]+)?")
"""Matches a `dependsOn` item: `name` or `namespace/name`."""


def validate_workloads(configuration: Configuration) -> Iterator[Note]:
    """Yield the errors in the `workloads` section."""
    for pattern, workload in configuration.workloads.items():
        for path, text in _validate_workload(workload):
            yield ("workloads", pattern, *path), text
        if workload.restart_above is not None:
            try:
                parse_restart_level(workload.restart_above)
            except RestartLevelError as error:
                yield ("workloads", pattern, "restartAbove"), str(error)
        if workload.reload_command is not None:
            for text in command_problems(workload.reload_command, RELOAD_EXAMPLE):
                yield ("workloads", pattern, "reloadCommand"), text


def warn_about_workloads(configuration: Configuration) -> Iterator[Note]:
    """Warn about valid workload settings that are unlikely to have the intended effect."""
    has_webhook = any(responder.webhook is not None for responder in configuration.responders)
    for pattern, workload in configuration.workloads.items():
        path = ("workloads", pattern)
        if workload.action == EvictionAction.WEBHOOK.value and not has_webhook:
            text = "no responder has a webhook, so only a hard eviction stops this workload"
            yield (*path, "action"), text
        if workload.reload_command and configuration.sources.runtimes.kubernetes.enabled:
            yield (*path, "reloadCommand"), "has no effect on Kubernetes pods; remove it"
        elif workload.reload_command and not pattern.strip("*/"):
            text = "would run in every container; move it to the proxy's entry, such as shop/proxy"
            yield (*path, "reloadCommand"), text
        if workload.protect == UNLESS_CAUSE and workload.restore not in (None, RestorePolicy.AUTO):
            text = "keeps evictd from restarting this workload, so it stays protected as the cause"
            yield (*path, "restore"), text
        if workload.protect == UNLESS_CAUSE and workload.action not in (
            None,
            EvictionAction.RESTART,
        ):
            yield (
                (*path, "action"),
                "has no effect, because `protect: unless-cause` always restarts",
            )
        if workload.enable is False and workload.protect is False:
            yield (
                (*path, "protect"),
                "has no effect because enable: false already protects this workload",
            )
        for name, size in msgspec.to_builtins(workload.request or {}).items():
            if not size[-1:].isalpha() and 0 < (bytes_of(size) or 0) < MIB:
                yield (*path, "request", name), f"is {size} bytes; did you mean {size}Mi?"


def _validate_workload(workload: Workload) -> Iterator[Note]:
    for problem in declared_responder_problems(workload.responders or (), None, field=""):
        yield ("responders",), f"{problem.field} {problem.reason}".lstrip()
    if workload.request is not None:
        for name, text in msgspec.to_builtins(workload.request).items():
            if (invalid := size_problem(text)) is not None:
                yield ("request", name), invalid
    if workload.priority is not None and not _is_priority(workload.priority):
        words = ", ".join(PRIORITIES)
        fault = f"is neither a whole number nor one of {words}"
        if str(workload.priority).lstrip("+-").isdecimal():
            fault = "is out of range; a priority must fit in 32 bits"
        yield ("priority",), f"{workload.priority!r} {fault}"
    if workload.group is not None and (reason := segment_problem(workload.group)) is not None:
        yield ("group",), f"{workload.group!r} is not a valid group name: {reason}"
    for index, name in enumerate(workload.depends_on or ()):
        if DEPENDENCY_NAME.fullmatch(name) is None:
            yield ("dependsOn", index), f"{name!r} is neither a name nor a namespace/name"


def _is_priority(value: int | str) -> bool:
    try:
        return -(2**31) <= parse_priority(value) < 2**31
    except ValueError:
        return False
