"""Load and validate a scenario file, reporting all errors with their source locations.

The loader extends the configuration parser with quantities, timestamps and shorthand forms. A
step's signals can also come from `/proc` snapshots, a kubelet Summary or a recorded Observation.
`/proc` snapshots go through the collector's parsers and contain no cgroup data.
"""

import re
from collections.abc import Callable, Sequence
from collections.abc import Mapping as ByName
from dataclasses import dataclass
from datetime import datetime
from fractions import Fraction
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import msgspec
from msgspec import UNSET, Struct, inspect

from evictd.config import (
    ConfigProblem,
    ConfigurationError,
    KeyPath,
    Loaded,
    SourceLocation,
    bytes_of,
    load,
    load_tree,
)
from evictd.config.compile import offline_rules_of
from evictd.config.errors import nearest_location, sort_problems
from evictd.config.parser import (
    CONFIGURATION_KEYS,
    NUMBER,
    Items,
    Mapping,
    Node,
    Scalar,
    TreeReader,
    parse_document,
    read_file,
)
from evictd.config.profiles import seconds_of
from evictd.config.validation.quantities import describe_invalid_duration, suggest_quantity
from evictd.core import structs
from evictd.core.errors import EvictdError, InputError
from evictd.core.signals.names import STALL_SIGNALS
from evictd.core.signals.quantities import (
    AMOUNT_MAX,
    QuantityError,
    fractional_bytes_problem,
    parse_quantity,
)
from evictd.core.type_info import type_info
from evictd.interfaces.simulation.scenario import (
    DEFAULT_NODE,
    STEPS_MAX,
    ObservationForm,
    PodEntry,
    Scenario,
    ScenarioForm,
    SignalForm,
    SignalValue,
    Step,
    StepForm,
    SummaryForm,
    SummaryPod,
    signals_from_readings,
    signals_from_summary,
)
from evictd.messages.demo_detection import SIMULATED_MACHINE, NodeKind, node_kind
from evictd.runtimes.cgroup.mounts import Hierarchies
from evictd.runtimes.settings import build_settings_lookup
from evictd.workers.collector.sources import memory, pids, psi
from evictd_schemas import Number, SignalReading
from evictd_schemas.topics import segment_problem

EXTERNAL_DOCUMENTS = frozenset({SummaryForm, SummaryPod, ObservationForm})
"""Document types that are pasted from other tools and may contain unknown keys."""
NUMERIC_TYPES = (inspect.IntType, inspect.FloatType)

NO_CGROUPS = Hierarchies()
STALL_CAPACITY = 100
CONFIGURATION = "configuration"
SOURCES = ("proc", "procFolder", "summary", "summaryFile", "observation", "observationFile")
"""Mutually exclusive step keys, each of which replaces all signal values."""


def expand_shorthand(node: Node) -> Node:
    """Expand a scenario's YAML shorthand, such as `uses: 1Gi` to `uses: {memory: 1Gi}`.

    Applies to `uses` (pod usage), `asks` (pod requests) and each entry of `signals`.
    """
    match node:
        case Items(location=location, items=items):
            return Items(location=location, items=tuple(expand_shorthand(item) for item in items))
        case Mapping(location=location, entries=entries):
            expanded_entries = tuple(
                (key, _expand_value(key.text, value)) for key, value in entries
            )
            return Mapping(location=location, entries=expanded_entries)
        case _:
            return node


def _expand_value(name: str, value: Node) -> Node:
    if name in ("uses", "asks"):
        return _as_map(value, "memory")
    if name == "signals" and isinstance(value, Mapping):
        entries = tuple((key, _as_map(item, "available")) for key, item in value.entries)
        return Mapping(location=value.location, entries=entries)
    return expand_shorthand(value)


def _as_map(value: Node, name: str) -> Node:
    if not isinstance(value, Scalar) or value.is_null:
        return value
    key = Scalar(location=value.location, text=name, plain=True)
    return Mapping(location=value.location, entries=((key, value),))


