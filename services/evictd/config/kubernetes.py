"""Validate `sources.runtimes.kubernetes`, and supply the defaults for running beside a kubelet."""

import re
from collections.abc import Iterator

from evictd.config.errors import Note
from evictd.config.profiles import merge_settings
from evictd.core import structs
from evictd.messages.validation.fields import is_key_name, is_prefixed_key
from evictd_schemas.configuration import Configuration, NodeOverride, NodeSettings, Signals
from evictd_schemas.sources import RuntimeSources

KUBELET_URL = re.compile(r"https://(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9.-]+)(:(?P<port>[0-9]{1,5}))?/?")
DEFAULTS = NodeSettings(
    profile="kubelet",
    # The kubelet enforces its own hard thresholds and storage limits, and reclaims images first.
    eviction_hard=Signals(),
    local_storage_capacity_isolation=False,
    eviction_max_pod_grace_period=60,
    settle_seconds=15,  # the Summary's node memory is up to 10 s old
    skip_unhelpful_evictions=True,
    eviction_soft_deadline_seconds=120,
)
DEFAULT_SOFT_THRESHOLDS = NodeSettings(
    # With large reservations, the pods reach their common limit while the node has memory left.
    eviction_soft=Signals(memory_available="10%", allocatable_memory_available="10%"),
    eviction_soft_grace_period=Signals(memory_available="30s"),
)


def with_kubernetes_defaults(configuration: Configuration) -> Configuration:
    """Fill in the unset eviction settings if the Kubernetes runtime is enabled."""
    if not configuration.sources.runtimes.kubernetes.enabled:
        return configuration
    settings = merge_settings(configuration, DEFAULTS)
    nodes = configuration.nodes
    if configuration.eviction_soft is None:
        settings = merge_settings(settings, DEFAULT_SOFT_THRESHOLDS)
        periods = settings.eviction_soft_grace_period
        nodes = tuple(_complete_override(entry, periods) for entry in nodes)
        settings = _share_grace_period(settings)
    return structs.replace(configuration, **structs.asdict(settings), nodes=nodes)


def _complete_override(entry: NodeOverride, periods: Signals | None) -> NodeOverride:
    """Fill in the soft grace periods of an entry under `nodes`.

    An entry that uses the default thresholds gets the shared grace period. One with its own
    thresholds falls back to `periods`, the top level's grace periods before they were shared.
    """
    if entry.eviction_soft is None:
        return _share_grace_period(entry)
    return structs.replace(
        entry, eviction_soft_grace_period=entry.eviction_soft_grace_period or periods
    )


def _share_grace_period[Settings: NodeSettings](settings: Settings) -> Settings:
    """Give allocatable memory the grace period of `memory.available`, unless it has its own."""
    periods = settings.eviction_soft_grace_period
    if periods is None or periods.allocatable_memory_available is not None:
        return settings
    shared = structs.replace(periods, allocatable_memory_available=periods.memory_available)
    return structs.replace(settings, eviction_soft_grace_period=shared)


def validate_kubernetes(runtimes: RuntimeSources) -> Iterator[Note]:
    """Yield the section's errors."""
    path, settings = ("sources", "runtimes", "kubernetes"), runtimes.kubernetes
    others = (
        runtimes.docker.enabled,
        runtimes.cgroup.parent,
        runtimes.systemd.units,
        runtimes.systemd.slices,
    )
    if settings.enabled and any(others):
        yield (*path, "enabled"), "cannot be combined with another runtime; remove the others"
    if settings.kubelet_url is not None:
        match = KUBELET_URL.fullmatch(settings.kubelet_url)
        if match is None or int(match["port"] or 0) > 65535:
            yield (
                (*path, "kubeletUrl"),
                "expected https://HOST:10250, with an IPv6 address in brackets",
            )
    if settings.kubelet_ca_file is not None and settings.kubelet_insecure_skip_tls_verify:
        yield (
            (*path, "kubeletCaFile"),
            "contradicts kubeletInsecureSkipTlsVerify; remove one of them",
        )
    if not (is_key_name(settings.taint_key) or is_prefixed_key(settings.taint_key)):
        yield (
            (*path, "taintKey"),
            "expected a key such as acme.io/pressure, without a value or an effect",
        )
