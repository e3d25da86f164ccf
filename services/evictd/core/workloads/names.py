"""The name by which messages, commands and settings refer to a workload."""

from evictd_schemas import Pod, PodReference


def qualified_name(pod: Pod | PodReference) -> str:
    """Return `namespace/name`."""
    return f"{pod.namespace}/{pod.name}"