@dataclass
class ScenarioReader(TreeReader):
    """Type-checks a scenario's YAML, also accepting quantities such as `1Gi` and timestamps.

    Unknown keys are ignored inside an embedded kubelet Summary or Observation.
    """

    ignore_unknown_keys: bool = False
    """True while reading a pasted document, in which unknown keys are ignored."""

    def _read_struct(self, node: Node, kind: inspect.StructType, path: KeyPath) -> Any:
        if kind.cls not in EXTERNAL_DOCUMENTS:
            return super()._read_struct(node, kind, path)
        before, self.ignore_unknown_keys = self.ignore_unknown_keys, True
        try:
            return super()._read_struct(node, kind, path)
        finally:
            self.ignore_unknown_keys = before

    def _read_scalar(self, node: Node, kind: inspect.Type, path: KeyPath) -> Any:
        if not isinstance(node, Scalar) or node.is_null:
            return super()._read_scalar(node, kind, path)
        kinds = kind.types if isinstance(kind, inspect.UnionType) else (kind,)
        if any(isinstance(item, NUMERIC_TYPES) for item in kinds) and not _is_text(kinds):
            return self._parse_amount(node, kind, path)
        if any(isinstance(item, inspect.DateTimeType) for item in kinds):
            return self._parse_timestamp(node, path)
        return super()._read_scalar(node, kind, path)

    def _parse_amount(self, node: Scalar, kind: inspect.Type, path: KeyPath) -> Any:
        if node.plain and NUMBER.fullmatch(node.text):
            return super()._read_scalar(node, kind, path)
        if (problem := fractional_bytes_problem(node.text)) is not None:
            return self.reject(node.location, path, problem)
        amount = bytes_of(node.text)
        if amount is not None:
            return amount
        text = f"{node.text!r} is not a valid quantity{suggest_quantity(node.text)}"
        return self.reject(node.location, path, text)

    def _parse_timestamp(self, node: Scalar, path: KeyPath) -> Any:
        try:
            msgspec.convert(node.text, datetime)
        except msgspec.ValidationError:
            text = f"{node.text!r} is not a valid timestamp, such as 2026-11-30T08:00:00Z"
            return self.reject(node.location, path, text)
        return node.text

    def _reject_unknown_key(
        self, key: Scalar, path: KeyPath, fields: Sequence[str] | dict[str, Any]
    ) -> None:
        if self.ignore_unknown_keys:
            return
        if not path and key.text in CONFIGURATION_KEYS:
            text = f"is a configuration key; did you mean configuration.{key.text}?"
            self.reject(key.location, (key.text,), text)
        else:
            super()._reject_unknown_key(key, path, fields)


def _is_text(kinds: Sequence[inspect.Type]) -> bool:
    return any(isinstance(item, inspect.StrType) for item in kinds)


def read_proc_signals(proc: Path) -> dict[str, SignalReading]:
    """Read signals from the files present in a `/proc` snapshot; raise `HostError` if invalid.

    Uses `meminfo`, `pressure/memory`, `pressure/io`, and `loadavg` together with
    `sys/kernel/pid_max` or `threads-max`.
    """
    signals = psi.read(proc, NO_CGROUPS, None)
    if (proc / "meminfo").exists():
        signals |= memory.read(proc, NO_CGROUPS, None)
    if (proc / "loadavg").exists():
        signals |= pids.read(proc, NO_CGROUPS, None)
    return signals


def parse_proc_signals(files: dict[str, str]) -> dict[str, SignalReading]:
    """Read signals from a mapping of paths under `/proc` to file contents.

    Raises `InputError` if a path escapes that directory.
    """
    with TemporaryDirectory(prefix="evictd-proc-") as directory:
        for name, text in files.items():
            path = Path(directory) / name
            if not path.resolve().is_relative_to(Path(directory).resolve()) or name in ("", "."):
                raise InputError(f"{name!r} is not a file path under /proc")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
        return read_proc_signals(Path(directory))


def load_scenario(file: Path) -> Scenario:
    """Load a scenario file.

    Raises `ConfigurationError` listing all problems, or `InputError` if the file is unreadable.
    """
    return parse_scenario(read_file(file), str(file), file.parent)


def parse_scenario(text: str, source: str, directory: Path) -> Scenario:
    """Parse a scenario from text, resolving relative file names against `directory`."""
    return _ScenarioLoader(source, directory).load(parse_document(text, source))


