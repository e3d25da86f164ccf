"""Click parameter types shared by all commands: choices, durations and sizes."""

import math
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import click
from click.shell_completion import CompletionItem

from evictd.core.signals.quantities import (
    AMOUNT_MAX,
    DURATION_OUT_OF_RANGE,
    MIB,
    NANOS,
    NANOSECONDS_MAX,
    DurationError,
    DurationRangeError,
    QuantityError,
    fractional_bytes_problem,
    parse_duration,
    parse_quantity,
)
from evictd.interfaces.views.text.spelling_suggestions import normalize_spelling, suggest

Command = Callable[..., Any]


class Choice(click.ParamType):  # type: ignore[type-arg]  # not generic in click 8.2
    """One of a fixed set of values. Ignores case, `-` and `_`, and suggests a fix for typos.

    `aliases` maps other accepted spellings to a value.
    """

    name = "choice"

    def __init__(self, choices: Iterable[str], aliases: Mapping[str, str] | None = None) -> None:
        self.choices = tuple(map(str, choices))
        spellings = {**(aliases or {}), **{choice: choice for choice in self.choices}}
        self._spellings = {key: value for key, value in spellings.items() if value in self.choices}

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        value = value.removeprefix("=")  # Click leaves the `=` of `-o=json` in the value.
        for spelling, choice in self._spellings.items():
            if normalize_spelling(spelling) == normalize_spelling(value):
                return choice
        hint = suggest(value, self._spellings)
        return self.fail(f"{value!r} is not one of {', '.join(self.choices)}.{hint}", param, ctx)

    def get_metavar(self, *_args: Any, **_kwargs: Any) -> str:
        return f"[{'|'.join(self.choices)}]"

    def get_missing_message(self, *_args: Any, **_kwargs: Any) -> str:
        return f"Choose from {', '.join(self.choices)}."

    def shell_complete(
        self, _ctx: click.Context, _param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        prefix = normalize_spelling(incomplete)
        for words in (self.choices, self._spellings):
            if matches := [word for word in words if normalize_spelling(word).startswith(prefix)]:
                return [CompletionItem(word) for word in matches]
        return []


class Duration(click.ParamType):  # type: ignore[type-arg]  # not generic in click 8.2
    """A number of seconds or a duration with units, converted to seconds.

    `positive` rejects zero. `whole` rejects fractions of a second and returns an `int`.
    `unlimited` accepts `inf`.
    """

    name = "duration"

    def __init__(
        self, *, positive: bool = False, whole: bool = False, unlimited: bool = False
    ) -> None:
        self._positive = positive
        self._whole = whole
        self._unlimited = unlimited

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        if self._unlimited and str(value).lower() in ("inf", "infinity"):
            return math.inf
        try:
            seconds = float(value)
        except ValueError:
            try:
                seconds = parse_duration(value.strip())
            except DurationRangeError:
                seconds = -math.inf if value.strip().startswith("-") else math.inf
            except DurationError:
                seconds = math.nan
        if math.isnan(seconds):
            self.fail(f"{value!r} is not a duration such as 30s, 5m, 1h30m or 1d.", param, ctx)
        if seconds < 0 or (self._positive and seconds == 0):
            least = "greater than zero" if self._positive else "zero or greater"
            self.fail(f"{value!r} must be {least}.", param, ctx)
        if seconds > NANOSECONDS_MAX / NANOS:
            self.fail(f"{value!r} {DURATION_OUT_OF_RANGE}.", param, ctx)
        if self._whole and not seconds.is_integer():
            self.fail(f"{value!r} must be a whole number of seconds.", param, ctx)
        return int(seconds) if self._whole else seconds


class Size(click.ParamType):  # type: ignore[type-arg]  # not generic in click 8.2
    """A Kubernetes quantity, converted to bytes. Below 1Mi, it needs a unit unless it is 0."""

    name = "size"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        text = str(value).strip()
        try:
            amount = parse_quantity(text).exact
        except QuantityError:
            amount = -1
        if not 0 <= amount <= AMOUNT_MAX or not any(map(str.isdigit, text)):
            self.fail(f"{value!r} is not a size such as 512Mi, 2Gi or 1.5G.", param, ctx)
        if problem := fractional_bytes_problem(text):
            self.fail(problem, param, ctx)
        if 0 < amount < MIB and not text[-1].isalpha():
            number = f"{float(amount):.7g}"
            self.fail(f"{text} is {number} bytes; did you mean {number}Mi?", param, ctx)
        return math.ceil(amount)
