"""Check that evictd may evict pods, and that it acts before the kubelet does."""

from collections.abc import Iterator

from msgspec import Struct

from evictd.core.compiled_config import Mode, Rules
from evictd.core.signals.names import DISK_RESOURCES, MEMORY_AVAILABLE, resource_of
from evictd.core.signals.thresholds import Threshold, ThresholdComparator
from evictd.doctor.checks.findings import Finding, note, ok, problem
from evictd_schemas import SignalReading

PERMISSIONS = "kubernetes permissions"
ACT_MODE_ACTIONS = ("get pods", "create pods/eviction")
THRESHOLDS = "kubelet thresholds"


class KubernetesFacts(Struct, frozen=True, kw_only=True):
    """evictd's `rules`, the actions that it is `denied`, and the kubelet's settings.

    `errors` holds the reason for each check that could not be made.
    """

    rules: Rules
    denied: tuple[str, ...] = ()
    kubelet_thresholds: tuple[Threshold, ...] = ()
    signals: dict[str, SignalReading] = {}
    errors: dict[str, str] = {}


def check_kubernetes(facts: KubernetesFacts) -> Iterator[Finding]:
    for check, error in facts.errors.items():
        yield note(check, f"not checked: {error}")
    if PERMISSIONS not in facts.errors:
        yield from _check_permissions(facts)
    if THRESHOLDS not in facts.errors:
        yield from _check_thresholds(facts)


def _check_permissions(facts: KubernetesFacts) -> Iterator[Finding]:
    for action in facts.denied:
        is_needed = facts.rules.mode is Mode.ACT or action not in ACT_MODE_ACTIONS
        yield (problem if is_needed else note)(
            PERMISSIONS,
            f"cannot {action}",
            means="evictions fail or go unreported" if is_needed else "`mode: act` will need it",
            remedy=f"allow `{action}` in evictd's ClusterRole",
        )
    if not facts.denied:
        yield ok(PERMISSIONS, "can watch and evict pods")


def _check_thresholds(facts: KubernetesFacts) -> Iterator[Finding]:
    for threshold in facts.rules.thresholds:
        yield _compare_with_kubelet(threshold, facts)
    signals = {threshold.signal for threshold in facts.rules.thresholds}
    if MEMORY_AVAILABLE not in signals:
        yield note(THRESHOLDS, f"{MEMORY_AVAILABLE} is left to the kubelet")
    if any(resource_of(signal) in DISK_RESOURCES for signal in signals):
        yield note(
            THRESHOLDS,
            "evictd's disk thresholds evict pods without removing unused images first",
            remedy="set the kubelet's imageGCHighThresholdPercent so that it cleans up earlier",
        )


def _compare_with_kubelet(threshold: Threshold, facts: KubernetesFacts) -> Finding:
    """Compare a threshold with the kubelet's highest one for the same signal."""
    text = f"{_describe_kind(threshold)} {threshold.signal}<{threshold.value.text}"
    reading = facts.signals.get(threshold.signal)
    if reading is None:
        return note(THRESHOLDS, f"{text} is never met: the kubelet does not report this signal")

    def resolve(item: Threshold) -> float:
        return float(ThresholdComparator().absolute(item.value, reading.capacity))

    peers = (item for item in facts.kubelet_thresholds if item.signal == threshold.signal)
    peer = max(peers, key=resolve, default=None)
    if peer is None:
        return ok(THRESHOLDS, f"{text}; the kubelet has no threshold for this signal")
    comparison = f"above the kubelet's {_describe_kind(peer)} {peer.value.text}"
    if resolve(threshold) > resolve(peer):
        return ok(THRESHOLDS, f"{text} is {comparison}")
    return (problem if peer.hard else note)(
        THRESHOLDS,
        f"{text} is not {comparison}",
        means="the kubelet can evict first, ignoring responders and PodDisruptionBudgets",
        remedy=f"raise evictd's threshold well above {peer.value.text}",
    )


def _describe_kind(threshold: Threshold) -> str:
    return "hard" if threshold.hard else "soft"
