"""The name by which messages, commands and settings refer to a workload."""

from collections.abc import Sequence

from evictd.core.text.formatting import abbreviate
from evictd_schemas import Pod, PodReference


def qualified_name(pod: Pod | PodReference) -> str:
    """Return `namespace/name`."""
    return f"{pod.namespace}/{pod.name}"


def format_pod_names(pods: Sequence[Pod], limit: int | None = None) -> str:
    """Join the qualified names with commas. Those beyond a `limit` are only counted."""
    return abbreviate([qualified_name(pod) for pod in pods], len(pods) if limit is None else limit)
