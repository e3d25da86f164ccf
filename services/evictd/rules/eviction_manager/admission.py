"""The kubelet's rule for admitting a pod to a node that is under pressure."""

from collections.abc import Collection

from evictd.core.workloads.pods import is_critical, qos_class
from evictd_schemas import Pod, Toleration
from evictd_schemas.values.pressure import ConditionType

BEST_EFFORT = "BestEffort"
MEMORY_TAINT = "node.kubernetes.io/memory-pressure"
NO_SCHEDULE = "NoSchedule"


def is_admitted(conditions: Collection[ConditionType], pod: Pod) -> bool:
    """Return whether the kubelet's eviction manager would `Admit` a pod under these conditions."""
    if not conditions or is_critical(pod):
        return True

    # Disk or PID pressure rejects every other pod.
    if set(conditions) != {ConditionType.MEMORY}:
        return False

    # Memory pressure alone rejects only a BestEffort pod that does not tolerate it.
    return qos_class(pod) != BEST_EFFORT or any(map(_tolerates_memory_taint, pod.tolerations))


def _tolerates_memory_taint(toleration: Toleration) -> bool:
    """Match the taint, which has no value. The alpha numeric operators never match."""
    if toleration.effect not in ("", NO_SCHEDULE) or toleration.key not in ("", MEMORY_TAINT):
        return False
    if toleration.operator in ("", "Equal"):
        return not toleration.value
    return toleration.operator == "Exists"