class _ScenarioLoader:
    """Builds one scenario while collecting its validation errors."""

    def __init__(self, source: str, directory: Path) -> None:
        self._source = source
        self._directory = directory
        self._reader = ScenarioReader()
        self._capacities: dict[str, Number] = {}

    def load(self, root: Node) -> Scenario:
        """Build the scenario, or raise `ConfigurationError` listing all problems."""
        loaded = self._load_configuration(root)
        values = self._read(_without(root, CONFIGURATION), ScenarioForm)
        if values is UNSET:
            raise self._build_error()
        self._capacities = {
            name: self._parse_amount(text, ("capacities", name), 0)
            for name, text in values.get("capacities", {}).items()
        }
        form = self._convert(values, ScenarioForm, ())
        if form is None:
            raise self._build_error()
        steps = [
            self._build_step(step, values["steps"][index], index)
            for index, step in enumerate(form.steps)
        ]
        if form.node is not None and (problem := segment_problem(form.node)) is not None:
            self._add_problem(
                ("node",), f"{form.node!r} is not a valid MQTT topic level: {problem}"
            )
        if sum(step.form.times for step in steps) > STEPS_MAX:
            self._add_problem(("steps",), f"the scenario has more than {STEPS_MAX} steps")
        if self._reader.problems or loaded is None:
            raise self._build_error()
        node = form.node or loaded.configuration.node or DEFAULT_NODE
        is_local = node == loaded.configuration.node
        kind = NodeKind.HOST if is_local else node_kind(node, [SIMULATED_MACHINE])
        return Scenario(
            title=form.title,
            rules=offline_rules_of(loaded.configuration, node, kind),
            settings_for=build_settings_lookup(loaded.configuration),
            layout=form.layout,
            interval_seconds=form.interval_seconds,
            pods=_entries(values, "pods"),
            admission_pods=_entries(values, "admissionPods"),
            steps=tuple(steps),
            warnings=loaded.warnings,
        )

    def _load_configuration(self, root: Node) -> Loaded | None:
        """Load the inline or referenced configuration, or the defaults; None if it is invalid."""
        section = root.get(CONFIGURATION) if isinstance(root, Mapping) else None
        try:
            if section is None:
                return load_tree(Mapping(location=root.location, entries=()))
            if isinstance(section, Scalar) and not section.is_null:
                return load(self._directory / section.text)
            return load_tree(section)
        except ConfigurationError as error:
            self._reader.problems += error.problems
        except InputError as error:
            location = root.location if section is None else section.location
            self._reader.problems.append(
                ConfigProblem(location=location, path=(CONFIGURATION,), text=str(error))
            )
        return None

    def _read(self, node: Node, kind: type[Any], path: KeyPath = ()) -> Any:
        return self._reader.read(expand_shorthand(node), type_info(kind), path)

    def _convert[S: Struct](self, values: Any, kind: type[S], path: KeyPath) -> S | None:
        """Convert parsed values to a struct, or record the error and return None.

        Values that the reader rejected are absent and have already been reported.
        """
        try:
            return msgspec.convert(values, kind)
        except msgspec.ValidationError as error:
            text, _, where = str(error).partition(" - at `$")
            steps = re.findall(r"\.([^.\[]+)|\[(\d+)\]", where.rstrip("`"))
            inner = tuple(name or int(index) for name, index in steps)
            self._add_problem((*path, *inner), text)
            return None

    def _build_step(self, form: StepForm, values: ByName[str, Any], index: int) -> Step:
        path = ("steps", index)
        sources = [name for name in SOURCES if name in values]
        if len(sources) > 1:
            self._add_problem(
                (*path, sources[1]),
                f"cannot be combined with {sources[0]}; a step can have only one source",
            )
        step = Step(
            form=form,
            location=self._locate(path),
            after_seconds=self._parse_duration(form.after, (*path, "after")),
            at_seconds=None if form.at is None else self._parse_duration(form.at, (*path, "at")),
            wall_seconds=self._parse_duration(form.wall_clock, (*path, "wallClock")),
            signals=self._parse_signals(form.signals, (*path, "signals")),
            reclaimed={}
            if form.reclaim is None
            else self._parse_signals(form.reclaim.signals, (*path, "reclaim", "signals")),
            layout=form.layout,
            pods=_entries(values, "pods"),
            pods_complete=form.pods_complete,
        )
        return self._apply_source(step, (*path, sources[0])) if sources else step

    def _apply_source(self, step: Step, path: KeyPath) -> Step:
        """Fill a step's readings from its `/proc` snapshot, kubelet Summary or Observation.

        Values that the step lists under `signals` take precedence.
        """
        form = step.form
        match path[-1]:
            case "proc":
                readings = self._try_read(lambda: parse_proc_signals(form.proc), path)
                return _with_readings(step, readings or {})
            case "procFolder":
                directory = self._directory / (form.proc_directory or "")
                return _with_readings(
                    step, self._try_read(lambda: read_proc_signals(directory), path) or {}
                )
            case "summary" | "summaryFile":
                summary = form.summary or self._load_document(form.summary_file, SummaryForm, path)
                return step if summary is None else _with_summary(step, summary)
            case _:
                entry = form.observation or self._load_document(
                    form.observation_file, ObservationForm, path
                )
                return step if entry is None else _with_observation(step, entry)

    def _load_document[S: Struct](self, name: str | None, kind: type[S], path: KeyPath) -> S | None:
        file = self._directory / (name or "")
        text = self._try_read(lambda: read_file(file), path)
        if text is None:
            return None
        before = len(self._reader.problems)
        try:
            values = self._read(parse_document(text, str(file)), kind, (*path, 0))
        except ConfigurationError as error:
            self._reader.problems += error.problems
            return None
        if len(self._reader.problems) > before:
            return None
        return self._convert(values, kind, (*path, 0))

    def _try_read(self, read: Callable[[], Any], path: KeyPath) -> Any:
        try:
            return read()
        except EvictdError as error:
            return self._add_problem(path, str(error))

    def _parse_signals(
        self, forms: ByName[str, SignalForm], path: KeyPath
    ) -> dict[str, SignalValue]:
        return {name: self._parse_signal(name, form, (*path, name)) for name, form in forms.items()}

    def _parse_signal(self, name: str, form: SignalForm, path: KeyPath) -> SignalValue:
        available, _, total = form.available.partition(" of ")
        capacity = self._resolve_capacity(name, form.capacity or total.strip(), path)
        return SignalValue(
            available=self._parse_amount(available.strip(), path, capacity),
            capacity=capacity,
            views={
                view: self._parse_amount(text, (*path, "views", view), capacity)
                for view, text in form.views.items()
            },
            age_seconds=form.age,
            time=form.time,
        )

    def _resolve_capacity(self, name: str, text: str, path: KeyPath) -> Number:
        if text:
            return self._parse_amount(text, path, 0)
        if name in STALL_SIGNALS:
            return self._capacities.get(name, STALL_CAPACITY)
        if name not in self._capacities:
            self._add_problem(path, "has no capacity; write `1Gi of 4Gi`, or set `capacities`")
        return self._capacities.get(name, 0)

    def _parse_amount(self, text: str, path: KeyPath, capacity: Number) -> Number:
        """Parse a quantity or a percentage of `capacity`."""
        share = text.endswith("%") and capacity
        try:
            exact = parse_quantity(text[:-1] if share else text).exact
        except QuantityError:
            self._add_problem(path, f"{text!r} is not a valid quantity, such as 512Mi")
            return 0
        if not -AMOUNT_MAX <= exact <= AMOUNT_MAX:
            self._add_problem(path, f"{text!r} is out of range; it must fit in 64 bits")
            return 0
        if share:
            return _to_number(exact * Fraction(capacity) / 100, truncate=isinstance(capacity, int))
        return _to_number(exact)

    def _parse_duration(self, value: Number | str, path: KeyPath) -> float:
        text = f"{value}s" if re.fullmatch(r"[-+]?[0-9.]+", str(value)) else str(value)
        seconds = seconds_of(text)
        if seconds is None:
            self._add_problem(path, describe_invalid_duration(text, ", such as 10 or 1m30s"))
        return seconds or 0.0

    def _add_problem(self, path: KeyPath, text: str) -> None:
        self._reader.reject(self._locate(path), path, text)

    def _locate(self, path: KeyPath) -> SourceLocation:
        """Return the source location of a key, or of its nearest ancestor present in the file."""
        return nearest_location(self._reader.locations, path) or SourceLocation(source=self._source)

    def _build_error(self) -> ConfigurationError:
        return ConfigurationError(sort_problems(self._reader.problems))


