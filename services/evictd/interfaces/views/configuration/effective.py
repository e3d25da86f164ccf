"""Show a node's effective configuration and check it against the node's capacity.

Lists each setting with its origin, converts thresholds to absolute amounts, and warns about
settings that do not fit an observation of the host. Samples nothing itself.

A `Note` is a warning's text together with the key path of the setting that it concerns. The rest of
the module builds the rows that `evictd config check` and `evictd config show` print.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import Any

import msgspec

from evictd.config.compile import override_of, rules_of, served_patterns, settings_of
from evictd.config.credential_redaction import redact_for_display
from evictd.config.errors import ConfigProblem, KeyPath, Note, path_text
from evictd.config.loader import Loaded
from evictd.config.profiles import (
    OWNED,
    bytes_of,
    configured_thresholds,
    default_hard_thresholds,
    default_state_directory,
    merge_settings,
    uses_default_thresholds,
    with_defaults,
)
from evictd.config.validation.ineffective import (
    DERIVED_SIGNALS,
    NEVER_CLEARED,
    NOT_OBSERVED,
    warn_about_missing_disks,
)
from evictd.config.validation.patterns import match_warnings
from evictd.config.validation.settings import locate_problem, setting_path
from evictd.config.validation.thresholds import PLAUSIBLE_COUNT_MAX, PLAUSIBLE_COUNT_MIN
from evictd.core import structs
from evictd.core.compiled_config import LastResort, Rules
from evictd.core.signals.data_disks import mount_point_of
from evictd.core.signals.names import MEMORY_AVAILABLE, STALL_SIGNALS, feature_of, is_count_signal
from evictd.core.signals.quantities import format_reading, format_threshold_value
from evictd.core.signals.threshold_settings import (
    Fault,
    parse_host_threshold,
    parse_minimum_reclaim,
)
from evictd.core.signals.thresholds import (
    Amount,
    Part,
    Readings,
    Share,
    Threshold,
    ThresholdComparator,
    Value,
)
from evictd.interfaces.views.configuration.omitted_responders import warn_about_omitted_responders
from evictd.interfaces.views.configuration.process_settings import warn_about_uncovered
from evictd.interfaces.views.configuration.ties import tie_warnings
from evictd.messages.demo_detection import NodeKind
from evictd.rules.eviction_manager.evaluation.reading_plausibility import effective_readings
from evictd.rules.eviction_manager.evaluation.state import EvaluatorState
from evictd.rules.eviction_manager.evaluation.thresholds import comparator_for, effective_thresholds
from evictd.rules.host.mode import has_opted_in
from evictd_schemas import Observation, Pod
from evictd_schemas.configuration import Configuration, NodeOverride, NodeSettings
from evictd_schemas.values.decision import Candidates, Mode

MIN_USEFUL_FRACTION = Fraction(1, 10_000)
"""An inode or PID threshold below this fraction of capacity triggers too late to help."""
NO_FEATURE = "this host has no {}, so the threshold is never met"


@dataclass(frozen=True, kw_only=True)
class ThresholdRow:
    """An effective threshold, formatted for display.

    `text` is its expression, `kind` hard or soft, and `state` whether it is met. `amount` is its
    absolute value, `capacity` the signal's total and `left` the available amount; these three are
    empty if the host lacks the signal.
    """

    text: str
    kind: str
    amount: str
    capacity: str
    left: str
    state: str
    name: str = ""
    """Empty for a threshold from `evictionHard` or `evictionSoft`."""
    signals: tuple[str, ...] = ()
    """The threshold's own signal, followed by those of its further conditions."""


def threshold_rows(rules: Rules, observation: Observation) -> Iterator[ThresholdRow]:
    """Yield a display row for each of a node's eviction thresholds, with its current reading.

    Rows are in configuration order and include thresholds copied from another filesystem's.
    """
    readings, comparator = effective_readings(rules, observation), comparator_for(rules)
    for threshold in effective_thresholds(rules, EvaluatorState(), observation):
        reading = readings.get(threshold.signal)
        signal = threshold.signal
        yield ThresholdRow(
            name=_format_name(threshold),
            text=_format_threshold(threshold),
            signals=(signal, *(part.signal for part in (*threshold.all_of, *threshold.any_of))),
            kind="hard" if threshold.hard else f"soft, {threshold.grace_seconds:g} s",
            amount=""
            if reading is None
            else format_reading(signal, comparator.absolute(threshold.value, reading.capacity)),
            capacity="" if reading is None else format_reading(signal, reading.capacity),
            left="" if reading is None else format_reading(signal, reading.available),
            state=_describe_state(threshold, readings, comparator),
        )


