"""Check that evictd may evict pods, and that it acts before the kubelet does."""

from collections.abc import Iterable, Iterator

from msgspec import Struct

from evictd.core.compiled_config import Rules
from evictd.core.signals.names import (
    ALLOCATABLE_MEMORY_AVAILABLE,
    DISK_RESOURCES,
    MEMORY_AVAILABLE,
    resource_of,
)
from evictd.core.signals.thresholds import Threshold, ThresholdComparator
from evictd.interfaces.doctor.checks.findings import Finding, note, ok, problem
from evictd_schemas import SignalReading
from evictd_schemas.values.decision import Mode

PERMISSIONS = "kubernetes permissions"
ACT_MODE_ACTIONS = ("get pods", "create pods/eviction", "patch nodes")
THRESHOLDS = "kubelet thresholds"
NATIVE_API = "native responders"


class KubernetesFacts(Struct, frozen=True, kw_only=True):
    """evictd's `rules`, the actions that it is `denied`, and the kubelet's settings.

    `declared_natively` names a pod for each configured responder in a `spec.evictionResponders`.
    `denied_natively` has the actions that serving those needs, and that evictd may not do.
    `errors` holds the reason for each check that could not be made.
    """

    rules: Rules
    denied: tuple[str, ...] = ()
    kubelet_thresholds: tuple[Threshold, ...] = ()
    signals: dict[str, SignalReading] = {}
    declared_natively: dict[str, str] = {}
    denied_natively: tuple[str, ...] = ()
    serves_natively: bool = False
    errors: dict[str, str] = {}


def check_kubernetes(facts: KubernetesFacts) -> Iterator[Finding]:
    for check, error in facts.errors.items():
        yield note(check, f"not checked: {error}")
    if PERMISSIONS not in facts.errors:
        yield from _check_permissions(facts)
    if THRESHOLDS not in facts.errors:
        yield from _check_thresholds(facts)
    for responder, pod in facts.declared_natively.items():
        yield _check_native_responder(facts, f"{pod} declares {responder}")


def _check_native_responder(facts: KubernetesFacts, declaration: str) -> Finding:
    if facts.denied_natively:
        obstacle = f"evictd cannot {' or '.join(facts.denied_natively)}"
    elif not facts.serves_natively:
        obstacle = "sources.runtimes.kubernetes.nativeResponders is off"
    else:
        return ok(NATIVE_API, f"{declaration}, which evictd serves in mode act")

    return (problem if facts.rules.mode is Mode.ACT else note)(
        NATIVE_API,
        f"{declaration}, but {obstacle}",
        means="a native Eviction of the pod waits 20 minutes for this responder, and then skips it",
        remedy="set the chart's nativeResponders in mode act, or move the responder from the "
        "pod's spec.evictionResponders to its annotation evictd.io/responders",
    )


def _check_permissions(facts: KubernetesFacts) -> Iterator[Finding]:
    for action in facts.denied:
        is_needed = facts.rules.mode is Mode.ACT or action not in ACT_MODE_ACTIONS
        effect = "evictions fail or go unreported"
        if action.endswith("pods/exec"):
            effect = "`exec` responders fail, and their pods are evicted unprepared"
        yield (problem if is_needed else note)(
            PERMISSIONS,
            f"cannot {action}",
            means=effect if is_needed else "`mode: act` will need it",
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
    elif ALLOCATABLE_MEMORY_AVAILABLE not in signals:
        yield from _check_reservations(facts)
    if any(resource_of(signal) in DISK_RESOURCES for signal in signals):
        yield note(
            THRESHOLDS,
            "evictd's disk thresholds evict pods without removing unused images first",
            remedy="set the kubelet's imageGCHighThresholdPercent so that it cleans up earlier",
        )


def _check_reservations(facts: KubernetesFacts) -> Iterator[Finding]:
    """Report that pods can reach the kubelet's limit for them without meeting any threshold."""
    node, pods = (
        facts.signals.get(name) for name in (MEMORY_AVAILABLE, ALLOCATABLE_MEMORY_AVAILABLE)
    )
    if node is None or pods is None:
        return

    def find_highest(thresholds: Iterable[Threshold], signal: str) -> float:
        capacity, resolve = facts.signals[signal].capacity, ThresholdComparator().absolute
        amounts = (resolve(item.value, capacity) for item in thresholds if item.signal == signal)
        return float(max(amounts, default=0))

    limit = find_highest(facts.kubelet_thresholds, ALLOCATABLE_MEMORY_AVAILABLE)
    # The node's available memory at the moment when the pods reach the kubelet's threshold.
    left_on_node = node.available - (pods.available - limit)
    is_unreachable = left_on_node >= find_highest(facts.rules.thresholds, MEMORY_AVAILABLE)
    yield (problem if is_unreachable else note)(
        THRESHOLDS,
        f"{ALLOCATABLE_MEMORY_AVAILABLE} has no threshold",
        means=f"pods {'will' if is_unreachable else 'can'} run out of memory, and the kubelet "
        f"evict them, before {MEMORY_AVAILABLE} is low",
        remedy=f"add {ALLOCATABLE_MEMORY_AVAILABLE} to evictionSoft and evictionSoftGracePeriod",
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
