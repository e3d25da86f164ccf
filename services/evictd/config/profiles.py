"""The defaults of the `host` and `kubelet` profiles, and how they combine with settings.

A configured value takes precedence over the profile's default. Profile names are resolved only
here; other code reads the fields of `ProfileSettings`.
"""

import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import msgspec
from msgspec import Struct

from evictd.config.default_thresholds import ANTICIPATES, HOST_THRESHOLDS
from evictd.config.errors import KeyPath
from evictd.config.named_thresholds import compile_named_thresholds
from evictd.config.validation.quantities import describe_fault
from evictd.core import structs
from evictd.core.compiled_config import HOST, KUBELET, Profile
from evictd.core.protocol.constants import PRESSURE_REQUESTERS
from evictd.core.protocol.orders import HOST_RECLAIM_STEPS
from evictd.core.signals import quantities
from evictd.core.signals.filesystems import CONTAINERFS_SIGNALS, IMAGEFS_SIGNALS
from evictd.core.signals.threshold_settings import Fault, parse_minimum_reclaim, parse_thresholds
from evictd.core.signals.thresholds import Threshold
from evictd.messages.demo_detection import DEMO_PATTERN
from evictd_schemas.configuration import NodeSettings, Signals

UNCAPPED_GRACE_PERIOD = -1
"""The `evictionMaxPodGracePeriod` that lets each workload use its own grace period."""

HOST_DEFAULTS = NodeSettings(
    mode="observe",
    profile="host",
    candidates="labelled",
    eviction_pressure_transition_period="5m0s",
    eviction_max_pod_grace_period=UNCAPPED_GRACE_PERIOD,
    eviction_hard_grace_period=HOST.hard_grace_seconds,
    settle_seconds=HOST.settle_seconds,
    merge_default_eviction_settings=False,
    enforce_node_allocatable=(),
    local_storage_capacity_isolation=True,
    hard_requesters=PRESSURE_REQUESTERS,
)
KUBELET_DEFAULTS = structs.replace(
    HOST_DEFAULTS,
    profile="kubelet",
    candidates="all",
    eviction_max_pod_grace_period=0,
    eviction_hard_grace_period=KUBELET.hard_grace_seconds,
    settle_seconds=KUBELET.settle_seconds,
    enforce_node_allocatable=("pods",),
)

KUBELET_HARD: Mapping[str, str] = {
    "memory.available": "100Mi",
    "nodefs.available": "10%",
    "nodefs.inodesFree": "5%",
    "imagefs.available": "15%",
    "imagefs.inodesFree": "5%",
}
"""The kubelet's default hard eviction thresholds on Linux."""

OWNED = "owned"
"""The `broker` value that makes evictd start its own broker."""
DEFAULT_SERVED_PATTERNS = (DEMO_PATTERN,)
"""The default for `serve` when the broker is on a loopback address, or the Compose stack's own."""

SYSTEM_STATE = Path("/var/lib/evictd")
"""The default state directory when running as root."""

_HOST_THRESHOLDS = tuple(
    structs.replace(
        item,
        dedicated_only=item.signal in (*IMAGEFS_SIGNALS, *CONTAINERFS_SIGNALS),
        is_forecast=item.name in ANTICIPATES,
    )
    for item in compile_named_thresholds(HOST_THRESHOLDS)[0]
)
HOST_HARD = tuple(item for item in _HOST_THRESHOLDS if item.hard)
HOST_SOFT = tuple(item for item in _HOST_THRESHOLDS if not item.hard)


class ProfileSettings(Struct, frozen=True, kw_only=True):
    """The switches, settings and thresholds of a profile."""

    switches: Profile
    defaults: NodeSettings
    """Default settings. Thresholds are separate because a signal map cannot express
    composite ones.
    """
    reclaim_steps: tuple[str, ...] | None
    """Disk cleanup steps to run before evicting. None uses the kubelet's steps for the layout."""
    hard_settings: Mapping[str, str] = {}
    """Default `evictionHard` entries. A configured entry for the same signal overrides
    its default.
    """
    hard: tuple[Threshold, ...] = ()
    """Prebuilt default hard thresholds, appended for signals that have no configured one."""
    soft: tuple[Threshold, ...] = ()
    """Default soft thresholds, used only if `evictionSoft` is unset."""
    expressions: bool = False
    """Whether named thresholds and expressions such as `max(5%,100Mi)` are supported."""
    allows_evictd_signals: bool = False
    """Whether signals unknown to the kubelet are accepted without a warning."""


PROFILES: Mapping[str, ProfileSettings] = {
    "host": ProfileSettings(
        switches=HOST,
        defaults=HOST_DEFAULTS,
        reclaim_steps=HOST_RECLAIM_STEPS,
        hard=HOST_HARD,
        soft=HOST_SOFT,
        expressions=True,
        allows_evictd_signals=True,
    ),
    "kubelet": ProfileSettings(
        switches=KUBELET,
        defaults=KUBELET_DEFAULTS,
        reclaim_steps=None,
        hard_settings=KUBELET_HARD,
    ),
}


def profile_of(settings: NodeSettings) -> ProfileSettings:
    """Return the profile that the `profile` setting names; the default is `host`."""
    return PROFILES[settings.profile or "host"]