def host_warnings(
    loaded: Loaded, observation: Observation, stopped: Sequence[Pod] = ()
) -> tuple[ConfigProblem, ...]:
    """Return warnings about settings that do not fit the observed host or its workloads.

    The workloads that evictd has `stopped` count as present and as evictable.
    """
    configuration, node = loaded.configuration, observation.node
    rules, settings = rules_of(configuration, node), settings_of(configuration, node)
    entry = override_of(configuration, node)
    base = () if entry is None else ("nodes", configuration.nodes.index(entry))
    notes = [
        (setting_path(configuration, base, path), text)
        for path, text in _check_node_settings(rules, settings, observation, stopped)
    ]
    notes += _check_memory_requests(loaded, effective_readings(rules, observation))
    notes += match_warnings(configuration, observation, stopped)
    notes += warn_about_uncovered(configuration, rules, observation)
    notes += tie_warnings(configuration, rules, observation.pods or ())
    notes += warn_about_omitted_responders(configuration, observation.pods or ())
    return tuple(locate_problem(note, loaded.locations) for note in notes)


def _check_node_settings(
    rules: Rules, settings: NodeSettings, observation: Observation, stopped: Sequence[Pod]
) -> Iterator[Note]:
    readings, comparator = effective_readings(rules, observation), comparator_for(rules)
    reclaim = configured_thresholds(settings.eviction_minimum_reclaim)
    for name, configured in (
        ("evictionHard", configured_thresholds(settings.eviction_hard)),
        ("evictionSoft", configured_thresholds(settings.eviction_soft)),
    ):
        for signal, text in configured.items():
            value = parse_host_threshold(text)
            minimum_reclaim = parse_minimum_reclaim(reclaim[signal]) if signal in reclaim else None
            # A `Fault` is a parse error, which the validation of the file reports.
            if value is None or isinstance(value, Fault) or isinstance(minimum_reclaim, Fault):
                continue
            warning = _check_threshold(signal, value, minimum_reclaim, readings, comparator)
            if warning is not None and signal not in DERIVED_SIGNALS:
                yield (name, signal), warning
    yield from warn_about_missing_disks(settings, readings)
    yield from _check_data_disks(settings, readings, comparator)
    yield from _check_soft_thresholds(rules, settings, readings, comparator)
    if not stopped:
        yield from _check_candidates(rules, observation)


def _check_data_disks(
    settings: NodeSettings, readings: Readings, comparator: ThresholdComparator
) -> Iterator[Note]:
    for index, entry in enumerate(settings.thresholds or ()):
        point, value = mount_point_of(entry.signal), parse_host_threshold(entry.below)
        if point is None or value is None or isinstance(value, Fault):
            continue
        if entry.signal in readings and (
            warning := _check_threshold(entry.signal, value, None, readings, comparator)
        ):
            yield ("thresholds", index, "below"), warning


def _check_threshold(
    signal: str,
    value: Value,
    minimum_reclaim: Value | None,
    readings: Readings,
    comparator: ThresholdComparator,
) -> str | None:
    """Return a warning if an eviction threshold does not suit this host, or else None.

    For example, it exceeds the host's capacity or is already met.
    """
    reading = readings.get(signal)
    if reading is None:
        feature = feature_of(signal)
        return NOT_OBSERVED if feature is None else NO_FEATURE.format(feature)
    amount, capacity = comparator.absolute(value, reading.capacity), reading.capacity
    total = format_reading(signal, capacity)
    shown = format_threshold_value(signal, value.text, amount)
    # The validation of the file already warns about an implausibly large count.
    already_warned = is_count_signal(signal) and amount > PLAUSIBLE_COUNT_MAX
    if amount >= capacity and not already_warned and not isinstance(value, Share):
        return f"{shown} is at least the capacity of {total}, so the threshold is always met"
    if (
        minimum_reclaim is not None
        and amount + comparator.absolute(minimum_reclaim, capacity) >= capacity
    ):
        return f"threshold plus minimum reclaim reaches the capacity of {total}: {NEVER_CLEARED}"
    if is_count_signal(signal) and PLAUSIBLE_COUNT_MIN <= amount < capacity * MIN_USEFUL_FRACTION:
        return f"{shown} of {total} is too low: the host fails before the threshold is met"
    if comparator.below(value, reading) and not already_warned:
        available = format_reading(signal, reading.available)
        return f"{shown} is already met: {available} of {total} available"
    return None


