"""Warn about valid settings that have no effect, or that contradict each other.

Under `workloads` and `nodes`, the first matching pattern applies, so a wide pattern *shadows* a
later, narrower one. An *auxiliary* entry has only `restartAbove` or a proxy's keys, and *hides* a
later entry that would allow evictions.
"""

from collections import deque
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase

from evictd.config.compile import supports_last_resort
from evictd.config.errors import Note
from evictd.config.named_thresholds import list_values
from evictd.config.profiles import (
    configured_thresholds,
    default_hard_thresholds,
    profile_of,
    resolve_thresholds,
    seconds_of,
    with_defaults,
)
from evictd.config.validation.thresholds import (
    DISABLED,
    describe_suspicious_reclaim,
    describe_suspicious_threshold,
)
from evictd.config.workload_entries import is_auxiliary, is_protection, protects_container
from evictd.core.compiled_config import LastResort
from evictd.core.signals.data_disks import mount_point_of
from evictd.core.signals.names import (
    CONTAINERFS_AVAILABLE,
    CONTAINERFS_INODES_FREE,
    KUBELET_SIGNALS,
    STALL_SIGNALS,
    find_signal,
)
from evictd.core.signals.threshold_settings import (
    Fault,
    parse_host_threshold,
    parse_minimum_reclaim,
    parse_threshold_value,
)
from evictd.core.signals.thresholds import Amount, Share, Value
from evictd.core.workloads.identity import is_pattern
from evictd.core.workloads.kinds import BUILD_NAMESPACE
from evictd.core.workloads.releases import DEPLOYMENT_SUFFIX
from evictd_schemas.configuration import Configuration, NodeSettings, Workload

WILDCARD_SAMPLES = ("", "a", "a-longer.2")
"""Substitutes for `*` when testing whether one glob pattern covers another."""

TRANSITION_SECONDS_MIN = 10.0
"""A shorter transition period lets a node condition flap with every sample."""
INTERVAL_SECONDS_MAX = 60.0
"""With a longer sampling interval, a leak could exhaust the host between two samples."""
DERIVED_SIGNALS = (CONTAINERFS_AVAILABLE, CONTAINERFS_INODES_FREE)
"""Signals whose thresholds are copied from nodefs or imagefs."""
NEVER_CLEARED = "once met, the threshold would never clear"
NOT_OBSERVED = "is not observed on this host, so the threshold is never met"
HOST_ONLY_MESSAGE = "has no effect in profile kubelet or on Kubernetes; remove it"
SHADOWED_MESSAGE = "never applies because the earlier pattern {!r} always matches first"
SHADOWED_PROTECTION_MESSAGE = (
    "only protects a container with exactly this name, because the earlier pattern {!r} matches "
    "workloads first; move this entry above it"
)
SHADOWED_DEPLOYMENT_MESSAGE = (
    "protects every deployment if this is a Coolify application, but the earlier pattern {!r} "
    "otherwise takes precedence; move this entry above it"
)
HIDING_MESSAGE = (
    "sets only restartAbove or reloadCommand, but matches first, so the later entry {later!r} "
    "does not apply to {name}; repeat its keys here, or set `enable: false` to exempt it from "
    "other evictions"
)

ValueCheck = Callable[[str, str], str | None]


def find_shadowed_patterns(patterns: Sequence[str]) -> Iterator[tuple[int, str]]:
    """Yield the index of each unreachable glob pattern and the earlier pattern that shadows it."""
    # Comparing all pairs would be slow. A glob matches only names that start with its literal
    # prefix, so the earlier patterns are looked up by that prefix.
    earlier_by_prefix: dict[str, list[int]] = {}
    for index, pattern in enumerate(patterns):
        candidates = sorted(
            earlier
            for prefix in _list_prefixes(pattern)
            for earlier in earlier_by_prefix.get(prefix, ())
        )
        for earlier in candidates:
            if covers(patterns[earlier], pattern):
                yield index, patterns[earlier]
                break
        earlier_by_prefix.setdefault(_get_literal_prefix(pattern), []).append(index)


def _get_literal_prefix(pattern: str) -> str:
    """Return the text before the first `*` or `?`."""
    return pattern.partition("*")[0].partition("?")[0]


