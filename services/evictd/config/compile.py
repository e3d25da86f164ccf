"""Compute one node's effective eviction settings (`Rules`) from the configuration.

Applies per-node overrides and the defaults of the `host` or `kubelet` profile.

A *demo node* exists only as messages that a user publishes by hand. `home` is the name of the local
node, and a process *serves* the nodes for which it makes decisions.
"""

from collections.abc import Sequence
from fnmatch import fnmatchcase
from urllib.parse import urlsplit

from evictd.config.demo_defaults import resolve_demo_settings, uses_demo_defaults
from evictd.config.image_cleanup import compile_image_gc
from evictd.config.profiles import (
    DEFAULT_SERVED_PATTERNS,
    OWNED,
    bytes_of,
    merge_settings,
    profile_of,
    resolve_thresholds,
    seconds_of,
    with_defaults,
)
from evictd.config.validation.budgets import compile_budgets
from evictd.config.workload_entries import is_protection
from evictd.core import structs
from evictd.core.compiled_config import LastResort, LogTruncation, Profile, Rules
from evictd.core.disk.keep_entries import explain_suspension
from evictd.core.network.hosts import ALL_INTERFACES, is_loopback_host
from evictd.core.protocol.orders import OPT_IN_RECLAIM_STEPS
from evictd.messages.demo_detection import DEMO_PATTERN, NodeKind, node_kind
from evictd_schemas.configuration import Configuration, NodeOverride, NodeSettings
from evictd_schemas.values.decision import Candidates, Mode
from evictd_schemas.values.orders import TRUNCATE_LOGS

DEFAULT_TRANSITION_SECONDS = 300.0
"""Replaces a pressure transition period of zero, as in the kubelet."""


def override_of(
    configuration: Configuration, node: str, kind: NodeKind = NodeKind.HOST
) -> NodeOverride | None:
    """Return the first per-node override under `nodes:` that matches a node, or None.

    Real hosts skip entries meant for demo nodes.
    """
    is_host = kind is NodeKind.HOST
    for entry in configuration.nodes:
        if fnmatchcase(node, entry.match) and not (is_host and is_demo_entry(entry)):
            return entry
    return None


def is_demo_entry(entry: NodeOverride) -> bool:
    """Whether a per-node override under `nodes:` applies only to demo nodes, not real hosts.

    An entry for `demo-*` that evicts everything counts even without `demo: true`, since no host may
    get that mode from its name. One that disables evictions applies to real hosts too.
    """
    evicts_all = entry.candidates == "all" and entry.mode in (None, "act")
    return entry.demo or (entry.match == DEMO_PATTERN and evicts_all)


def settings_of(
    configuration: Configuration, node: str, kind: NodeKind = NodeKind.HOST
) -> NodeSettings:
    """Return a node's configured settings. Its `nodes` entry overrides the top level."""
    entry = override_of(configuration, node, kind)
    if kind is not NodeKind.HOST and uses_demo_defaults(entry):
        return resolve_demo_settings(node, entry, configuration)
    return merge_settings(entry, configuration)


def serves(
    configuration: Configuration, home: str, node: str, kind: NodeKind | None = None
) -> bool:
    """Whether this process makes eviction decisions for `node`.

    That is true for the local node, `home`, and for nodes that match the `serve` setting. The
    pattern `demo-*` does not select real hosts.
    """
    return node == home or any(
        fnmatchcase(node, pattern) and not (pattern == DEMO_PATTERN and kind is NodeKind.HOST)
        for pattern in served_patterns(configuration)
    )


def served_patterns(configuration: Configuration) -> Sequence[str]:
    """Return the name patterns of the remote nodes that this process makes decisions for."""
    if configuration.serve is not None:
        return configuration.serve
    return DEFAULT_SERVED_PATTERNS if is_loopback(configuration.broker) else ()


def is_owned(broker: str | None) -> bool:
    """Whether evictd starts the broker itself."""
    return broker is None or broker.partition(":")[0] == OWNED


def owned_port(broker: str | None) -> int | None:
    """Return the port in a setting such as `owned:1883`, or None to use the default."""
    port = (broker or "").partition(":")[2].removeprefix(f"{ALL_INTERFACES}:")
    return int(port) if port else None


def listens_on_all_interfaces(broker: str | None) -> bool:
    """Whether evictd's own broker accepts other hosts and containers, as `owned:0.0.0.0:1883`."""
    return (broker or "").startswith(f"{OWNED}:{ALL_INTERFACES}:")


def is_loopback(broker: str | None) -> bool:
    """Whether the broker is at a loopback address, as one started by evictd always is."""
    if broker is None or is_owned(broker):
        return True
    return is_loopback_host(urlsplit(broker).hostname or "")


def rules_for(
    configuration: Configuration, home: str, node: str, kind: NodeKind | None = None
) -> Rules | None:
    """Compile a node's eviction settings, or return None if this process does not manage it.

    `kind` distinguishes real hosts from demo nodes and defaults to what the name implies. The local
    node, `home`, is always a real host.
    """
    kind = NodeKind.HOST if node == home else kind or node_kind(node)
    return rules_of(configuration, node, kind) if serves(configuration, home, node, kind) else None