def _check_soft_thresholds(
    rules: Rules, settings: NodeSettings, readings: Readings, comparator: ThresholdComparator
) -> Iterator[Note]:
    """Warn about soft thresholds at or below a hard threshold.

    Covers the cases that static validation cannot: the two use different units, or the hard
    threshold is a profile default.
    """
    configured, hard = (
        configured_thresholds(settings.eviction_soft),
        configured_thresholds(settings.eviction_hard),
    )
    for soft in rules.thresholds:
        reading = readings.get(soft.signal)
        if reading is None or soft.hard or soft.signal not in configured:
            continue
        for other in rules.thresholds:
            if other.signal != soft.signal or not other.hard or other.all_of or other.any_of:
                continue
            # Static validation compares two values that the file gives in the same form.
            already_warned = soft.signal in hard and type(soft.value) is type(other.value)
            hard_amount = comparator.absolute(other.value, reading.capacity)
            is_above = comparator.absolute(soft.value, reading.capacity) > hard_amount
            if not is_above and (not already_warned or not isinstance(soft.value, Amount | Share)):
                hard_text = format_threshold_value(soft.signal, other.value.text, hard_amount)
                text = (
                    f"{soft.value.text} is not above the hard threshold {hard_text}, which "
                    "triggers first"
                )
                yield ("evictionSoft", soft.signal), text


def _check_candidates(rules: Rules, observation: Observation) -> Iterator[Note]:
    """Warn if evictions are enabled (`mode: act`) but no workload can be evicted."""
    pods = observation.pods
    if rules.mode is not Mode.ACT or pods is None or not observation.pods_complete:
        return
    if rules.last_resort is LastResort.EVICT or any(has_opted_in(rules, pod) for pod in pods):
        return
    if not pods:
        yield (
            ("mode",),
            "is act, but no workloads were found; check sources.runtimes",
        )
        return
    remedy = (
        "evictd init --update lists them under workloads:"
        if rules.candidates is not Candidates.ALL
        else "each is protected, critical or part of evictd"
    )
    text = f"is act, but no workload can be evicted: {remedy}"
    yield ("mode",), text


def _check_memory_requests(loaded: Loaded, readings: Readings) -> Iterator[Note]:
    """Warn about workload memory requests that are larger than the host's memory."""
    memory = readings.get(MEMORY_AVAILABLE)
    for pattern, workload in loaded.configuration.workloads.items():
        text = None if workload.request is None else workload.request.memory
        amount = None if text is None else bytes_of(text)
        if memory is not None and amount is not None and amount > memory.capacity:
            total = format_reading(MEMORY_AVAILABLE, memory.capacity)
            yield (
                ("workloads", pattern, "request", "memory"),
                (f"{text} is more than this host's {total}, so usage can never exceed the request"),
            )


def _format_name(threshold: Threshold) -> str:
    """Return the name, marking a containerfs copy of a nodefs or imagefs threshold."""
    name = threshold.name or ""
    is_copy = threshold.signal in DERIVED_SIGNALS and not name.startswith("containerfs")
    return f"{name} (containerfs)" if name and is_copy else name


def _format_threshold(threshold: Threshold) -> str:
    text = _format_comparison(threshold.signal, threshold.value)
    if threshold.all_of:
        text += " and " + " and ".join(map(_format_term, threshold.all_of))
    if threshold.any_of:
        text += f" and one of {', '.join(map(_format_term, threshold.any_of))}"
    sustained = threshold.sustained_seconds
    return f"{text} for {sustained:g} s" if sustained else text


def _format_comparison(signal: str, value: Value) -> str:
    """Format `signal<value`. A PSI signal counts unstalled time, so its meaning is spelled out."""
    text = f"{signal}<{value.text}"
    if signal in STALL_SIGNALS and isinstance(value, Share) and value.percent is not None:
        return f"{text} (stalls above {100 - value.percent:g}%)"
    return text