def _list_prefixes(pattern: str) -> set[str]:
    """Return every prefix of a pattern, with and without its namespace, including the empty one."""
    name = pattern.rpartition("/")[2]
    return {text[:length] for text in (pattern, name) for length in range(len(text) + 1)}


def covers(wide: str, narrow: str) -> bool:
    """Whether glob `wide` matches everything that `narrow` does, estimated from sample names."""
    if "[" in wide + narrow:
        return wide == narrow
    if "/" in wide and "/" not in narrow:
        return False
    texts = {narrow.replace("*", sample).replace("?", "x") for sample in WILDCARD_SAMPLES}
    return all(fnmatchcase(_name_to_match(wide, text), wide) for text in texts)


def _name_to_match(wide: str, text: str) -> str:
    """Strip the namespace from `text` if the pattern has no slash and so matches names only."""
    return text if "/" in wide else text.rpartition("/")[2]


def warn_about_node_settings(settings: NodeSettings) -> Iterator[Note]:
    """Yield warnings about one node's eviction settings."""
    hard, soft = (
        configured_thresholds(settings.eviction_hard),
        configured_thresholds(settings.eviction_soft),
    )
    reclaim = configured_thresholds(settings.eviction_minimum_reclaim)
    yield from _check_values("evictionHard", hard, describe_suspicious_threshold)
    yield from _check_values("evictionSoft", soft, describe_suspicious_threshold)
    yield from _check_values("evictionMinimumReclaim", reclaim, describe_suspicious_reclaim)
    yield from _check_named_thresholds(settings)
    yield from _check_soft_above_hard(hard, soft)
    yield from _check_reclaim_is_reachable({**soft, **hard}, reclaim)
    yield from _check_grace_periods(settings)
    yield from _check_unused_reclaim(settings)
    yield from _check_signal_support(settings)
    yield from _check_transition_period(settings)


def warn_about_missing_disks(settings: NodeSettings, observed: Container[str]) -> Iterator[Note]:
    """Warn about the thresholds on data disks that are not among the `observed` signals."""
    for index, entry in enumerate(settings.thresholds or ()):
        point, is_enabled = (
            mount_point_of(entry.signal),
            parse_host_threshold(entry.below) is not None,
        )
        if point and is_enabled and entry.signal not in observed:
            hint = f"check that {point} is the mount point of a data disk in `evictd doctor`"
            yield ("thresholds", index, "signal"), f"{NOT_OBSERVED}; {hint}"


def warn_about_disabled_defaults(
    settings: NodeSettings, hard_defaults: Mapping[str, str] | None, *, kubelet: bool = False
) -> Iterator[Note]:
    """Warn that setting `evictionHard` disables the other default thresholds, as in the kubelet.

    Call this for the top level only. In a `nodes` entry, replacing the thresholds is intended.
    """
    if settings.eviction_hard is None or settings.merge_default_eviction_settings:
        return
    configured = configured_thresholds(settings.eviction_hard)
    if not configured and not settings.thresholds:
        yield ("evictionHard",), "is empty, which disables all hard thresholds"
        return
    disabled = [
        f"{name} {text}"
        for name, text in (hard_defaults or default_hard_thresholds(settings)).items()
        if name not in configured
    ]
    if disabled:
        defaults = ", ".join(disabled)
        # The kubelet does not merge defaults into --eviction-hard or a drop-in file.
        remedy = "list them here too" if kubelet else "set mergeDefaultEvictionSettings: true"
        yield (
            ("evictionHard",),
            f"disables the default thresholds {defaults}; {remedy} to keep them",
        )


def _describe_shadowed(configuration: Configuration, key: str, wider: str) -> str:
    """Say what is left of an entry that follows a wider pattern."""
    if DEPLOYMENT_SUFFIX.search(key) and is_protection(configuration.workloads[key]):
        return SHADOWED_DEPLOYMENT_MESSAGE.format(wider)
    if protects_container(configuration, key):
        return SHADOWED_PROTECTION_MESSAGE.format(wider)
    return SHADOWED_MESSAGE.format(wider)


