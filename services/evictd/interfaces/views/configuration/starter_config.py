"""Generate the commented configuration file that `evictd init` writes.

`base` is the configuration that exists before the command runs. An *entry* is an item of the
`workloads:` section, where only the first match applies. An *auxiliary* entry sets options such as
`restartAbove` without opting its workloads in, so a new entry must precede or extend it.
"""

import glob
import math
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import msgspec
import yaml

from evictd.config import Loaded
from evictd.config.compile import supports_last_resort
from evictd.config.errors import KeyPath
from evictd.config.file_editing import add_entries, append_settings, replace_settings
from evictd.core import structs
from evictd.core.text.formatting import sanitize_text
from evictd.core.text.log_advice import ROTATION_LINE
from evictd.core.workloads.identity import format_workload_key
from evictd.interfaces.views.configuration.suggested_entries import SuggestedEntry, format_keys
from evictd.interfaces.views.text.formatting import format_yaml
from evictd.messages.demo_detection import DEMO_PATTERN

HEADER = """\
# Written by `evictd init`. `evictd config show` lists all settings, and
# `evictd config check` shows the thresholds for this host.

# observe: change nothing; `evictd report` shows what would have been evicted.
# dry-run: also publish eviction requests and events, but stop nothing.
# act:     evict workloads under pressure, and restore them afterwards.
mode: observe
"""
EVICT_PROCESSES = """\
# If one worker of a server such as gunicorn or php-fpm exhausts memory, end only that process.
# The whole workload is evicted if that fails. A protected workload needs this in its own entry.
evictProcesses: true
"""
AUTO_CANDIDATES = """\
# Cover the containers that are not listed below, such as those that you add later. A service
# is stopped only if it causes the pressure. Recognized data stores, proxies, DNS servers and VPNs
# are never stopped. With `labelled`, evictd stops only what is listed.
candidates: auto
"""
LAST_RESORT_COMMENT = """\
# If a build, an unlisted container or a host process exhausts memory, act mode makes it the
# kernel's first victim. Recommended: stop it before the host stalls.
# lastResort: evict
"""
TRUNCATION_COMMENT = f"""\
# Recommended: rotate logs. Add this to each service in its Compose file, and recreate it:
#   {ROTATION_LINE}
# As an emergency measure under disk pressure, evictd can empty unrotated logs above 100Mi, also
# those of protected and unlisted containers. Their log lines are lost. `docker logs --tail` and
# `--follow` can then hang, and dockerd can occupy a core, until you restart the container and its
# log viewers.
# reclaim: {{truncateLogs: {{enabled: true}}}}
"""
DEMO_COMMENT = "# The entry for demo-* applies only to simulated nodes, never to this host."
WORKLOADS_COMMENT = """\
# Listed workloads can be evicted unless protected. The first matching entry applies
# and overrides labels. Names may contain wildcards, as in "shop/worker-*".
#   priority: low      low, normal, high or a number; lower is evicted first
#   protect: true      never evict this workload
#   protect: unless-cause
#                      restart it only if it leaks; for a proxy, DNS server or VPN
#   action: restart    start it again at once, without checking that it fits
#   restore: manual    keep it stopped until `evictd restore`
#   restartAbove: 80%  restart it before it reaches its own memory limit
# Image builds have priority low, and match "build/*".
# Suggestions are guesses from images, programs, ports and names. Review each one."""


def with_new_file_defaults(base: Loaded) -> Loaded:
    """Turn `evictProcesses` on, unless `base` sets it or it would have no effect."""
    configuration = base.configuration
    if ("evictProcesses",) in base.locations or not supports_last_resort(
        configuration, configuration
    ):
        return base
    return replace(base, configuration=structs.replace(configuration, evict_processes=True))


def with_auto_candidates(base: Loaded) -> Loaded:
    """Set `candidates: auto`, unless `base` has that key or it would have no effect."""
    configuration = base.configuration
    if ("candidates",) in base.locations or not supports_last_resort(configuration, configuration):
        return base
    return replace(base, configuration=structs.replace(configuration, candidates="auto"))


