"""Interpret the grace period of an eviction request."""

from evictd.core.protocol.constants import NODE_PRESSURE
from evictd_schemas import EvictionRequestSpec
from evictd_schemas.values.eviction import RequestType


def effective_grace_seconds(spec: EvictionRequestSpec) -> int | None:
    """Return the seconds between SIGTERM and SIGKILL; None means the pod's own grace period.

    A soft pressure eviction that asks for 0 s gets 1 s, as it does from the kubelet's pod workers.
    """
    is_soft_pressure = spec.requester == NODE_PRESSURE and spec.type != RequestType.HARD
    return 1 if is_soft_pressure and spec.grace_period_seconds == 0 else spec.grace_period_seconds