def warn_about_global_settings(configuration: Configuration) -> Iterator[Note]:
    """Warn about settings that have no effect, or not the one intended."""
    names = list(configuration.workloads)
    for index, wider in find_shadowed_patterns(names):
        yield ("workloads", names[index]), _describe_shadowed(configuration, names[index], wider)
    yield from _check_hiding_entries(configuration.workloads)
    for index, wider in find_shadowed_patterns([entry.match for entry in configuration.nodes]):
        yield ("nodes", index, "match"), SHADOWED_MESSAGE.format(wider)
    seconds = configuration.sources.interval_seconds
    if seconds > INTERVAL_SECONDS_MAX:
        yield (
            ("sources", "intervalSeconds"),
            (
                f"a leak can go unnoticed for {seconds:g} s between samples; the kubelet "
                "samples every 10 s"
            ),
        )
    is_ignored = not _supports_host_settings(configuration, node_settings=configuration)
    if is_ignored and configuration.last_resort not in (None, LastResort.NONE):
        yield ("lastResort",), HOST_ONLY_MESSAGE
    if is_ignored and configuration.candidates == "auto":
        yield ("candidates",), "auto is the same as labelled in profile kubelet or on Kubernetes"
    yield from _check_process_eviction(configuration)
    directory = configuration.state_directory
    if directory is not None and not directory.startswith(("/", "~")):
        yield (
            ("stateFolder",),
            (f"{directory} is relative to each command's working directory; use an absolute path"),
        )


def _supports_host_settings(configuration: Configuration, node_settings: NodeSettings) -> bool:
    """Whether `lastResort`, `candidates: auto` and `evictProcesses` apply to a node.

    All three have the same condition. `node_settings` is an entry under `nodes`, or the
    configuration itself, whose top level has the default settings of every node.
    """
    return supports_last_resort(configuration, node_settings)


def _check_process_eviction(configuration: Configuration) -> Iterator[Note]:
    with_profile = (configuration, *(entry for entry in configuration.nodes if entry.profile))
    is_ignored = not any(_supports_host_settings(configuration, node) for node in with_profile)
    if is_ignored and configuration.evict_processes:
        yield ("evictProcesses",), HOST_ONLY_MESSAGE
    for pattern, workload in configuration.workloads.items():
        path = ("workloads", pattern, "evictProcesses")
        if workload.evict_processes and is_ignored:
            yield path, HOST_ONLY_MESSAGE
        elif workload.evict_processes and pattern.startswith(f"{BUILD_NAMESPACE}/"):
            yield path, "has no effect on builds, which are stopped as a whole; remove it"


def _check_hiding_entries(entries: Mapping[str, Workload]) -> Iterator[Note]:
    """Warn about an auxiliary entry that hides a later, wider one."""
    wide_ahead = deque(
        pattern
        for pattern, workload in entries.items()
        if not is_auxiliary(workload) and _can_match_several(pattern)
    )
    for pattern, workload in entries.items():
        if is_auxiliary(workload):
            if hidden := next((later for later in wide_ahead if covers(later, pattern)), None):
                yield ("workloads", pattern), HIDING_MESSAGE.format(later=hidden, name=pattern)
        elif _can_match_several(pattern):
            wide_ahead.popleft()  # This entry is no longer ahead.


def _can_match_several(pattern: str) -> bool:
    """Whether a pattern has a wildcard, or has no namespace and so matches in all of them."""
    return is_pattern(pattern) or "/" not in pattern


def _check_values(name: str, values: Mapping[str, str], check_value: ValueCheck) -> Iterator[Note]:
    for signal, text in values.items():
        if (warning := check_value(signal, text)) is not None:
            yield (name, signal), warning


def _check_named_thresholds(settings: NodeSettings) -> Iterator[Note]:
    if settings.thresholds and not profile_of(settings).expressions:
        yield ("thresholds",), "is ignored on nodes with profile kubelet"
    for path, signal, text in list_values(settings.thresholds or ()):
        if signal in STALL_SIGNALS and ("allOf" in path or "anyOf" in path):
            continue  # Mild stalls and I/O stalls are meaningful as supporting evidence.
        if signal in DERIVED_SIGNALS and text != DISABLED:
            yield path, "containerfs follows the nodefs or imagefs thresholds on almost every host"
        elif find_signal(signal) and (warning := describe_suspicious_threshold(signal, text)):
            yield path, warning