def rules_of(configuration: Configuration, node: str, kind: NodeKind = NodeKind.HOST) -> Rules:
    """Compute one node's effective eviction settings, such as its mode, thresholds and budgets.

    The configuration must already have been validated.
    """
    simulated = kind is NodeKind.DEMO and uses_demo_defaults(override_of(configuration, node, kind))
    configured = settings_of(configuration, node, kind)
    settings = with_defaults(configured)
    last_resort = LastResort(configuration.last_resort or LastResort.STEER)
    return Rules(
        node=node,
        mode=Mode(settings.mode or Mode.OBSERVE),
        profile=_compile_profile(settings, simulated=simulated),
        candidates=Candidates(settings.candidates or Candidates.LABELLED),
        thresholds=resolve_thresholds(configured).thresholds,
        transition_seconds=_transition_seconds(settings),
        maximum_pod_grace_seconds=settings.eviction_max_pod_grace_period or 0,
        local_storage_capacity_isolation=settings.local_storage_capacity_isolation is not False,
        reclaim_steps=None if simulated else _compile_reclaim_steps(configuration, settings),
        log_truncation=None if simulated else _compile_log_truncation(configuration, settings),
        image_gc=None if simulated else compile_image_gc(configuration),
        hard_requesters=settings.hard_requesters or (),
        budgets=compile_budgets(configuration),
        simulated=simulated,
        restores_causes_early=configured.eviction_pressure_transition_period is None,
        last_resort=last_resort
        if supports_last_resort(configuration, settings)
        else LastResort.NONE,
        last_resort_exclude=configuration.last_resort_exclude,
        protecting_entries=tuple(
            key for key, entry in configuration.workloads.items() if is_protection(entry)
        ),
        evict_processes=configuration.evict_processes,
        skips_unhelpful=_skips_unhelpful(settings),
        is_beside_kubelet=configuration.sources.runtimes.kubernetes.enabled and not simulated,
        soft_deadline_seconds=settings.eviction_soft_deadline_seconds or 0,
    )


def offline_rules_of(configuration: Configuration, node: str, kind: NodeKind) -> Rules:
    """Compile the settings with which a command evaluates a scenario or an observation file.

    Such a command tries out the configuration, so the built-in demo settings only fill in for one
    that has no eviction settings.
    """
    top_level = structs.replace(merge_settings(None, configuration), mode=None, candidates=None)
    is_trial = override_of(configuration, node, kind) is None and top_level != NodeSettings()
    return rules_of(configuration, node, NodeKind.HOST if is_trial else kind)


def supports_last_resort(configuration: Configuration, settings: NodeSettings) -> bool:
    """Return whether `lastResort` applies to a node.

    The kubelet profile does not look for a cause, and on Kubernetes the kubelet sets OOM scores.
    """
    is_kubernetes = configuration.sources.runtimes.kubernetes.enabled
    return profile_of(settings).switches.attributes_growth and not is_kubernetes


def _compile_reclaim_steps(
    configuration: Configuration, settings: NodeSettings
) -> tuple[str, ...] | None:
    """Return the enabled disk cleanup steps, which run before an eviction.

    None means that the kubelet's cleanup steps apply.
    """
    if configuration.sources.runtimes.kubernetes.enabled:
        return ()  # the kubelet removes images and containers
    defaults = profile_of(settings).reclaim_steps
    if defaults is None:
        return None
    reclaim = configuration.reclaim
    switches = (
        reclaim.dangling_images.enabled,
        reclaim.build_cache.enabled,
        reclaim.unused_images.enabled,
        reclaim.dead_containers.enabled,
        reclaim.truncate_logs.enabled,
    )
    steps = zip(defaults + OPT_IN_RECLAIM_STEPS, switches, strict=True)
    return tuple(step for step, is_enabled in steps if is_enabled)


def _compile_log_truncation(
    configuration: Configuration, settings: NodeSettings
) -> LogTruncation | None:
    if TRUNCATE_LOGS not in (_compile_reclaim_steps(configuration, settings) or ()):
        return None
    logs = configuration.reclaim.truncate_logs
    if explain_suspension(TRUNCATE_LOGS, logs.keep):
        return None
    return LogTruncation(above_bytes=bytes_of(logs.above) or 0, keep=logs.keep)


def _skips_unhelpful(settings: NodeSettings) -> bool:
    """Return whether `skipUnhelpfulEvictions` applies. The host profile has its own rules."""
    has_own_rules = profile_of(settings).switches.attributes_growth
    return bool(settings.skip_unhelpful_evictions) and not has_own_rules


def _compile_profile(settings: NodeSettings, *, simulated: bool) -> Profile:
    """Return the `host` or `kubelet` behaviour switches, with the configured timings applied.

    The timings are the grace period of hard evictions and the wait after an eviction.
    """
    switches = profile_of(settings).switches
    if _skips_unhelpful(settings):
        # A breach can then last, and must neither hide other signals nor flood the events.
        switches = structs.replace(switches, handles_next_resource=True, one_event_per_breach=True)
    return structs.replace(
        switches,
        hard_grace_seconds=settings.eviction_hard_grace_period or 0,
        settle_seconds=settings.settle_seconds or 0.0,
        # A demo node has nothing to lose, and no collector whose next sample would end the wait.
        warns_before_first_act=switches.warns_before_first_act and not simulated,
    )


def _transition_seconds(settings: NodeSettings) -> float:
    return (
        seconds_of(settings.eviction_pressure_transition_period or "0")
        or DEFAULT_TRANSITION_SECONDS
    )
