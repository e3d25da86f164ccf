"""Validate the values of a type-checked configuration.

`validate_configuration` is the entry point. Errors reject the configuration. Warnings flag valid
settings that are probably mistakes, such as a threshold without a unit. Checks that need the
host's actual capacity are in `evictd.views.config`.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from fractions import Fraction
from typing import Any
from urllib.parse import urlsplit

import msgspec

from evictd.config import section_validation
from evictd.config.connections import validate_connections
from evictd.config.errors import (
    KeyPath,
    Note,
    Problem,
    SourceLocation,
    did_you_mean,
    nearest_location,
)
from evictd.config.integration_validation import (
    validate_gateway,
    validate_home_assistant,
    validate_notifications,
)
from evictd.config.kubernetes import validate_kubernetes
from evictd.config.named_thresholds import list_values
from evictd.config.profiles import (
    OWNED,
    configured_thresholds,
    default_hard_thresholds,
    merge_settings,
    profile_of,
    resolve_thresholds,
    seconds_of,
    with_defaults,
)
from evictd.config.threshold_errors import describe_invalid_duration
from evictd.core.redaction import ambiguous_login_problem, redact_url
from evictd.core.signals.names import (
    CONTAINERFS_AVAILABLE,
    CONTAINERFS_INODES_FREE,
    IMAGEFS_INODES_FREE,
    KUBELET_SIGNALS,
    NODEFS_INODES_FREE,
    PID_AVAILABLE,
    SIGNALS,
    STALL_SIGNALS,
    is_byte_signal,
    resource_of,
)
from evictd.core.signals.quantities import (
    DURATION_OUT_OF_RANGE,
    NANOS,
    NANOSECONDS_MAX,
    fractional_bytes_problem,
)
from evictd.core.signals.threshold_settings import (
    Fault,
    parse_host_threshold,
    parse_minimum_reclaim,
    parse_threshold_value,
)
from evictd.core.signals.thresholds import Amount, Largest, Share, Smallest, Value
from evictd.infra.bus.address import PORT_MAX
from evictd.infra.files import try_parse_number
from evictd_schemas.configuration import Configuration, NodeSettings
from evictd_schemas.sources import Sources
from evictd_schemas.topics import segment_problem

COUNT_SIGNALS = (NODEFS_INODES_FREE, IMAGEFS_INODES_FREE, CONTAINERFS_INODES_FREE, PID_AVAILABLE)
"""Signals measured as counts instead of bytes."""
PLAUSIBLE_COUNT_MIN = 1000
"""A lower inode or PID threshold is met only when the host is already failing."""
PLAUSIBLE_COUNT_MAX = 10_000_000
"""More inodes than most filesystems have, so a higher threshold would always be met."""
PLAUSIBLE_FRACTION_MAX = 0.5
"""A threshold of half the capacity or more probably confuses "free" with "used"."""
PLAUSIBLE_BYTES_MIN = 1 << 20
"""A threshold below one mebibyte gives no protection and probably lacks a unit."""
PERCENT_MAX = 100
"""A number without a unit up to this value was probably meant as a percentage."""
HARMLESS_STALL_PERCENT = 10
"""The PSI stall percentage that a build or large file copy can reach without harm."""
DISABLED = "0%"


WILDCARD_SAMPLES = ("", "a", "a-longer.2")
"""Substitutes for `*` when testing whether one glob pattern covers another."""

TRANSITION_SECONDS_MIN = 10.0
"""A shorter transition period lets a node condition flap with every sample."""
INTERVAL_SECONDS_MAX = 60.0
"""With a longer sampling interval, a leak could exhaust the host between two samples."""
DERIVED_SIGNALS = (CONTAINERFS_AVAILABLE, CONTAINERFS_INODES_FREE)
"""Signals whose thresholds are copied from nodefs or imagefs."""
NEVER_CLEARED = "once met, the threshold would never clear"
SHADOWED_MESSAGE = "never applies because the earlier pattern {!r} always matches first"

ValueCheck = Callable[[str, str], str | None]

NODES_MAX = 1000
"""Maximum entries in `nodes`, which are processed for every served node."""
PATH_KEYS = frozenset(
    {
        "kubeletCaFile",
        "rootPath",
        "procPath",
        "cgroupPath",
        "cgroup",
        "nodefs",
        "imagefs",
        "containerfs",
        "socket",
        "parent",
    }
)
"""Keys of `sources` whose values are absolute paths."""
ENFORCEMENT_OPTIONS = (
    "none",
    "pods",
    "system-reserved",
    "kube-reserved",
    "system-reserved-compressible",
    "kube-reserved-compressible",
)
"""Valid values of `enforceNodeAllocatable`. Only `pods` affects evictions."""
DEFAULTS_LOCATION = SourceLocation(source="defaults")


def describe_suspicious_threshold(signal: str, text: str) -> str | None:
    """Explain why a valid threshold value is probably a mistake, or return None."""
    if resource_of(signal) is None:
        return "this signal is informational and never triggers an eviction"
    if text == "100%":
        return "100% disables the threshold; it does not mean always met"
    match parse_host_threshold(text):
        case Share() as share:
            return _check_percentage(signal, share)
        case Amount() as amount:
            is_stall = signal in STALL_SIGNALS
            return (
                _check_stall(amount.quantity) if is_stall else _check_amount(signal, text, amount)
            )
        case (Largest() | Smallest()) as expression:
            return _check_expression(signal, expression)
    return None


def _check_minimum_reclaim(signal: str, text: str) -> str | None:
    """Explain why a valid `evictionMinimumReclaim` value is probably a mistake, or return None."""
    value = parse_minimum_reclaim(text)
    if isinstance(value, Fault) or not isinstance(value, Amount) or value.quantity == 0:
        return None
    return None if signal in STALL_SIGNALS else _check_amount(signal, text, value)


def _check_amount(signal: str, text: str, amount: Amount) -> str | None:
    """Return a warning if an amount has a missing or unsuitable unit, otherwise None."""
    if signal in COUNT_SIGNALS:
        return _check_count(signal, text, amount)
    if text.endswith("m"):
        return f"m is a thousandth; did you mean {text[:-1]}Mi?"
    if not is_byte_signal(signal) or amount.quantity >= PLAUSIBLE_BYTES_MIN:
        return None
    return f"is {float(amount.quantity):g} bytes; did you mean {_suggest_unit(text, amount)}?"


def _suggest_unit(text: str, amount: Amount) -> str:
    if (digits := text.rstrip("kKiun")) != text:
        return f"{digits}Mi"
    if (digits := text.rstrip("Mi")) != text:
        return f"{digits}Gi"
    number = float(amount.quantity)
    if number < 1:
        return f"{number * 100:g}%"
    return f"{number:g}%" if number <= PERCENT_MAX else f"{number:g}Mi"


def _check_percentage(signal: str, share: Share) -> str | None:
    fraction = share.fraction
    if fraction == 0:
        return f"{share.text} is never met; write exactly {DISABLED} to disable the threshold"
    if fraction >= 1:
        return (
            f"{share.text} is met as soon as anything is in use; write exactly 100% to disable "
            "the threshold"
        )
    if signal in STALL_SIGNALS:
        return _check_stall(fraction * 100)
    if fraction < PLAUSIBLE_FRACTION_MAX:
        return None
    used = f"{100 * (1 - fraction):.4g}%"  # A 32-bit float has only seven significant digits.
    return (
        f"{share.text} is the amount that must stay free, so the threshold is met at only "
        f"{used} usage"
    )


def _check_stall(available: float | Fraction) -> str | None:
    """Warn about an implausible PSI threshold. `available` is 100 minus the stall percentage."""
    stalled = 100 - float(available)
    if stalled > 100 * PLAUSIBLE_FRACTION_MAX:
        return (
            f"is met only when tasks stall more than {stalled:g}% of the time, because the "
            f"signal is 100 minus the stall percentage; did you mean {stalled:g}%?"
        )
    if stalled <= HARMLESS_STALL_PERCENT:
        return (
            f"is met when tasks stall more than {stalled:g}% of the time, which is common "
            "during builds"
        )
    return None


def _check_expression(signal: str, expression: Largest | Smallest) -> str | None:
    if len(expression.of) == 1:
        return f"{expression.text} has only one argument; did you mean {expression.of[0].text}?"
    warnings = (describe_suspicious_threshold(signal, part.text) for part in expression.of)
    return next((warning for warning in warnings if warning is not None), None)


def _check_count(signal: str, text: str, amount: Amount) -> str | None:
    unit = "PIDs" if signal == PID_AVAILABLE else "inodes"
    if amount.quantity < PLAUSIBLE_COUNT_MIN:
        number = float(amount.quantity)
        percent = text if amount.quantity >= 1 else f"{number * 100:g}"
        hint = f"; did you mean {percent}%?" if amount.quantity <= PERCENT_MAX else ""
        return f"is {number:g} {unit}{hint}"
    if amount.quantity > PLAUSIBLE_COUNT_MAX:
        return (
            f"{text} is {amount.quantity} {unit}, more than most hosts have, so the "
            "threshold would always be met; did you mean 5%?"
        )
    if text.endswith("i"):
        return f"{text} is {amount.quantity} {unit}; this signal is a count, not a size"
    return None


def find_shadowed_patterns(patterns: Sequence[str]) -> Iterator[tuple[int, str]]:
    """Yield the index of each unreachable glob pattern and the earlier pattern that shadows it."""
    by_prefix: dict[str, list[int]] = {}  # A glob matches only names with its literal prefix.
    for index, pattern in enumerate(patterns):
        forms = {pattern, pattern.rpartition("/")[2]}
        prefixes = {form[:length] for form in forms for length in range(len(form) + 1)}
        earlier = sorted(other for prefix in prefixes for other in by_prefix.get(prefix, ()))
        wider = next((other for other in earlier if _covers(patterns[other], pattern)), None)
        if wider is not None:
            yield index, patterns[wider]
        by_prefix.setdefault(pattern.partition("*")[0].partition("?")[0], []).append(index)


def _covers(wide: str, narrow: str) -> bool:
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
    yield from _check_values("evictionMinimumReclaim", reclaim, _check_minimum_reclaim)
    yield from _check_named_thresholds(settings)
    yield from _check_soft_above_hard(hard, soft)
    yield from _check_reclaim_is_reachable({**soft, **hard}, reclaim)
    yield from _check_grace_periods(settings)
    yield from _check_unused_reclaim(settings)
    yield from _check_signal_support(settings)
    yield from _check_transition_period(settings)


def warn_about_disabled_defaults(
    settings: NodeSettings, *, kubelet: bool = False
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
        for name, text in default_hard_thresholds(settings).items()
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


def warn_about_global_settings(configuration: Configuration) -> Iterator[Note]:
    """Warn about settings that have no effect, or not the one intended."""
    names = list(configuration.workloads)
    for index, wider in find_shadowed_patterns(names):
        yield ("workloads", names[index]), SHADOWED_MESSAGE.format(wider)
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
    is_kubernetes = configuration.sources.runtimes.kubernetes.enabled
    finds_causes = profile_of(configuration).switches.checks_relief and not is_kubernetes
    if configuration.last_resort in ("steer", "evict") and not finds_causes:
        yield ("lastResort",), "has no effect in profile kubelet or on Kubernetes; remove it"
    directory = configuration.state_folder
    if directory is not None and not directory.startswith(("/", "~")):
        yield (
            ("stateFolder",),
            (f"{directory} is relative to each command's working directory; use an absolute path"),
        )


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
        elif signal in SIGNALS and (warning := describe_suspicious_threshold(signal, text)):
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


@dataclass
class Findings:
    """Validation results. Errors reject the configuration; warnings are only printed."""

    errors: list[Problem] = field(default_factory=list)
    warnings: list[Problem] = field(default_factory=list)


def validate_configuration(
    configuration: Configuration,
    locations: Mapping[KeyPath, SourceLocation],
    *,
    kubelet: bool = False,
) -> Findings:
    """Run all value checks on a configuration that has passed type checking.

    If `kubelet` is true, the file is a kubelet's, so sizes that the kubelet accepts only cause
    warnings.
    """
    return Findings(
        errors=[
            locate_problem(note, locations)
            for note in _collect_errors(configuration, kubelet=kubelet)
        ],
        warnings=[
            locate_problem(note, locations)
            for note in _collect_warnings(configuration, kubelet=kubelet)
        ],
    )


def locate_problem(note: Note, locations: Mapping[KeyPath, SourceLocation]) -> Problem:
    """Attach the source location of the value, or of its nearest ancestor, to a message."""
    path, text = note
    return Problem(
        place=nearest_location(locations, path) or DEFAULTS_LOCATION, path=path, text=text
    )


def _list_scopes(configuration: Configuration) -> Iterator[tuple[KeyPath, NodeSettings]]:
    """Yield each set of settings to validate: the top level, then each merged `nodes:` override."""
    yield (), configuration
    for index, entry in enumerate(configuration.nodes):
        yield ("nodes", index), merge_settings(entry, configuration)


def _collect_errors(configuration: Configuration, *, kubelet: bool) -> Iterator[Note]:
    yield from _validate_broker(configuration.broker)
    yield from _validate_node_names(configuration)
    yield from _validate_sources(configuration.sources)
    yield from _validate_seconds((), msgspec.to_builtins(configuration))
    yield from section_validation.validate_budgets(configuration)
    yield from section_validation.validate_responders(configuration)
    yield from section_validation.validate_reclaim(configuration)
    yield from _validate_exclusions(configuration.last_resort_exclude)
    yield from validate_gateway(configuration.gateway)
    yield from validate_notifications(configuration.notifications)
    yield from validate_home_assistant(configuration.home_assistant)
    yield from validate_connections(configuration)
    for section, broker in (
        ("homeAssistant", configuration.home_assistant.broker),
        ("bridge", configuration.bridge.broker),
    ):
        if broker and (text := _address_problem(broker)):
            yield (section, "broker"), text
    for base, settings in _list_scopes(configuration):
        fractions = () if kubelet else _validate_threshold_sizes(settings)
        for path, text in (*_validate_node_settings(settings), *fractions):
            yield setting_path(configuration, base, path), text
    yield from section_validation.validate_workloads(configuration)


def _collect_warnings(configuration: Configuration, *, kubelet: bool) -> Iterator[Note]:
    if not configuration.sources.runtimes.kubernetes.enabled:  # the kubelet keeps its own
        yield from warn_about_disabled_defaults(configuration, kubelet=kubelet)
    yield from section_validation.warn_about_budgets(configuration)
    yield from section_validation.warn_about_workloads(configuration)
    yield from section_validation.warn_about_reclaim(configuration)
    for base, settings in _list_scopes(configuration):
        for path, text in warn_about_node_settings(settings):
            yield setting_path(configuration, base, path), text
    yield from warn_about_global_settings(configuration)


def setting_path(configuration: Configuration, base: KeyPath, path: KeyPath) -> KeyPath:
    """Return the YAML key path to show in an error about a node's setting.

    The path is under the `nodes:` override at `base` if that sets the key, and otherwise top-level.
    """
    if not base:
        return path
    entry = msgspec.to_builtins(configuration.nodes[int(base[1])])
    return (*base, *path) if path[0] in entry else path


def _validate_exclusions(patterns: Sequence[str]) -> Iterator[Note]:
    """Reject a pattern that can match nothing, since the operator relies on it as a protection."""
    for index, pattern in enumerate(patterns):
        if (
            not pattern.strip()
            or pattern.startswith("/")
            or pattern.count("[") > pattern.count("]")
        ):
            text = "use a name as `ps -o comm` shows it, a service or a workload, such as qemu-*"
            yield ("lastResortExclude", index), f"{pattern!r} matches no name; {text}"


def _validate_node_names(configuration: Configuration) -> Iterator[Note]:
    node = configuration.node
    if node is not None and (problem := segment_problem(node)) is not None:
        yield ("node",), f"{node!r} is not a valid topic level: {problem}"
    if len(configuration.nodes) > NODES_MAX:
        yield (
            ("nodes",),
            f"must not have more than {NODES_MAX} entries; use patterns to match many nodes",
        )
    for index, pattern in enumerate(configuration.serve or ()):
        if not pattern:
            yield ("serve", index), "an empty pattern matches nothing"


def _validate_sources(sources: Sources) -> Iterator[Note]:
    if sources.interval_seconds <= 0:
        yield ("sources", "intervalSeconds"), "must be greater than 0"
    if not 0 < sources.minimum_interval_seconds <= sources.interval_seconds:
        text = "must be greater than 0 and not above intervalSeconds"
        yield ("sources", "minimumIntervalSeconds"), text
    yield from section_validation.validate_units(sources.runtimes.systemd)
    yield from validate_kubernetes(sources.runtimes)
    for path, text in _walk_leaves(("sources",), msgspec.to_builtins(sources)):
        if path[-1] in PATH_KEYS and not text.startswith("/"):
            yield path, f"{redact_url(text)!r} is not an absolute path"


def _validate_seconds(path: KeyPath, value: Any) -> Iterator[Note]:
    """Apply the limit of durations to every setting that is a number of seconds."""
    if isinstance(value, dict | list | tuple):
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _validate_seconds((*path, key), inner)
    elif (
        isinstance(value, int | float)
        and str(path[-1]).endswith(("Seconds", "GracePeriod"))
        and value > NANOSECONDS_MAX // NANOS
    ):
        yield path, f"{value} {DURATION_OUT_OF_RANGE}"


def _walk_leaves(path: KeyPath, value: Any) -> Iterator[tuple[KeyPath, Any]]:
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from _walk_leaves((*path, name), inner)
    else:
        yield path, value


def _validate_node_settings(settings: NodeSettings) -> Iterator[Note]:
    yield from resolve_thresholds(settings).problems
    period = settings.eviction_pressure_transition_period
    if period is not None:
        seconds = seconds_of(period)
        if seconds is None:
            yield ("evictionPressureTransitionPeriod",), describe_invalid_duration(period)
        elif seconds < 0:
            yield ("evictionPressureTransitionPeriod",), "must not be negative"
    yield from _validate_periods(settings)
    for index, word in enumerate(settings.enforce_node_allocatable or ()):
        if word not in ENFORCEMENT_OPTIONS:
            hint = did_you_mean(word, ENFORCEMENT_OPTIONS)
            text = f"{word!r} is not one of {', '.join(ENFORCEMENT_OPTIONS)}{hint}"
            yield ("enforceNodeAllocatable", index), text
    for index, requester in enumerate(settings.hard_requesters or ()):
        domain, _, key = requester.partition("/")
        if segment_problem(domain) or segment_problem(key):
            yield (
                ("hardRequesters", index),
                f"{requester!r} is not a valid requester; use a name such as acme.io/mover",
            )


def _validate_periods(settings: NodeSettings) -> Iterator[Note]:
    profile = profile_of(settings)
    maximum = settings.eviction_max_pod_grace_period or 0
    if maximum < 0 and not profile.switches.negative_soft_cap_is_own:
        text = f"must not be negative in profile {profile.defaults.profile}"
        yield ("evictionMaxPodGracePeriod",), text
    if (settings.eviction_hard_grace_period or 0) < 0:
        yield ("evictionHardGracePeriod",), "must not be negative"
    if (settings.settle_seconds or 0) < 0:
        yield ("settleSeconds",), "must not be negative"


def _validate_broker(broker: str | None) -> Iterator[Note]:
    if broker is None:
        return
    word, _, port = broker.partition(":")
    if word == OWNED:
        if port and not _is_port(port):
            yield ("broker",), f"{redact_url(port)!r} is not a valid port; did you mean owned:1883?"
        return
    if (text := _address_problem(broker)) is not None:
        yield ("broker",), text


def _address_problem(broker: str) -> str | None:
    redacted = redact_url(broker)
    if "://" not in redacted:
        return f"{redacted!r} is not a URL; did you mean mqtt://{redacted}?"
    if (problem := ambiguous_login_problem(broker)) is not None:
        return f"{redacted!r} {problem}"
    try:
        parts = urlsplit(broker)
        port = parts.port
    except ValueError:
        return f"{redacted!r} has an invalid host or port; use a URL such as mqtt://host:1883"
    if parts.scheme not in ("mqtt", "mqtts"):
        return f"{parts.scheme!r} is not a supported scheme; did you mean mqtt?"
    if not parts.hostname or port == 0 or parts.path not in ("", "/"):
        return f"{redacted!r} is not a valid broker URL; use one such as mqtt://host:1883"
    return None


def _is_port(text: str) -> bool:
    return bool(try_parse_number(text, PORT_MAX))


def _validate_threshold_sizes(settings: NodeSettings) -> Iterator[Note]:
    """Reject thresholds given in fractions of a byte, including inside `max()` and `min()`."""
    values = list(list_values(settings.thresholds or ()))
    for name, signals in (
        ("evictionHard", settings.eviction_hard),
        ("evictionSoft", settings.eviction_soft),
        ("evictionMinimumReclaim", settings.eviction_minimum_reclaim),
    ):
        for signal, text in configured_thresholds(signals).items():
            values.append(((name, signal), signal, text))
    for path, signal, text in values:
        for part in re.split(r"[(),\s]+", text) if is_byte_signal(signal) else ():
            if (problem := fractional_bytes_problem(part)) is not None:
                yield path, describe_suspicious_threshold(signal, part) or problem