def _format_term(part: Part) -> str:
    text = _format_comparison(part.signal, part.value)
    if part.within_seconds is not None:
        text += f" within {part.within_seconds:g} s"
    if part.met_when_absent:
        feature = feature_of(part.signal)
        text += " or not observed" if feature is None else f" or no {feature}"
    return text


def _describe_state(
    threshold: Threshold, readings: Readings, comparator: ThresholdComparator
) -> str:
    """Return `met` if all of a threshold's conditions are, or else `clear`."""
    if threshold.signal not in readings:
        return "not observed"
    return "met" if comparator.meets(threshold, readings, reclaim=False) else "clear"


@dataclass(frozen=True, kw_only=True)
class SettingRow:
    """An effective setting: its key `path`, its `value` as text, and the `origin` that set it."""

    path: str
    value: str
    origin: str


def list_settings(
    loaded: Loaded, node: str, kind: NodeKind = NodeKind.HOST
) -> Iterator[SettingRow]:
    """Yield a node's effective settings, including defaults, in the documented order."""
    settings = settings_of(loaded.configuration, node, kind)
    entry = override_of(loaded.configuration, node, kind)
    default = f"default of profile {with_defaults(settings).profile}"
    written = dict(_flatten((), msgspec.to_builtins(merge_settings(entry, loaded.configuration))))
    effective = dict(_flatten((), msgspec.to_builtins(settings)))
    for path, value in _list_node_values(settings):
        if effective.get(path) != written.get(path):  # Only a demo node's defaults differ here.
            yield _build_row(path, value, "default for demo nodes")
        else:
            yield _build_row(path, value, _find_origin(loaded, entry, path) or default)
    for path, value in _list_process_values(loaded.configuration, node):
        yield _build_row(path, value, _find_origin(loaded, entry, path) or "default")


def _list_node_values(settings: NodeSettings) -> Iterator[tuple[KeyPath, Any]]:
    configured = configured_thresholds(settings.eviction_hard)
    defaults = default_hard_thresholds(settings) if uses_default_thresholds(settings) else {}
    values = msgspec.to_builtins(with_defaults(settings))
    values["evictionHard"] = {**defaults, **configured}
    for name in (item.encode_name for item in structs.fields(NodeSettings)):
        if name in values:
            yield from _flatten((name,), values[name])


def _list_process_values(configuration: Configuration, node: str) -> Iterator[tuple[KeyPath, Any]]:
    node_keys = {item.encode_name for item in structs.fields(NodeSettings)}
    values = msgspec.to_builtins(redact_for_display(configuration))
    configured = {name: value for name, value in values.items() if name not in node_keys}
    defaults = {
        "node": node,
        "serve": list(served_patterns(configuration)),
        "broker": OWNED,
        "stateFolder": str(default_state_directory()),
    }
    configured.pop("nodes", None)
    for name, value in {**defaults, **configured}.items():
        yield from _flatten((name,), value)


def _flatten(path: KeyPath, value: Any) -> Iterator[tuple[KeyPath, Any]]:
    if isinstance(value, Mapping) and value:
        for name, inner in value.items():
            yield from _flatten((*path, name), inner)
    else:
        yield path, value


def _find_origin(loaded: Loaded, entry: NodeOverride | None, path: KeyPath) -> str | None:
    """Return where a setting was made, preferring the node override, or None for a default."""
    paths = [path]
    if entry is not None and path[0] in msgspec.to_builtins(entry):
        paths.insert(0, ("nodes", loaded.configuration.nodes.index(entry), *path))
    location = next((loaded.locations[item] for item in paths if item in loaded.locations), None)
    return None if location is None else str(location)


def _build_row(path: KeyPath, value: Any, origin: str) -> SettingRow:
    text = value if isinstance(value, str) else msgspec.json.encode(value).decode()
    return SettingRow(path=path_text(path), value=text, origin=origin)


def requires_opt_in(rules: Rules) -> bool:
    """Return whether evictions are enabled but limited to workloads that opted in."""
    return rules.mode is Mode.ACT and rules.candidates is Candidates.LABELLED