def merge_settings(upper: NodeSettings | None, lower: NodeSettings) -> NodeSettings:
    """Merge node settings, taking each key from `upper` if set and otherwise from `lower`."""
    values = {}
    for name in NodeSettings.__struct_fields__:
        override = None if upper is None else getattr(upper, name)
        values[name] = getattr(lower, name) if override is None else override
    return NodeSettings(**values)


def with_defaults(settings: NodeSettings) -> NodeSettings:
    """Fill a node's unset settings with the defaults of its profile (`host` or `kubelet`).

    Per-signal maps such as `evictionHard` are left unchanged.
    """
    return merge_settings(settings, profile_of(settings).defaults)


def default_state_directory() -> Path:
    """Return the current user's default directory for journals and the embedded broker's files."""
    if os.geteuid() == 0:
        return SYSTEM_STATE
    return Path.home() / ".local" / "state" / "evictd"


@dataclass(frozen=True, kw_only=True)
class ResolvedThresholds:
    """A node's effective thresholds, in order, and any errors in their settings."""

    thresholds: tuple[Threshold, ...]
    problems: tuple[tuple[KeyPath, str], ...]


def resolve_thresholds(settings: NodeSettings) -> ResolvedThresholds:
    """Combine a node's configured thresholds with the profile defaults that still apply."""
    profile = profile_of(settings)
    hard = configured_thresholds(settings.eviction_hard)
    if uses_default_thresholds(settings):
        hard = {**profile.hard_settings, **hard}
    configured, problems = parse_thresholds(
        hard,
        configured_thresholds(settings.eviction_soft),
        configured_thresholds(settings.eviction_soft_grace_period),
        configured_thresholds(settings.eviction_minimum_reclaim),
        enforced=with_defaults(settings).enforce_node_allocatable or (),
        expressions=profile.expressions,
        days=True,
    )
    named, errors = compile_named_thresholds(settings.thresholds or ())
    added = (*(named if profile.expressions else ()), *_select_default_thresholds(settings))
    return ResolvedThresholds(
        thresholds=(*configured, *(_with_minimum_reclaim(item, settings) for item in added)),
        problems=errors
        + tuple(
            ((name, signal), describe_fault(problem.code, _setting_text(settings, name, signal)))
            for problem in problems
            for name, signal in [problem.path]  # unpacks the setting's name and its signal
        ),
    )


def _with_minimum_reclaim(threshold: Threshold, settings: NodeSettings) -> Threshold:
    text = configured_thresholds(settings.eviction_minimum_reclaim).get(threshold.signal)
    if text is None or isinstance(reclaim := parse_minimum_reclaim(text), Fault):
        return threshold
    return structs.replace(threshold, minimum_reclaim=reclaim)


def default_hard_thresholds(settings: NodeSettings) -> Mapping[str, str]:
    """Map each signal to the display text of its first default hard threshold."""
    profile = profile_of(settings)
    replaced = {entry.name for entry in settings.thresholds or ()}
    prebuilt: dict[str, str] = {}
    for threshold in profile.hard:
        if threshold.name not in replaced and threshold.signal not in CONTAINERFS_SIGNALS:
            prebuilt.setdefault(threshold.signal, threshold.value.text)
    return {**profile.hard_settings, **prebuilt}


def configured_thresholds(signals: Signals | None) -> dict[str, str]:
    """Convert a section such as `evictionHard` to a dict like `{"memory.available": "1Gi"}`.

    Unset signals are omitted.
    """
    return {} if signals is None else dict(msgspec.to_builtins(signals))


def bytes_of(text: str) -> int | None:
    """Parse a quantity into an integer, or return None if it is invalid."""
    try:
        return quantities.parse_quantity(text).value
    except quantities.QuantityError:
        return None


def seconds_of(text: str) -> float | None:
    """Parse a duration into seconds, or return None if it is invalid."""
    try:
        return quantities.parse_duration(text)
    except quantities.DurationError:
        return None


def uses_default_thresholds(settings: NodeSettings) -> bool:
    """Whether the profile's default hard thresholds apply to signals that have none configured."""
    return settings.eviction_hard is None or settings.merge_default_eviction_settings is True


def _select_default_thresholds(settings: NodeSettings) -> tuple[Threshold, ...]:
    """Return the built-in eviction thresholds that the node's configuration does not override."""
    profile = profile_of(settings)
    configured = configured_thresholds(settings.eviction_hard)
    hard = profile.hard if uses_default_thresholds(settings) else ()
    soft = profile.soft if settings.eviction_soft is None else ()
    replaced = {entry.name for entry in settings.thresholds or ()}
    defaults = (*(item for item in hard if item.signal not in configured), *soft)
    kept = {item.name or "": item for item in defaults if item.name not in replaced}
    # A default that predicts another threshold applies only if that one is kept too.
    return tuple(item for name, item in kept.items() if ANTICIPATES.get(name, name) in kept)


def _setting_text(settings: NodeSettings, name: str, signal: str) -> str:
    maps = {
        "evictionHard": settings.eviction_hard,
        "evictionSoft": settings.eviction_soft,
        "evictionSoftGracePeriod": settings.eviction_soft_grace_period,
        "evictionMinimumReclaim": settings.eviction_minimum_reclaim,
    }
    return configured_thresholds(maps[name]).get(signal, "")