def format_starter_config(
    base: Loaded, suggested: Sequence[SuggestedEntry], omitted: Sequence[str] = ()
) -> str:
    """Return the YAML that `evictd init` writes: existing settings plus entries for new workloads.

    The file sets `mode: observe`, which disables evictions, and lacks the `omitted` keys.
    """
    kept = _keep_explicit(msgspec.to_builtins(base.configuration), base, ())
    kept = {key: value for key, value in kept.items() if key not in ("mode", *omitted)}
    header = HEADER
    if base.configuration.candidates == "auto":
        kept.pop("candidates", None)
        header += f"\n{AUTO_CANDIDATES}"
    if "lastResort" not in kept:
        header += f"\n{LAST_RESORT_COMMENT}"
    if base.configuration.evict_processes:
        kept.pop("evictProcesses", None)
        header += f"\n{EVICT_PROCESSES}"
    if "reclaim" not in kept:
        header += f"\n{TRUNCATION_COMMENT}"
    existing = kept.pop("workloads", None) or {}
    entries = [
        *(f"{_format_key(pattern)}: {format_keys(keys)}" for pattern, keys in existing.items()),
        *(_format_entry(item) for item in suggested if not (item.keys and item.auxiliary_entry)),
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
            *(line for key, value in kept.items() for line in _format_setting(key, value)),
        ]
    return _add("\n".join(lines) + "\n", [item for item in suggested if item.auxiliary_entry])


def _format_setting(key: str, value: Any) -> list[str]:
    has_demo = key == "nodes" and any(entry.get("match") == DEMO_PATTERN for entry in value or ())
    comments = [DEMO_COMMENT] if has_demo else []
    return [*comments, format_yaml({key: value})]


def add_new_workloads(text: str, base: Loaded, entries: Sequence[SuggestedEntry]) -> str:
    """Return the text of `base` with entries for new workloads."""
    if base.configuration.candidates == "auto" and ("candidates",) not in base.locations:
        text = append_settings(text, AUTO_CANDIDATES)
    if base.configuration.evict_processes and ("evictProcesses",) not in base.locations:
        text = append_settings(text, EVICT_PROCESSES)
    return _add(text, entries)


def _add(text: str, entries: Sequence[SuggestedEntry]) -> str:
    """Add entries as far down as possible, so that the operator's own entries still match first.

    An auxiliary entry with exactly the same name is extended instead.
    """
    # The new lines, by the entry that they must precede. None means the end of the section.
    lines: dict[str | None, list[str]] = {}
    for entry in entries:
        if entry.keys and entry.auxiliary_entry == glob.escape(entry.name):
            path = ("workloads", entry.auxiliary_entry)
            text = replace_settings(text, {(*path, key): item for key, item in entry.keys.items()})
        elif entry.keys:
            lines.setdefault(entry.auxiliary_entry, []).append(_format_entry(entry))
    for before, added in lines.items():
        text = add_entries(text, "workloads", added, WORKLOADS_COMMENT, before=before)
    return text


def _keep_explicit(value: Any, base: Loaded, path: KeyPath) -> Any:
    """Drop the keys that the file did not set, so that today's defaults are not frozen into it."""
    if isinstance(value, dict):
        return {
            key: _keep_explicit(item, base, (*path, key))
            for key, item in value.items()
            if (*path, key) in base.locations
        }
    if isinstance(value, list | tuple):
        return [_keep_explicit(item, base, (*path, index)) for index, item in enumerate(value)]
    return value


def _format_entry(entry: SuggestedEntry) -> str:
    """Return one line of YAML for the `workloads:` section."""
    if entry.keys is None:
        return sanitize_text(f"# {entry.name} {entry.comment}")
    keys = format_keys(entry.keys)
    return f"{format_workload_key(entry.name)}: {keys}  # {sanitize_text(entry.comment)}"


def _format_key(pattern: str) -> str:
    return yaml.safe_dump(pattern, default_style='"', allow_unicode=True, width=math.inf).strip()
