"""The built-in settings of demo nodes, and how they combine with a configuration file.

A *demo node* exists only as messages that a user publishes by hand. There are three cases:

- Without an entry under `nodes`, a top-level setting replaces only its own built-in value. The
  walkthrough's node ignores the top level, so that its output is the same on every host.
- The entry that `deploy/evictd.yaml` ships stands for the built-in settings. Keys that were added
  to it apply as written.
- Any other entry overrides the top level, as for a real host.

The top-level `mode` and `candidates` say what may happen to real workloads, and never apply.
"""

from typing import Any

import msgspec

from evictd.config.profiles import configured_thresholds, merge_settings, resolve_thresholds
from evictd.core import structs
from evictd.messages.demo_detection import DEMO_PATTERN, TRY_IT_NODE
from evictd_schemas.configuration import NodeOverride, NodeSettings, Signals

EVICT_ALL = NodeSettings(mode="act", candidates="all")
DEMO_DEFAULTS = structs.replace(
    EVICT_ALL,
    profile="kubelet",
    eviction_hard=Signals(
        memory_available="500Mi",
        nodefs_available="10%",
        nodefs_inodes_free="5%",
        imagefs_available="15%",
        imagefs_inodes_free="5%",
        pid_available="10%",
    ),
)
WALKTHROUGH_DEFAULTS = structs.replace(
    DEMO_DEFAULTS,
    eviction_soft=Signals(memory_available="800Mi"),
    eviction_soft_grace_period=Signals(memory_available="8s"),
    eviction_max_pod_grace_period=20,
    eviction_minimum_reclaim=Signals(nodefs_available="5Gi"),
    eviction_pressure_transition_period="10s",
)
SHIPPED_DEMO_ENTRY = NodeOverride(
    match=DEMO_PATTERN,
    demo=True,
    mode="act",
    profile="kubelet",
    candidates="all",
    eviction_hard=Signals(memory_available="500Mi"),
)
"""The entry in `deploy/evictd.yaml`, which cannot change because installations have edited it."""


def uses_demo_defaults(entry: NodeOverride | None) -> bool:
    """Return whether a demo node with this entry, or without one, starts from the defaults."""
    return entry is None or entry.demo


def resolve_demo_settings(
    node: str, entry: NodeOverride | None, top_level: NodeSettings
) -> NodeSettings:
    """Return the settings of a demo node for which `uses_demo_defaults` is true."""
    inherited = merge_settings(EVICT_ALL, top_level)
    if entry is not None and not _is_shipped(entry):
        return merge_settings(entry, inherited)
    additions = entry and structs.replace(entry, eviction_hard=None)
    if node == TRY_IT_NODE:
        return _merge_by_signal(additions, WALKTHROUGH_DEFAULTS)
    if entry is not None:
        return merge_settings(additions, merge_settings(DEMO_DEFAULTS, inherited))
    return _add_default_thresholds(merge_settings(inherited, DEMO_DEFAULTS))


def _merge_by_signal(upper: NodeSettings | None, lower: NodeSettings) -> NodeSettings:
    """Merge settings, keeping the signals of `lower` that a map in `upper` does not list."""
    merged = merge_settings(upper, lower)
    maps: dict[str, Any] = {
        name: msgspec.convert(
            configured_thresholds(value) | configured_thresholds(getattr(merged, name)), Signals
        )
        for name in NodeSettings.__struct_fields__
        if isinstance(value := getattr(lower, name), Signals)
    }
    return structs.replace(merged, **maps)


def _is_shipped(entry: NodeOverride) -> bool:
    """Return whether the entry has the shipped values, whatever has been added to it."""
    is_unchanged = merge_settings(SHIPPED_DEMO_ENTRY, entry) == merge_settings(None, entry)
    return entry.match == DEMO_PATTERN and is_unchanged


def _add_default_thresholds(settings: NodeSettings) -> NodeSettings:
    """Keep the built-in hard threshold of each signal for which the file has no usable one.

    The file was validated for the host's profile, which also allows `max(5%,100Mi)`.
    """
    unusable = {path for path, _ in resolve_thresholds(settings).problems}
    hard = configured_thresholds(DEMO_DEFAULTS.eviction_hard)
    for signal, value in configured_thresholds(settings.eviction_hard).items():
        if ("evictionHard", signal) not in unusable:
            hard[signal] = value
    return structs.replace(settings, eviction_hard=msgspec.convert(hard, Signals))
