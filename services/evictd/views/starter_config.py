"""Generate the commented configuration file that `evictd init` writes."""

import re
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec

from evictd.config import Loaded
from evictd.config.errors import KeyPath
from evictd.config.file_editing import add_entries
from evictd.config.validation.patterns import has_entry
from evictd.core.formatting import qualified_name, sanitize_text
from evictd.core.pods import is_active, is_critical
from evictd.core.signals.names import MEMORY_AVAILABLE
from evictd.core.signals.quantities import format_rounded
from evictd.core.workload_kinds import is_build
from evictd.views.formatting import format_yaml
from evictd.views.image_roles import describe_image
from evictd.views.ranking import OWN_COMPONENTS, format_workload_key
from evictd.views.workloads import memory_used
from evictd_schemas import Pod

HEADER = """\
# Written by `evictd init`. `evictd config show` lists all settings, and
# `evictd config check` shows the thresholds for this host.

# observe: change nothing; `evictd report` shows what would have been evicted.
# dry-run: also publish eviction requests and events, but stop nothing.
# act:     evict workloads under pressure, and restore them afterwards.
mode: observe
"""
LAST_RESORT_COMMENT = """\
# If a build, an unlisted container or a host process exhausts memory, act mode makes it the
# kernel's first victim. Recommended: stop it before the host stalls.
# lastResort: evict
"""
WORKLOADS_COMMENT = """\
# Listed workloads can be evicted unless protected. The first matching entry applies
# and overrides labels. Names may contain wildcards, as in "shop/worker-*".
#   priority: low      low, normal, high or a number; lower is evicted first
#   protect: true      never evict this workload
#   action: restart    start it again immediately, which suits a memory leak
#   restore: manual    keep it stopped until `evictd restore`
#   restartAbove: 80%  restart it before it reaches its own memory limit
# Image builds have priority low, and match "build/*".
# Suggestions are based on images, names and dependencies only. Review each one."""

NAME_HINTS = (
    (
        "batch|cron|jobs?|workers?|runner|builder|backups?|exporter",
        "priority: low",
        "a background job",
    ),
    (
        (
            "db|database|pg|postgres(ql)?|postgis|mysql|mariadb|mssql|mongo(db)?|redis|valkey|"
            "etcd|influxdb|timescaledb|clickhouse|cassandra|elasticsearch|opensearch|minio|"
            "kafka|rabbitmq"
        ),
        "protect: true",
        "a data store",
    ),
    (
        "proxy|ingress|traefik|caddy|haproxy|dns|pihole|vpn|wireguard|tailscaled?|cloudflared",
        "protect: true",
        "network infrastructure",
    ),
)
"""Words in a name, the setting and the role that they suggest. The first match applies, so that
`db-backup` is a background job.
"""
CLIENT_WORDS = frozenset({"backup", "backups", "cron", "exporter"})
"""A workload with such a name uses a server's image only for its client, such as `pg_dump`."""


def format_starter_config(base: Loaded, pods: Sequence[Pod]) -> str:
    """Return the YAML that `evictd init` writes: existing settings plus entries for new workloads.

    The file sets `mode: observe`, which disables evictions.
    """
    kept = _keep_explicit(msgspec.to_builtins(base.configuration), base, ())
    kept.pop("mode", None)
    header = HEADER if "lastResort" in kept else f"{HEADER}\n{LAST_RESORT_COMMENT}"
    existing = kept.pop("workloads", None)
    entries = [
        *(format_yaml(existing).split("\n") if existing else ()),
        *_format_entries(base, pods),
    ]
    if all(line.startswith("#") for line in entries):
        lines = [
            header,
            WORKLOADS_COMMENT,
            "# workloads:",
            '#   "shop/batch": {priority: low}',
            *entries,
        ]
    else:
        lines = [header, WORKLOADS_COMMENT, "workloads:", *(f"  {line}" for line in entries)]
    if kept:
        lines += [
            "",
            "# Other settings that were in effect when this file was written.",
            format_yaml(kept),
        ]
    return "\n".join(lines) + "\n"


def add_new_workloads(text: str, base: Loaded, pods: Sequence[Pod]) -> tuple[str, int]:
    """Return the text of `base` with entries for new workloads, and their number."""
    entries = [line for line in _format_entries(base, pods) if not line.startswith("#")]
    edited = add_entries(text, "workloads", entries, WORKLOADS_COMMENT) if entries else text
    return edited, len(entries)


def _keep_explicit(value: Any, base: Loaded, path: KeyPath) -> Any:
    """Drop the keys that the file did not set, so that today's defaults are not frozen into it."""
    if isinstance(value, dict):
        return {
            key: _keep_explicit(item, base, (*path, key))
            for key, item in value.items()
            if (*path, key) in base.places
        }
    if isinstance(value, list | tuple):
        return [_keep_explicit(item, base, (*path, index)) for index, item in enumerate(value)]
    return value


def _format_entries(base: Loaded, pods: Sequence[Pod]) -> Iterator[str]:
    """Yield a suggested `workloads:` YAML line for each running workload that has no entry yet.

    A workload that is already protected or opted in by its labels gets only a comment.
    """
    running = {qualified_name(pod): pod for pod in pods if is_active(pod)}
    # A high priority for an inferred dependency would make others yield when it is the cause.
    dependencies = {
        name
        for pod in running.values()
        for name in pod.depends_on
        if name not in pod.inferred_dependencies
    }
    for name, pod in sorted(running.items()):
        if pod.managed_by in OWN_COMPONENTS or has_entry(base.configuration, pod):
            continue
        if is_build(pod) or not running.keys().isdisjoint(pod.aliases):
            continue  # A build is running by chance, and a service's entry covers its replicas.
        if pod.protected or is_critical(pod):
            reason = pod.protected_reason or ("protected" if pod.protected else "critical")
            yield sanitize_text(f"# {name} is never evicted: {reason}")
        elif pod.labelled:
            yield sanitize_text(f"# {name} is opted in by its labels; priority {pod.priority or 0}")
        else:
            setting, reason = _suggest_setting(pod, is_dependency=name in dependencies)
            comment = "; ".join(filter(None, (_describe_usage(pod), reason)))
            key = format_workload_key(name)
            yield f"{key}: {{{setting}}}  # {comment}"


def _suggest_setting(pod: Pod, *, is_dependency: bool) -> tuple[str, str]:
    """Suggest a priority or protection for a workload, based on its image, name and dependents.

    Returns the YAML setting and the reason, which is empty if nothing special applies.
    """
    words = re.findall("[a-z]+", pod.name.lower())
    if CLIENT_WORDS.isdisjoint(words) and (reason := describe_image(pod.image)):
        return "protect: true", reason
    for pattern, setting, role in NAME_HINTS:
        if any(re.fullmatch(pattern, word) for word in words):
            return setting, f"named like {role}"
    if is_dependency:
        return "priority: high", "other workloads depend on it"
    return f"priority: {pod.priority or 'normal'}", ""


def _describe_usage(pod: Pod) -> str:
    used = memory_used(pod)
    return "usage unknown" if used is None else f"uses {format_rounded(MEMORY_AVAILABLE, used)}"
