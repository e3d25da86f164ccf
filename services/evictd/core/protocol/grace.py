"""Interpret the grace period of an eviction request."""

from evictd.core.protocol.constants import NODE_PRESSURE, RequestType
from evictd_schemas import EvictionRequestSpec


def effective_grace_seconds(spec: EvictionRequestSpec) -> int | None:
    """Return the seconds between SIGTERM and SIGKILL; None means the pod's own grace period.

    The kubelet's eviction manager may ask for 0 in a soft eviction, and its pod workers give 1.
    """
    is_soft_pressure = spec.requester == NODE_PRESSURE and spec.type != RequestType.HARD
    return 1 if is_soft_pressure and spec.grace_period_seconds == 0 else spec.grace_period_seconds