def _without(root: Node, name: str) -> Node:
    if not isinstance(root, Mapping):
        return root
    kept = tuple(entry for entry in root.entries if entry[0].text != name)
    return Mapping(location=root.location, entries=kept)


def _entries(values: ByName[str, Any], name: str) -> tuple[PodEntry, ...]:
    return tuple(values.get(name, ()))


def _with_readings(step: Step, readings: ByName[str, SignalReading]) -> Step:
    signals = {**signals_from_readings(readings), **step.signals}
    return structs.replace(step, signals=signals, replaces_signals=True)


def _with_summary(step: Step, summary: SummaryForm) -> Step:
    signals = {**signals_from_summary(summary), **step.signals}
    return structs.replace(step, signals=signals, replaces_signals=True, summary=summary)


def _with_observation(step: Step, entry: ObservationForm) -> Step:
    """Apply a recorded Observation to a step. A complete pod list replaces all existing pods."""
    readings = {
        name: structs.replace(reading, time=reading.time or entry.time)
        for name, reading in entry.signals.items()
    }
    pods = tuple(msgspec.to_builtins(pod) for pod in entry.pods or ())
    return structs.replace(
        _with_readings(step, readings),
        layout=step.layout or entry.layout,
        pods=(*pods, *step.pods),
        replaces_pods=entry.pods is not None and entry.pods_complete,
        pods_complete=step.pods_complete and entry.pods_complete,
    )


def _to_number(exact: int | Fraction, *, truncate: bool = False) -> Number:
    """Convert to an int if the value is integral or `truncate` is set, otherwise to a float."""
    number = Fraction(exact)
    return int(number) if truncate or number.denominator == 1 else float(number)
