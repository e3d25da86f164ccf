"""Validate the values of a type-checked configuration.

`validate_configuration` is the entry point. Errors reject the configuration, and warnings flag
valid settings that are probably mistakes. Checks that need the host's
actual capacity are in `evictd.interfaces.views.configuration.effective`.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

import msgspec

from evictd.bus.address import PORT_MAX
from evictd.config.connections import validate_connections
from evictd.config.errors import ConfigProblem, KeyPath, Note, SourceLocation, nearest_location
from evictd.config.image_cleanup import validate_image_cleanup, warn_about_image_cleanup
from evictd.config.kubernetes import validate_kubernetes
from evictd.config.named_thresholds import list_values
from evictd.config.profiles import (
    OWNED,
    configured_thresholds,
    merge_settings,
    profile_of,
    resolve_thresholds,
    seconds_of,
)
from evictd.config.validation import budgets, commands, reclaim, responders, units, workloads
from evictd.config.validation.ineffective import (
    warn_about_disabled_defaults,
    warn_about_global_settings,
    warn_about_node_settings,
)
from evictd.config.validation.integrations import (
    validate_gateway,
    validate_home_assistant,
    validate_notifications,
    warn_about_gateway,
)
from evictd.config.validation.quantities import describe_invalid_duration
from evictd.config.validation.thresholds import describe_suspicious_threshold
from evictd.core.network.hosts import ALL_INTERFACES
from evictd.core.signals.names import is_byte_signal
from evictd.core.signals.quantities import (
    DURATION_OUT_OF_RANGE,
    NANOS,
    NANOSECONDS_MAX,
    fractional_bytes_problem,
)
from evictd.core.text.redaction import ambiguous_login_problem, redact_url
from evictd.core.text.spelling import did_you_mean
from evictd.messages.validation.declared_responders import DEADLINE_SECONDS_MAX
from evictd.system.files import try_parse_number
from evictd_schemas.configuration import Configuration, NodeSettings
from evictd_schemas.sources import Sources
from evictd_schemas.topics import segment_problem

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


@dataclass
class Findings:
    """Validation results. Errors reject the configuration; warnings are only printed."""

    errors: list[ConfigProblem] = field(default_factory=list)
    warnings: list[ConfigProblem] = field(default_factory=list)


def validate_configuration(
    configuration: Configuration,
    locations: Mapping[KeyPath, SourceLocation],
    *,
    kubelet: bool = False,
    hard_defaults: Mapping[str, str] | None = None,
) -> Findings:
    """Run all value checks on a configuration that has passed type checking.

    If `kubelet` is true, the file is a kubelet's, so sizes that the kubelet accepts only cause
    warnings. `hard_defaults` are the default hard thresholds, if they are not the profile's.
    """
    return Findings(
        errors=[
            locate_problem(note, locations)
            for note in _collect_errors(configuration, kubelet=kubelet)
        ],
        warnings=[
            locate_problem(note, locations)
            for note in _collect_warnings(configuration, hard_defaults, kubelet=kubelet)
        ],
    )


def locate_problem(note: Note, locations: Mapping[KeyPath, SourceLocation]) -> ConfigProblem:
    """Attach the source location of the value, or of its nearest ancestor, to a message."""
    path, text = note
    return ConfigProblem(
        location=nearest_location(locations, path) or DEFAULTS_LOCATION, path=path, text=text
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
    yield from budgets.validate_budgets(configuration)
    yield from responders.validate_responders(configuration)
    yield from reclaim.validate_reclaim(configuration)
    yield from validate_image_cleanup(configuration)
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
        size_errors = () if kubelet else _validate_threshold_sizes(settings)
        for path, text in (*_validate_node_settings(settings), *size_errors):
            yield setting_path(configuration, base, path), text
    yield from workloads.validate_workloads(configuration)


def _collect_warnings(
    configuration: Configuration, hard_defaults: Mapping[str, str] | None, *, kubelet: bool
) -> Iterator[Note]:
    if not configuration.sources.runtimes.kubernetes.enabled:  # the kubelet keeps its own
        yield from warn_about_disabled_defaults(configuration, hard_defaults, kubelet=kubelet)
    yield from budgets.warn_about_budgets(configuration)
    yield from warn_about_gateway(configuration.gateway)
    yield from workloads.warn_about_workloads(configuration)
    yield from commands.warn_about_commands(configuration)
    yield from reclaim.warn_about_reclaim(configuration)
    yield from warn_about_image_cleanup(configuration, kubelet=kubelet)
    for base, settings in _list_scopes(configuration):
        # `base` is empty for the top level, and otherwise `("nodes", index)`.
        is_demo = bool(base) and configuration.nodes[int(base[1])].demo
        for path, text in warn_about_node_settings(settings):
            location = setting_path(configuration, base, path)
            if not is_demo or location != path:  # Inherited settings are meant for real hosts.
                yield location, text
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
    yield from units.validate_units(sources.runtimes.systemd)
    yield from validate_kubernetes(sources.runtimes)
    for path, text in _walk_leaves(("sources",), msgspec.to_builtins(sources)):
        if path[-1] in PATH_KEYS and not text.startswith("/"):
            yield path, f"{redact_url(text)!r} is not an absolute path"
    for index, text in enumerate(sources.file_systems.exclude):
        if not (text.startswith("/") and text.isprintable()) or "*" in text or ", " in text:
            problem = (
                f"{redact_url(text)!r} is not a mount point; write one path, such as /mnt/data"
            )
            yield ("sources", "fileSystems", "exclude", index), problem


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
    if not 0 <= (settings.eviction_soft_deadline_seconds or 0) <= DEADLINE_SECONDS_MAX:
        text = f"must be between 0 (no deadline) and {DEADLINE_SECONDS_MAX}"
        yield ("evictionSoftDeadlineSeconds",), text


def _validate_broker(broker: str | None) -> Iterator[Note]:
    if broker is None:
        return
    is_url = broker.partition(":")[0].strip().lower() != OWNED
    text = _address_problem(broker) if is_url else _owned_problem(broker)
    if text is not None:
        yield ("broker",), text


def _owned_problem(broker: str) -> str | None:
    word, _, rest = broker.partition(":")
    if word == OWNED and (not rest or _is_port(rest.removeprefix(f"{ALL_INTERFACES}:"))):
        return None
    port = rest.rpartition(":")[2].strip()
    port, limits = (port, "") if _is_port(port) else ("PORT", f", with a port of 1 to {PORT_MAX}")
    return (
        f"must be {OWNED}:{port} for the loopback interface or {OWNED}:{ALL_INTERFACES}:{port} "
        f"for all interfaces{limits}"
    )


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