def _check_soft_above_hard(hard: Mapping[str, str], soft: Mapping[str, str]) -> Iterator[Note]:
    for signal, text in soft.items():
        if signal in hard and _is_not_above(
            parse_threshold_value(text), parse_threshold_value(hard[signal])
        ):
            yield (
                ("evictionSoft", signal),
                (f"{text} is not above the hard threshold {hard[signal]}, which triggers first"),
            )


def _is_not_above(soft: Value | Fault | None, hard: Value | Fault | None) -> bool:
    match soft, hard:
        case Amount(quantity=one), Amount(quantity=other):
            return one <= other
        case Share(fraction=part), Share(fraction=whole):
            return part <= whole
    return False


def _check_reclaim_is_reachable(
    thresholds: Mapping[str, str], reclaim: Mapping[str, str]
) -> Iterator[Note]:
    for signal, text in reclaim.items():
        match parse_threshold_value(thresholds.get(signal, DISABLED)), parse_minimum_reclaim(text):
            case Share(fraction=threshold), Share(fraction=margin) if threshold + margin >= 1:
                yield (
                    ("evictionMinimumReclaim", signal),
                    (
                        f"{text} plus the threshold {thresholds[signal]} is at least the full "
                        f"capacity: {NEVER_CLEARED}"
                    ),
                )


def _check_grace_periods(settings: NodeSettings) -> Iterator[Note]:
    soft = configured_thresholds(settings.eviction_soft)
    for signal, text in configured_thresholds(settings.eviction_soft_grace_period).items():
        path = ("evictionSoftGracePeriod", signal)
        if signal not in soft:
            yield path, "has no effect because evictionSoft has no threshold for this signal"
        elif seconds_of(text) == 0:
            yield path, f"a grace period of {text} turns the soft threshold into a hard one"
    if soft and with_defaults(settings).eviction_max_pod_grace_period == 0:
        yield (
            ("evictionSoft",),
            (
                "evictionMaxPodGracePeriod is 0, so even a soft eviction gives a workload "
                "only 1 s to stop"
            ),
        )


def _check_unused_reclaim(settings: NodeSettings) -> Iterator[Note]:
    thresholds = resolve_thresholds(settings).thresholds
    signals = {threshold.signal for threshold in thresholds if not threshold.dedicated_only}
    for signal in configured_thresholds(settings.eviction_minimum_reclaim):
        if signal not in signals and signal not in DERIVED_SIGNALS:
            path = ("evictionMinimumReclaim", signal)
            if any(threshold.signal == signal for threshold in thresholds):
                yield path, "has no effect unless images are on a separate file system"
            else:
                yield path, "has no effect because this signal has no threshold"


def _check_signal_support(settings: NodeSettings) -> Iterator[Note]:
    """Warn about thresholds on containerfs signals, or on signals that a kubelet would reject.

    containerfs thresholds are usually replaced by those of nodefs or imagefs.
    """
    for name, signals in (
        ("evictionHard", settings.eviction_hard),
        ("evictionSoft", settings.eviction_soft),
    ):
        for signal in configured_thresholds(signals):
            if signal in DERIVED_SIGNALS:
                text = "is replaced by the nodefs or imagefs threshold on almost every host"
                yield (name, signal), text
            elif signal not in KUBELET_SIGNALS and not profile_of(settings).allows_evictd_signals:
                yield (
                    (name, signal),
                    "this signal is specific to evictd; a kubelet would refuse to start",
                )


def _check_transition_period(settings: NodeSettings) -> Iterator[Note]:
    period = settings.eviction_pressure_transition_period
    seconds = None if period is None else seconds_of(period)
    path = ("evictionPressureTransitionPeriod",)
    if seconds == 0:
        yield path, f"{period} is treated as 5m0s, as in the kubelet"
    elif seconds is not None and 0 < seconds < TRANSITION_SECONDS_MIN:
        yield path, f"{period} is so short that a node condition may flap near its threshold"
