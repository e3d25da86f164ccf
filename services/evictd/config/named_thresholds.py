"""Compile and validate the entries of the `thresholds` setting.

Each entry is a named threshold on one signal. Its *terms*, under `allOf` and `anyOf`, are further
conditions on other signals.
"""

import re
from collections.abc import Iterator, Sequence

from evictd.config.disk_signal_names import suggest_disk_signal
from evictd.config.errors import KeyPath, Note
from evictd.config.validation.quantities import describe_fault
from evictd.core.signals.names import SIGNALS, find_signal
from evictd.core.signals.threshold_settings import Fault, parse_grace_period, parse_host_threshold
from evictd.core.signals.thresholds import Part, Threshold, Value
from evictd.core.text.spelling import did_you_mean
from evictd_schemas.configuration import NamedThreshold, ThresholdTerm

KEY = "thresholds"
ENTRIES_MAX = 16
"""Limits the thresholds and the conditions in each list, since every Pressure repeats them."""
NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")


def compile_named_thresholds(
    entries: Sequence[NamedThreshold],
) -> tuple[tuple[Threshold, ...], tuple[Note, ...]]:
    """Return the enabled thresholds and all errors. With errors, the thresholds are incomplete."""
    compiler = _Compiler()
    compiler.check_length((KEY,), entries)
    compiled = [compiler.compile((KEY, index), entry) for index, entry in enumerate(entries)]
    return tuple(filter(None, compiled)), tuple(compiler.errors)


def list_values(entries: Sequence[NamedThreshold]) -> Iterator[tuple[KeyPath, str, str]]:
    """Yield the key path, signal name and `below:` limit of each condition under `thresholds:`."""
    for index, entry in enumerate(entries):
        yield (KEY, index, "below"), entry.signal, entry.below
        for key, terms in (("allOf", entry.all_of), ("anyOf", entry.any_of)):
            for position, term in enumerate(terms):
                yield (KEY, index, key, position, "below"), term.signal, term.below


def _suggest_signal(text: str) -> str:
    if (advice := suggest_disk_signal(text)) is not None:
        return f"; {advice}"
    return did_you_mean(text, tuple(SIGNALS)) or f"; use {', '.join(SIGNALS)}"


class _Compiler:
    """Converts the entries under `thresholds:` to `Threshold` objects, collecting all errors."""

    def __init__(self) -> None:
        self.errors: list[Note] = []
        self._names: set[str] = set()

    def compile(self, path: KeyPath, entry: NamedThreshold) -> Threshold | None:
        self._check_name((*path, "name"), entry.name)
        value = self._parse_value(path, entry)
        all_of = tuple(self._parse_terms((*path, "allOf"), entry.all_of))
        any_of = tuple(self._parse_terms((*path, "anyOf"), entry.any_of))
        grace = self._parse_seconds((*path, "gracePeriod"), entry.grace_period)
        sustained = self._parse_seconds((*path, "sustainedFor"), entry.sustained_for)
        if grace and sustained:
            text = "applies only to hard thresholds; remove it or gracePeriod"
            self.errors.append(((*path, "sustainedFor"), text))
        if not isinstance(value, Value):
            return None
        return Threshold(
            name=entry.name,
            signal=entry.signal,
            value=value,
            all_of=all_of,
            any_of=any_of,
            grace_seconds=grace or 0,
            sustained_seconds=sustained or 0,
        )

    def check_length(self, path: KeyPath, entries: Sequence[object]) -> None:
        if len(entries) > ENTRIES_MAX:
            self.errors.append((path, f"must not have more than {ENTRIES_MAX} entries"))

    def _check_name(self, path: KeyPath, name: str) -> None:
        if not NAME.fullmatch(name):
            text = "must be 1 to 63 letters, digits, '-', '_' or '.', such as memory-low"
            self.errors.append((path, text))
        elif name in self._names:
            self.errors.append((path, f"{name!r} is used twice; rename one of the thresholds"))
        self._names.add(name)

    def _parse_terms(self, path: KeyPath, terms: Sequence[ThresholdTerm]) -> Iterator[Part]:
        self.check_length(path, terms)
        for index, term in enumerate(terms):
            value = self._parse_value((*path, index), term)
            within = self._parse_seconds((*path, index, "within"), term.within)
            if value is None:
                text = f"{term.below} cannot disable a condition; remove the condition instead"
                self.errors.append(((*path, index, "below"), text))
            elif not isinstance(value, Fault):
                yield Part(
                    signal=term.signal,
                    value=value,
                    met_when_absent=term.met_when_absent,
                    within_seconds=within,
                )

    def _parse_value(
        self, path: KeyPath, entry: NamedThreshold | ThresholdTerm
    ) -> Value | Fault | None:
        """Parse `below`. Return a recorded `Fault`, or None for a value that disables it."""
        if find_signal(entry.signal) is None:
            hint = _suggest_signal(entry.signal)
            self.errors.append(((*path, "signal"), f"unknown signal {entry.signal!r}{hint}"))
        value = parse_host_threshold(entry.below)
        if isinstance(value, Fault):
            self.errors.append(((*path, "below"), describe_fault(value, entry.below)))
        return value

    def _parse_seconds(self, path: KeyPath, text: str | None) -> float | None:
        if text is None:
            return None
        seconds = parse_grace_period(text, days=True)
        if isinstance(seconds, Fault):
            self.errors.append((path, describe_fault(seconds, text)))
            return None
        return seconds
