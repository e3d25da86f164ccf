"""Validate `sources.runtimes.kubernetes`, and supply the defaults for running beside a kubelet."""

import re
from collections.abc import Iterator

from msgspec import structs

from evictd.config.errors import Note
from evictd.config.profiles import merge_settings
from evictd_schemas.configuration import Configuration, NodeSettings, Signals
from evictd_schemas.sources import RuntimeSources

KUBELET_URL = re.compile(r"https://(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9.-]+)(:(?P<port>[0-9]{1,5}))?/?")
DEFAULTS = NodeSettings(
    profile="kubelet",
    # The kubelet enforces its own hard thresholds and storage limits, and reclaims images first.
    eviction_hard=Signals(),
    local_storage_capacity_isolation=False,
    eviction_max_pod_grace_period=60,
    settle_seconds=15,  # the Summary's node memory is up to 10 s old
)
DEFAULT_SOFT_THRESHOLD = NodeSettings(
    eviction_soft=Signals(memory_available="10%"),
    eviction_soft_grace_period=Signals(memory_available="30s"),
)


def with_kubernetes_defaults(configuration: Configuration) -> Configuration:
    """Fill in the unset eviction settings if the Kubernetes runtime is enabled."""
    if not configuration.sources.runtimes.kubernetes.enabled:
        return configuration
    settings = merge_settings(configuration, DEFAULTS)
    if configuration.eviction_soft is None:
        settings = merge_settings(settings, DEFAULT_SOFT_THRESHOLD)
    return structs.replace(configuration, **structs.asdict(settings))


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
